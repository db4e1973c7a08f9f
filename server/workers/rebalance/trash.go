package rebalance

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/client/trash"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/xlator"
)

// The jobs on the trash move no files, but they are run, throttled and resumed like a rebalance. They need no
// checkpoint, since what they have done is no longer in the trash.

// A trashGraph is a client's graph without its caches, and without the translator that guards the trash.
type trashGraph struct {
	top       xlator.Xlator
	sets      []xlator.Xlator
	fragments int64 // how many bricks of a set make up one copy of a file
	*migrate.Mover
}

func omit(_ xlator.Env, _ xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	return subvols[0], nil
}

// buildForTrash returns a graph whose top the caller closes.
func (cfg *Config) buildForTrash(text string) (g *trashGraph, err error) {
	g = &trashGraph{fragments: 1}
	types := maps.Clone(cfg.Types)
	types["features/trash"], types["performance/write-behind"], types["performance/md-cache"] = omit, omit, omit
	types["cluster/distribute"] = func(env xlator.Env, opts xlator.Options, sets []xlator.Xlator) (xlator.Xlator,
		error) {
		x, err := dht.New(env, opts, sets)
		if g.sets = sets; err == nil {
			g.Mover, _ = migrate.Over(x)
		}
		return x, err
	}
	types["cluster/disperse"] = func(env xlator.Env, opts xlator.Options, bricks []xlator.Xlator) (xlator.Xlator,
		error) {
		redundancy, _ := opts.Int("redundancy", 0) // which the translator checks
		g.fragments = int64(len(bricks)) - redundancy
		return cfg.Types["cluster/disperse"](env, opts, bricks)
	}
	g.top, err = graph.Build(text, types, cfg.Log)
	return g, err
}

// inodeBytes is the most that an inode takes of a brick: a size limit counts that much. Where it is less, a purge frees
// too little, and another follows. One that frees too much cannot be undone.
const inodeBytes = 4096

// shortage returns what has to be freed in the whole volume, whose trash holds so many bytes and inodes.
func (g *trashGraph) shortage(ctx context.Context, heldBytes, heldInodes int64) (fop.Space, error) {
	var sets [][]mgmt.Available
	q := &fop.StatfsReq{Req: fop.OwnRequest(), GFID: fop.RootGFID}
	for _, a := range xlator.Wind(ctx, g.sets, xlator.Xlator.Statfs, q) {
		if a.Err != nil {
			return fop.Space{}, a.Err
		}
		var set []mgmt.Available
		for _, st := range a.Reply.Bricks() {
			set = append(set, mgmt.Available{Disk: st.Disk, Inodes: mgmt.Supply{Total: st.Files, Free: st.Ffree},
				Bytes: mgmt.Supply{Total: st.Blocks * st.Frsize, Free: st.Bavail * st.Frsize}})
		}
		sets = append(sets, set)
	}
	bytes, inodes := mgmt.TrashShortage(sets, heldBytes, heldInodes)
	// A brick with a size limit reports its blocks as inodes too. If these really lack, the next purge sees that.
	if bytes > 0 {
		return fop.Space{Bytes: bytes}, nil
	}
	return fop.Space{Inodes: inodes}, nil
}

// awaitShardsDeleted waits for the space of the large files that have just been deleted, by this purge or the last. It
// gives up after a minute, since a file that is open stays in the queue.
func (g *trashGraph) awaitShardsDeleted(ctx context.Context) {
	hasQueue := func(set xlator.Xlator) (has bool) {
		if r, err := set.Opendir(ctx, &fop.OpendirReq{Req: fop.OwnRequest(), GFID: fop.ShardQueue}); err == nil {
			defer r.Dir.Close()
			xlator.ListAll(ctx, r.Dir, fop.ReaddirpReq{Req: fop.OwnRequest(), Size: 4096}, func(e []fop.Dirent) error {
				has = has || len(e) > 0
				return nil
			})
		}
		return has
	}
	for began := time.Now(); slices.ContainsFunc(g.sets, hasQueue) && time.Since(began) < time.Minute; {
		if sleep.For(ctx, time.Second) != nil {
			return
		}
	}
}

// workOnTrash does a job that works on the trash.
func (p *process) workOnTrash(ctx context.Context, text string) error {
	g, err := p.cfg.buildForTrash(text)
	if err != nil {
		return fmt.Errorf("the volfile cannot be used: %w", err)
	}
	defer g.top.Close()
	w := &walker{process: p, volume: g.Mover, top: g.top}
	if err := w.awaitAll(ctx); err != nil {
		return err
	}
	for again := true; again; again = fop.IsDown(err) && sleep.For(ctx, patience) == nil && w.awaitAll(ctx) == nil {
		p.state.count(func(p *mgmt.JobProgress) { p.Scanned, p.Skipped, p.Failed, p.Problems = 0, 0, 0, nil })
		err = p.passOverTrash(ctx, g)
	}
	if done := p.state.progress(); err == nil && done.Failed > 0 {
		err = fmt.Errorf("%d of the entries stay in the trash, such as %s", done.Failed, done.Problems[0])
	}
	return err
}

