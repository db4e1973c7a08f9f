package brick

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/brick/snapshot"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// RunTask clones or restores a brick that is not running, and returns when the result is durable. It calls report
// about once a second while it clones.
func RunTask(ctx context.Context, t *snap.Task, report func(snap.Progress)) (err error) {
	target, err := describeIdle(t.Volfile)
	if err != nil {
		return err
	}
	if t.Kind == snap.Clone {
		return target.clone(ctx, t, report)
	}
	if err := target.open(ctx); err != nil {
		return err
	}
	defer target.Base.Close()
	target.wanted.kept = append(target.wanted.kept, t.Undo)
	if err := target.wanted.prune(ctx, target.Snapshots); err != nil {
		return err
	}
	b := &snapshot.Builder{Source: target.Snapshots, ID: t.ID, Target: target.Snapshots, Top: target.Base}
	switch {
	case t.Kind == snap.CheckRestore:
		return b.CheckRestore(ctx, !t.Force)
	case t.Kind == snap.CancelRestore:
		return target.cancelRestore(ctx, b, t.Undo)
	case t.Kind != snap.Restore:
		return fmt.Errorf("unknown task %q", t.Kind)
	}
	// Open files and unfinished operations belong to the state that is being abandoned.
	posix.ReleaseUnlinked(target.Posix)
	if err := target.keepPresent(ctx, t.Undo); err != nil {
		return err
	}
	newJournalFile(target.dir, nil).Replace(nil)
	if t.ID == 0 {
		err = b.Empty(ctx)
	} else {
		err = b.Restore(ctx)
	}
	if err != nil {
		return err
	}
	return target.finish(ctx, t.Blame)
}

// An idleBrick is a brick without clients. Its graph ends with the heal index, and so shows fragments as they are.
type idleBrick struct {
	*stack.Stack         // nil until open
	volfile, volume, dir string
	wanted               snapshotOptions
}

func describeIdle(text string) (*idleBrick, error) {
	g, err := volfile.Parse(text)
	if err != nil {
		return nil, err
	}
	if _, err := levelOf(g.Top()); err != nil {
		return nil, err
	}
	end := slices.IndexFunc(g.Nodes, func(n *volfile.Node) bool { return n.Type == "features/index" })
	if end < 0 {
		return nil, errors.New("the volfile is not that of a brick")
	}
	b := &idleBrick{}
	b.wanted, err = parseSnapshotOptions(g.Top())
	b.volume, _ = g.Top().Get("volume")
	b.dir, _ = g.Nodes[0].Get("directory")
	g.Nodes[0].Set("health-check-interval", "0") // it would say that the brick has served
	g.Nodes = g.Nodes[:end+1]
	b.volfile = g.String()
	return b, err
}

// open builds the graph, after waiting for any other process that has the brick.
func (b *idleBrick) open(ctx context.Context) (err error) {
	if _, err := recordedLevel(b.dir); err != nil {
		return err
	}
	log := slog.New(slog.DiscardHandler)
	journal := newJournalFile(b.dir, log)
	defer journal.close()
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		records := journal.read() // posix deletes the file, which the brick's next process needs
		if b.Stack, err = stack.Open(b.volfile, stack.Config{}); err == nil {
			journal.Replace(records)
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
	}
	return ctx.Err()
}

// keepPresent makes the brick's state the snapshot undo, unless that is 0 or an earlier attempt has done so. It is not
// one of the volume's, so the brick deletes it when it next starts.
func (b *idleBrick) keepPresent(ctx context.Context, undo fop.SnapshotID) error {
	if undo == 0 || slices.Contains(b.Snapshots.IDs(), undo) {
		return nil
	}
	b.copyJournal(fop.JournalFile, journalBeforeRestore)
	if err := b.Snapshots.Take(undo, snapshot.EveryInode()); err != nil {
		return err
	}
	return xlator.SyncFS(ctx, b.Base, asDaemon)
}

func (b *idleBrick) cancelRestore(ctx context.Context, builder *snapshot.Builder, undo fop.SnapshotID) error {
	if !slices.Contains(b.Snapshots.IDs(), undo) {
		return nil
	}
	builder.ID = undo
	if err := builder.Restore(ctx); err != nil {
		return err
	}
	b.copyJournal(journalBeforeRestore, fop.JournalFile)
	return xlator.SyncFS(ctx, b.Base, asDaemon)
}

// journalBeforeRestore keeps the namespace journal that belongs to the snapshot of keepPresent.
const journalBeforeRestore = "gofs-journal-before-restore"

// copyJournal takes two paths below .glusterfs. A journal that cannot be written is lost, as on a running brick.
func (b *idleBrick) copyJournal(from, to string) {
	log := slog.New(slog.DiscardHandler)
	source, target := journalFile{path: b.hidden(from), log: log}, journalFile{path: b.hidden(to), log: log}
	defer target.close()
	target.Replace(source.read())
}

