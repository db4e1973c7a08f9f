package locks

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// A lock outlasts its inode, and distribution makes inodes again with the same GFID. Example: a file is renamed twice,
// and gets a new linkto file. The lock's holder would change the new inode without a dirty mark, and then undo one that
// is not there. So a new inode begins with the marks of the locks on its GFID.

// noteMark notes the mark that was stored with the grant of k.
func (l *locks) noteMark(g fop.GFID, k *lock, mark []fop.Xattr) {
	if len(mark) == 0 {
		return
	}
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	k.mark = mark
}

// noteLaterMark notes a dirty mark that a client adds under its lock on an inode. Example: a mover has got the lock for
// a change of attributes, and then empties the file.
func (l *locks) noteLaterMark(q *fop.XattropReq) {
	dirty := dirtyOf(q.Deltas)
	if dirty == nil || q.ByHealer() {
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
			k.mark = sumOfMarks(k.mark, dirty)
			return
		}
	}
}

// dirtyOf returns a copy of the dirty mark among marks, nil if there is none. The others are blame, which no unlock
// undoes.
func dirtyOf(marks []fop.Xattr) []fop.Xattr {
	if v, ok := fop.XattrOf(marks, fop.DirtyXattr); ok {
		return []fop.Xattr{{Name: fop.DirtyXattr, Value: slices.Clone(v)}}
	}
	return nil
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

// withMarksOfLocks returns the marks of a new inode g: those that its maker asks for, and those of the locks on g.
func (l *locks) withMarksOfLocks(g fop.GFID, marks []fop.Xattr) []fop.Xattr {
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[g]
	if in == nil {
		return marks
	}
	for _, k := range in.granted {
		marks = sumOfMarks(marks, k.mark)
	}
	return marks
}

func (l *locks) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	marked := *q
	marked.Mark = l.withMarksOfLocks(q.GFID, q.Mark)
	return l.Child.Mknod(ctx, &marked)
}

func (l *locks) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	marked := *q
	marked.Mark = l.withMarksOfLocks(q.GFID, q.Mark)
	return l.Child.Mkdir(ctx, &marked)
}

func (l *locks) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	marked := *q
	marked.Mark = l.withMarksOfLocks(q.GFID, q.Mark)
	return l.Child.Symlink(ctx, &marked)
}
