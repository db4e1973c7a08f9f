package dht

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// distribute is the translator. It routes fops, and leaves the rest to its parts.
type distribute struct {
	name   string
	vol    *subvols.Volume
	tree   *directory.Tree
	finder *locate.Finder
	w      xlator.Watchers

	moves    *migration.Volume
	askMover AskMover      // nil if files that outgrow their subvolume stay there
	growth   chan struct{} // a semaphore, held while an outgrown file is being moved

	placesCopies bool // option copy-on-bricks; see copy.go

	files     atomic.Uint64 // numbers the open files
	opened    openFiles
	locks     programLocks
	streaks   streaks
	relayouts relayouts
	checks    checks
	terms     terms

	partialListings bool // PartialListingsOption
	// saidIncomplete is the value of Volume.Losses when incomplete listings were last logged.
	saidIncomplete atomic.Uint64
}

// New creates a distribute translator.
func New(env xlator.Env, opts xlator.Options, subs []xlator.Xlator) (xlator.Xlator, error) {
	d := &distribute{name: env.Name, growth: make(chan struct{}, 1)}
	if err := d.configure(env, opts, subs); err != nil {
		return nil, fmt.Errorf("cluster/distribute %s: %w", env.Name, err)
	}
	d.vol.Start(d.subEvent)
	return d, nil
}

func (d *distribute) configure(env xlator.Env, opts xlator.Options, subs []xlator.Xlator) (err error) {
	if d.vol, err = subvols.New(env, opts, subs); err != nil {
		return err
	}
	d.labelSets()
	if immutable, err := opts.Bool("immutable", false); err != nil {
		return err
	} else if immutable {
		migration.Settle(d.vol)
	}
	if d.tree, err = directory.New(d.vol, opts); err != nil {
		return err
	}
	d.tree.Owner = d
	if d.tree.IsMover, err = opts.Bool(MoverOption, false); err != nil {
		return err
	}
	if d.partialListings, err = opts.Bool(PartialListingsOption, false); err != nil {
		return err
	}
	if d.placesCopies, err = opts.Bool("copy-on-bricks", false); err != nil {
		return err
	}
	d.moves = &migration.Volume{Volume: d.vol, Tree: d.tree}
	d.finder = locate.New(d.vol, d.tree, d.moves)
	d.moves.Finder = d.finder
	d.moves.CopiedAhead, err = opts.Size("copied-ahead-size", 1<<20)
	return err
}

func (d *distribute) subEvent(e xlator.Event) {
	if e.Kind == xlator.Contention && e.Domain == fop.MigratingLocks {
		d.bringLocks(e.GFID)
		return
	}
	d.w.Tell(e)
}

var _ xlator.Volume = (*distribute)(nil)

func (*distribute) Brick() xlator.Brick { return nil }

// Watch reports whether any subvolume is online.
func (d *distribute) Watch(f func(xlator.Event)) {
	d.w.Add(f)
	if d.vol.AnyUp() {
		f(xlator.Event{Kind: xlator.ChildUp})
	}
}

func (d *distribute) Close() error { return d.vol.Close() }

// Find asks all subvolumes. An inode that none has may be on one that is offline, so that gives ENOTCONN, unless q is
// Short and so asks for any number.
func (d *distribute) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	allUp, losses := d.vol.AllUp(), d.vol.Losses()
	r, err := xlator.FindAll(ctx, d.vol.Subs, q)
	if err == nil && len(r.GFIDs) == 0 && !q.Short && (!allUp || d.vol.Losses() != losses) {
		return nil, syscall.ENOTCONN
	}
	return r, err
}

// MoverOption is set to "on" by a rebalance process, and appears in no volfile. Such a translator trusts directory
// copies that a mount would ignore (directory.Tree.PassOverDrained).
const MoverOption = "mover"

// Migrations gives a mover access to the volume; see migrate.Over.
func (d *distribute) Migrations() *migration.Volume { return d.moves }
