// Package appends keeps the receipts of a brick's files (internal/rules/receipt), from which a client learns whether an
// append has arrived when its reply was lost. docs/design/lost-replies.md has the protocol.
//
// Invariants:
//
//  1. An append with a fop.AppendID has no effect before its receipt is stored.
//  2. A file's receipts are settled before its size changes. Healers and movers are exempt, because they copy the
//     receipts along with the data.
//
// Intercepts: everything that can change a file's size; Getxattr and Setxattr of receipts.
//
// Volfile: none. server/brick/stack puts it below the translators that wait for clients, and above the one that knows
// the size of a dispersed file.
package appends

import (
	"bytes"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/internal/rules/receipt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type recorder struct {
	xlator.Pass
	// stores counts how often receipts were stored, by the last byte of the GFID. While its count stands still, an open
	// file that had no receipts need not look again.
	stores [256]atomic.Uint64

	mu     sync.Mutex
	locked map[fop.GFID]chan struct{} // guarded by mu; a channel is closed when its file is unlocked
}

// Over returns the translator above child. It is safe for concurrent use.
func Over(child xlator.Xlator) xlator.Xlator {
	return &recorder{Pass: xlator.Pass{Child: child}, locked: map[fop.GFID]chan struct{}{}}
}

// lock keeps other requests from a file's receipts. They would take an append that is under way for one that failed.
func (x *recorder) lock(g fop.GFID) (unlock func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for other := x.locked[g]; other != nil; other = x.locked[g] {
		x.mu.Unlock()
		<-other
		x.mu.Lock()
	}
	x.locked[g] = make(chan struct{})
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		close(x.locked[g])
		delete(x.locked, g)
	}
}

// own is the header of the translator's own requests, which change no times.
func own() fop.Req { return fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: fop.Unnoticed}} }

// isCopying reports whether a request is a healer's or a mover's.
func isCopying(q *fop.Req) bool { return q.ByHealer() || q.Caller != nil && q.Caller.Role == fop.Mover }

// A state is a file's size and receipts, as read under its lock.
type state struct {
	gfid   fop.GFID
	size   uint64
	stored fop.Xattr // without a value if there are no receipts
}

// load reads the receipts in the xattr with this name, and the size to which they refer.
func (x *recorder) load(ctx context.Context, g fop.GFID, name string) (state, error) {
	r, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: own(), GFID: g, Want: []string{name}})
	if err != nil {
		return state{}, err
	}
	s := state{g, r.Iatt.Size, fop.Xattr{Name: name}}
	if s.stored.Value, _ = fop.XattrOf(r.Xattrs, name); name == fop.ShardReceiptsXattr {
		_, s.size = r.Iatt.ShardSizes()
	}
	return s, nil
}

// settled returns the receipts as they stand at the file's size.
func (s *state) settled() receipt.List {
	l := receipt.Parse(s.stored.Value)
	l.Settle(s.size)
	return l
}

// receiptFor returns the receipt for the append q at an offset.
func receiptFor(q *fop.Req, off uint64) receipt.Receipt {
	return receipt.Receipt{Client: receipt.ClientOf(q.Append.Client), Number: q.Append.Number,
		Time: uint64(max(q.Caller.Time.Sec, 0)), Start: off, End: off + uint64(max(q.Append.Length, 0))}
}

// uncut stands for the new size in a change that does not truncate.
const uncut = math.MaxUint64

// prepare stores the receipts for the change q, which leaves at most size bytes.
func (x *recorder) prepare(ctx context.Context, q *fop.Req, s state, size uint64) error {
	if q.Append == nil && len(s.stored.Value) == 0 {
		return nil
	}
	l := s.settled()
	if l.Truncate(size); q.Append != nil {
		l.Add(receiptFor(q, s.size))
	}
	for value := l.Bytes(); !bytes.Equal(value, s.stored.Value); value = l.Bytes() {
		_, err := x.store(ctx, &fop.SetxattrReq{Req: own(), GFID: s.gfid, Internal: true,
			Xattrs: []fop.Xattr{{Name: s.stored.Name, Value: value}}})
		if !fop.IsFull(err) || len(l.Receipts) <= 1 {
			return err
		}
		l.Keep(len(l.Receipts) - 1) // the file's other xattrs leave too little space
	}
	return nil
}

// store sets xattrs, among which may be receipts.
func (x *recorder) store(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	defer x.stores[q.GFID[15]].Add(1)
	return x.Child.Setxattr(ctx, q)
}

// resize calls do for the change q, which gives the file g a new size. name is the xattr with its receipts.
func resize[Q, R any](ctx context.Context, x *recorder, h *fop.Req, g fop.GFID, name string, size uint64,
	do func(context.Context, Q) (*R, error), q Q) (*R, error) {
	if isCopying(h) {
		return do(ctx, q)
	}
	defer x.lock(g)()
	s, err := x.load(ctx, g, name)
	if err == nil {
		err = x.prepare(ctx, h, s, size)
	}
	if err != nil && !fop.IsGone(err) {
		return nil, err
	}
	return do(ctx, q)
}

