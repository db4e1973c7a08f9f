// Package worm is a brick's protection of files that may be written once and read many times (docs/manual/worm.md).
// Package internal/rules/retention says which files those are.
//
// What may be done to a sealed file is a list: the methods of harmless, harmlessFile and harmlessBrick, marks for the
// healer, and a change of its retention. Everything else gets EROFS. An Enforcer embeds only those interfaces, so a new
// fop does not compile until it has been judged (TestEveryFopIsJudged).
//
// # Invariants
//
//  1. No client changes a sealed file, or takes a name from a retained one, whatever user and role it claims.
//  2. The healers and movers on the pool's servers are exempt. They copy a file with its xattrs and times, and so with
//     its retention.
//  3. No change is in progress while a request seals a file.
//  4. A client's clock cannot make a file look older or newer than it is by more than retention.Terms.Tolerance.
//
// Each brick judges by itself. If a change comes in the second in which its file is sealed, replicas may disagree, and
// are healed as after any other failure. A brick that has missed a seal is outvoted, since any quorum has one that
// knows, and that one refuses before the first has done something irreversible (Enforcer.Vet).
//
// Vetting costs each link, unlink and rename a round trip. Without it, an operation that one brick has applied could be
// committed, and healing would delete what the others have refused to. That is also why enterprise mode needs a quorum.
// In a set of two, both bricks vet if they are online. A brick that has missed a change of attributes gets no write or
// truncation before it is healed. Sharding is refused because a shard's brick does not have its file, and so could
// enforce nothing.
//
// Intercepts: every fop that changes something. While there is no policy, that costs one atomic load.
//
// Lock order: Enforcer.sealing is held across calls to the child.
//
// Volfile: none. server/brick/stack puts it below the journal, whose replays a client can ask for, and below the
// translators that wait for clients.
package worm

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// harmless are the methods of a translator that change no file.
type harmless interface {
	Lookup(context.Context, *fop.LookupReq) (*fop.LookupReply, error)
	Stat(context.Context, *fop.StatReq) (*fop.StatReply, error)
	Readlink(context.Context, *fop.ReadlinkReq) (*fop.ReadlinkReply, error)
	Statfs(context.Context, *fop.StatfsReq) (*fop.StatfsReply, error)
	Find(context.Context, *fop.FindReq) (*fop.FindReply, error)
	Links(context.Context, *fop.LinksReq) (*fop.LinksReply, error)
	Opendir(context.Context, *fop.OpendirReq) (*xlator.OpendirReply, error)
	Decide(context.Context, *fop.DecideReq) (*fop.Answer, error)
	Forget(context.Context, *fop.ForgetReq) (*fop.Empty, error)
	Disconnect(context.Context, *fop.DisconnectReq) (*fop.Empty, error)
	Watch(func(xlator.Event))
	Close() error
}

// An Enforcer is the translator. It is safe for concurrent use.
type Enforcer struct {
	harmless
	child      xlator.Xlator
	log        *slog.Logger
	policy     atomic.Pointer[retention.Policy] // nil: nothing is protected
	now        func() retention.Now
	complained xlator.Instant

	// sealing is held shared from the judgement of a change to its end, and exclusively to seal a file.
	sealing    sync.RWMutex
	inCreation sync.Map // has the GFIDs of the files that their creators have open
}

var _ xlator.Xlator = (*Enforcer)(nil)

// Over returns an Enforcer without a policy.
func Over(child xlator.Xlator, log *slog.Logger) *Enforcer {
	began := time.Now()
	return &Enforcer{harmless: child, child: child, log: log, now: func() retention.Now {
		// The monotonic clock does not follow when the machine's is set.
		wall, steady := time.Now().Unix(), began.Add(time.Since(began)).Unix()
		return retention.Now{Earliest: min(wall, steady), Latest: max(wall, steady)}
	}}
}

// SetPolicy applies to all later requests, also on files that are open. nil ends all protection.
func (e *Enforcer) SetPolicy(p *retention.Policy) { e.policy.Store(p) }

// A check judges one request. Its methods state what the request does; the first refusal stays in err.
type check struct {
	*Enforcer
	ctx    context.Context
	caller *fop.Caller
	policy *retention.Policy // nil if the request is exempt
	now    retention.Now
	unlock func()
	err    error
}