// finish blames the bricks that start out empty, as replace-brick does, and syncs.
func (b *idleBrick) finish(ctx context.Context, empty []string) error {
	q := &fop.XattropReq{Req: asDaemon, GFID: fop.RootGFID, Op: fop.XattropAdd32}
	for _, id := range empty {
		q.Deltas = append(q.Deltas, fop.Xattr{Name: fop.MarkPrefix + id,
			Value: changes.One(changes.Data, changes.Metadata, changes.Entry).Bytes()})
	}
	_, err := b.Base.Xattrop(ctx, q)
	return cmp.Or(err, xlator.SyncFS(ctx, b.Base, asDaemon))
}

func (b *idleBrick) hidden(name string) string { return filepath.Join(b.dir, fop.HiddenDir, name) }

func (b *idleBrick) clone(ctx context.Context, t *snap.Task, report func(snap.Progress)) error {
	from, err := describeIdle(t.SourceVolfile)
	if err != nil {
		return err
	}
	source := renamedSource{from: from.volume, to: b.volume}
	if t.Socket != "" {
		c, err := mgmt.Dial(ctx, t.Socket)
		if err != nil {
			return fmt.Errorf("brick %s is not running: %w", from.dir, err)
		}
		defer c.Close()
		source.Source = runningBrick{c}
	} else if err := from.open(ctx); err != nil {
		return err
	} else {
		defer from.Base.Close()
		source.Source = from.Snapshots
	}
	if err := cmp.Or(os.MkdirAll(b.hidden(snap.CloningMarker), 0o700), b.open(ctx)); err != nil {
		return err
	}
	defer b.Base.Close()
	done, reported := snap.Progress{}, time.Now()
	builder := &snapshot.Builder{Source: source, ID: t.ID, Target: b.Snapshots, Top: b.Base,
		Built: func(in *fop.InodeState) {
			if done.Files, done.Bytes = done.Files+1, done.Bytes+in.Blocks*512; time.Since(reported) > time.Second {
				report(done)
				done, reported = snap.Progress{}, time.Now()
			}
		}}
	if err := builder.Clone(ctx); err != nil {
		return err
	}
	report(done)
	// A stopped brick that lost power may have forgotten changes, and then so has its clone.
	if marker, e := os.ReadFile(from.hidden(servesFile)); e == nil && t.ID == fop.Present {
		err = os.WriteFile(b.hidden(servesFile), marker, 0o600)
	}
	// The staging directory would tell the daemon that the brick has served, and must not be discarded.
	return cmp.Or(err, os.Remove(b.hidden("staging")), os.Remove(b.hidden(snap.CloningMarker)), b.finish(ctx, t.Blame))
}

// A runningBrick is a snapshot.Source in another process.
type runningBrick struct{ c *mgmt.Client }

func (r runningBrick) Inode(ctx context.Context, id fop.SnapshotID, g fop.GFID) (*fop.InodeState, error) {
	list, err := snap.Compare.Ask(ctx, r.c, snap.Query{From: id, Inodes: []fop.GFID{g}})
	if err != nil {
		return nil, err
	}
	return &list[0].Old.InodeState, nil
}

func (r runningBrick) List(ctx context.Context, id fop.SnapshotID, dir fop.GFID) (all []fop.Binding, _ error) {
	for q := (snap.Query{From: id, Inode: dir}); ; q.After = all[len(all)-1].Name {
		page, err := snap.Names.Ask(ctx, r.c, q)
		if len(page) == 0 {
			return all, err
		}
		all = append(all, page...)
	}
}

func (r runningBrick) Locate(ctx context.Context, id fop.SnapshotID, g fop.GFID, of fop.Stream) (string, error) {
	return snap.Locate.Ask(ctx, r.c, snap.Query{From: id, Inode: g, Stream: of})
}

func (r runningBrick) Checksums(ctx context.Context, id fop.SnapshotID, g fop.GFID, length int64,
	blocks fop.Span) ([]uint32, error) {
	return snap.Checksums.Ask(ctx, r.c, snap.Query{From: id, Inode: g, Length: length, Span: blocks})
}

// A renamedSource shows a brick as part of another volume. Pending counters name bricks and linkto files name
// subvolumes, both after their volume; with the old names, a stale copy would count as good.
type renamedSource struct {
	snapshot.Source
	from, to string
}

func (r renamedSource) Inode(ctx context.Context, id fop.SnapshotID, g fop.GFID) (*fop.InodeState, error) {
	in, err := r.Source.Inode(ctx, id, g)
	if err != nil {
		return nil, err
	}
	for i, x := range in.Xattrs {
		if number, ok := strings.CutPrefix(x.Name, fop.MarkPrefix+r.from+"-client-"); ok {
			in.Xattrs[i].Name = fop.MarkPrefix + r.to + "-client-" + number
		}
		for _, kind := range []string{"-client-", "-replicate-", "-disperse-"} {
			rest, ok := strings.CutPrefix(string(x.Value), r.from+kind)
			if ok && strings.HasPrefix(x.Name, fop.LayoutXattr+".") {
				in.Xattrs[i].Value = []byte(r.to + kind + rest)
			}
		}
	}
	return in, nil
}
