// Package disperse is the translator of a dispersed set, and the healing of its fragments.
//
// Names, attributes, locks and blame are replicated on all bricks of such a set, so the translator is an afr.Set whose
// quorum is the number of data fragments. This package joins that to the data path of package ec:
//
//	disperse.go  reads, which take no lock while enough fragments agree on their version
//	write.go     writes, each of which creates a version in one of afr's transactions
//	format.go    the heal.Format: small files, corrupt blocks and lost files
//	rebuild.go   healing stale fragments
//
// docs/design/dispersal.md has the protocol and its invariants.
package disperse

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type set = quorum.Set

// disperse is the translator. It replaces the fops that deal with data.
type disperse struct {
	afr.Set
	codec *ec.Codec
}

var _ xlator.Subvolume = (*disperse)(nil)

// New creates a cluster/disperse translator, whose option redundancy says how many bricks may be lost. The
// bricks must run features/fragment. It is safe for concurrent use.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	redundancy, err := opts.Int("redundancy", 0)
	d := &disperse{}
	if err == nil {
		d.codec, err = ec.NewCodec(len(subvols), int(redundancy))
	}
	if err == nil {
		d.Set, err = afr.NewSet(env, opts, subvols, Format(d.codec))
	}
	if err != nil {
		return nil, fmt.Errorf("cluster/disperse %s: %w", env.Name, err)
	}
	return d, nil
}

// A file is an open file of a dispersed set. Locks, flushes and syncs work as on replicas.
type file struct {
	afr.File
	group      *replicas.Group
	copies     *read.Reader
	codec      *ec.Codec
	preference ec.Preference
	runs       members.Runs
}

// wrap gives a file that the Set has opened the dispersed data path.
func (d *disperse) wrap(f xlator.File) *file {
	return &file{File: afr.FileOf(f), group: d.Group(), copies: d.Reader(), codec: d.codec}
}

func (d *disperse) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	a, err := d.Set.Create(ctx, q)
	if err == nil {
		a.File = d.wrap(a.File)
	}
	return a, err
}

func (d *disperse) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	plain := *q
	if plain.Flags &^= syscall.O_TRUNC; plain.Flags != q.Flags {
		if _, err := d.Truncate(ctx, &fop.TruncateReq{Req: q.Req, GFID: q.GFID}); err != nil {
			return nil, err
		}
	}
	a, err := d.Set.Open(ctx, &plain)
	if err == nil {
		a.File = d.wrap(a.File)
	}
	return a, err
}

// Lookup fetches the content in a second step, since no single brick has it.
func (d *disperse) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	plain := *q
	plain.Content = 0
	a, err := d.Set.Lookup(ctx, &plain)
	if err == nil && q.Content > 0 && a.Iatt.Type == fop.TypeReg && a.Iatt.Size <= uint64(q.Content) {
		if content := d.content(ctx, q, &a.Iatt); content != nil && uint64(len(content)) == a.Iatt.Size {
			a.Content, a.HasContent = content, true
		}
	}
	return a, err
}

// content returns the contents of a small file, or nil if they cannot be read. A lost file may look empty, so even then
// it asks the bricks.
func (d *disperse) content(ctx context.Context, q *fop.LookupReq, a *fop.Iatt) []byte {
	g, h := d.Group(), fop.Req{Caller: q.Caller}
	look := &fop.LookupReq{Req: h, GFID: a.GFID, Content: q.Content,
		Want: append([]string{fop.FragmentVersionXattr}, g.Marks...)}
	answers := members.AskFop(ctx, g.Group, d.codec.Enough(a.GFID, g.View().Up), xlator.Xlator.Lookup,
		func(int) *fop.LookupReq { return look })
	var replies [quorum.MaxBricks]*fop.LookupReply
	marks := g.Matrix()
	for i := range answers.OK().Each {
		replies[i] = answers.Of(i)
		g.EnterMarks(&marks, i, replies[i].Xattrs)
	}
	if marks.ChangesLost() {
		return nil
	}
	if content, _ := d.codec.Whole(replies[:]); content != nil {
		return content
	}
	o, err := d.Open(ctx, &fop.OpenReq{Req: h, GFID: a.GFID})
	if err != nil {
		return nil
	}
	defer o.File.Close()
	buf := make([]byte, a.Size+1)
	got, err := o.File.Readv(ctx, &fop.ReadvReq{Req: h, Buf: buf})
	if err != nil {
		return nil
	}
	return buf[:got.N]
}

