package client

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

var (
	_ xlator.Batcher    = (*client)(nil)
	_ xlator.Compounder = (*client)(nil)
)

// A part is one request of a batch: its message, and what its answer means.
type part struct {
	req    *fop.Req
	op     wire.Op
	handle uint64 // that it opens
	encode func([]byte) []byte
	answer func(s *session, msg []byte) (any, error)
}

// Batch implements xlator.Batcher.
func (c *client) Batch(ctx context.Context, qs []any) []xlator.Result[any] {
	out, err := c.batch(ctx, qs, false)
	if err != nil {
		return slices.Repeat([]xlator.Result[any]{{Err: err}}, len(qs))
	}
	return out
}

// Compound implements xlator.Compounder.
func (c *client) Compound(ctx context.Context, qs []any) []xlator.Result[any] {
	out, err := c.batch(ctx, qs[:min(len(qs), wire.MaxBatch)], true)
	if err != nil {
		return []xlator.Result[any]{{Err: err}}
	}
	return out
}

// fullCompound is the size in bytes from which a compound takes no further request.
const fullCompound = wire.MaxRequest / 4

// batch sends qs in one message, or as many as fit if it is a compound.
func (c *client) batch(ctx context.Context, qs []any, compound bool) ([]xlator.Result[any], error) {
	size := 0
	for _, q := range qs {
		size += wire.SizeOf(q)
	}
	messages := c.pool.Get(size)
	defer messages.Free()
	messages.B = messages.B[:0]
	parts := make([]part, 0, len(qs))
	b := &wire.BatchReq{Items: make([]wire.BatchItem, 0, len(qs)), Compound: compound}
	for _, q := range qs {
		if compound && len(messages.B) >= fullCompound {
			break
		}
		p, err := c.partOf(q)
		if err != nil {
			return nil, err
		}
		at := len(messages.B)
		messages.B = p.encode(messages.B)
		parts = append(parts, p)
		b.Items = append(b.Items, wire.BatchItem{Op: p.op, Message: messages.B[at:], Handle: p.handle})
		b.Session = max(b.Session, p.req.Session)
		b.Caller = p.req.Caller // the brick gives programs the precedence over gofs's own work
	}
	s, err := c.connected(ctx, &b.Req)
	if err != nil {
		return nil, err
	}
	// Locks may have been granted, so the answer is awaited.
	r, err := do(ctx, s, &wire.Batch, b, transfer{keep: true})
	if err != nil {
		return nil, err
	}
	n := len(r.Items)
	if ended := compound && n > 0 && n < len(parts) && r.Items[n-1].Errno != 0; n != len(parts) && !ended {
		return nil, fmt.Errorf("sent %d requests to the brick but got %d replies: %w", len(parts), n, syscall.EIO)
	}
	out := make([]xlator.Result[any], n)
	for i := range out {
		if a := &r.Items[i]; a.Errno != 0 {
			out[i].Err = syscall.Errno(a.Errno)
		} else {
			out[i].Reply, out[i].Err = parts[i].answer(s, a.Message)
		}
		if compound && out[i].Err != nil {
			return out[:i+1], nil
		}
	}
	return out, nil
}

func (c *client) partOf(q any) (part, error) {
	switch q := q.(type) {
	case *fop.LookupReq:
		return newPart(&wire.Lookup, q, nil), nil
	case *fop.GetxattrReq:
		return newPart(&wire.Getxattr, q, nil), nil
	case *fop.XattropReq:
		return newPart(&wire.Xattrop, q, nil), nil
	case *fop.CreateReq:
		return opening(newPart(&wire.Create, q, entryOn), c.newFile(q.GFID, q.Flags), func(r any, f *file) any {
			return &xlator.CreateReply{EntryReply: *r.(*fop.EntryReply), File: f}
		}), nil
	case *fop.OpenReq:
		return opening(newPart(&wire.Open, q, nil), c.newFile(q.GFID, q.Flags), func(r any, f *file) any {
			return &xlator.OpenReply{OpenAnswer: r.(*wire.OpenReply).OpenAnswer, File: f}
		}), nil
	case *fop.MkdirReq:
		return newPart(&wire.Mkdir, q, entryOn), nil
	case *fop.MknodReq:
		return newPart(&wire.Mknod, q, entryOn), nil
	case *fop.SymlinkReq:
		return newPart(&wire.Symlink, q, entryOn), nil
	case *fop.LinkReq:
		return newPart(&wire.Link, q, entryOn), nil
	case *fop.RmdirReq:
		return newPart(&wire.Rmdir, q, nil), nil
	case *fop.RenameReq:
		return newPart(&wire.Rename, c.atLevel(q), nil), nil
	case *fop.InodelkReq:
		return newPart(&wire.Inodelk, q, lockOn), nil
	case *fop.EntrylkReq:
		return newPart(&wire.Entrylk, q, lockOn), nil
	case *fop.SetattrReq:
		return newPart(&wire.Setattr, q, nil), nil
	case *fop.SetxattrReq:
		return newPart(&wire.Setxattr, q, nil), nil
	case *fop.RemovexattrReq:
		return newPart(&wire.Removexattr, q, nil), nil
	case *fop.UnlinkReq:
		return newPart(&wire.Unlink, q, nil), nil
	case *fop.LinksReq:
		return newPart(&wire.Links, q, nil), nil
	case *fop.ProgramLocksReq:
		return newPart(&wire.ProgramLocks, q, nil), nil
	}
	return part{}, fmt.Errorf("%T cannot be in a batch: %w", q, syscall.EOPNOTSUPP)
}

func entryOn(r *fop.EntryReply, session uint64) { r.Session = session }
func lockOn(r *fop.LockReply, session uint64)   { r.Session = session }

// opening is p for a request that opens f. reply adds f to the brick's answer.
func opening(p part, f *file, reply func(answer any, f *file) any) part {
	answer := p.answer
	p.handle, p.answer = f.id, func(s *session, msg []byte) (any, error) {
		r, err := answer(s, msg)
		if err != nil {
			return nil, err
		}
		if !f.c.adopt(s, f.id, f) {
			return nil, syscall.ENOTCONN
		}
		return reply(r, f), nil
	}
	return p
}

// newPart makes the part of one request; seen, if not nil, gets the answer.
func newPart[Q, R any](f *wire.Fop[Q, R], q *Q, seen func(r *R, session uint64)) part {
	message := func(b []byte) []byte { return f.Req.Append(b, q) }
	return part{req: f.Base(q), op: f.Op, encode: message, answer: func(s *session, msg []byte) (any, error) {
		r, err := f.Reply.Parse(msg)
		if err != nil {
			return nil, fmt.Errorf("reply from the brick: %w: %v", syscall.EIO, err)
		}
		if seen != nil {
			seen(r, s.id)
		}
		return r, nil
	}}
}
