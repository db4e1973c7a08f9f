package guard

import (
	"context"
	"testing"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// slowMknod calls before ahead of each mknod.
type slowMknod struct {
	xlator.Xlator
	before func()
}

func (s slowMknod) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	s.before()
	return s.Xlator.Mknod(ctx, q)
}

// A program asks for a marked file just while a healer makes its copy. That copy refuses programs all the same.
func TestAskedForWhileMade(t *testing.T) {
	x, ctx, g := newGuard(t), t.Context(), fop.NewGFID()
	chmod := func() error {
		_, err := x.Setattr(ctx, &fop.SetattrReq{Req: program, GFID: g, Valid: fop.SetMode, Mode: 0o600})
		return err
	}
	asked := make(chan struct{})
	x.Child = slowMknod{x.Child, func() {
		go func() {
			defer close(asked)
			chmod()
		}()
		select {
		case <-asked:
		case <-time.After(100 * time.Millisecond): // it waits for the mknod
		}
	}}
	if _, err := x.Mknod(ctx, &fop.MknodReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Healer}}, Parent: fop.RootGFID,
		Name: "f", GFID: g, Type: fop.TypeReg, Mode: 0o644,
		Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: []byte{0}}}}); err != nil {
		t.Fatal(err)
	}
	<-asked
	if err := chmod(); !fop.IsMoved(err) {
		t.Errorf("the new copy answers a program: %v", err)
	}
}
