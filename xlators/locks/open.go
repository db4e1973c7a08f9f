package locks

import (
	"slices"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Mounts that share a file without a name have to leave its brick together (client/mount/nameless_shared.go). Only the
// brick knows which mounts these are.

// An opener is a mount that has a file open.
type opener struct {
	gfid  fop.GFID
	mount program
}

// mountOf stands for all programs of the mount that a request comes from.
func mountOf(q *fop.Req) program { return programOf(q, 0) }

// newFile counts the file as open until it is closed.
func (l *locks) newFile(q *fop.Req, g fop.GFID, child xlator.File) *file {
	f := &file{PassFile: xlator.PassFile{Child: child}, l: l, gfid: g, mount: mountOf(q)}
	f.countOpen(1)
	return f
}

func (f *file) countOpen(delta int) {
	s, o := f.l.shard(f.gfid), opener{f.gfid, f.mount}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[o] += delta; s.open[o] == 0 {
		delete(s.open, o)
	}
}

// othersOpen answers fop.AskOthersOpen.
func (l *locks) othersOpen(q *fop.StateReq) bool {
	s, asker := l.shard(q.GFID), mountOf(&q.Req)
	s.mu.Lock()
	defer s.mu.Unlock()
	var granted []*lock
	if in := s.inodes[q.GFID]; in != nil {
		granted = in.granted
	}
	for o := range s.open {
		excuses := func(k *lock) bool { return k.mount == o.mount && k.domain == q.Domain }
		if o.gfid == q.GFID && o.mount != asker && !slices.ContainsFunc(granted, excuses) {
			return true
		}
	}
	return false
}
