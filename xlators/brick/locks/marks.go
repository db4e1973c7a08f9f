package locks

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// Locks belong to a GFID, so they can outlast one generation of an inode and apply to the next. The holder would then
// change the new inode without a dirty mark, and later subtract one that is not there. It would also keep leaving out
// a brick that only the previous generation blames. A new inode therefore starts with the marks that were stored under
// the locks on its GFID.
//
// Requests can block below this translator, so no mutex keeps locking and creation apart. An extra mark only costs a
// heal, while a missing one hides a change. So we remember a mark before storing it, and check the locks again after
// the creation.

// noteMark notes the mark that is about to be stored with the grant of k.
func (l *locks) noteMark(g fop.GFID, k *lock, mark []fop.Xattr) {
	if len(mark) == 0 {
		return
	}
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	k.mark = mark
}

// noteLaterMark remembers the dirty mark or blame that a client adds under a lock it already holds.
func (l *locks) noteLaterMark(q *fop.XattropReq) {
	added := countersOf(q.Deltas)
	if added == nil || q.ByHealer() {
		return
	}
	s := l.shard(q.GFID)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[q.GFID]
	if in == nil {
		return
	}
	for _, k := range in.granted {
		if !k.entry && len(k.mark) > 0 && k.owner.client == ownerOf(&q.Req, 0).client {
			k.mark = sumOfMarks(k.mark, added)
			return
		}
	}
}

// countersOf returns copies of the dirty marks and pending counters among xs.
func countersOf(xs []fop.Xattr) (counters []fop.Xattr) {
	for _, x := range xs {
		if strings.HasPrefix(x.Name, fop.MarkPrefix) {
			counters = append(counters, fop.Xattr{Name: x.Name, Value: slices.Clone(x.Value)})
		}
	}
	return counters
}

// sumOfMarks returns marks with more added. It changes neither.
func sumOfMarks(marks, more []fop.Xattr) []fop.Xattr {
	marks = slices.Clone(marks)
	for _, m := range more {
		if i := slices.IndexFunc(marks, func(x fop.Xattr) bool { return x.Name == m.Name }); i >= 0 {
			marks[i].Value = fop.Sum32(marks[i].Value, m.Value)
		} else {
			marks = append(marks, m)
		}
	}
	return marks
}

// marksOfLocks returns the marks of the locks on g; nil if there are none.
func (l *locks) marksOfLocks(g fop.GFID) (marks map[*lock][]fop.Xattr) {
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[g]
	if in == nil {
		return nil
	}
	marks = map[*lock][]fop.Xattr{}
	for _, k := range in.granted {
		marks[k] = k.mark
	}
	return marks
}

// makeMarked creates inode g by calling do with the requested marks plus those of the locks on g.
func (l *locks) makeMarked(ctx context.Context, q *fop.Req, g fop.GFID, marks []fop.Xattr,
	do func(marks []fop.Xattr) (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	given := l.marksOfLocks(g)
	for _, mark := range given {
		marks = sumOfMarks(marks, mark)
	}
	r, err := do(marks)
	if err == nil && (r.Iatt.IsDir() || r.Iatt.Nlink <= 1) { // else the inode was there, and has its marks
		l.addLateMarks(ctx, q, g, given)
	}
	return r, err
}

// addLateMarks adds the marks that locks acquired during the creation, beyond those in given. If that fails, the unlock
// takes the counter below zero, which attracts a healer.
func (l *locks) addLateMarks(ctx context.Context, q *fop.Req, g fop.GFID, given map[*lock][]fop.Xattr) {
	var late []fop.Xattr
	for k, mark := range l.marksOfLocks(g) {
		for _, m := range mark {
			had, _ := fop.XattrOf(given[k], m.Name)
			if had != nil {
				m.Value = fop.Sum32(m.Value, fop.Negated32(had))
			}
			if slices.ContainsFunc(m.Value, func(b byte) bool { return b != 0 }) {
				late = sumOfMarks(late, []fop.Xattr{m})
			}
		}
	}
	if late == nil {
		return
	}
	// The translators below would take any other caller's mark for one more of a lease, and wait for its end.
	asHealer := fop.Req{Caller: &fop.Caller{Role: fop.Healer, Client: ownerOf(q, 0).client}}
	l.Child.Xattrop(context.WithoutCancel(ctx), &fop.XattropReq{Req: asHealer, GFID: g, Op: fop.XattropAdd32,
		Deltas: late})
}

func (l *locks) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	if q.Lock != nil && q.Copy == nil { // it could link an inode that somebody else has locked
		return nil, syscall.EINVAL
	}
	if held, err := l.lockNew(&q.Req, q.GFID, q.Lock, q.Mark); err != nil {
		return nil, err
	} else if held != nil {
		r, err := l.Child.Mknod(ctx, q)
		if err != nil {
			l.drop(q.GFID, held)
		}
		return r, err
	}
	return l.makeMarked(ctx, &q.Req, q.GFID, q.Mark, func(marks []fop.Xattr) (*fop.EntryReply, error) {
		marked := *q
		marked.Mark = marks
		return l.Child.Mknod(ctx, &marked)
	})
}

func (l *locks) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return l.makeMarked(ctx, &q.Req, q.GFID, q.Mark, func(marks []fop.Xattr) (*fop.EntryReply, error) {
		marked := *q
		marked.Mark = marks
		return l.Child.Mkdir(ctx, &marked)
	})
}

func (l *locks) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return l.makeMarked(ctx, &q.Req, q.GFID, q.Mark, func(marks []fop.Xattr) (*fop.EntryReply, error) {
		marked := *q
		marked.Mark = marks
		return l.Child.Symlink(ctx, &marked)
	})
}
