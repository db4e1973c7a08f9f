package permit

import (
	"errors"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// A client that is confined to /www may see the past of that directory, but not another one that once had its name.
func TestSnapshotHidesFormerTenant(t *testing.T) {
	ctx, snapshot, www, file := t.Context(), memBrick(t), fop.NewGFID(), fop.NewGFID()
	mkdir := &fop.MkdirReq{Req: own, Parent: fop.RootGFID, Name: "www", GFID: www, Mode: 0o755}
	if err := errors.Join(errOf(snapshot.Mkdir(ctx, mkdir)), errOf(snapshot.Mknod(ctx,
		&fop.MknodReq{Req: own, Parent: www, Name: "f", GFID: file, Type: fop.TypeReg, Mode: 0o644}))); err != nil {
		t.Fatal(err)
	}
	for today, want := range map[fop.GFID]syscall.Errno{www: 0, fop.NewGFID(): syscall.EACCES} {
		live := memBrick(t)
		mkdir.GFID = today
		if _, err := live.Mkdir(ctx, mkdir); err != nil {
			t.Fatal(err)
		}
		v := OverSnapshot(snapshot, live, Rights{Dirs: []string{"/www"}})
		for what, err := range map[string]error{
			"lookup":       errOf(v.Lookup(ctx, &fop.LookupReq{Req: own, Parent: fop.RootGFID, Name: "www"})),
			"list":         errOf(v.Opendir(ctx, &fop.OpendirReq{Req: own, GFID: www})),
			"open by GFID": errOf(v.Open(ctx, &fop.OpenReq{Req: own, GFID: file})),
		} {
			if fop.Errno(err) != want {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
		}
	}
}
