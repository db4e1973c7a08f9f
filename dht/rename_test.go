package dht

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// An exchange that would take steps on two subvolumes is refused: that of directories, or of files that are apart.
func TestExchangeAcrossSubvolumes(t *testing.T) {
	subs, h := newSubs(t, 2), fop.Req{Caller: &fop.Caller{PID: 9}}
	d := newDHT(t, subs)
	exchange := func(a, b string) error {
		_, err := d.Rename(ctx, &fop.RenameReq{Req: h, OldParent: fop.RootGFID, OldName: a, NewParent: fop.RootGFID,
			NewName: b, Flags: fop.RenameExchange})
		return err
	}
	var namesOn [2][]string
	for i := 0; len(namesOn[0]) < 2 || len(namesOn[1]) < 1; i++ {
		name, g := fmt.Sprint("f", i), fop.NewGFID()
		if _, err := d.Mknod(ctx, &fop.MknodReq{Req: h, Parent: fop.RootGFID, Name: name, GFID: g, Type: fop.TypeReg,
			Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
		for k, sub := range subs {
			if _, err := sub.Stat(ctx, &fop.StatReq{Req: h, GFID: g}); err == nil {
				namesOn[k] = append(namesOn[k], name)
			}
		}
	}
	if _, err := d.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID(),
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	for _, other := range []string{"d", namesOn[1][0]} {
		if err := exchange(namesOn[0][0], other); fop.Errno(err) != syscall.EINVAL {
			t.Errorf("exchange with %s: %v, want EINVAL", other, err)
		}
	}
	if err := exchange(namesOn[0][0], namesOn[0][1]); err != nil {
		t.Errorf("exchange on one subvolume: %v", err)
	}
}
