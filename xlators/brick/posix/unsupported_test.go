package posix

import (
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

func TestFragmentsAndBadCopiesAreNotRead(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	for _, name := range []string{fop.FragmentXattr, fop.BadFileXattr} {
		b, g := sure(start(dir)), fop.NewGFID()
		sure(b.Mknod(t.Context(), &fop.MknodReq{Parent: fop.RootGFID, Name: name, GFID: g, Type: fop.TypeReg}))
		b.Close()
		sure(0, os.WriteFile(dir+"/"+name, []byte("wrong"), 0))
		sure(0, unix.Setxattr(dir+"/"+name, name, []byte("1"), 0))
		b = sure(start(dir))
		if _, err := b.Open(t.Context(), &fop.OpenReq{GFID: g}); fop.Errno(err) != syscall.EIO {
			t.Errorf("%s: open returns %v, want EIO", name, err)
		}
		if r := sure(b.Lookup(t.Context(), &fop.LookupReq{GFID: g, Content: 100})); r.HasContent {
			t.Errorf("%s: a lookup returns %q", name, r.Content)
		}
		sure(b.Unlink(t.Context(), &fop.UnlinkReq{Parent: fop.RootGFID, Name: name}))
		b.Close()
	}
}
