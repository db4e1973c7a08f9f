package server

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// batched performs one request of a batch and returns the message of its reply. An error
// that wraps wire.ErrMalformed ends the connection.
type batched func(q *request, item *wire.BatchItem) ([]byte, error)

// inBatch is what may be in a batch. It is not changed.
var inBatch = map[wire.Op]batched{
	wire.OpLookup:   batchable(&wire.Lookup, boundedLookup),
	wire.OpGetxattr: batchable(&wire.Getxattr, xlator.Xlator.Getxattr),
	wire.OpXattrop:  batchable(&wire.Xattrop, xlator.Xlator.Xattrop),
	wire.OpMkdir:    batchable(&wire.Mkdir, xlator.Xlator.Mkdir),
	wire.OpMknod:    batchable(&wire.Mknod, xlator.Xlator.Mknod),
	wire.OpSymlink:  batchable(&wire.Symlink, xlator.Xlator.Symlink),
	wire.OpLink:     batchable(&wire.Link, xlator.Xlator.Link),
	wire.OpRmdir:    batchable(&wire.Rmdir, xlator.Xlator.Rmdir),
	wire.OpRename:   batchable(&wire.Rename, xlator.Xlator.Rename),
	wire.OpCreate:   batchableOn(&wire.Create, (*conn).create),
	wire.OpOpen: batchableOn(&wire.Open,
		func(c *conn, ctx context.Context, id uint64, q *fop.OpenReq) (*wire.OpenReply, error) {
			q.Content = 0 // an item has no payload
			return c.openFile(ctx, id, q)
		}),
	wire.OpInodelk: batchable(&wire.Inodelk,
		func(x xlator.Xlator, ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
			if q.Cmd == fop.LockWait { // all that follows would wait too
				return nil, syscall.EINVAL
			}
			return x.Inodelk(ctx, q)
		}),
	wire.OpEntrylk: batchable(&wire.Entrylk,
		func(x xlator.Xlator, ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
			if q.Cmd == fop.LockWait {
				return nil, syscall.EINVAL
			}
			return x.Entrylk(ctx, q)
		}),
	wire.OpSetattr:      batchable(&wire.Setattr, xlator.Xlator.Setattr),
	wire.OpSetxattr:     batchable(&wire.Setxattr, xlator.Xlator.Setxattr),
	wire.OpRemovexattr:  batchable(&wire.Removexattr, xlator.Xlator.Removexattr),
	wire.OpUnlink:       batchable(&wire.Unlink, xlator.Xlator.Unlink),
	wire.OpLinks:        batchable(&wire.Links, xlator.Xlator.Links),
	wire.OpProgramLocks: batchable(&wire.ProgramLocks, xlator.OfBrick(xlator.Brick.ProgramLocks)),
}

func batchable[Q, R any](f *wire.Fop[Q, R], do func(xlator.Xlator, context.Context, *Q) (*R, error)) batched {
	return batchableOn(f, func(c *conn, ctx context.Context, _ uint64, m *Q) (*R, error) { return do(c.top, ctx, m) })
}

// batchableOn is batchable for a request that needs its connection, and the handle number of its item.
func batchableOn[Q, R any](f *wire.Fop[Q, R], do func(*conn, context.Context, uint64, *Q) (*R, error)) batched {
	return func(q *request, item *wire.BatchItem) ([]byte, error) {
		m, err := f.Req.ParseFor(q, item.Message)
		if err != nil {
			return nil, fmt.Errorf("op %d in a batch: %w", f.Op, err)
		}
		q.c.sign(f.Base(m).Caller)
		q.noteRequest(m)
		r, err := do(q.c, q.ctx, item.Handle, m)
		if err != nil {
			return nil, err
		}
		q.noteReply(r)
		return f.Reply.Append(make([]byte, 0, wire.SizeOf(r)), r), nil
	}
}

// batch performs a batch. Its requests count as one call in flight.
func batch(q *request) {
	m := parse(q, &wire.Batch)
	if m == nil {
		return
	}
	r := &wire.BatchReply{Items: make([]wire.BatchAnswer, 0, len(m.Items))}
	size := 0
	for i := range m.Items {
		msg, err := []byte(nil), error(syscall.EOPNOTSUPP)
		if do := inBatch[m.Items[i].Op]; do != nil {
			msg, err = do(q, &m.Items[i])
		}
		if errors.Is(err, wire.ErrMalformed) {
			q.c.abort(err)
			return
		}
		if size += len(msg) + 16; err == nil && size > wire.MaxReply {
			err, msg = syscall.EMSGSIZE, nil
		}
		if !q.chargeReply(min(size, wire.MaxReply)) {
			return
		}
		r.Items = append(r.Items, wire.BatchAnswer{Errno: uint32(q.c.s.errno(err)), Message: msg})
		if err != nil && m.Compound {
			break
		}
	}
	reply(q, &wire.Batch, r, nil, nil)
}
