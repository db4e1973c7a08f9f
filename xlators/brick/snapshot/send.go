package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// A Sender copies a brick to a Receiver while the brick serves, as a hypervisor migrates a running machine. It sends
// everything once, then what has changed meanwhile, and so on in shorter and shorter rounds. When the brick has stopped
// changing, one more round makes the copy exact, down to the marks that say which other bricks need healing.
//
// Snapshots are replayed in their order: the Sender brings the copy to the oldest, has it take that, and goes on with
// the differences to the next. The state that it is working towards is its goal, which in the end is the present.
//
// Invariant: the copy equals the goal, except for the keys on the stack and, if the goal is the present, those in the
// tracker (TestTransfer, TestTransferUnderLoad).
//
// The Sender keeps no list of what the copy has. It sends a name with its GFID, and the Receiver answers which inodes
// it has had to create. Only these are sent whole. For example, "mv a b" sends that a is gone and that b is inode X.
// The Receiver has X, so no data follows, however large X is.
//
// A snapshot that is taken meanwhile becomes the goal at once: keys are read through its layer, so the copy never gets
// ahead of it. If the goal is deleted, the Sender first queues the differences to the next one.
type Sender struct {
	s       *Store
	ctx     context.Context // Delete has none of its own
	tracker tracker

	mu      sync.Mutex // guards the rest; held while a batch is made, and taken before all of the Store's locks
	goal    fop.SnapshotID
	taken   fop.SnapshotID          // the newest that the Receiver has taken, or 0
	skip    map[fop.SnapshotID]bool // snapshots that are deleted or incomplete
	deleted []fop.SnapshotID        // those of which the Receiver has yet to hear
	failed  error

	stack      []step
	pending    map[fop.GFID]*work // for the inodes on the stack
	drainedAt  int                // the height of the stack below the last changes, or -1 once they have been sent
	roundEnded bool               // the Receiver has been told, and nothing was queued since
	unlinked   map[fop.GFID]bool  // deleted but open files that the Receiver has
}

// A step sends some names of a directory, or else an inode.
type step struct {
	inode fop.GFID
	names []string
}

// work is what remains to be sent of an inode, besides its attributes.
type work struct {
	listing bool // all its names
	spans   [fop.Streams][]fop.Span
	dataEnd int64 // the data has no hole between the first span and here
}

const (
	// batchSize is roughly how many bytes a batch has.
	batchSize = 1 << 20
	// entryWeight is what an Entry counts for.
	entryWeight = 1000
	// drainFrom is how many tracked keys are sent without waiting for the end of the round.
	drainFrom = 100_000
)

// ErrTooManyChanges says that a Sender has lost track of what it has to send.
var ErrTooManyChanges = errors.New("the brick has changed faster than it was copied; try again when it is less busy")

