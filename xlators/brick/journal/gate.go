package journal

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// While an epoch is fenced, the brick may lack an operation that will be committed, or have one that will be aborted.
// It cannot know which names that concerns, so it asks the next client that locks or looks up anything to recover the
// epoch first. That takes a few round trips and no locks.
//
// A client with restricted rights cannot recover another client's epoch. It is only kept from changing directories that
// are dirty, as every directory of an interrupted operation is, until the heal daemon has recovered the epoch.

// admit returns an error if a request about inode g has to wait for recovery.
func (j *Journal) admit(ctx context.Context, q *fop.Req, g fop.GFID) error {
	fenced, err := j.catchUp(ctx, g)
	if fenced && q.Recovers {
		return fop.ErrRecover
	}
	return err
}

// catchUp carries out the known verdicts that concern directory g, and reports whether any verdict is still unknown.
func (j *Journal) catchUp(ctx context.Context, g fop.GFID) (fenced bool, err error) {
	if j.unresolved.Load() == 0 {
		return false, nil
	}
	var decided []*epoch
	j.mu.Lock()
	for _, e := range j.epochs {
		fenced = fenced || e.isUnresolved() && e.Phase == fop.EpochFenced
		if slices.ContainsFunc(e.outstanding(), func(at fop.Link) bool { return at.Parent == g }) {
			decided = append(decided, e)
		}
	}
	j.mu.Unlock()
	for _, e := range decided {
		err = cmp.Or(err, j.follow(ctx, e))
	}
	return fenced, err
}

// isBehind reports whether a known verdict on a name has not been carried out.
func (j *Journal) isBehind(name fop.Link) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, e := range j.epochs {
		if slices.Contains(e.outstanding(), name) {
			return true
		}
	}
	return false
}

// Lookup implements xlator.Entries. A disk that cannot carry out a verdict still answers for all other names.
func (j *Journal) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	err := j.admit(ctx, &q.Req, cmp.Or(q.Parent, q.GFID))
	if err == fop.ErrRecover {
		return nil, err
	} else if err != nil && j.isBehind(fop.Link{Parent: q.Parent, Name: q.Name}) {
		return nil, syscall.ENOTCONN // only the other bricks can tell
	}
	return j.Child.Lookup(ctx, q)
}

// Opendir implements xlator.Inodes.
func (j *Journal) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if err := j.admit(ctx, &q.Req, q.GFID); err != nil {
		return nil, err
	}
	return j.Child.Opendir(ctx, q)
}

// Inodelk implements xlator.Cluster.
func (j *Journal) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	if q.Cmd.Acquires() {
		if err := j.admit(ctx, &q.Req, q.GFID); err != nil {
			return nil, err
		}
	}
	return j.Child.Inodelk(ctx, q)
}

// Entrylk implements xlator.Cluster. A request may be waiting for the very client whose death fences an epoch, so the
// check is repeated after the grant.
func (j *Journal) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	if !q.Cmd.Acquires() {
		return j.Child.Entrylk(ctx, q)
	}
	if err := j.admit(ctx, &q.Req, q.GFID); err != nil {
		return nil, err
	}
	overruled := j.overruled.Load()
	reply, err := j.Child.Entrylk(ctx, q)
	if err != nil {
		return nil, err
	}
	fenced, err := j.catchUp(ctx, q.GFID)
	outdated := len(reply.Xattrs) > 0 && j.overruled.Load() != overruled // the counters in the reply may lack a mark
	if fenced && (q.Recovers || wasDirty(q, reply)) || outdated {
		err = fop.ErrRecover
	}
	if err == nil {
		return reply, nil
	}
	item := fop.ReleaseItem{GFID: q.GFID, Domain: q.Domain, Owner: q.Owner, Entry: true, Name: q.Name}
	for _, m := range q.Mark {
		item.Undo = append(item.Undo, fop.Xattr{Name: m.Name, Value: fop.Negated32(m.Value)})
	}
	// Even a Release that fails gives up the lock.
	_, _ = j.Child.Release(context.WithoutCancel(ctx), &fop.ReleaseReq{Req: q.Req, Items: []fop.ReleaseItem{item}})
	return nil, err
}

// wasDirty reports whether a lock has set a dirty mark on a directory that already had one.
func wasDirty(q *fop.EntrylkReq, reply *fop.LockReply) bool {
	return slices.ContainsFunc(q.Mark, func(m fop.Xattr) bool {
		now, _ := fop.XattrOf(reply.Xattrs, m.Name)
		return !slices.Equal(now, m.Value)
	})
}
