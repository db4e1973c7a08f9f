package client

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

var _ xlator.Batcher = (*client)(nil)

// A part is one request of a batch: its message, and what its answer means.
type part struct {
	req    *fop.Req
	op     wire.Op
	encode func([]byte) []byte
	answer func(session uint64, msg []byte) (any, error)
}

// Batch implements xlator.Batcher.
func (c *client) Batch(ctx context.Context, qs []any) []xlator.Result[any] {
	out := make([]xlator.Result[any], len(qs))
	fail := func(err error) []xlator.Result[any] {
		for i := range out {
			out[i] = xlator.Result[any]{Err: err}
		}
		return out
	}
	parts := make([]part, len(qs))
	b := &wire.BatchReq{Items: make([]wire.BatchItem, len(qs))}
	size := 0
	for _, q := range qs {
		size += wire.SizeOf(q)
	}
	messages := c.pool.Get(size)
	defer messages.Free()
	messages.B = messages.B[:0]
	for i, q := range qs {
		var err error
		if parts[i], err = partOf(q); err != nil {
			return fail(err)
		}
		at := len(messages.B)
		messages.B = parts[i].encode(messages.B)
		b.Items[i] = wire.BatchItem{Op: parts[i].op, Message: messages.B[at:]}
		b.Session = max(b.Session, parts[i].req.Session)
		b.Caller = parts[i].req.Caller // the brick gives programs the precedence over gofs's own work
	}
	s, err := c.session(&b.Req)
	if err != nil {
		return fail(err)
	}
	// Locks may have been granted, so the answer is awaited.
	r, err := do(ctx, s, &wire.Batch, b, transfer{keep: true})
	if err == nil && len(r.Items) != len(qs) {
		err = fmt.Errorf("sent %d requests to the brick but got %d replies: %w", len(qs), len(r.Items), syscall.EIO)
	}
	if err != nil {
		return fail(err)
	}
	for i := range out {
		if a := &r.Items[i]; a.Errno != 0 {
			out[i].Err = syscall.Errno(a.Errno)
		} else {
			out[i].Reply, out[i].Err = parts[i].answer(s.id, a.Message)
		}
	}
	return out
}

func partOf(q any) (part, error) {
	switch q := q.(type) {
	case *fop.LookupReq:
		return newPart(&wire.Lookup, q, nil), nil
	case *fop.GetxattrReq:
		return newPart(&wire.Getxattr, q, nil), nil
	case *fop.XattropReq:
		return newPart(&wire.Xattrop, q, nil), nil
	case *fop.MknodReq:
		return newPart(&wire.Mknod, q, func(r *fop.EntryReply, session uint64) { r.Session = session }), nil
	case *fop.InodelkReq:
		return newPart(&wire.Inodelk, q, func(r *fop.LockReply, session uint64) { r.Session = session }), nil
	case *fop.EntrylkReq:
		return newPart(&wire.Entrylk, q, func(r *fop.LockReply, session uint64) { r.Session = session }), nil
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

// newPart makes the part of one request; seen, if not nil, gets the answer.
func newPart[Q, R any](f *wire.Fop[Q, R], q *Q, seen func(r *R, session uint64)) part {
	message := func(b []byte) []byte { return f.Req.Append(b, q) }
	return part{f.Base(q), f.Op, message, func(session uint64, msg []byte) (any, error) {
		r, err := f.Reply.Parse(msg)
		if err != nil {
			return nil, fmt.Errorf("reply from the brick: %w: %v", syscall.EIO, err)
		}
		if seen != nil {
			seen(r, session)
		}
		return r, nil
	}}
}