// check begins to judge a request. then or end must follow.
func (e *Enforcer) check(ctx context.Context, q *fop.Req) check { return e.checkUnder(ctx, q, false) }

func (e *Enforcer) checkUnder(ctx context.Context, q *fop.Req, seals bool) check {
	c := check{Enforcer: e, ctx: ctx, caller: q.Caller, policy: e.policy.Load()}
	if c.policy == nil || isExempt(q) {
		return check{Enforcer: e, ctx: ctx}
	}
	if seals {
		e.sealing.Lock()
		c.unlock = e.sealing.Unlock
	} else {
		e.sealing.RLock()
		c.unlock = e.sealing.RUnlock
	}
	c.now = e.now()
	c.require(!q.ByHealer(), syscall.EACCES) // it could heal only a part of an inode
	return c
}

// isExempt is invariant 2. A server's own processes have no mount. A mount there is gofs's own too, but works for
// programs.
func isExempt(q *fop.Req) bool { return q.Caller.Server && (q.Caller.Mount == 0 || q.ByHealer()) }

func (c *check) end() {
	if c.unlock != nil {
		c.unlock()
	}
}

// then does the fop, unless it was refused.
func then[Q, R any](c *check, do func(context.Context, *Q) (*R, error), q *Q) (*R, error) {
	defer c.end()
	if c.err != nil {
		return nil, c.err
	}
	return do(c.ctx, q)
}

// decided reports whether further questions would change nothing.
func (c *check) decided() bool { return c.policy == nil || c.err != nil }

func (c *check) require(ok bool, errno syscall.Errno) {
	if !ok && !c.decided() {
		c.err = errno
	}
}

func (c *check) byProgram() bool { return c.policy != nil && c.caller.Role == fop.Program }

// These records are on the source and the target of a migration (docs/design/disk-format.md).
const migratingXattr, arrivedXattr = fop.LayoutXattr + ".gofs-migrating", fop.LayoutXattr + ".gofs-arrived"

// An inode is what a check has found. It is zero if there is none, or if the check was decided.
type inode struct {
	fop.Iatt
	retention.State
	isLinkto    bool // it stands for a file on another subvolume, or is about to become that file
	isMigrating bool
}

func (in *inode) isSealed() bool { return in.Phase >= retention.Retained }

// read returns the inode that has a name in the directory g; without a name, g itself.
func (c *check) read(g fop.GFID, name string) (in inode) {
	if c.decided() {
		return in
	}
	q := &fop.LookupReq{Req: fop.OwnRequest(), GFID: g,
		Want: append(retention.Xattrs(), fop.LinktoXattr, migratingXattr, arrivedXattr)}
	if name != "" {
		q.GFID, q.Parent, q.Name = fop.GFID{}, g, name
	}
	r, err := c.child.Lookup(c.ctx, q)
	if err != nil {
		if !fop.IsGone(err) {
			c.err = err
		}
		return in
	}
	has := func(name string) bool { _, ok := fop.XattrOf(r.Xattrs, name); return ok }
	_, inCreation := c.inCreation.Load(r.Iatt.GFID)
	return inode{Iatt: r.Iatt, State: c.policy.Of(&r.Iatt, r.Xattrs, inCreation, c.now),
		isLinkto:    r.Iatt.Mode == syscall.S_ISVTX && has(fop.LinktoXattr),
		isMigrating: has(migratingXattr) || has(arrivedXattr)}
}

// refuse refuses a change of an inode unless it is ok. A mount on a server may still conclude the migration of a mover
// that has died. The migration guard keeps its programs away from such a file.
func (c *check) refuse(in *inode, ok bool) {
	if ok || c.decided() || in.isMigrating && c.caller.Server && !c.byProgram() {
		return
	}
	if c.err = syscall.EROFS; time.Since(c.complained.Get()) > time.Minute {
		c.complained.Set(time.Now())
		paths, err := c.child.Getxattr(c.ctx, &fop.GetxattrReq{Req: fop.OwnRequest(), GFID: in.GFID,
			Name: fop.PathsXattr})
		if err != nil {
			paths = &fop.GetxattrReply{}
		}
		c.log.Info("WORM has refused a change; others are not logged for a minute", "path", paths.Text(),
			"gfid", in.GFID, "state", describe(&in.State), "clock_jump_s", c.now.Latest-c.now.Earliest)
	}
}