// NewSender begins a copy, without the snapshots in skip. The Store can have one Sender at a time, which must be
// closed. Everything that it does fails once ctx has ended.
func NewSender(ctx context.Context, s *Store, skip []fop.SnapshotID) (*Sender, error) {
	x := &Sender{s: s, ctx: ctx, skip: map[fop.SnapshotID]bool{}, pending: map[fop.GFID]*work{}, drainedAt: -1,
		unlinked: map[fop.GFID]bool{}}
	for _, id := range skip {
		x.skip[id] = true
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	s.edit.Lock() // so that a Delete has either ended, or sees this Sender
	alone := s.sender.CompareAndSwap(nil, x)
	s.edit.Unlock()
	if !alone {
		return nil, errors.New("the brick is already being copied")
	}
	x.queueWhole(fop.RootGFID)
	x.failed = x.advance()
	return x, nil
}

// Close ends the tracking of changes.
func (x *Sender) Close() { x.s.sender.CompareAndSwap(x, nil) }

// tracker returns nil unless the brick is being copied.
func (s *Store) tracker() *tracker {
	if x := s.sender.Load(); x != nil {
		return &x.tracker
	}
	return nil
}

// Next returns the next batch. If the previous one needed an answer, created is what Receiver.Created has returned
// after it. An error is final.
func (x *Sender) Next(created []fop.GFID) (*fop.Batch, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, g := range slices.Backward(created) {
		x.queueWhole(g)
	}
	b := &fop.Batch{Deleted: x.deleted}
	if x.deleted = nil; x.failed == nil {
		x.failed = x.fill(b)
	}
	b.Live = x.goal == fop.Present
	return b, x.failed
}

func (x *Sender) fill(b *fop.Batch) (err error) {
	if err := x.noticeSnapshot(); err != nil {
		return err
	}
	switch reached := x.roundEnded && len(x.stack) == 0; {
	case reached && x.goal != fop.Present:
		if b.Take, err = x.describeGoal(); err == nil {
			x.taken = x.goal
			err = x.advance()
		}
	case reached:
		if err = x.queueChanges(); err == nil && len(x.stack) == 0 && x.nextGoal() == fop.Present {
			b.Final, err = x.describeEnd()
		}
	case x.goal == fop.Present && x.drainedAt < 0 && x.tracker.len() > drainFrom:
		err = x.queueChanges()
	}
	if err != nil {
		return err
	}
	return x.popInto(b)
}

// popInto moves work from the stack into a batch. Names end a batch, since the answer to them comes first.
func (x *Sender) popInto(b *fop.Batch) (err error) {
	for room := batchSize; room > 0 && len(x.stack) > 0 && err == nil; err = cmp.Or(err, x.ctx.Err()) {
		top := x.stack[len(x.stack)-1]
		if top.names == nil && len(b.Entries) > 0 {
			break
		}
		if x.stack = x.stack[:len(x.stack)-1]; top.names != nil {
			err = x.sendNames(b, top, &room)
		} else {
			err = x.sendInode(b, top.inode, &room)
		}
		if len(x.stack) <= x.drainedAt {
			x.drainedAt = -1
		}
	}
	x.roundEnded = len(x.stack) == 0 && len(b.Entries) == 0
	b.RoundEnds = x.roundEnded
	return err
}

// layers returns those through which the next state is read that the Receiver is to have: none for the present.
func (x *Sender) layers() chain {
	c := *x.s.chain.Load()
	for c = c[len(c.before(x.taken+1)):]; len(c) > 0 && (c[0].deleted || x.skip[c[0].id]); {
		c = c[1:]
	}
	return c
}

func (x *Sender) nextGoal() fop.SnapshotID {
	if c := x.layers(); len(c) > 0 {
		return c[0].id
	}
	return fop.Present
}

// noticeSnapshot makes a new snapshot the goal, if that has been the present. The tracker has all that the copy lacks
// of it.
func (x *Sender) noticeSnapshot() error {
	next := x.nextGoal()
	if next == x.goal {
		return nil
	}
	x.goal = next
	x.tracker.turn(false)
	return x.queueChanges()
}

// advance chooses the next goal, and queues what differs from the last one.
func (x *Sender) advance() error {
	from := x.goal
	x.tracker.turn(true) // first, since the present changes while it is compared
	for x.goal = 0; x.goal != x.nextGoal(); {
		if x.goal = x.nextGoal(); from != 0 {
			if err := x.queueDifferences(from, x.goal); err != nil {
				return err
			}
		}
	}
	if x.goal != fop.Present {
		x.tracker.turn(false)
		return nil
	}
	return x.queueUnlisted()
}

// beforeDelete is called before a snapshot is deleted, which includes the beginning of its import.
func (x *Sender) beforeDelete(id fop.SnapshotID) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.failed == nil {
		x.failed = x.noticeSnapshot()
	}
	x.skip[id], x.deleted = true, append(x.deleted, id)
	if x.failed == nil && x.goal == id {
		x.failed = x.advance()
	}
}

// queue adds an inode's attributes, its redo log and some of its data to the work.
func (x *Sender) queue(g fop.GFID, data ...fop.Span) *work {
	w := x.pending[g]
	if w == nil {
		w = &work{}
		x.pending[g] = w
	}
	w.spans = [...][]fop.Span{union(append(w.spans[fop.DataStream], data...)), {fop.From(0)}}
	x.stack, w.dataEnd, x.roundEnded = append(x.stack, step{inode: g}), 0, false
	return w
}

func (x *Sender) queueWhole(g fop.GFID) { x.queue(g, fop.From(0)).listing = true }

func (x *Sender) queueNames(dir fop.GFID, names []string) {
	if len(names) > 0 {
		x.stack, x.roundEnded = append(x.stack, step{dir, names}), false
	}
}

// queueChanges drains the tracker. The names go on top: a new file needs one before it can get data, and the Receiver
// frees a deleted one only after it has lost them.
func (x *Sender) queueChanges() error {
	changes, complete := x.tracker.drain()
	if !complete {
		return ErrTooManyChanges
	}
	x.drainedAt = len(x.stack)
	for g := range x.unlinked {
		if !exists(x.s.brick + unlinkedDir + g.String()) { // closing it is no change
			x.queue(g)
		}
	}
	for g, data := range changes.inodes {
		x.queue(g, data.spans()...)
	}
	byDir := map[fop.GFID][]string{}
	for at := range changes.names {
		byDir[at.Parent] = append(byDir[at.Parent], at.Name)
	}
	for dir, names := range byDir {
		x.queueNames(dir, names)
	}
	return nil
}

// queueDifferences is queueChanges for those between a snapshot and a later state.
func (x *Sender) queueDifferences(from, to fop.SnapshotID) error {
	changed, err := x.s.ChangedInodes(from, to)
	for i := 0; i < len(changed) && err == nil; i++ {
		x.queue(changed[i], x.differingData(from, to, changed[i])...)
		err = x.ctx.Err()
	}
	for i := 0; i < len(changed) && err == nil; i++ {
		var names []string
		names, err = x.s.changedKeys(from, to, namesDir+changed[i].String(), nil)
		x.queueNames(changed[i], names)
	}
	return err
}

