package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A brick lacks a snapshot if it was offline or stale at the time, or has replaced another. Healing brings it only the
// present. Once that is done, we take a temporary snapshot that it shares with the others, and work backwards from
// there: each older snapshot is sent as its difference from the next newer one.

func (ss *Snapshots) mayRebuild(v *store.Volume) bool {
	return v.Status == store.Started && v.Replica > 1 && len(v.Snapshots) > 0
}

// rebuildBricks rebuilds what this node's bricks lack.
func (ss *Snapshots) rebuildBricks(ctx context.Context, v *store.Volume) error {
	err := ss.onOwnBricks(v, func(i int, b store.Brick) error {
		st, err := ask(ctx, ss, v, b, snap.GetStatus, snap.Step{})
		if err != nil {
			return errLater
		}
		for _, n := range slices.Backward(v.Listed()) {
			switch {
			case n.Holds(b) && !slices.Contains(st.Has, n.ID):
				err = cmp.Or(err, ss.commit(ctx, v, store.ChangeSnapshot{ID: n.ID, Lost: new(b.Holder())}))
			case !n.Holds(b) && n.Covers(v.SetOf(i)):
				if err = cmp.Or(ss.rebuild(ctx, v.Name, b, n.ID), err); errors.Is(err, errLater) {
					return err
				}
			}
		}
		return err
	})
	// The pause after errLater grows with the time spent. If that went into rebuilding another brick, the ones that
	// were still healing would then wait for minutes. Without the error, the changed volume gets the next turn at once.
	if now := ss.pool.State().Volumes[v.Name]; errors.Is(err, errLater) && now != nil && gainedHolders(v, now) {
		return nil
	}
	return err
}

// gainedHolders reports whether a snapshot has been rebuilt on some brick between two states of a volume.
func gainedHolders(before, now *store.Volume) bool {
	return slices.ContainsFunc(before.Listed(), func(was *store.Snapshot) bool {
		n := now.Snapshot(was.ID)
		return n != nil && slices.ContainsFunc(now.Bricks, func(b store.Brick) bool {
			return n.Holds(b) && !was.Holds(b)
		})
	})
}

// rebuild gives a brick one snapshot.
func (ss *Snapshots) rebuild(ctx context.Context, volume string, b store.Brick, id fop.SnapshotID) error {
	v, err := ss.current(ctx, volume) // or we might discard a copy that has been completed
	if err != nil {
		return err
	}
	n, i := v.Snapshot(id), slices.Index(v.Bricks, b)
	if n == nil || i < 0 || n.Holds(b) {
		return nil
	}
	set := v.SetOf(i)
	if _, err := ss.newReader(ctx, v, set, n, n); err != nil {
		return errLater
	}
	if nextHeld(v, id, b) == nil {
		if c := ss.survey(ctx, v, 0); c.check() != nil || !c.members[i].holds() {
			return errLater
		}
		t, err := ss.Temporary(ctx, volume)
		if err != nil {
			return err
		}
		defer t.Release()
		v = t.Volume
	}
	next := nextHeld(v, id, b)
	if next == nil {
		return errors.New("the brick keeps missing changes")
	}
	r, err := ss.newReader(ctx, v, set, n, next)
	if err != nil {
		return err
	}
	if err := (&transfer{reader: r, target: slices.Index(set, b), splitBrain: n.SplitBrain}).run(ctx); err != nil {
		return fmt.Errorf("snapshot %s: %w", n.Name, err)
	}
	ss.log.Info("rebuilt a snapshot", "volume", v.Name, "brick", b.Path, "snapshot", n.Name)
	return ss.commit(ctx, v, store.ChangeSnapshot{ID: id, Rebuilt: new(b.Holder())})
}

// nextHeld returns the oldest snapshot after id that a brick holds, or nil.
func nextHeld(v *store.Volume, id fop.SnapshotID, b store.Brick) *store.Snapshot {
	for _, n := range v.Snapshots {
		if n.ID > id && n.Holds(b) {
			return n
		}
	}
	return nil
}

// A transfer sends the older snapshot of a reader to a brick that has the newer one.
type transfer struct {
	*reader
	target     int               // its position in the set
	code       *code.Code        // nil in a replica set
	splitBrain map[string]string // as in store.Snapshot
	queue      []fop.Import
	queued     int // in bytes
}

func (t *transfer) run(ctx context.Context) (err error) {
	if t.v.Redundancy > 0 {
		if t.code, err = code.New(t.v.Replica, t.v.Redundancy); err != nil {
			return err
		}
	}
	if err := t.begin(ctx); err != nil {
		return err
	}
	inodes, err := t.changes(ctx, fop.GFID{})
	for ; len(inodes) > 0; inodes, err = t.changes(ctx, inodes[len(inodes)-1]) {
		if err := t.sendPage(ctx, inodes); err != nil {
			return err
		}
	}
	if err == nil && t.queue != nil {
		err = t.flush(ctx)
	}
	if err == nil {
		_, err = ask(ctx, t.ss, t.v, t.set[t.target], snap.Sync, snap.Step{ID: t.from})
	}
	return err
}

// begin has the target create the snapshot, empty but for the marks of the files that were in split-brain.
func (t *transfer) begin(ctx context.Context) error {
	q := snap.Imports{ID: t.from, Next: t.to}
	for text := range t.splitBrain {
		g, err := fop.ParseGFID(text)
		if err != nil {
			return err
		}
		q.Split = append(q.Split, g)
	}
	_, err := ask(ctx, t.ss, t.v, t.set[t.target], snap.Import, q)
	return err
}

