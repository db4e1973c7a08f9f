package brick

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/brick/fragment"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/brick/posix/checksum"
	"github.com/gofs/gofs/xlators/brick/snapshot"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// snapshotOptions are what the pool's configuration says about the brick's snapshots.
type snapshotOptions struct {
	// A snapshot is deleted if it is not in kept although the configuration knows of it, which it does up to last.
	// An outdated volfile therefore deletes nothing that is still wanted.
	kept   []fop.SnapshotID
	last   fop.SnapshotID
	served []fop.SnapshotID // activated, and complete on this brick

	timeline, fencingToken uint64 // see wire.Hello
}

func parseSnapshotOptions(server *volfile.Node) (o snapshotOptions, err error) {
	ids := func(key string) (list []fop.SnapshotID) {
		text, _ := server.Get(key)
		for field := range strings.FieldsSeq(text) {
			id, e := strconv.ParseUint(field, 10, 64)
			if list = append(list, id); e != nil {
				err = fmt.Errorf("option %s %q of the volfile is not a list of numbers", key, text)
			}
		}
		return list
	}
	o = snapshotOptions{ids("snapshots"), cmp.Or(ids("last-snapshot")...), ids("served-snapshots"),
		cmp.Or(ids("timeline")...), cmp.Or(ids("epoch")...)}
	return o, err
}

// snapshots is the part of a brick process that takes, serves and deletes snapshots.
type snapshots struct {
	b       *process
	store   *snapshot.Store
	changed chan struct{} // wakes run

	mu    sync.Mutex // guards the fields below
	opts  snapshotOptions
	views map[fop.SnapshotID]*snapshotView
	fresh map[fop.SnapshotID]bool // begun by this process, and not synced yet
}

func newSnapshots(b *process) *snapshots {
	return &snapshots{b: b, store: b.stack.Snapshots, changed: make(chan struct{}, 1),
		views: map[fop.SnapshotID]*snapshotView{}, fresh: map[fop.SnapshotID]bool{}}
}

func (s *snapshots) addRoutes(r mgmt.Routes) {
	if s.store == nil { // the volfile was written by hand
		return
	}
	snap.Survey.Answer(r, s.survey)
	snap.Blames.Answer(r, s.blames)
	snap.Gather.Answer(r, s.gather)
	snap.Pause.Answer(r, s.pause)
	snap.Freeze.Answer(r, s.freeze)
	snap.Resume.Answer(r, mgmt.Done(s.resume))
	snap.Sync.Answer(r, s.sync)
	snap.GetStatus.Answer(r, func(context.Context, *snap.Step) (snap.Status, error) { return s.status(), nil })
	snap.Measure.Answer(r, s.measure)
	snap.Changes.Answer(r, s.changes)
	snap.Names.Answer(r, s.names)
	snap.Compare.Answer(r, s.compare)
	snap.Read.Answer(r, yielding(s.b, s.read))
	snap.Import.Answer(r, yielding(s.b, mgmt.Done(s.importInodes)))
	snap.ListCorrupt.Answer(r, s.listCorrupt)
	snap.Repair.Answer(r, mgmt.Done(s.repair))
	snap.Checksums.Answer(r, func(ctx context.Context, q *snap.Query) ([]uint32, error) {
		return s.store.Checksums(ctx, q.From, q.Inode, q.Length, q.Span)
	})
	snap.Locate.Answer(r, func(ctx context.Context, q *snap.Query) (string, error) {
		return s.store.Locate(ctx, q.From, q.Inode, min(max(q.Stream, 0), fop.Streams-1))
	})
}

func (s *snapshots) setOptions(o snapshotOptions) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opts = o
	for id, v := range s.views {
		if v.served.Store(slices.Contains(o.served, id)); id <= o.last && !slices.Contains(o.kept, id) {
			delete(s.views, id)
		}
	}
	s.wake()
}

