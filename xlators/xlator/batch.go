package xlator

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A Batcher is a translator that can take several requests in one message.
type Batcher interface {
	// Batch performs fops one after the other, and answers each as its method would. One that fails does not keep the
	// next from being done. qs are pointers to requests that function one knows; locks do not wait, and Open returns no
	// content. Their Session is the same.
	Batch(ctx context.Context, qs []any) []Result[any]
}

// A Compounder is a Batcher that can also take requests which depend on each other, like NFSv4's COMPOUND (RFC 8881,
// section 16.2).
type Compounder interface {
	// Compound is Batch, but ends with the first request that fails, or earlier if a message has no room for more. So
	// it returns between 1 and len(qs) results, of which only the last can be an error. After ENOTCONN or EIO, later
	// requests may have been performed too.
	Compound(ctx context.Context, qs []any) []Result[any]
}

// A FileMaker is a translator that can create or remove several files of one directory at once.
type FileMaker interface {
	// MakeFiles creates regular files with their content (fop.MknodReq.Copy), and answers each.
	MakeFiles(ctx context.Context, qs []*fop.MknodReq) []Result[*fop.EntryReply]
	// RemoveFiles removes names of regular files, and answers each. A name that no longer refers to its file is left
	// alone, but may be reported as removed.
	RemoveFiles(ctx context.Context, qs []*fop.UnlinkReq) []Result[*fop.RemoveReply]
}

// EachFile performs, concurrently, those requests of a FileMaker that cannot share a message.
func EachFile[Q, R any](qs []Q, do func(Q) (R, error)) []Result[R] {
	return Each(len(qs), func(k int) (R, error) { return do(qs[k]) })
}

// Batch does a batch on any translator, whether or not it is a Batcher.
func Batch(ctx context.Context, x Xlator, qs []any) []Result[any] {
	if b, ok := x.(Batcher); ok {
		return b.Batch(ctx, qs)
	}
	out := make([]Result[any], len(qs))
	for i, q := range qs {
		out[i].Reply, out[i].Err = one(ctx, x, q)
	}
	return out
}

// Compound does a compound on any translator, whether or not it is a Compounder. qs must not be empty.
func Compound(ctx context.Context, x Xlator, qs []any) (out []Result[any]) {
	if c, ok := x.(Compounder); ok {
		return c.Compound(ctx, qs)
	}
	for _, q := range qs {
		reply, err := one(ctx, x, q)
		if out = append(out, Result[any]{reply, err}); err != nil {
			break
		}
	}
	return out
}

func one(ctx context.Context, x Xlator, q any) (any, error) {
	switch q := q.(type) {
	case *fop.LookupReq:
		return x.Lookup(ctx, q)
	case *fop.GetxattrReq:
		return x.Getxattr(ctx, q)
	case *fop.XattropReq:
		return x.Xattrop(ctx, q)
	case *fop.CreateReq:
		return x.Create(ctx, q)
	case *fop.OpenReq:
		return x.Open(ctx, q)
	case *fop.MkdirReq:
		return x.Mkdir(ctx, q)
	case *fop.MknodReq:
		return x.Mknod(ctx, q)
	case *fop.SymlinkReq:
		return x.Symlink(ctx, q)
	case *fop.LinkReq:
		return x.Link(ctx, q)
	case *fop.RmdirReq:
		return x.Rmdir(ctx, q)
	case *fop.RenameReq:
		return x.Rename(ctx, q)
	case *fop.InodelkReq:
		return x.Inodelk(ctx, q)
	case *fop.EntrylkReq:
		return x.Entrylk(ctx, q)
	case *fop.SetattrReq:
		return x.Setattr(ctx, q)
	case *fop.SetxattrReq:
		return x.Setxattr(ctx, q)
	case *fop.RemovexattrReq:
		return x.Removexattr(ctx, q)
	case *fop.UnlinkReq:
		return x.Unlink(ctx, q)
	case *fop.LinksReq:
		return x.Links(ctx, q)
	case *fop.ProgramLocksReq:
		if s, ok := x.(Storage); ok {
			return s.ProgramLocks(ctx, q)
		}
		return x.Brick().ProgramLocks(ctx, q)
	}
	return nil, fmt.Errorf("%T cannot be in a batch: %w", q, syscall.EOPNOTSUPP)
}
