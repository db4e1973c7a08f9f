package dht

import (
	"context"

	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An AskMover asks a server to move a file, and waits for the result.
type AskMover func(context.Context, migration.Request) error

// WithMover is like New. When a file outgrows its subvolume, the translator has it moved and repeats the operation, so
// the application sees a delay instead of ENOSPC.
func WithMover(ask AskMover) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subs []xlator.Xlator) (xlator.Xlator, error) {
		x, err := New(env, opts, subs)
		if err == nil {
			x.(*distribute).useMover(ask)
		}
		return x, err
	}
}

// useMover also has that server distribute the directories that this client may not.
func (d *distribute) useMover(ask AskMover) {
	d.askMover = ask
	d.tree.AskServer = func(ctx context.Context, dir fop.GFID) error { return ask(ctx, migration.Request{GFID: dir}) }
}

// growTries is how often an operation is repeated after finding its subvolume full.
const growTries = 5

// growing runs an operation that extends file g by at most need bytes.
//
// A buffered change cannot wait for a mover, which would in turn wait for the buffer to be flushed. It does not have
// to, because the bricks have granted its space.
func growing[R any](ctx context.Context, d *distribute, g fop.GFID, need int64, do func() (R, error)) (R, error) {
	for try := 0; ; try++ {
		r, err := do()
		if !fop.IsFull(err) || fop.IsHalfDone(err) || d.vol.Single() || d.askMover == nil || xlator.IsAnswered(ctx) ||
			try == growTries || !d.makeSpace(ctx, g, uint64(max(need, 0))) {
			return r, err
		}
	}
}

// makeSpace has a file moved if that can help, and reports whether the operation is worth repeating.
func (d *distribute) makeSpace(ctx context.Context, g fop.GFID, need uint64) bool {
	select { // one at a time, since the first file may free enough space for the others
	case d.growth <- struct{}{}:
		defer func() { <-d.growth }()
	case <-ctx.Done():
		return false
	}
	q := migration.ByGFID(g)
	r, err := d.finder.LookupGFID(ctx, q)
	if err != nil {
		return false
	}
	from, err := d.finder.DataOf(ctx, &q.Req, g)
	if err != nil {
		return false
	}
	if to := d.vol.SpaceToGrow(ctx, from, &r.Iatt, need); to < 0 || to == from || r.Iatt.Nlink == 0 {
		return to == from
	}
	if err := d.askMover(ctx, migration.Request{GFID: g, Need: need}); err != nil {
		d.vol.Log.Warn("cannot move a file that has outgrown its subvolume", "gfid", g, "error", err)
		return false
	}
	d.vol.Log.Info("a server moved a file that outgrew its subvolume", "gfid", g, "from", d.vol.Names[from])
	return true
}
