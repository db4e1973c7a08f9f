package xlator

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// WriteAll writes all of q, with q.More, to any file. A short write is ENOSPC. With an error the reply tells what was
// written before it, and is nil if the first request failed.
func WriteAll(ctx context.Context, f File, q *fop.WritevReq) (*fop.WritevReply, error) {
	all, err := writeFirst(ctx, f, q)
	for err == nil && all.More < len(q.More) {
		rest := *q
		rest.Off, rest.Data, rest.More = q.More[all.More].Off, q.More[all.More].Data, q.More[all.More+1:]
		var r *fop.WritevReply
		if r, err = writeFirst(ctx, f, &rest); err == nil {
			all.More, all.Post = all.More+1+r.More, r.Post
		}
	}
	return all, err
}

// writeFirst writes q.Data, and as many of q.More as f takes.
func writeFirst(ctx context.Context, f File, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := f.Writev(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case r.More < 0 || r.More > len(q.More): // it came over the network
		return nil, syscall.EIO
	case r.N < len(q.Data):
		return r, syscall.ENOSPC
	}
	return r, nil
}
