package afr

import (
	"context"
	"iter"
	"slices"
	"sync"
	"syscall"
	"time"
	"weak"

	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lockAll takes or releases a lock on g for the translators above, calling do for each online child. The lock is held
// once a quorum grants it. If too few bricks have the inode, it is healed first.
func (r *replicaSet) lockAll(ctx context.Context, g fop.GFID, cmd fop.LockCmd, on locking,
	do func(ctx context.Context, i int, cmd fop.LockCmd) (*fop.LockReply, error)) (*fop.LockReply, error) {
	for tries := 0; ; tries++ {
		reply, err := r.lockOnce(ctx, g, cmd, on, do)
		if err == nil || cmd == fop.LockUnlock || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

// lockOnce is lockAll without healing.
func (r *replicaSet) lockOnce(ctx context.Context, inode fop.GFID, cmd fop.LockCmd, on locking,
	do func(ctx context.Context, i int, cmd fop.LockCmd) (*fop.LockReply, error)) (*fop.LockReply, error) {
	g, v := r.group, r.group.View()
	up := v.Up
	undo := func(i int) (*fop.LockReply, error) { return do(context.WithoutCancel(ctx), i, fop.LockUnlock) }
	if cmd == fop.LockUnlock {
		// Unlock even without quorum, or the remaining children would stay locked for as long as this client lives.
		// Those that never granted the lock return EINVAL.
		if answers := members.Ask(g.All(), undo); answers.OK() == 0 {
			return nil, answers.Worst()
		}
		return &fop.LockReply{}, nil
	}
	if !g.Usable(up) {
		return nil, members.ErrDown
	}
	granted := func(answers []xlator.Result[*fop.LockReply]) (s set, errs []error) {
		errs = make([]error, len(answers))
		for i, a := range answers {
			if errs[i] = a.Err; a.Reply != nil && a.Err == nil {
				s |= quorum.Of(i)
			}
		}
		return s, errs
	}
	release := func(answers []xlator.Result[*fop.LockReply]) {
		s, _ := granted(answers)
		members.Ask(s, undo)
	}
	take := func(i int, cmd fop.LockCmd) (*fop.LockReply, error) { return do(ctx, i, cmd) }
	answers, err := on(len(g.Children), up.Each, cmd, take, release)
	if err != nil {
		return nil, err
	}
	have, errs := granted(answers)
	// Where one brick is a quorum, the granting one may have missed a new layout, under which other clients lock the
	// name on another subvolume. So any EREMCHG counts there.
	moved := slices.ContainsFunc(errs, fop.IsMoved)
	if g.Quorum.Entitles(have) && !(moved && g.Quorum.Divides()) {
		out := *answers[have.Lowest()].Reply
		now := g.View()
		for i := range have.Each {
			if !now.Keeps(v, i, answers[i].Reply.Session) {
				have &^= quorum.Of(i)
			}
		}
		out.Session, out.Lost = 0, r.grants.breaker(g, ticket(now, have)) // several connections; none to bind to
		return &out, nil
	}
	release(answers)
	if moved { // the layer above has to look where the name belongs
		return nil, syscall.EREMCHG
	}
	lack := lacking(errs)
	if have != 0 && lack != 0 && !g.Quorum.Met(lack) {
		return nil, members.LackedBy(inode, have, lack, members.ErrDown)
	}
	if err := members.Worst(errs); err != nil && g.Quorum.Witnessed() { // either brick may be the one that is behind
		return nil, members.LackedBy(inode, have, lack, err)
	} else if err != nil {
		return nil, err
	}
	return nil, members.ErrDown
}

// lacking returns the children whose error says that they do not have the inode.
func lacking(errs []error) set {
	return failedWith(errs, syscall.ESTALE) | failedWith(errs, syscall.ENOENT)
}

// A locking is a way to take one lock on several children. Arguments and results are those of xlator.LockOn.
type locking = func(n int, children iter.Seq[int], cmd fop.LockCmd, take lockTaker,
	release func(lockAnswers)) (lockAnswers, error)

type (
	lockTaker   = func(i int, cmd fop.LockCmd) (*fop.LockReply, error)
	lockAnswers = []xlator.Result[*fop.LockReply]
)

const (
	// lockPause and lockTries pace lockMost. Their product is less than the time that bricks wait for a write
	// delegation to be returned.
	lockPause = 20 * time.Millisecond
	lockTries = 400
)

// lockMost locks a name for write-back. A brick that briefly lost this client may have granted the lock to another,
// which is now waiting for our write-back on the other bricks. To avoid deadlock we never block, and settle for a
// majority. The error is ENOTCONN if so many bricks lost us that the other client holds the lock.
func lockMost(ctx context.Context) locking {
	return func(n int, children iter.Seq[int], _ fop.LockCmd, take lockTaker, release func(lockAnswers)) (lockAnswers,
		error) {
		for range lockTries {
			answers := xlator.EachOf(n, children, func(i int) (*fop.LockReply, error) { return take(i, fop.LockTry) })
			granted, refused := 0, false
			for i := range children {
				if answers[i].Err == nil {
					granted++
				}
				refused = refused || fop.Errno(answers[i].Err) == syscall.EAGAIN
			}
			if !refused || 2*granted > n {
				return answers, nil
			}
			release(answers)
			select {
			case <-time.After(lockPause):
			case <-ctx.Done():
				return nil, syscall.EINTR
			}
		}
		return nil, members.ErrDown
	}
}

// ticket packs a set and a view's version into one number. A lock's ticket has the children that granted it, and a
// view in which they still had it.
func ticket(v *members.View, s set) uint64 { return v.Version<<quorum.MaxBricks | uint64(s) }

// lockGrants has the breakers of the locks that the set has granted (fop.LockReply.Lost). Locks with the same ticket
// share one, which is forgotten when nobody refers to it any more.
type lockGrants struct {
	mu       sync.Mutex
	breakers map[uint64]weak.Pointer[fop.Breaker] // guarded by mu; by ticket
}

// breaker returns the breaker for a lock that has just been granted.
func (l *lockGrants) breaker(g *replicas.Group, ticket uint64) *fop.Breaker {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.breakers[ticket].Value()
	if f == nil {
		f = &fop.Breaker{}
		l.breakers[ticket] = weak.Make(f)
	}
	if !holds(g, ticket) {
		f.Trip()
	}
	return f
}

// review trips the breakers of lost locks. It is called after every change of the group's view.
func (l *lockGrants) review(g *replicas.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ticket, p := range l.breakers {
		if f := p.Value(); f == nil {
			delete(l.breakers, ticket)
		} else if !holds(g, ticket) {
			f.Trip()
		}
	}
}

// holds reports whether a quorum still has the lock with this ticket. A brick forgets its locks with the connection, so
// two bricks that reconnect one after the other lose the lock even though the set never loses its quorum.
func holds(g *replicas.Group, ticket uint64) bool {
	v, have := g.View(), set(ticket)
	for i := range have.Each {
		if v.Connections[i] > ticket>>quorum.MaxBricks {
			have &^= quorum.Of(i)
		}
	}
	return g.Quorum.Entitles(have)
}

func (r *replicaSet) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	up := r.group.View().Up
	if q.AllQuorums && q.Cmd != fop.LockUnlock && r.group.Usable(up) && !r.group.Quorum.InAllQuorums(up) {
		return nil, fop.ErrDegraded
	}
	return r.lockAll(ctx, q.GFID, q.Cmd, xlator.LockOn, func(ctx context.Context, i int,
		cmd fop.LockCmd) (*fop.LockReply, error) {
		qq := *q
		qq.Cmd = cmd
		return r.group.Children[i].Inodelk(ctx, &qq)
	})
}

// entrylkOnBricks takes or releases a lock on names at the bricks.
func (r *replicaSet) entrylkOnBricks(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	on := xlator.LockOn
	if q.Cmd == fop.LockWait && xlator.IsAnswered(ctx) {
		on = lockMost(ctx)
	}
	return r.lockAll(ctx, q.GFID, q.Cmd, on, func(ctx context.Context, i int, cmd fop.LockCmd) (*fop.LockReply, error) {
		qq := *q
		qq.Cmd = cmd
		return r.group.Children[i].Entrylk(ctx, &qq)
	})
}

// Release forwards the request to every online child. A sync has to succeed on a quorum.
func (r *replicaSet) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if q.SyncsAll() {
		return r.syncFS(ctx, q)
	}
	r.locksOnNames.release(q.Items)
	answers := r.askToSync(ctx, q)
	ok := answers.OK()
	if ok == 0 || q.Sync && !r.hasSynced(answers) {
		return nil, answers.Worst()
	}
	if q.AllQuorums && !r.group.Quorum.InAllQuorums(ok) {
		return nil, fop.ErrDegraded
	}
	if q.Sync {
		for _, it := range q.Items {
			if err := r.leases.BlameUnsynced(ctx, it.GFID, ok); err != nil {
				return nil, err
			}
		}
	}
	return answers.Of(ok.Lowest()), nil
}

// hasSynced reports whether enough children have synced some inodes. The partner in a pair may lack them.
func (r *replicaSet) hasSynced(answers members.Answers[*fop.ReleaseReply]) bool {
	return r.group.Quorum.Entitles(r.group.Quorum.Excusing(answers.OK(), lacking(answers.Errs())))
}

// syncFS has the online children sync everything. Those that do have to be a quorum, and to have all of this client's
// changes.
func (r *replicaSet) syncFS(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if q.OnlyChanged && r.leases.UnchangedSinceSyncFS() {
		return &fop.ReleaseReply{}, nil
	}
	quiet, end := r.leases.BeginQuiet(), r.leases.BeginSyncFS()
	answers := r.askToSync(ctx, q)
	ok := answers.OK()
	if haveAll := end(ok); !haveAll || !r.group.Quorum.Entitles(ok) || q.EveryBrick && ok != r.group.All() {
		return nil, members.Worst([]error{answers.Worst(), members.ErrDown})
	}
	if q.AllQuorums && !r.group.Quorum.InAllQuorums(ok) {
		return nil, fop.ErrDegraded
	}
	if err := r.leases.BlameAllUnsynced(ctx, ok); err != nil {
		return nil, err
	}
	quiet()
	return answers.Of(ok.Lowest()), nil
}

// Forget needs nothing: the table holds only what is in use.
func (r *replicaSet) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

// Disconnect tells all children.
func (r *replicaSet) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	xlator.Wind(ctx, r.group.Children, xlator.Xlator.Disconnect, q)
	return &fop.Empty{}, nil
}
