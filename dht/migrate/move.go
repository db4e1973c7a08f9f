package migrate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// A Group is files of one directory that are on the same subvolume and hash to the same other one.
type Group struct {
	From, To int      // subvolumes
	Names    []string // sorted
}

// A Rest is called after each piece of a large file's first copy, with the time and size of that piece. It may sleep to
// throttle the copy, since applications are not waiting yet. It reports whether they are using the bricks. Several
// goroutines call it at once.
type Rest func(took time.Duration, bytes uint64) (beside bool)

// Reasons why a file stays where it is.
var (
	ErrInUse  = errors.New("an application has locked the file or is changing its names, or another mover has it")
	ErrFull   = errors.New("the target subvolume does not have enough free space")
	ErrNames  = errors.New("not all of its hard links were found; if this persists, look for links outside the brick")
	ErrXattrs = errors.New("its extended attributes leave no space for the migration markers (ext4 allows about 4 " +
		"KiB per file); remove or shorten one (getfattr -d -m - FILE lists them)")
)

var errApart = errors.New("the copy has data already, or its original's subvolume is full or being drained")

const (
	// batchBytes limits the content of a batch of small files, which travels in one message.
	batchBytes = 2 << 20
	// spareNames limits the memory for the result of a scan.
	spareNames = 1 << 20
	// growTries and growPause say how long an outgrown file is retried while it is busy.
	growTries, growPause = 5, 100 * time.Millisecond
)

// A job is a batch together with the means to fill its target.
type job struct {
	migration.Batch
	own  fop.Req
	rest Rest // nil for full speed
	// displaced is set if the target was chosen for its free space, whatever the names hash to.
	displaced bool
	streams   map[*migration.File]*stream
	created   []fop.Link // the linkto files that prepare has given the target
}

func (m *Mover) newJob(from, to int, files ...*migration.File) *job {
	return &job{Batch: migration.Batch{Vol: m.vol, From: from, To: to, Files: files}, own: subvols.Unnoticed(),
		streams: map[*migration.File]*stream{}}
}

// run migrates the job's files. It leaves the outcome of each in its State and Err.
func (j *job) run(ctx context.Context, claim fop.LockCmd) {
	defer j.Unlock(ctx)
	j.Claim(ctx, claim)
	j.Each(migration.Claimed, func(f *migration.File) error { return j.prepare(ctx, f) })
	j.Freeze(ctx)
	ctx = context.WithoutCancel(ctx) // applications are waiting now
	if j.Small {
		j.createSmall(ctx)
	} else {
		j.Each(migration.Frozen, func(f *migration.File) error { return j.complete(ctx, f) })
	}
	j.Commit(ctx)
	j.Conclude(ctx)
	for _, f := range j.Files {
		if s := j.streams[f]; s != nil {
			s.close()
		}
		if f.State >= migration.Committed {
			j.Vol.NoteStored(j.To, subvols.Occupied(&f.Iatt))
		}
		if f.State == migration.Idle {
			j.removeCreated(ctx, f)
		} else if f.State != migration.Done {
			j.Vol.Log.Warn("a migration was interrupted; the next client to access the file concludes it",
				"gfid", f.GFID, "op_errno", fop.Errno(f.Err))
		}
	}
}

// MigrateSmall moves, as one batch, the files of a group that are small and have a single name. It returns their number
// and total size, and the names that it leaves to Migrate.
func (m *Mover) MigrateSmall(ctx context.Context, dir fop.GFID, g Group) (moved int, size uint64, others []string) {
	j := m.newJob(g.From, g.To)
	if stats := m.vol.Space(ctx, &j.own); g.To < len(stats) && m.vol.Full(stats[g.To]) {
		return 0, 0, g.Names
	}
	end, err := m.BeginMoves(ctx, dir) // createSmall relies on it
	if err != nil {
		return 0, 0, g.Names
	}
	defer end()
	for _, name := range g.Names {
		j.Files = append(j.Files, &migration.File{Links: []fop.Link{{Parent: dir, Name: name}}})
	}
	left := uint64(batchBytes)
	j.Send(ctx, migration.Idle, g.From, func(f *migration.File) []any { return []any{migration.ByName(f.Links[0])} },
		func(f *migration.File, got migration.Replies) error {
			if got[0].Err != nil {
				return got[0].Err
			}
			f.Iatt = got[0].Reply.(*fop.LookupReply).Iatt
			sparse, sticky := f.Blocks*512 < f.Size, f.Mode&syscall.S_ISVTX != 0
			if !f.IsRegular() || f.Nlink != 1 || f.Size > min(left, migration.SmallSize) || sparse || sticky {
				return errors.ErrUnsupported
			}
			left -= f.Size
			return nil
		})
	j.Small = true
	j.run(ctx, fop.LockTry)
	for _, f := range j.Files {
		if f.State >= migration.Committed {
			moved, size = moved+1, size+f.Size
		} else {
			others = append(others, f.Links[0].Name)
		}
	}
	return moved, size, others
}