// changes: the request changes the data or attributes of g. A linkto file may be the copy that a mover is filling.
func (c *check) changes(g fop.GFID) inode {
	in := c.read(g, "")
	c.refuse(&in, !in.isSealed() && !in.isLinkto)
	return in
}

// relinks: the request gives an inode a name, or takes one away. That is all that ever happens to a linkto file.
func (c *check) relinks(in *inode) {
	if !c.decided() && (!in.isLinkto || in.isMigrating) {
		c.refuse(in, !in.isSealed() && !(c.policy.Volume && in.Known() && c.byProgram()))
	}
}

// pointsLinkto reports whether a request only tells a linkto file where its data is, as a rename may.
func (in *inode) pointsLinkto(q *fop.SetxattrReq) bool {
	return in.isLinkto && !in.isMigrating && in.Size == 0 && !slices.ContainsFunc(q.Xattrs, func(x fop.Xattr) bool {
		return !strings.HasPrefix(x.Name, fop.LayoutXattr) || x.Name == migratingXattr || x.Name == arrivedXattr
	})
}

// setsXattr: the request sets or removes an xattr. Those of WORM itself are not for clients.
func (c *check) setsXattr(name string) {
	if !c.decided() {
		c.require(!retention.IsXattr(name), syscall.EPERM)
	}
}

// counts: the request adds to xattrs of g. Marks are harmless, but other counters say where its data is, or how large.
func (c *check) counts(g fop.GFID, deltas []fop.Xattr) {
	for _, x := range deltas {
		if c.setsXattr(x.Name); !c.decided() && !strings.HasPrefix(x.Name, fop.MarkPrefix) {
			in := c.read(g, "")
			c.refuse(&in, !in.isSealed())
		}
	}
}

// time returns the time that a change is to leave on a file with these terms. That is the client's, so that replicas
// agree, unless it is too far from ours.
func (c *check) time(t *retention.Terms) fop.Time {
	at := c.caller.Time
	if at.Sec > c.now.Latest+t.Tolerance() || at.Sec < c.now.Latest-t.Tolerance() &&
		(at != fop.Unnoticed || c.byProgram()) {
		return fop.Time{Sec: c.now.Latest}
	}
	return at
}

// timed returns a request for a change of an inode, with check.time.
func timed[Q any, P interface {
	*Q
	Header() *fop.Req
}](c *check, in *inode, q P) P {
	if c.decided() || in.Phase == retention.Free || c.time(&in.Terms) == c.caller.Time {
		return q
	}
	h, caller := *q.Header(), *c.caller
	caller.Time, h.Caller = c.time(&in.Terms), &caller
	return fop.With(q, h)
}

// store sets xattrs of WORM.
func (e *Enforcer) store(ctx context.Context, g fop.GFID, xs ...fop.Xattr) error {
	h := fop.OwnRequest()
	h.Caller.Time = fop.Unnoticed
	_, err := e.child.Setxattr(ctx, &fop.SetxattrReq{Req: h, GFID: g, Xattrs: slices.Clip(xs)})
	return err
}

// describe returns the value of fop.RetentionXattr.
func describe(s *retention.State) string {
	date := func(t int64) string { return time.Unix(t, 0).UTC().Format(time.RFC3339) }
	mode := "relax"
	if s.Compliance {
		mode = "enterprise"
	}
	switch {
	case s.Phase == retention.Free:
		return "not protected"
	case s.Phase == retention.Writable:
		return fmt.Sprintf("writable until %s, or while its creator has it open (%s)", date(s.Changed+s.Commit), mode)
	case s.Until == retention.Forever:
		return fmt.Sprintf("retained for ever (%s)", mode)
	case s.Phase == retention.Retained:
		return fmt.Sprintf("retained until %s (%s)", date(s.Until), mode)
	}
	return "expired"
}
