package afr

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// disperse is the translator of a dispersed set. It replicates names and attributes, and replaces the fops that deal
// with data by those of package ec (docs/dispersal.md).
type disperse struct {
	*replicate
	codec *ec.Codec
}

var _ xlator.Subvolume = (*disperse)(nil)

// NewDisperse creates a cluster/disperse translator, whose option redundancy says how many bricks may be lost. The
// bricks must run features/fragment.
func NewDisperse(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	redundancy, err := opts.Int("redundancy", 0)
	d := &disperse{}
	if err == nil {
		d.codec, err = ec.NewCodec(len(subvols), int(redundancy))
	}
	if err == nil {
		d.replicate, err = newSet(env, opts, subvols, d.codec)
	}
	if err != nil {
		return nil, fmt.Errorf("cluster/disperse %s: %w", env.Name, err)
	}
	return d, nil
}

// A dispersedFile is an open file of a dispersed set. Locks, flushes and syncs work as on replicas.
type dispersedFile struct {
	*file
	codec      *ec.Codec
	preference ec.Preference
}

func (d *disperse) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	a, err := d.replicate.Create(ctx, q)
	if err == nil {
		a.File = &dispersedFile{file: a.File.(*file), codec: d.codec}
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
	a, err := d.replicate.Open(ctx, &plain)
	if err == nil {
		a.File = &dispersedFile{file: a.File.(*file), codec: d.codec}
	}
	return a, err
}

// Lookup fetches the content in a second step, since no single brick has it.
func (d *disperse) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	plain := *q
	plain.Content = 0
	a, err := d.replicate.Lookup(ctx, &plain)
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
	h := fop.Req{Caller: q.Caller}
	look := &fop.LookupReq{Req: h, GFID: a.GFID, Content: q.Content,
		Want: append([]string{fop.FragmentVersionXattr}, d.group.Marks...)}
	answers := members.AskFop(ctx, d.group.Group, d.codec.Enough(a.GFID, d.group.View().Up), xlator.Xlator.Lookup,
		func(int) *fop.LookupReq { return look })
	var replies [quorum.MaxBricks]*fop.LookupReply
	marks := d.group.Matrix()
	for i := range answers.OK().Each {
		replies[i] = answers.Of(i)
		d.group.EnterMarks(&marks, i, replies[i].Xattrs)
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
	a, err := d.replicate.Statfs(ctx, q)
	if err != nil {
		return nil, err
	}
	k := uint64(d.codec.Data)
	for _, s := range append([]*fop.StatfsReply{a}, a.Copies...) {
		s.Blocks, s.Bfree, s.Bavail = s.Blocks*k, s.Bfree*k, s.Bavail*k
	}
	return a, nil
}

// contentShares returns a function that gives brick i's copy of q its share of the content: all of it for a replica,
// nothing for an arbiter, and a fragment in a dispersed set. q may be nil.
func (r *replicaSet) contentShares(q *fop.MknodReq) func(i int, q *fop.MknodReq) {
	if !hasData(q) {
		return func(int, *fop.MknodReq) {}
	}
	var shares [quorum.MaxBricks][]byte
	var xattrs []fop.Xattr
	for i := range r.group.Storing().Each {
		shares[i] = q.Copy.Content
	}
	if c := r.group.Codec; c != nil {
		shares = *c.Split(q.Copy.Content, r.group.All())
		xattrs = fop.Version{Number: ec.NextNumber(0, true), Size: int64(len(q.Copy.Content))}.Xattrs(0)
	}
	return func(i int, q *fop.MknodReq) {
		q.Copy = new(*q.Copy)
		q.Copy.Content, q.Xattrs = shares[i], append(slices.Clip(q.Xattrs), xattrs...)
	}
}

// reader returns a reader for version v on the bricks in from, or for their newest if v is nil.
func (f *dispersedFile) reader(h *fop.Req, from set, v *fop.Version) *ec.Reader {
	return &ec.Reader{Codec: f.codec, Preference: &f.preference, GFID: f.in.GFID(), From: from, Version: v,
		Readv: func(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error) {
			q.Caller = h.Caller
			return onChild(ctx, f.file, i, func(c xlator.File) (*fop.ReadvReply, error) { return c.Readv(ctx, q) })
		}}
}