// Migrate moves a file of any type and size to the subvolume that the given name hashes to, and returns the bytes
// moved. If that subvolume is full and the file's own is being drained, the file goes where there is space. Without an
// error, a file that has not moved did not need to. rest may be nil.
//
// The errors are ErrInUse, ErrFull, ErrNames, ErrXattrs, fop.ErrDegraded and those of the bricks.
func (m *Mover) Migrate(ctx context.Context, parent fop.GFID, name string, rest Rest) (moved bool, size uint64,
	err error) {
	at := fop.Link{Parent: parent, Name: name}
	f, from, err := m.find(ctx, migration.ByName(at))
	if f == nil {
		return false, 0, err
	}
	done := make(chan struct{})
	if other, busy := m.moving.LoadOrStore(f.GFID, done); busy { // under its name in another directory
		<-other.(chan struct{})
		return m.Migrate(ctx, parent, name, rest)
	}
	defer close(done)
	defer m.moving.Delete(f.GFID)
	to, err := m.vol.Hashed(ctx, at)
	if err != nil || to == from {
		return false, 0, err
	}
	if f.Links, err = m.allNames(ctx, from, f.GFID, at); err != nil || len(f.Links) == 0 {
		return false, 0, err
	}
	j := m.newJob(from, to, f)
	j.rest = rest
	for _, l := range f.Links { // a file stays with any of its names, or it would move back and forth
		if hashed, err := m.vol.Hashed(ctx, l); err != nil || hashed == from {
			j.discardLeftover(ctx, f)
			return false, 0, err
		}
	}
	if j.staysAsClone(ctx, f) {
		j.discardLeftover(ctx, f)
		return false, 0, nil
	}
	need := int64(subvols.Occupied(&f.Iatt))
	defer m.incoming[to].Add(-need)
	if j.lacksSpace(ctx, f, uint64(m.incoming[to].Add(need))) {
		j.discardLeftover(ctx, f)
		j.To, j.displaced = m.vol.MostFree(m.vol.Space(ctx, &j.own), from, subvols.Occupied(&f.Iatt)), true
		if m.vol.Stays[from] || j.To < 0 {
			return false, 0, ErrFull
		}
	}
	if j.run(ctx, fop.LockTry); f.State < migration.Committed {
		return false, 0, j.explain(ctx, f)
	}
	if f.IsRegular() {
		size = f.Size
	}
	return true, size, nil
}

// staysAsClone reports whether a file shares blocks that a move would copy. That counts for as long as its original
// exists, and its subvolume is neither full nor being drained.
func (j *job) staysAsClone(ctx context.Context, f *migration.File) bool {
	q := migration.ByGFID(f.GFID)
	q.Want = []string{layout.OriginalXattr}
	r, err := j.Vol.Subs[j.From].Lookup(ctx, q)
	if err != nil {
		return false
	}
	original, _ := fop.XattrOf(r.Xattrs, layout.OriginalXattr)
	if len(original) != len(fop.GFID{}) || !j.Vol.Takes(j.From, j.Vol.Space(ctx, &j.own), 0) {
		return false
	}
	_, err = j.Vol.Finder.LookupGFID(ctx, migration.ByGFID(fop.GFID(original)))
	return !fop.IsGone(err)
}

// Serve moves a file as a client has asked, unless it is in such a place already. Linkto files then lead there from its
// names. A directory is distributed instead. The errors are those of Migrate.
func (m *Mover) Serve(ctx context.Context, q migration.Request) (err error) {
	for range growTries {
		if err = m.serve(ctx, q); err != ErrInUse && !fop.IsMoved(err) || ctx.Err() != nil {
			break
		}
		time.Sleep(growPause)
	}
	return err
}

func (m *Mover) serve(ctx context.Context, q migration.Request) error {
	f, from, err := m.find(ctx, migration.ByGFID(q.GFID))
	if c := m.vol.Inodes.Get(q.GFID); err == nil && c != nil && c.IsDir() {
		return m.Distribute(ctx, q.GFID)
	} else if f == nil {
		return cmp.Or[error](err, syscall.ESTALE)
	}
	to, err := m.placeFor(ctx, q, f, from)
	if err != nil || to == from {
		return err
	}
	j := m.newJob(from, to, f)
	if f.Links, err = m.allNames(ctx, from, q.GFID); len(f.Links) == 0 {
		return cmp.Or(err, ErrInUse) // it has been moved or unlinked
	}
	for _, dir := range migration.Parents(f) {
		m.vol.Tree.Outdate(dir)
	}
	j.displaced = true
	if j.run(ctx, fop.LockWait); f.State < migration.Committed {
		return j.explain(ctx, f)
	}
	return nil
}