// Statfs reports the space of the fullest brick, times the number of data fragments.
func (d *disperse) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	a, err := d.Set.Statfs(ctx, q)
	if err != nil {
		return nil, err
	}
	k := uint64(d.codec.Data)
	for _, s := range append([]*fop.StatfsReply{a}, a.Copies...) {
		s.Blocks, s.Bfree, s.Bavail = s.Blocks*k, s.Bfree*k, s.Bavail*k
	}
	return a, nil
}

// reader returns a reader for version v on the bricks in from, or for their newest if v is nil.
func (f *file) reader(h *fop.Req, from set, v *fop.Version) *ec.Reader {
	return &ec.Reader{Codec: f.codec, Preference: &f.preference, GFID: f.GFID(), From: from, Version: v,
		Readv: func(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error) {
			q.Caller = h.Caller
			return f.ReadOn(ctx, i, q)
		}}
}

// chooser returns the ec.Reader.Choose that sends a scattered read to the least busy bricks. A long run keeps K disks
// busy as it is, and its pieces would be too short on each to be worth the seeks.
func (f *file) chooser(q *fop.ReadvReq) func(int, set) (int, func(*fop.ReadvReply, error)) {
	if q.Ahead {
		return nil
	}
	return func(usual int, among set) (int, func(*fop.ReadvReply, error)) {
		read := f.group.BeginRead(q, &f.runs, usual, among)
		return read.Child, read.End
	}
}

// Readv takes no lock, and normally needs no pending counters: fragments that agree on their version are current.
func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	switch {
	case f.Flags()&syscall.O_ACCMODE == syscall.O_WRONLY:
		return nil, syscall.EBADF
	case q.Off < 0:
		return nil, syscall.EINVAL
	}
	if err := f.CheckLocks(ctx); err != nil {
		return nil, err
	}
	for done := 0; ; {
		buf, off := q.Buf[done:min(len(q.Buf), done+ec.MaxIO)], q.Off+int64(done)
		newest := f.reader(&q.Req, f.group.View().Up, nil)
		newest.Ahead, newest.Choose = q.Ahead, f.chooser(q)
		a, err := newest.Read(ctx, buf, off)
		if err != nil && ctx.Err() != nil {
			return nil, syscall.EINTR
		} else if err != nil {
			err = f.onCurrent(ctx, &q.Req, func(v fop.Version, holders set) (err error) {
				a, err = f.reader(&q.Req, holders, &v).Read(ctx, buf, off)
				return err
			})
		}
		if err != nil {
			return nil, err
		}
		if done += a.N; a.N < len(buf) || done == len(q.Buf) {
			a.N = done
			return a, nil
		}
	}
}

// unlockedTries is how often a reader chooses a version before it locks writers out. They can commit a later one at any
// moment, which discards the chosen one.
const unlockedTries = 3

// onCurrent calls read with the file's current version and the bricks that have it. It tries again if read returns an
// *ec.Shortfall.
func (f *file) onCurrent(ctx context.Context, q *fop.Req, read func(fop.Version, set) error) error {
	g := f.GFID()
	attempt := func() error {
		good, err := f.copies.GoodCopies(ctx, g, changes.Data)
		if err != nil && fop.Errno(err) != members.ErrDown || errors.As(err, new(*members.Unhealed)) {
			return err
		}
		states := f.query(ctx, f.group.View().Up, func(int) uint64 { return 0 })
		if v, holders := states.Choose(good); holders != 0 {
			return read(v, holders)
		} else if states.Healable() {
			return &members.Unhealed{GFID: g, Whole: true, Why: members.ErrDown}
		}
		return &ec.Shortfall{Errs: states.Errs}
	}
	err := attempt()
	for tries := 0; f.copies.Healed(ctx, err, tries); tries++ {
		err = attempt()
	}
	for tries := 1; tries < unlockedTries && isShortfall(err); tries++ {
		err = attempt()
	}
	if err != nil && f.HasLeftSet(ctx, q) {
		return syscall.EREMCHG
	}
	if isShortfall(err) && !xlator.IsAnswered(ctx) {
		f.WithoutWriters(ctx, func() { err = attempt() })
	}
	return f.explain(ctx, err)
}

