package heal

import (
	"context"
	"iter"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Format says how the bricks of a set store the contents of regular files. Each has a share: a whole copy
// (WholeCopies), or an erasure-coded fragment (package ec/disperse). Names, attributes, locks and blame are the same in
// every format. Implementations are safe for concurrent use.
type Format interface {
	// Name is GlusterFS's word for such a set in the pathinfo xattr.
	Name() string
	// Needed is the number of shares that it takes to read a file.
	Needed() int

	// Split returns, by brick, the shares of a small file for the bricks in to. They may alias content.
	Split(content []byte, to quorum.Set) [quorum.MaxBricks][]byte
	// Xattrs returns what must be stored with those shares, for a file of size bytes. They are to match the share
	// of source in marks, which is nil for a new file.
	Xattrs(size int64, marks *changelog.Matrix, source int) []fop.Xattr
	// Join returns a small file's content from the shares that came with its lookups, which are indexed by brick. The
	// bricks in replied have answered, and a whole copy is taken from source. It returns false if in doubt.
	Join(looks []*fop.LookupReply, replied quorum.Set, source int) (content []byte, ok bool)

	// Heal brings the stale shares up to date. It notes in t.Out what it could not do, and returns an error only if
	// ctx ends or a lock cannot be taken.
	Heal(ctx context.Context, t *Transfer) error

	// Current returns the bricks whose shares are up to date, and their version if the format has any. l locks f.
	Current(ctx context.Context, f File, l *healing.Lock) (fop.Version, quorum.Set)
	// Repairs yields requests that may repair a corrupt span of d.Child's share, in the order in which to try them.
	Repairs(ctx context.Context, d *Donors, s fop.Span) iter.Seq[fop.RotReq]

	// HasLatest reports whether the bricks that have answered, of which some are blamed, can supply f's latest data.
	HasLatest(ctx context.Context, f File) bool
	// IsBeyondRepair reports whether so many bricks lack f that no heal will be able to fill new shares.
	IsBeyondRepair(ctx context.Context, f File) bool
	// CheckOlder returns nil if resolving a lost file from source yields an older version of it, and otherwise
	// ErrEmptyCopy or ErrNothingLeft.
	CheckOlder(ctx context.Context, f File, source int) error
}

// A File is what the bricks had of a regular file when the healer last looked. A Format must not modify it.
type File struct {
	GFID     fop.GFID
	Children []xlator.Xlator
	Marks    *changelog.Matrix
	Iatt     []fop.Iatt // by brick, for those in Marks.Replied
	Missing  quorum.Set // the bricks that say that they lack it

	h *Healer
	c *copies
}

// file presents the copies of g to the Format.
func (h *Healer) file(g fop.GFID, c *copies) File {
	return File{GFID: g, Children: h.children, Marks: &c.m, Iatt: c.iatt, Missing: c.missing, h: h, c: c}
}

// IsLost reports whether the file's latest data went with a dead disk, and the administrator has yet to decide.
func (f File) IsLost() bool { return f.c.isLost() }

// Donors are the other bricks' shares of a file of which one brick has corrupt blocks.
type Donors struct {
	Child    int                           // the brick to repair
	Lock     *healing.Lock                 // keeps writers out
	Files    [quorum.MaxBricks]xlator.File // by brick, for those in Open
	Open     quorum.Set
	Current  quorum.Set  // those in Open that are up to date
	Version  fop.Version // from Format.Current
	Complete bool        // every brick has answered; Format.Repairs clears it if one goes offline
}

// hasWholeCopies reports whether one brick can supply a file, so that copies can be compared or chosen between.
func (h *Healer) hasWholeCopies() bool { return h.Format.Needed() == 1 }

// WholeCopies returns the format of a replica set, in which every brick but an arbiter has all of each file.
func WholeCopies() Format { return wholeCopies{} }

type wholeCopies struct{}

func (wholeCopies) Name() string                                     { return "REPLICATE" }
func (wholeCopies) Needed() int                                      { return 1 }
func (wholeCopies) Xattrs(int64, *changelog.Matrix, int) []fop.Xattr { return nil }

func (wholeCopies) Split(content []byte, to set) (shares [quorum.MaxBricks][]byte) {
	for i := range to.Each {
		shares[i] = content
	}
	return shares
}

func (wholeCopies) Join(looks []*fop.LookupReply, _ set, source int) ([]byte, bool) {
	r := looks[source]
	return r.Content, r.HasContent && uint64(len(r.Content)) == r.Iatt.Size
}

func (wholeCopies) Heal(ctx context.Context, t *Transfer) error {
	t.recorded = true // by job.data
	return t.j.data(ctx, t.whole, t.c, t.done)
}

func (wholeCopies) Current(_ context.Context, f File, _ *healing.Lock) (fop.Version, set) {
	return fop.Version{}, f.Marks.Direct(changes.Data).Sources
}

// Repairs first puts each replica to the test of the child's own checksums, which even a stale one may pass. Only then
// does an up-to-date one overrule them.
func (wholeCopies) Repairs(ctx context.Context, d *Donors, s fop.Span) iter.Seq[fop.RotReq] {
	return func(yield func(fop.RotReq) bool) {
		last := fop.RotReq{Step: fop.RotRepair, Span: s}
		for i := range d.Open.Each {
			buf := make([]byte, s.End-s.Off)
			a, err := d.Files[i].Readv(ctx, &fop.ReadvReq{Req: d.Lock.Req(i), Off: s.Off, Buf: buf})
			if d.Complete = d.Complete && !fop.IsDown(err); err != nil {
				continue
			}
			if !yield(fop.RotReq{Step: fop.RotRepair, Span: s, Data: buf[:a.N]}) {
				return
			}
			if d.Current.Has(i) {
				last.Data, last.Current = buf[:a.N], true
			}
		}
		if last.Current {
			yield(last)
		}
	}
}

func (wholeCopies) HasLatest(_ context.Context, f File) bool {
	return f.Marks.Direct(changes.Data).Sources != 0
}

func (wholeCopies) IsBeyondRepair(_ context.Context, f File) bool { return f.h.onlyOnArbiter(f.c) }

func (wholeCopies) CheckOlder(_ context.Context, f File, source int) error {
	switch withData := f.h.withData(f.c); {
	case withData == 0:
		return ErrNothingLeft
	case !withData.Has(source):
		return ErrEmptyCopy
	}
	return nil
}