// placeFor returns the subvolume that q asks for. The file f is on subvolume from.
func (m *Mover) placeFor(ctx context.Context, q migration.Request, f *migration.File, from int) (int, error) {
	if q.Beside.IsZero() {
		if to := m.vol.SpaceToGrow(ctx, from, &f.Iatt, q.Need); to >= 0 {
			return to, nil
		}
		return 0, ErrFull
	}
	original, to, err := m.find(ctx, migration.ByGFID(q.Beside))
	if original == nil {
		return 0, cmp.Or[error](err, syscall.ESTALE)
	} else if to != from && !m.vol.MayJoin(ctx, &f.Iatt, &original.Iatt, to) {
		return 0, errApart
	}
	return to, nil
}

// find looks a file up, concluding any migration that it is in. The file is nil if there is nothing to move.
func (m *Mover) find(ctx context.Context, q *fop.LookupReq) (f *migration.File, sub int, err error) {
	if m.vol.Single() {
		return nil, 0, nil
	}
	r, err := m.vol.Finder.Find(ctx, q, subvols.Operation{})
	if err == nil && !r.Iatt.IsDir() {
		if !migration.AtRest(r) {
			m.vol.ClearMarks(ctx, r.Iatt.GFID)
		}
		if sub, err = m.vol.Finder.DataOf(ctx, &q.Req, r.Iatt.GFID); err == nil {
			return &migration.File{Iatt: r.Iatt}, sub, nil
		}
	}
	if fop.IsGone(err) {
		err = nil
	}
	return nil, 0, err
}

// allNames returns every name of a file, or none if the subvolume no longer has it. A brick records only as many names
// as fit into the file's xattrs, so it may take a scan to find the rest.
func (m *Mover) allNames(ctx context.Context, sub int, g fop.GFID, hints ...fop.Link) ([]fop.Link, error) {
	for scanned := false; ; scanned = true {
		if last := m.scanned[sub].Load(); last != nil {
			hints = append(hints, (*last)[g]...)
		}
		links, err := m.vol.NamesOn(ctx, sub, g, hints...)
		r, lookup := m.vol.Subs[sub].Lookup(ctx, migration.ByGFID(g))
		renaming := slices.ContainsFunc(links, func(l fop.Link) bool { return subvols.Hidden(l.Name) })
		switch {
		case fop.IsGone(lookup):
			return nil, nil
		case err != nil || lookup != nil:
			return nil, cmp.Or(err, lookup)
		case renaming || len(links) > int(r.Iatt.Nlink):
			return nil, ErrInUse
		case len(links) == int(r.Iatt.Nlink):
			return links, nil
		case scanned:
			return nil, ErrNames
		}
		found, err := m.vol.Scan(ctx, sub, g, spareNames)
		if err != nil {
			return nil, err
		}
		m.scanned[sub].Store(&found)
		hints = append(hints, found[g]...) // another scan may replace this one
	}
}

// leftover returns how many bytes a mover that died has left on the target.
func (j *job) leftover(ctx context.Context, f *migration.File) uint64 {
	r, err := j.Vol.Subs[j.To].Lookup(ctx, migration.ByGFID(f.GFID))
	if err != nil {
		return 0
	}
	return subvols.Occupied(&r.Iatt)
}

// lacksSpace reports whether need bytes, which include the file, would fill the target. A leftover copy does not count,
// as it will be overwritten.
func (j *job) lacksSpace(ctx context.Context, f *migration.File, need uint64) bool {
	stats := j.Vol.Space(ctx, &j.own)
	return j.To < len(stats) && j.Vol.FullWith(stats[j.To], need) &&
		j.Vol.FullWith(stats[j.To], need-min(need, j.leftover(ctx, f)))
}

// discardLeftover frees the space of a copy that is not going to be used, by claiming the file and aborting.
func (j *job) discardLeftover(ctx context.Context, f *migration.File) {
	if j.leftover(ctx, f) > 0 {
		b := &migration.Batch{Vol: j.Vol, From: j.From, To: j.To, Files: []*migration.File{{Iatt: f.Iatt}}}
		defer b.Unlock(ctx)
		b.Claim(ctx, fop.LockTry)
		b.Conclude(ctx)
	}
}

// explain turns the error of a file that has not moved into a reason for the administrator.
func (j *job) explain(ctx context.Context, f *migration.File) error {
	switch {
	case fop.Errno(f.Err) == syscall.EAGAIN:
		return ErrInUse
	case fop.Errno(f.Err) == syscall.ENOSPC && j.xattrsTooLarge(ctx, f):
		return ErrXattrs
	case fop.IsFull(f.Err):
		return ErrFull
	}
	return f.Err
}
