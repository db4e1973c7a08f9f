package locks

import (
	"bytes"
	"context"
	"encoding/binary"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// slow is a child that lets other requests overtake one, as xlators/brick/upcall does while it waits for a client.
type slow struct {
	xlator.Xlator
	beforeMknod, afterXattrop func()
}

func once(f *func()) {
	if do := *f; do != nil {
		*f = nil
		do()
	}
}

func (s *slow) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	once(&s.beforeMknod)
	return s.Xlator.Mknod(ctx, q)
}

func (s *slow) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	defer once(&s.afterXattrop)
	return s.Xlator.Xattrop(ctx, q)
}

// remade is an inode that one client locks and marks, while another one removes it and makes it again.
type remade struct {
	slow
	t *testing.T
	l *locks
	g fop.GFID
}

var dirtyOnce = []fop.Xattr{{Name: fop.DirtyXattr, Value: []byte{0, 0, 0, 1}}}

func (x *remade) must(_ any, err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *remade) mknod(name string) {
	x.must(x.l.Mknod(x.t.Context(), &fop.MknodReq{Req: by(2), Parent: fop.RootGFID, Name: name, GFID: x.g,
		Type: fop.TypeReg}))
}

func (x *remade) unlink() {
	x.must(x.l.Unlink(x.t.Context(), &fop.UnlinkReq{Req: by(2), Parent: fop.RootGFID, Name: "old"}))
}

func (x *remade) lock() {
	x.must(x.l.Inodelk(x.t.Context(), &fop.InodelkReq{Req: by(1), GFID: x.g, Domain: "d", Cmd: fop.LockTry,
		Type: fop.LkWrite, Mark: dirtyOnce}))
}

func (x *remade) mark() {
	x.must(x.l.Xattrop(x.t.Context(), &fop.XattropReq{Req: by(1), GFID: x.g, Op: fop.XattropAdd32, Deltas: dirtyOnce}))
}

// Without a mark of the lock, changes of the new inode would go unmarked, and the unlock take its counter below zero.
func TestInodeIsMadeAgainWhileMarked(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(x *remade)
		want uint32
	}{
		"during a grant": {func(x *remade) {
			x.afterXattrop = func() { x.unlink(); x.mknod("new") }
			x.lock()
		}, 1},
		"during a later mark": {func(x *remade) {
			x.lock()
			x.afterXattrop = func() { x.unlink(); x.mknod("new") }
			x.mark()
		}, 2},
		"around a grant": {func(x *remade) {
			x.beforeMknod = func() { x.lock(); x.unlink() }
			x.mknod("new")
		}, 1},
		"around a later mark": {func(x *remade) {
			x.lock()
			x.beforeMknod = func() { x.mark(); x.unlink() }
			x.mknod("new")
		}, 2},
		"only linked around a grant": {func(x *remade) {
			x.beforeMknod = x.lock
			x.mknod("new")
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			l, _ := newTable(t)
			x := &remade{slow: slow{Xlator: l.Child}, t: t, l: l, g: fop.NewGFID()}
			l.Child = &x.slow
			x.mknod("old")
			c.do(x)
			r, err := l.Lookup(t.Context(), &fop.LookupReq{Req: by(2), GFID: x.g, Want: []string{fop.DirtyXattr}})
			x.must(r, err)
			if v, ok := fop.XattrOf(r.Xattrs, fop.DirtyXattr); !ok || binary.BigEndian.Uint32(v) != c.want {
				t.Errorf("its dirty mark is %v, want %d", v, c.want)
			}
		})
	}
}

// The holder blames a brick only once, and then leaves it out of all changes, also of the next generation.
func TestBlameOutlivesGeneration(t *testing.T) {
	l, _ := newTable(t)
	x := &remade{t: t, l: l, g: fop.NewGFID()}
	blame := fop.Xattr{Name: fop.MarkPrefix + "v-client-0", Value: []byte{3: 1, 11: 0}}
	x.mknod("old")
	x.lock()
	x.must(l.Xattrop(t.Context(), &fop.XattropReq{Req: by(1), GFID: x.g, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{blame}}))
	x.unlink()
	x.mknod("new")
	r, err := l.Lookup(t.Context(), &fop.LookupReq{Req: by(2), GFID: x.g, Want: []string{blame.Name}})
	x.must(r, err)
	if v, _ := fop.XattrOf(r.Xattrs, blame.Name); !bytes.Equal(v, blame.Value) {
		t.Errorf("the new generation has the blame %v, want %v", v, blame.Value)
	}
}