// differingData returns all of a file unless it can be compared. That fails for one that shrinks meanwhile.
func (x *Sender) differingData(from, to fop.SnapshotID, g fop.GFID) []fop.Span {
	if old, err := x.s.Inode(x.ctx, from, g); err == nil && old.Type == fop.TypeReg {
		if ranges, err := x.s.ChangedRanges(x.ctx, from, to, g); err == nil {
			return ranges.All()
		}
	}
	return []fop.Span{fop.From(0)}
}

// queueUnlisted adds what neither a directory nor a comparison shows: files that are deleted but open, and blocks that
// a healer has condemned without changing their bytes.
func (x *Sender) queueUnlisted() error {
	unlinked, err := listInodes(x.s.brick + unlinkedDir)
	for _, g := range unlinked {
		x.queue(g, fop.From(0))
	}
	damaged, failed := listInodes(x.s.brick + "/" + fop.HiddenDir + "/" + fop.RottenDir)
	for _, g := range damaged {
		if r, err := x.s.disk.Brick().Rot(x.ctx, &fop.RotReq{Req: own(), GFID: g, Step: fop.RotQuery}); err == nil {
			x.queue(g, r.Rotten.All()...)
		}
	}
	return cmp.Or(err, failed)
}

// listInodes returns the names in a directory that are GFIDs.
func listInodes(dir string) (list []fop.GFID, _ error) {
	err := eachName(dir, func(name string) error {
		if g, err := fop.ParseGFID(name); err == nil {
			list = append(list, g)
		}
		return nil
	})
	return list, err
}

func (x *Sender) describeGoal() (*fop.Taken, error) {
	blamed, err := listInodes(x.layers()[0].dir + blamedDir)
	return &fop.Taken{ID: x.goal, Blamed: blamed}, err
}

func (x *Sender) describeEnd() (*fop.Final, error) {
	end := &fop.Final{}
	for _, l := range *x.s.chain.Load() {
		files, err := listInodes(l.dir + suspectDir)
		if err != nil {
			return nil, err
		}
		for _, g := range files {
			end.Suspects = append(end.Suspects, fop.Suspect{Snapshot: l.id, File: g})
		}
	}
	return end, nil
}

// sendNames adds as many of a step's names as there is room for, and queues the rest again.
func (x *Sender) sendNames(b *fop.Batch, top step, room *int) error {
	for ; len(top.names) > 0 && *room > 0; top.names = top.names[1:] {
		at := fop.Link{Parent: top.inode, Name: top.names[0]}
		in, err := x.readName(at)
		if err != nil {
			return x.about(at.Parent, "/"+at.Name, err)
		}
		b.Entries, *room = append(b.Entries, fop.Entry{Link: at, Inode: in}), *room-entryWeight-len(in.Target)
	}
	x.queueNames(top.inode, top.names)
	return nil
}

func (x *Sender) readName(at fop.Link) (none fop.InodeState, _ error) {
	defer x.s.lockNames(at)()
	g, err := x.s.nameIn(x.ctx, x.layers(), at)
	if err != nil || g.IsZero() {
		return none, err
	}
	defer x.s.readLockInode(g)()
	in, _, err := x.s.inodeIn(x.ctx, x.layers(), g)
	if fop.IsGone(err) { // it has just been deleted, and the tracker is going to say so
		return none, nil
	} else if err != nil {
		return none, err
	}
	return fop.InodeState{Iatt: fop.Iatt{GFID: g, Type: in.Type, Rdev: in.Rdev}, Target: in.Target}, nil
}

// sendInode adds an inode with as much of its data as there is room for, and queues the rest again.
func (x *Sender) sendInode(b *fop.Batch, g fop.GFID, room *int) error {
	w := x.pending[g]
	if w == nil { // it was on the stack twice
		return nil
	}
	u, err := x.readInode(g, w, room)
	if err != nil {
		return x.about(g, "", err)
	}
	if delete(x.unlinked, g); u.State.Known() && u.State.Nlink == 0 {
		x.unlinked[g] = true
	}
	if b.Updates = append(b.Updates, *u); !u.Last {
		x.stack = append(x.stack, step{inode: g})
		return nil
	}
	if delete(x.pending, g); w.listing && u.State.IsDir() {
		names, err := x.list(g)
		if x.queueNames(g, names); err != nil {
			return x.about(g, "", err)
		}
	}
	return nil
}

// list returns a superset of the names that a directory has in the goal. The live ones come first, as in Store.List.
func (x *Sender) list(dir fop.GFID) ([]string, error) {
	names, err := x.s.liveNames(x.ctx, dir)
	if err != nil {
		return nil, err
	}
	return x.s.changedKeys(x.nextGoal(), fop.Present, namesDir+dir.String(), names)
}

// about says in an error which file could not be read. below is appended to the path of g.
func (x *Sender) about(g fop.GFID, below string, err error) error {
	where := ""
	if x.goal != fop.Present {
		where = " in a snapshot"
	}
	return fmt.Errorf("cannot read %q%s: %w", cmp.Or(x.s.pathIn(x.ctx, x.goal, g)+below, "/"), where, err)
}
