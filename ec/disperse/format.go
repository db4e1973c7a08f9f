package disperse

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/xlators/fop"
)

// Format returns the format of a dispersed set, for a healer whose quorum rule is quorum.Dispersed.
func Format(c *ec.Codec) heal.Format { return format{c} }

type format struct{ codec *ec.Codec }

func (format) Name() string  { return "EC" }
func (m format) Needed() int { return m.codec.Data }

func (m format) Split(content []byte, to set) [quorum.MaxBricks][]byte {
	return *m.codec.Split(content, to)
}

func (format) Xattrs(size int64, marks *changelog.Matrix, source int) []fop.Xattr {
	if marks == nil {
		return fop.Version{Number: ec.NextNumber(0, true), Size: size}.Xattrs(0)
	}
	versions := marks.Versions.Of[source]
	return fop.Version{Number: versions.Data, Size: size}.Xattrs(versions.Metadata)
}

// Join decodes the fragments if they all have one version.
func (m format) Join(looks []*fop.LookupReply, replied set, _ int) ([]byte, bool) {
	content, agreeing := m.codec.Whole(looks)
	return content, agreeing == replied
}

// query asks the bricks in on which versions of f they have.
func (m format) query(ctx context.Context, f heal.File, on set, header func(i int) fop.Req) *ec.States {
	return ec.Query(m.codec.Geometry, on, func(i int, step fop.FragmentStep) (*fop.FragmentState, error) {
		return f.Children[i].Brick().Fragment(ctx, &fop.FragmentReq{Req: header(i), GFID: f.GFID, Step: step})
	})
}

// queryUnlocked is query on all bricks that have answered, without a lock.
func (m format) queryUnlocked(ctx context.Context, f heal.File) *ec.States {
	return m.query(ctx, f, f.Marks.Replied|f.Missing, func(int) fop.Req { return fop.Req{Caller: healing.Caller()} })
}

func (m format) Current(ctx context.Context, f heal.File, l *healing.Lock) (fop.Version, set) {
	return m.query(ctx, f, f.Marks.Replied, l.Req).Choose(f.Marks.Readable(changes.Data))
}

// Repairs computes a span of the child's fragment from the other fragments.
func (m format) Repairs(ctx context.Context, d *heal.Donors, s fop.Span) iter.Seq[fop.RotReq] {
	return func(yield func(fop.RotReq) bool) {
		c, k := m.codec, int64(m.codec.Data)
		reader := &ec.Reader{Codec: c, Preference: &ec.Preference{}, GFID: d.Lock.GFID, From: d.Current,
			Version: &d.Version, Readv: func(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error) {
				return d.Files[i].Readv(ctx, fop.With(q, d.Lock.Req(i)))
			}}
		buf := make([]byte, (s.End-s.Off)*k)
		a, err := reader.Read(ctx, buf, min(s.Off, c.MaxSize()/k)*k)
		if short, failed := errors.AsType[*ec.Shortfall](err); failed {
			d.Complete = d.Complete && !slices.ContainsFunc(short.Errs, fop.IsDown)
			return
		}
		yield(fop.RotReq{Step: fop.RotRepair, Span: s, Version: d.Version.Number, Current: true,
			Data: c.Split(buf[:a.N], quorum.Of(d.Child))[d.Child]})
	}
}

func (m format) HasLatest(ctx context.Context, f heal.File) bool {
	if f.Marks.Quorum.Met(f.Marks.Replied &^ f.Marks.Blamed(changes.Data)) {
		return true
	}
	_, holders := m.queryUnlocked(ctx, f).Choose(f.Marks.Readable(changes.Data))
	return holders != 0
}

// IsBeyondRepair finds the files that heal.MarkLost misses if a disk died while another was being rebuilt, since only
// their directory is pending then.
func (m format) IsBeyondRepair(ctx context.Context, f heal.File) bool {
	if f.Marks.Replied|f.Missing != quorum.All(m.codec.Bricks) || f.Marks.Replied.Len() >= m.codec.Data {
		return false
	}
	states := m.queryUnlocked(ctx, f)
	return states.Complete() && !states.Healable()
}

func (m format) CheckOlder(ctx context.Context, f heal.File, _ int) error {
	if v, _ := m.queryUnlocked(ctx, f).Decodable(); v.Size == 0 {
		return heal.ErrNothingLeft
	}
	return nil
}
