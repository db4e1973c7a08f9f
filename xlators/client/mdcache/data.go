package mdcache

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/client/mdcache/readahead"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// readData serves a read that the cache of small files could not. child is the file on the bricks.
func (f *file) readData(ctx context.Context, child xlator.File, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	from := source{f, child}
	if f.c.budget == nil || q.Direct || f.flags&syscall.O_DIRECT != 0 || !q.ByProgram() || q.Off < 0 ||
		q.Off+int64(len(q.Buf)) <= q.Off {
		return from.Fetch(ctx, q)
	}
	if f.ahead.Load() == nil {
		f.ahead.CompareAndSwap(nil, readahead.New(from, f.c.budget))
	}
	return f.ahead.Load().Readv(ctx, q)
}

// source implements readahead.Source.
type source struct {
	*file
	open xlator.File // file.child
}

func (s source) Cached(q *fop.Req) fop.Cached { return s.c.delegated(s.c.ask(q), s.gfid) }

func (s source) KeepsLocks(ctx context.Context) bool {
	return !s.locked.Load() || xlator.CheckLocks(ctx, s.open) == nil
}

func (s source) Delegate(ctx context.Context, q *fop.Req) {
	if s.c.ask(q).cacheable {
		s.c.Stat(ctx, &fop.StatReq{Req: *q, GFID: s.gfid}) // if this fails, nothing is read ahead
	}
}

// Fetch reads with fop.ReadvReq.Cached, which may bypass a local brick. Such a read recalls no write delegation and
// could miss another client's write, so it is repeated normally if the file was recalled or changed meanwhile.
func (s source) Fetch(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	if delegated := s.Cached(&q.Req); delegated.Iatt.Known() {
		with := *q
		with.Cached = &delegated
		r, err := s.open.Readv(ctx, &with)
		if err != nil || !r.Past || s.Cached(&q.Req) == delegated {
			return r, err
		}
	}
	if q.Ahead { // nobody could use the data
		return nil, syscall.ESTALE
	}
	return s.open.Readv(ctx, q)
}
