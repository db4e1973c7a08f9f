package fragment

import (
	"context"
	"log/slog"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A ReadOnly serves fragments and redo logs that can no longer change, such as those in a snapshot.
type ReadOnly struct{ *store }

// NewReadOnly creates the translator over child. readLog is as Logs.ReadAt.
func NewReadOnly(child xlator.Xlator, g fop.Geometry, readLog func(fop.GFID, []byte, int64) error,
	log *slog.Logger) ReadOnly {
	return ReadOnly{&store{Pass: xlator.Pass{Child: child}, Geometry: g, logs: fixedLogs(readLog), log: log,
		inodes: map[fop.GFID]*inode{}, readOnly: true}}
}

// Describe returns the versions of a fragment, and adds the ranges to overridden in which any of them may differ from
// the child's file.
func (x ReadOnly) Describe(ctx context.Context, g fop.GFID, overridden *fop.Spans) (*fop.FragmentState, error) {
	return with(ctx, x.store, g, shared, func(in *inode) (*fop.FragmentState, error) {
		a, err := in.lookup(ctx)
		if err != nil {
			return nil, err
		}
		overridden.Add(fop.Span{Off: x.Length(in.base.Size), End: int64(a.Iatt.Size)})
		for _, r := range in.records {
			for _, e := range r.extents {
				overridden.Add(e.Span)
			}
		}
		return in.query(fop.FragmentQuery), nil
	})
}

// Brick refuses the steps that would change an inode's state in memory before the child could refuse them.
func (x ReadOnly) Brick() xlator.Brick { return queries{x.store.Brick()} }

type queries struct{ xlator.Brick }

func (b queries) Fragment(ctx context.Context, q *fop.FragmentReq) (*fop.FragmentState, error) {
	if q.Step != fop.FragmentQuery && q.Step != fop.FragmentNewest {
		return nil, syscall.EROFS
	}
	return b.Brick.Fragment(ctx, q)
}

type fixedLogs func(fop.GFID, []byte, int64) error

func (read fixedLogs) ReadAt(g fop.GFID, b []byte, off int64) error { return read(g, b, off) }
func (fixedLogs) List() ([]fop.GFID, error)                         { return nil, nil }
func (fixedLogs) WriteAt(fop.GFID, []byte, int64) error             { return syscall.EROFS }
func (fixedLogs) Truncate(fop.GFID, int64) error                    { return syscall.EROFS }
func (fixedLogs) WriteOut(fop.GFID) error                           { return nil }
func (fixedLogs) Sync([]fop.GFID) error                             { return nil }