func (s *snapshots) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// run deletes the snapshots that the configuration no longer has, until ctx ends.
func (s *snapshots) run(ctx context.Context) {
	inherited := s.store != nil && s.store.IDs() != nil
	for again := (<-chan time.Time)(nil); s.store != nil; {
		select {
		case <-s.changed:
		case <-again:
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		o := s.opts
		s.mu.Unlock()
		if o.last == 0 && inherited {
			s.b.cfg.Log.Warn("the brick has snapshots of an earlier volume, which take space; to be rid of them, " +
				"create a snapshot and delete it")
		}
		if err := o.prune(ctx, s.store); err != nil && ctx.Err() == nil {
			s.b.cfg.Log.Warn("cannot free all space of a deleted snapshot yet; will retry", "error", err)
			again = time.After(10 * time.Second)
		}
	}
}

// prune deletes the snapshots that are no longer wanted.
func (o *snapshotOptions) prune(ctx context.Context, store *snapshot.Store) (err error) {
	for _, id := range store.IDs() {
		if id <= o.last && !slices.Contains(o.kept, id) {
			err = cmp.Or(err, store.Delete(id))
		}
	}
	return cmp.Or(err, store.Sweep(ctx))
}

// A snapshotView has the graphs that read one snapshot. They hold nothing but memory.
type snapshotView struct {
	served    atomic.Bool
	clients   xlator.Xlator     // returns EIO unless served is set
	internal  xlator.Xlator     // for the daemons
	fragments fragment.ReadOnly // the same, in a dispersed set
}

func (s *snapshots) view(id fop.SnapshotID) (_ *snapshotView, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.views[id]; v != nil {
		return v, nil
	}
	if s.store == nil || !slices.Contains(s.store.IDs(), id) {
		return nil, fmt.Errorf("this brick does not have the snapshot: %w", syscall.ENOENT)
	}
	v, log := &snapshotView{}, s.b.cfg.Log.With("snapshot", id)
	v.served.Store(slices.Contains(s.opts.served, id))
	v.clients, v.internal = snapshot.NewView(s.store, id, v.served.Load), snapshot.NewView(s.store, id, nil)
	if g := s.b.stack.Geometry; g.Valid() {
		readLog := func(g fop.GFID, b []byte, off int64) error { return s.store.ReadLog(id, g, b, off) }
		v.fragments = fragment.NewReadOnly(v.internal, g, readLog, log)
		v.clients, v.internal = fragment.NewReadOnly(v.clients, g, readLog, log), v.fragments
	}
	if v.clients, err = locks.New(xlator.Env{Log: log}, nil, []xlator.Xlator{v.clients}); err == nil {
		s.views[id] = v
	}
	return v, err
}

// forClients is server.Config.Snapshot.
func (s *snapshots) forClients(id fop.SnapshotID) (xlator.Xlator, error) {
	v, err := s.view(id)
	if err != nil {
		return nil, err
	} else if !v.served.Load() {
		return nil, fmt.Errorf("the snapshot is not activated, or not complete on this brick: %w", syscall.ENOENT)
	}
	return v.clients, nil
}

func (s *snapshots) status() snap.Status {
	var mounted []fop.SnapshotID
	for _, c := range s.b.srv.Clients() {
		if c.Snapshot != 0 && !slices.Contains(mounted, c.Snapshot) {
			mounted = append(mounted, c.Snapshot)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return snap.Status{PID: os.Getpid(), Has: s.store.IDs(), Serves: s.opts.served, Copies: s.store.Copies(),
		Mounted: mounted}
}

func (s *snapshots) measure(_ context.Context, q *snap.Step) (st snap.Status, err error) {
	st = s.status()
	if fs := new(unix.Statfs_t); unix.Statfs(s.b.cfg.Path, fs) == nil {
		st.DiskSize, st.DiskFree = fs.Blocks*uint64(fs.Frsize), fs.Bavail*uint64(fs.Frsize)
	}
	if slices.Contains(st.Has, q.ID) {
		st.Inodes, st.Bytes, err = s.store.Usage(q.ID)
	}
	return st, err
}

// pageAfter returns a page of the sorted items that come after a key.
func pageAfter[T, K any](items []T, key K, compare func(T, K) int) []T {
	i, found := slices.BinarySearchFunc(items, key, compare)
	if found {
		i++
	}
	return items[i:min(i+1024, len(items))]
}

func (s *snapshots) changes(ctx context.Context, q *snap.Query) (all []fop.GFID, err error) {
	if q.From == 0 {
		all, err = s.store.AllInodes(ctx, q.To)
	} else {
		all, err = s.store.ChangedInodes(q.From, q.To)
	}
	return pageAfter(all, q.Inode, fop.GFID.Compare), err
}

func (s *snapshots) names(ctx context.Context, q *snap.Query) (all []fop.Binding, err error) {
	if q.To == 0 {
		all, err = s.store.List(ctx, q.From, q.Inode)
	} else {
		all, err = s.store.ChangedNames(ctx, q.From, q.To, q.Inode)
	}
	return pageAfter(all, q.After, func(b fop.Binding, name string) int { return cmp.Compare(b.Name, name) }), err
}

func (s *snapshots) compare(ctx context.Context, q *snap.Query) (list []snap.Difference, err error) {
	for size := 0; len(list) < len(q.Inodes) && size < snap.MostRead; {
		g, d, ranges := q.Inodes[len(list)], snap.Difference{}, &fop.Spans{}
		if q.To != 0 {
			if ranges, err = s.store.ChangedRanges(ctx, q.From, q.To, g); err == nil {
				d.New, err = s.describe(ctx, q.To, g, ranges)
			}
		}
		if err == nil {
			d.Old, err = s.describe(ctx, q.From, g, ranges)
		}
		if err != nil {
			return nil, fmt.Errorf("inode %s: %w", g, err)
		}
		d.Ranges = ranges.All()
		list, size = append(list, d), size+16*len(d.Ranges)+d.Old.Weight()+d.New.Weight()
	}
	return list, nil
}

// describe reads an inode, and adds to overridden where a fragment differs from its file.
func (s *snapshots) describe(ctx context.Context, id fop.SnapshotID, g fop.GFID, overridden *fop.Spans) (snap.Inode,
	error) {
	in, err := s.store.Inode(ctx, id, g)
	if err != nil {
		return snap.Inode{}, err
	} else if in.Type != fop.TypeReg || !s.b.stack.Geometry.Valid() {
		return snap.Inode{InodeState: *in}, nil
	}
	v, err := s.view(id)
	if err != nil {
		return snap.Inode{}, err
	}
	state, err := v.fragments.Describe(ctx, g, overridden)
	if err != nil {
		return snap.Inode{}, err
	}
	return snap.Inode{InodeState: *in, Versions: state.Versions}, nil
}

func (s *snapshots) read(ctx context.Context, q *snap.Query) ([]byte, error) {
	v, err := s.view(q.From)
	if err != nil {
		return nil, err
	}
	o, err := v.internal.Open(ctx, &fop.OpenReq{Req: asDaemon, GFID: q.Inode})
	if err != nil {
		return nil, err
	}
	defer o.File.Close()
	buf := make([]byte, min(max(q.Span.End-q.Span.Off, 0), snap.MostRead))
	r, err := o.File.Readv(ctx, &fop.ReadvReq{Req: asDaemon, Off: q.Span.Off, Buf: buf, Version: q.Version})
	if err == nil && r.N < len(buf) {
		err = io.ErrUnexpectedEOF
	}
	return buf, err
}

func (s *snapshots) importInodes(ctx context.Context, q *snap.Imports) error {
	m := snapshot.Importer{Store: s.store, ID: q.ID, Next: q.Next}
	if len(q.Inodes) > 0 {
		return m.Add(ctx, q.Inodes)
	} else if slices.Contains(s.status().Serves, q.ID) {
		return errors.New("the brick still counts its copy of the snapshot as complete")
	}
	return s.begun(q.ID, m.Begin(ctx, q.Split...))
}

func (s *snapshots) listCorrupt(context.Context, *snap.Step) (list []snap.Corrupt, _ error) {
	for of, ranges := range s.store.Corrupt() {
		const most = 128 // for each file, to bound the answer; the next one has the rest
		list = append(list, snap.Corrupt{ID: of.ID, Inode: of.GFID, Ranges: ranges[:min(len(ranges), most)]})
	}
	return list, nil
}

func (s *snapshots) repair(_ context.Context, q *snap.Block) error {
	return s.store.Repair(snapshot.OldVersion{ID: q.ID, GFID: q.Inode}, q.Off, q.Data, func(f *os.File, bad fop.Span) {
		checksum.KeepSample(filepath.Join(s.b.cfg.Path, fop.HiddenDir), q.Inode, f, bad)
	})
}

// begun notes that this process has created a snapshot's layer, unless that has failed with err.
func (s *snapshots) begun(id fop.SnapshotID, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh[id] = err == nil
	s.wake() // it may have been deleted already
	return err
}
