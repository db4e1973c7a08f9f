package dht

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestReservedNamesAreRefusedOnAnyVolume(t *testing.T) {
	for width := 1; width <= 2; width++ {
		d, root, file := newDHT(t, newSubs(t, width)), fop.RootGFID, fop.NewGFID()
		make1(t, d, root, "f", file, false)
		for _, name := range []string{".gofs-dht-x", ".gofs-heal-x", ".gofs-names-are-missing"} {
			refused := func(_ any, err error) {
				t.Helper()
				if fop.Errno(err) != syscall.EPERM {
					t.Fatalf("%s on %d subvolumes: %v, want EPERM", name, width, err)
				}
			}
			node := &fop.MknodReq{Req: req(), Parent: root, Name: name, GFID: fop.NewGFID(), Type: fop.TypeReg}
			refused(d.Mknod(ctx, node))
			refused(nil, d.MakeFiles(ctx, []*fop.MknodReq{node})[0].Err)
			refused(d.Create(ctx, &fop.CreateReq{Req: req(), Parent: root, Name: name, GFID: node.GFID}))
			refused(d.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: root, Name: name, GFID: node.GFID}))
			refused(d.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: root, Name: name, GFID: node.GFID, Target: "f"}))
			refused(d.Link(ctx, &fop.LinkReq{Req: req(), Parent: root, Name: name, GFID: file}))
			refused(nil, move1(d, root, "f", name))
		}
	}
}