func (t *transfer) flush(ctx context.Context) error {
	_, err := ask(ctx, t.ss, t.v, t.set[t.target], snap.Import, snap.Imports{ID: t.from, Next: t.to, Inodes: t.queue})
	t.queue, t.queued = nil, 0
	return err
}

// add queues q, which is about size bytes long, and prepares it for the inode's next part.
func (t *transfer) add(ctx context.Context, q *fop.Import, size int) error {
	t.queue, t.queued = append(t.queue, *q), t.queued+size+q.State.Weight()
	if q.First, q.Pieces, q.Names = false, nil, nil; t.queued < snap.MostRead {
		return nil
	}
	return t.flush(ctx)
}

func (t *transfer) sendPage(ctx context.Context, inodes []fop.GFID) error {
	list, err := t.compare(ctx, inodes)
	if err != nil {
		return err
	}
	has, err := t.compareOn(ctx, t.set[t.target], snap.Query{From: t.to, Inodes: inodes})
	for k := 0; k < len(list) && err == nil; k++ {
		err = t.send(ctx, &list[k], &has[k])
	}
	return err
}

// send sends one inode. has describes it in the target's copy of the newer snapshot.
func (t *transfer) send(ctx context.Context, d *difference, has *snap.Difference) error {
	q := &fop.Import{State: t.stateFor(&d.old), First: true}
	if t.code != nil && q.State.Type == fop.TypeReg && d.old.on == 0 && t.sources.Len() < len(t.set)-1 {
		return fmt.Errorf("inode %s cannot be decoded without the bricks that are offline", q.State.GFID)
	}
	size, base := q.State.Length(fop.DataStream), has.Old.Length(fop.DataStream)
	for _, span := range has.Ranges {
		d.ranges.Add(span)
	}
	if theirs := d.new.Length(fop.DataStream); base != theirs { // an interrupted write has reached only one of them
		d.ranges.Add(fop.From(min(base, theirs) &^ 4095))
	}
	spans := slices.Collect(d.ranges.Within(fop.Span{End: size}))
	q.Rewritten = spans != nil || size > base
	for _, span := range spans {
		for off := span.Off &^ 4095; off < span.End; off += snap.MostRead { // fragments are decoded in whole chunks
			end := min(off+snap.MostRead, (span.End+4095)&^4095, size)
			data, err := t.read(ctx, &d.old, fop.Span{Off: off, End: end})
			if q.Pieces = []fop.Piece{{Off: off, Data: data}}; err == nil {
				err = t.add(ctx, q, len(data))
			}
			if err != nil {
				return err
			}
		}
	}
	for page := (snap.Query{Inode: q.State.GFID}); d.old.IsDir() || d.new.IsDir(); {
		names, err := query(ctx, t.reader, t.sources.Lowest(), snap.Names, page)
		if err != nil {
			return err
		} else if len(names) == 0 {
			break
		}
		q.Names, page.After = names, names[len(names)-1].Name
		if err := t.add(ctx, q, 300*len(names)); err != nil {
			return err
		}
	}
	q.Last = true
	return t.add(ctx, q, 0)
}

// stateFor adapts an inode to the target. An arbiter gets no data, and a fragment gets its version without a redo log.
func (t *transfer) stateFor(in *setInode) fop.InodeState {
	s := in.InodeState
	switch {
	case s.Type != fop.TypeReg:
	case t.v.IsArbiter(t.target):
		s.Size, s.Blocks = 0, 0
	case t.code != nil:
		version := in.version
		if in.on == 0 { // a dying client has left the file unreadable
			version = fop.Version{Number: fop.Rebuilding}
		}
		own := append(version.Xattrs(fop.PairOf(s.Xattrs, fop.FragmentVersionXattr).Metadata), t.code.Config())
		s.Size, s.LogSize, s.Xattrs = uint64(t.code.Length(version.Size)), 0, append(own, s.Xattrs...)
		slices.SortStableFunc(s.Xattrs, func(a, b fop.Xattr) int { return cmp.Compare(a.Name, b.Name) })
		s.Xattrs = slices.CompactFunc(s.Xattrs, func(a, b fop.Xattr) bool { return a.Name == b.Name })
	}
	return s
}

// read returns a part of what the target should store. It passes over bricks on which that part is corrupt.
func (t *transfer) read(ctx context.Context, in *setInode, span fop.Span) (data []byte, err error) {
	q := snap.Query{Inode: in.GFID, Span: span}
	if t.code == nil {
		for _, i := range slices.AppendSeq([]int{t.sources.Lowest()}, (t.holders &^ t.sources).Each) {
			if data, err = query(ctx, t.reader, i, snap.Read, q); err == nil {
				break
			}
		}
		return data, err
	}
	var parts code.Fragments
	errs := make([]error, len(t.set))
	q.Version = &in.version
	inParallel(slices.Collect(in.on.Each), func(_, i int) {
		parts[i], errs[i] = query(ctx, t.reader, i, snap.Read, q)
	})
	var good quorum.Set
	for i := range in.on.Each {
		if errs[i] == nil {
			good |= quorum.Of(i)
		}
	}
	if good.Len() < t.code.Data {
		return nil, cmp.Or(errs...)
	}
	parts[t.target] = make([]byte, span.End-span.Off)
	stripes := make([]byte, len(parts[t.target])*t.code.Data)
	t.code.Decode(stripes, &parts, good)
	t.code.Encode(&parts, quorum.Of(t.target), stripes)
	return parts[t.target], nil
}