// Readv takes no lock, and normally needs no pending counters: fragments that agree on their version are current.
func (f *dispersedFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	switch {
	case f.flags&syscall.O_ACCMODE == syscall.O_WRONLY:
		return nil, syscall.EBADF
	case q.Off < 0:
		return nil, syscall.EINVAL
	}
	if err := f.checkLocks(ctx); err != nil {
		return nil, err
	}
	for done := 0; ; {
		buf, off := q.Buf[done:min(len(q.Buf), done+ec.MaxIO)], q.Off+int64(done)
		a, err := f.reader(&q.Req, f.r.group.View().Up, nil).Read(ctx, buf, off)
		if err != nil {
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
func (f *dispersedFile) onCurrent(ctx context.Context, q *fop.Req, read func(fop.Version, set) error) error {
	r, g := f.r, f.in.GFID()
	attempt := func() error {
		good, err := r.reader.GoodCopies(ctx, g, changes.Data)
		if err != nil && fop.Errno(err) != members.ErrDown || errors.As(err, new(*members.Unhealed)) {
			return err
		}
		states := f.query(ctx, r.group.View().Up, func(int) uint64 { return 0 })
		if v, holders := states.Choose(good); holders != 0 {
			return read(v, holders)
		} else if states.Healable() {
			return &members.Unhealed{GFID: g, Whole: true, Why: members.ErrDown}
		}
		return &ec.Shortfall{Errs: states.Errs}
	}
	err := attempt()
	for tries := 0; r.reader.Healed(ctx, err, tries); tries++ {
		err = attempt()
	}
	for tries := 1; tries < unlockedTries && isShortfall(err); tries++ {
		err = attempt()
	}
	if err != nil && r.isFenced(ctx, q, g) {
		return syscall.EREMCHG
	}
	if isShortfall(err) && !xlator.IsAnswered(ctx) {
		lock := &fop.InodelkReq{Req: fop.Req{Caller: members.Internal}, GFID: g, Domain: r.group.Name,
			Owner: r.leases.NewOwner(), Cmd: fop.LockWait, Type: fop.LkRead}
		if _, e := r.Inodelk(ctx, lock); e == nil {
			err, lock.Cmd = attempt(), fop.LockUnlock
			r.Inodelk(ctx, lock) // if this fails, the lock has gone with its connection
		}
	}
	return f.explain(ctx, err)
}

func isShortfall(err error) bool { return errors.As(err, new(*ec.Shortfall)) }

// query asks the bricks which versions they have.
func (f *dispersedFile) query(ctx context.Context, on set, session func(i int) uint64) *ec.States {
	return ec.Query(f.codec.Geometry, on, func(i int,
		step fop.FragmentStep) (*fop.FragmentState, error) {
		return f.step(ctx, i, session(i), step, fop.Version{})
	})
}

func (f *dispersedFile) step(ctx context.Context, i int, session uint64, step fop.FragmentStep,
	v fop.Version) (*fop.FragmentState, error) {
	return f.r.group.Children[i].Brick().Fragment(ctx, &fop.FragmentReq{
		Req: fop.Req{Caller: members.Internal, Session: session}, GFID: f.in.GFID(), Step: step, Version: v})
}

// explain turns an *ec.Shortfall into the error for the application, and returns any other error unchanged.
func (f *dispersedFile) explain(ctx context.Context, err error) error {
	short, ok := errors.AsType[*ec.Shortfall](err)
	if !ok {
		return err
	}
	g := f.r.group
	switch verdict := g.Verdict(g.All(), short.Errs); {
	case ctx.Err() != nil:
		return syscall.EINTR
	case !fop.MayHaveChanged(verdict):
		return verdict
	case g.View().Up != g.All() || slices.ContainsFunc(short.Errs, fop.IsDown):
		return members.ErrDown
	}
	for _, a := range f.r.reader.StatEach(ctx, g.All(), members.Internal, f.in.GFID()).Each {
		if a.Err == nil && a.Reply.Iatt.Nlink == 0 {
			return syscall.ESTALE // it was deleted, and the other bricks dropped it when we were disconnected
		}
	}
	g.LogIOError(f.in.GFID(), "", "fragments", short.Error(), func(context.Context) []any {
		return []any{"needed", f.codec.Data, "errors", fmt.Sprint(short.Errs),
			"see", "the logs of the bricks; if their fragments are lost, restore the file from a backup"}
	})
	return syscall.EIO
}

func (f *dispersedFile) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	if q.Off < 0 {
		return nil, syscall.ENXIO
	}
	reply := &fop.SeekReply{}
	return reply, f.onCurrent(ctx, &q.Req, func(v fop.Version, holders set) (err error) {
		reply.Off, err = ec.Seek(q.Off, v.Size, q.Whence, func(off int64) (first, last int64, err error) {
			answers := onChildren(ctx, f.file, holders, func(_ int, c xlator.File) (*fop.SeekReply, error) {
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
func (*dispersedFile) Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return nil, syscall.EOPNOTSUPP
}

// CopyFileRange leaves the copying to the caller.
func (*dispersedFile) CopyFileRange(context.Context, *fop.CopyRangeReq, xlator.File) (*fop.CopyRangeReply, error) {
	return nil, syscall.EXDEV
}
