// Package permit decides in a brick what one client may do. A client's own kernel and translators could be changed by
// its owner, so nothing that they refuse protects a volume.
//
// Each connection has a View of the brick, with the Rights that the client was admitted with. A request passes three
// checks:
//
//  1. Is it for servers only? These are the lists of what needs healing, the end of a quarantine, and xattrs that no
//     mount sets (xattrs.go).
//  2. Is the inode in one of the client's directories, and may the client change anything there (scope.go)?
//  3. Do mode bits and ACL let the user do it, after squashing (user.go)?
//
// A client names its users itself, as with NFS. So its bound is its reach: all that any user may do whom it can name.
// Requests that are in no user's name are judged by the reach. Examples: a file is opened again after a reconnect, a
// mark is set, or the mount's kernel has decided (fop.Caller.Check). Without squashing the reach is root's.
//
// Intercepts: every fop. A View does not embed xlator.Pass, so that a new fop cannot go through unchecked.
//
// Volfile: none; protocol/server puts a View over the brick's graph for each connection.
package permit

import (
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Squash says which users a brick takes for the anonymous one.
type Squash uint8

const (
	SquashNone Squash = iota
	SquashRoot        // user 0 and group 0: server.root-squash
	SquashAll         // server.all-squash
)

// Rights are what a client may do. The zero value is that of a machine that was invited without limits.
type Rights struct {
	// Server: the client runs on a server of the pool. What its translators do on their own account has no limits.
	Server   bool
	ReadOnly bool
	// Dirs are the directories that it may use, as clean absolute paths in the volume; none: all.
	Dirs             []string
	Squash           Squash
	AnonUID, AnonGID uint32
}

func (r *Rights) limited() bool { return r.ReadOnly || r.Squash != SquashNone || len(r.Dirs) > 0 }

func (r *Rights) equal(o *Rights) bool {
	return r.Server == o.Server && r.ReadOnly == o.ReadOnly && slices.Equal(r.Dirs, o.Dirs) && r.Squash == o.Squash &&
		r.AnonUID == o.AnonUID && r.AnonGID == o.AnonGID
}

// A View is a brick as one client may use it. All methods may be called concurrently.
type View struct {
	child xlator.Xlator
	disk  xlator.Xlator
	live  xlator.Xlator // if disk is a snapshot, the brick's present disk; otherwise nil
	terms atomic.Pointer[terms]
}

var _ xlator.Xlator = (*View)(nil)

// terms are Rights for as long as they are not replaced.
type terms struct {
	Rights
	before *terms // what holds until begin; nil: these hold at once
	begin  time.Time
	inside insideCache
}

// Over creates a view of child, which stays the caller's to close. disk is asked for owners, modes and names: the
// lowest translator, where such questions are not counted and recall no delegations.
func Over(child, disk xlator.Xlator, r Rights) *View {
	v := &View{child: child, disk: disk}
	v.terms.Store(&terms{Rights: r})
	return v
}

// OverSnapshot is Over for the graph of a snapshot. live is the lowest translator of the brick as it is now.
func OverSnapshot(snapshot, live xlator.Xlator, r Rights) *View {
	v := Over(snapshot, snapshot, r)
	v.live = live
	return v
}

// Set changes the rights, also for files that are open. See timeouts.RightsNotice.
func (v *View) Set(r Rights) {
	if v.terms.Load().equal(&r) {
		return
	}
	next := &terms{Rights: r}
	if now := v.now(); !now.limited() && r.limited() {
		next.before, next.begin = now, time.Now().Add(timeouts.RightsNotice)
	}
	v.terms.Store(next)
}

// now returns the terms that hold.
func (v *View) now() *terms {
	t := v.terms.Load()
	if t.before != nil && time.Now().Before(t.begin) {
		return t.before
	}
	return t
}

// Watch implements xlator.Xlator.
func (v *View) Watch(f func(xlator.Event)) { v.child.Watch(f) }

// Close does nothing: other clients use the brick, too.
func (v *View) Close() error { return nil }

// A check judges one request. Its methods state what the request needs; the first refusal stays in err.
type check struct {
	ctx   context.Context
	disk  xlator.Xlator
	live  xlator.Xlator
	terms *terms
	free  bool // nothing limits the request but what is for servers only
	user  user
	err   error
	// moved: the inode that is judged has migrated away. A refusal would reach the program; EREMCHG has it follow.
	moved bool
}

func (v *View) check(ctx context.Context, q *fop.Req) check {
	t, caller := v.now(), q.Caller
	c := check{ctx: ctx, disk: v.disk, live: v.live, terms: t, user: userOf(&t.Rights, caller)}
	c.free = t.Server && (caller.Role != fop.Program || caller.Mount == 0) || !t.limited() && c.user.root
	switch caller.Role {
	case fop.Program, fop.Translator:
	case fop.Healer:
		c.require(c.free, syscall.EACCES) // with restricted rights it would heal only a part of an inode
	case fop.Mover:
		c.require(t.Server, syscall.EPERM)
	default:
		c.err = syscall.EINVAL
	}
	return c
}

// decided reports whether further questions would change nothing.
func (c *check) decided() bool { return c.free || c.err != nil }

// require refuses the request with errno unless ok.
func (c *check) require(ok bool, errno syscall.Errno) {
	if !ok && c.err == nil {
		if c.err = errno; c.moved {
			c.err = syscall.EREMCHG
		}
	}
}

// then does the fop, unless it was refused.
func then[Q, R any](c *check, do func(context.Context, *Q) (*R, error), q *Q) (*R, error) {
	if c.err != nil {
		return nil, c.err
	}
	type request interface{ Header() *fop.Req }
	if r, ok := any(q).(request); ok && r.Header().Recovers && !c.terms.mayRecover() {
		q = new(*q)
		any(q).(request).Header().Recovers = false
	}
	return do(c.ctx, q)
}
