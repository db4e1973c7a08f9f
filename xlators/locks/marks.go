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

// withMarksOfLocks returns the marks of a new inode g: those that its maker asks for, and those of the locks on g.
func (l *locks) withMarksOfLocks(g fop.GFID, marks []fop.Xattr) []fop.Xattr {
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[g]
	if in == nil {
		return marks
	}
	marks = slices.Clone(marks)
	for _, k := range in.granted {
		for _, m := range k.mark {
			if i := slices.IndexFunc(marks, func(x fop.Xattr) bool { return x.Name == m.Name }); i >= 0 {
				marks[i].Value = fop.Sum32(marks[i].Value, m.Value)
			} else {
				marks = append(marks, m)
			}
		}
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