func (p *process) passOverTrash(ctx context.Context, g *trashGraph) error {
	lacking, err := g.shortage(ctx, mgmt.LargeTrash, mgmt.LargeTrash)
	if err != nil {
		return err
	}
	task, hurries := p.cfg.Trash, p.cfg.Kind == jobkind.TrashRestore || lacking != fop.Space{}
	rest := p.restsBetweenBatches(ctx, g, hurries)
	t := &trash.Trash{Volume: g.top, Problem: func(path string, err error) {
		p.cfg.Log.Warn("an entry stays in the trash", "job", p.cfg.Kind, "path", path, "reason", err)
		p.state.count(func(p *mgmt.JobProgress) { p.Failed++ })
		p.state.remark(path, explain(err))
	}, Older: func(entries uint64) {
		p.state.count(func(p *mgmt.JobProgress) { p.Skipped += entries })
	}, Did: func(scanned, done, bytes uint64) {
		p.state.count(func(p *mgmt.JobProgress) {
			p.Scanned, p.Files, p.Bytes = p.Scanned+scanned, p.Files+done, p.Bytes+bytes
		})
		if scanned > 0 {
			rest()
		}
	}}
	chosen := selectionOf(task)
	switch p.cfg.Kind {
	case jobkind.TrashRestore:
		err = t.Restore(ctx, chosen, mgmt.UnquotePath(task.To))
		if err == trash.ErrNothing && p.state.progress().Files > 0 {
			return nil // it was interrupted at its very end
		}
		return err
	case jobkind.TrashEmpty:
		_, err := t.Empty(ctx, chosen)
		return err
	}
	purged, err := t.Purge(ctx, trash.Limits{Since: task.Until, Bytes: task.MaxBytes,
		InodeBytes: inodeBytes * g.fragments,
		Shortage: func(held fop.Space) (fop.Space, error) {
			if lacking != (fop.Space{}) {
				g.awaitShardsDeleted(ctx)
			}
			lacking, err = g.shortage(ctx, mgmt.LargeTrash, mgmt.LargeTrash)
			if err != nil || lacking == (fop.Space{}) {
				return lacking, err
			}
			return g.shortage(ctx, held.Bytes, held.Inodes)
		}})
	if err == nil {
		p.state.count(func(p *mgmt.JobProgress) {
			p.Trash = &mgmt.TrashCount{Entries: purged.Left.Entries, Bytes: purged.Left.Bytes,
				Early: purged.Early.Entries, ForSpace: lacking != fop.Space{}}
		})
	}
	return err
}

func selectionOf(task mgmt.TrashTask) trash.Selection {
	return trash.Selection{Path: mgmt.UnquotePath(task.Path), Since: task.Since, Until: task.Until}
}

func explain(err error) error {
	if fop.Errno(err) == syscall.EDQUOT {
		return fmt.Errorf("%w; raise the directory's quota, or restore to another one", err)
	}
	return err
}

// restsBetweenBatches returns what a job calls while it has no request in flight. Bricks take its requests for a
// program's, so it keeps still for a moment before it asks them whether programs are at work.
func (p *process) restsBetweenBatches(ctx context.Context, g *trashGraph, hurries bool) func() {
	const stillTime, askAfter = 120 * time.Millisecond, time.Second
	asked, atWork := time.Now(), false
	ask := p.orders.asking(func(ctx context.Context, q *fop.BusyReq) fop.BusyReply {
		if time.Since(asked) > askAfter && sleep.For(ctx, stillTime) == nil {
			atWork, asked = g.Busy(ctx, &fop.BusyReq{Req: own}).Yes, time.Now()
		}
		if !atWork {
			return fop.BusyReply{}
		}
		return g.Busy(ctx, q)
	})
	began := time.Now()
	return func() {
		if !hurries {
			throttle.Rest(ctx, ask, time.Since(began))
		}
		p.orders.awaitResume(ctx)
		began = time.Now()
	}
}

// ListTrash answers mgmt.TrashList for the selection in cfg.Trash.
func ListTrash(ctx context.Context, cfg Config) (*mgmt.TrashListing, error) {
	text, err := cfg.Volfile(ctx)
	if err != nil {
		return nil, err
	}
	g, err := cfg.buildForTrash(text)
	if err != nil {
		return nil, err
	}
	defer g.top.Close()
	for began := time.Now(); len(g.Offline()) > 0; {
		if time.Since(began) > 5*patience || sleep.For(ctx, connecting) != nil {
			return nil, fmt.Errorf("a part of the trash is on %v, which cannot be reached; run gofs doctor",
				g.Offline())
		}
	}
	var mu sync.Mutex
	r := &mgmt.TrashListing{Entries: []mgmt.TrashEntry{}}
	t := &trash.Trash{Volume: g.top, Problem: func(path string, err error) {
		mu.Lock()
		defer mu.Unlock()
		if len(r.Problems) < mostProblems {
			r.Problems = append(r.Problems, fmt.Sprintf("%s: %v", path, err))
		}
	}}
	entries, all, err := t.List(ctx, selectionOf(cfg.Trash), cfg.Limit)
	for _, e := range entries {
		r.Entries = append(r.Entries, mgmt.TrashEntry{Path: mgmt.QuotePath(e.Path), Deleted: e.Deleted.UTC(),
			Type: e.Kind(), UID: e.UID, GID: e.GID, Size: e.Size, Location: mgmt.QuotePath(e.Location),
			DeletedBy: (*mgmt.Deleter)(e.By)})
	}
	r.Count, r.Bytes = all.Entries, all.Bytes
	return r, err
}
