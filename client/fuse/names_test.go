package fuse

import (
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// A kernel that cannot be told to look a directory's name up again must not keep it, or chdir would follow it after
// another client's rename.
func TestOldKernelKeepsNoDirectoryNames(t *testing.T) {
	s := newSite(t)
	s.mknod(s.a, "file")
	s.mkdir(s.a, "dir")
	s.b.device.Store(&device{bridge: s.b})
	for _, expires := range []bool{false, true} {
		first := gofuse.InitIn{Flags: gofuse.CAP_INIT_EXT}
		if expires {
			first.Flags2 = gofuse.CAP_HAS_EXPIRE_ONLY >> 32
		}
		s.b.memory.SetHandshake(bytesOf(&first))
		for name, want := range map[string]bool{"file": true, "dir": expires} {
			h, out := header(s.a), gofuse.EntryOut{}
			if s.ok(s.b.Lookup(nil, &h, name, &out)); out.EntryTimeout() > 0 != want {
				t.Errorf("the kernel expires names: %v; it keeps %s for %v", expires, name, out.EntryTimeout())
			}
		}
	}
}