func isShortfall(err error) bool { return errors.As(err, new(*ec.Shortfall)) }

// query asks the bricks which versions they have.
func (f *file) query(ctx context.Context, on set, session func(i int) uint64) *ec.States {
	return ec.Query(f.codec.Geometry, on, func(i int,
		step fop.FragmentStep) (*fop.FragmentState, error) {
		return f.step(ctx, i, session(i), step, fop.Version{})
	})
}

func (f *file) step(ctx context.Context, i int, session uint64, step fop.FragmentStep,
	v fop.Version) (*fop.FragmentState, error) {
	return f.group.Children[i].Brick().Fragment(ctx, &fop.FragmentReq{
		Req: fop.Req{Caller: members.Internal, Session: session}, GFID: f.GFID(), Step: step, Version: v})
}

// explain turns an *ec.Shortfall into the error for the application, and returns any other error unchanged.
func (f *file) explain(ctx context.Context, err error) error {
	short, ok := errors.AsType[*ec.Shortfall](err)
	if !ok {
		return err
	}
	g := f.group
	switch verdict := g.Verdict(g.All(), short.Errs); {
	case ctx.Err() != nil:
		return syscall.EINTR
	case !fop.MayHaveChanged(verdict):
		return verdict
	case g.View().Up != g.All() || slices.ContainsFunc(short.Errs, fop.IsDown):
		return members.ErrDown
	}
	for _, a := range f.copies.StatEach(ctx, g.All(), members.Internal, f.GFID()).Each {
		if a.Err == nil && a.Reply.Iatt.Nlink == 0 {
			assert.Reached("dropped-file-is-stale")
			return syscall.ESTALE // it was deleted, and the other bricks dropped it when we were disconnected
		}
	}
	g.LogIOError(f.GFID(), "", "fragments", short.Error(), func(context.Context) []any {
		return []any{"needed", f.codec.Data, "errors", fmt.Sprint(short.Errs),
			"see", "the logs of the bricks; if their fragments are lost, restore the file from a backup"}
	})
	return syscall.EIO
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	if q.Off < 0 {
		return nil, syscall.ENXIO
	}
	reply := &fop.SeekReply{}
	return reply, f.onCurrent(ctx, &q.Req, func(v fop.Version, holders set) (err error) {
		reply.Off, err = ec.Seek(q.Off, v.Size, q.Whence, func(off int64) (first, last int64, err error) {
			answers := f.SeekOn(ctx, holders, func(_ int, c xlator.File) (*fop.SeekReply, error) {
				a, err := c.Seek(ctx, &fop.SeekReq{Req: q.Req, Off: off, Whence: q.Whence})
				if fop.Errno(err) == syscall.ENXIO {
					return &fop.SeekReply{Off: v.Size}, nil
				}
				return a, err
			})
			if answers.OK().Len() < f.codec.Data {
				return 0, 0, &ec.Shortfall{Errs: answers.Errs()}
			}
			first = math.MaxInt64
			for i := range answers.OK().Each {
				first, last = min(first, answers.Of(i).Off), max(last, answers.Of(i).Off)
			}
			return first, last, nil
		})
		return err
	})
}

// Rchecksum is not supported, since no brick has the file's bytes.
func (*file) Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return nil, syscall.EOPNOTSUPP
}

// CopyFileRange leaves the copying to the caller.
func (*file) CopyFileRange(context.Context, *fop.CopyRangeReq, xlator.File) (*fop.CopyRangeReply, error) {
	return nil, syscall.EXDEV
}