// Truncate leaves the receipts alone if it takes an append back, so that this will count as missing.
func (x *recorder) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	if q.Append != nil {
		return x.Child.Truncate(ctx, q)
	}
	return resize(ctx, x, &q.Req, q.GFID, fop.ReceiptsXattr, q.Size, x.Child.Truncate, q)
}

// Setxattr is how a sharded file gets a new size.
func (x *recorder) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	size, resizes := fop.ShardedSize(q.Xattrs)
	if !resizes || !q.Internal {
		return x.store(ctx, q)
	}
	if receipts, given := fop.XattrOf(q.Xattrs, fop.ShardReceiptsXattr); given {
		return x.adopt(ctx, q, receipts)
	}
	return resize(ctx, x, &q.Req, q.GFID, fop.ShardReceiptsXattr, size, x.store, q)
}

// adopt is a Setxattr that gives a sharded file the size and the receipts of another replica. An empty value stands for
// no receipts. The brick may be killed between the two xattrs, so it first stores receipts that are true of both sizes.
func (x *recorder) adopt(ctx context.Context, q *fop.SetxattrReq, receipts []byte) (*fop.InodeReply, error) {
	defer x.lock(q.GFID)()
	s, err := x.load(ctx, q.GFID, fop.ShardReceiptsXattr)
	if err != nil && !fop.IsGone(err) {
		return nil, err
	}
	differ := !bytes.Equal(receipts, s.stored.Value)
	set := func(value []byte) error {
		_, err := x.store(ctx, &fop.SetxattrReq{Req: own(), GFID: q.GFID, Internal: true,
			Xattrs: []fop.Xattr{{Name: fop.ShardReceiptsXattr, Value: value}}})
		return err
	}
	if size, _ := fop.ShardedSize(q.Xattrs); differ && size != s.size {
		during := receipt.DuringHeal(receipt.Parse(receipts), receipt.Parse(s.stored.Value), s.size)
		if err := set(during.Bytes()); err != nil {
			return nil, err
		}
	}
	rest := *q
	rest.Xattrs = slices.DeleteFunc(slices.Clone(q.Xattrs), func(a fop.Xattr) bool { return fop.IsReceipts(a.Name) })
	r, err := x.store(ctx, &rest)
	if err == nil && differ && len(receipts) > 0 {
		err = set(receipts)
	} else if err == nil && differ {
		_, err = x.Child.Removexattr(ctx,
			&fop.RemovexattrReq{Req: own(), GFID: q.GFID, Internal: true, Names: []string{s.stored.Name}})
	}
	return r, err
}

// Getxattr answers a client's question for the receipts.
func (x *recorder) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if q.Internal || !fop.IsReceipts(q.Name) {
		return x.Child.Getxattr(ctx, q)
	}
	defer x.lock(q.GFID)()
	s, err := x.load(ctx, q.GFID, q.Name)
	if err != nil {
		return nil, err
	}
	l := s.settled()
	return &fop.GetxattrReply{Xattrs: []fop.Xattr{{Name: q.Name, Value: l.Bytes()}}}, nil
}

// Mknod gives a new file a receipt if its content was appended.
func (x *recorder) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	if q.Append == nil || q.Copy == nil {
		return x.Child.Mknod(ctx, q)
	}
	name, l := fop.ReceiptsXattr, receipt.List{Receipts: []receipt.Receipt{receiptFor(&q.Req, 0)}}
	l.Receipts[0].Time = uint64(max(q.Copy.Ctime.Sec, 0)) // the caller's is that of the creation
	if fop.ShardingOf(q.Xattrs) != "" {
		name = fop.ShardReceiptsXattr
	}
	with := *q
	with.Xattrs = append(slices.Clip(q.Xattrs), fop.Xattr{Name: name, Value: l.Bytes()})
	return x.Child.Mknod(ctx, &with)
}

func (x *recorder) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	f := &file{x: x, gfid: q.GFID}
	f.bareAt.Store(f.stores())
	r, err := x.Child.Create(ctx, q)
	if err == nil {
		f.Child, r.File = r.File, f
	}
	return r, err
}

func (x *recorder) Open(ctx context.Context, q *fop.OpenReq) (r *xlator.OpenReply, err error) {
	if q.Flags&syscall.O_TRUNC != 0 {
		r, err = resize(ctx, x, &q.Req, q.GFID, fop.ReceiptsXattr, 0, x.Child.Open, q)
	} else {
		r, err = x.Child.Open(ctx, q)
	}
	if err == nil {
		r.File = &file{PassFile: xlator.PassFile{Child: r.File}, x: x, gfid: q.GFID}
	}
	return r, err
}
