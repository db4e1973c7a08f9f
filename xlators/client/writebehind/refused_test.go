package writebehind

import (
	"syscall"
	"testing"
	"testing/synctest"
)

// A name that gofs keeps for itself is refused when the program asks for it, not lost afterwards.
func TestOwnNamesAreNotBuffered(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, _ := newNamer(t, brick, 0)
		p.create("f")
		if err := p.create(".glusterfs"); err != syscall.EPERM {
			t.Errorf("create: %v, want EPERM", err)
		}
		p.b.finish()
		p.create("g")
		if err := p.rename("g", ".glusterfs"); err != syscall.EPERM {
			t.Errorf("rename: %v, want EPERM", err)
		}
		p.b.finish()
		p.create("h")
		for _, name := range []string{".gofs-dht-a", ".gofs-heal-a", ".gofs-names-are-missing"} { // for dht and afr
			buffered := p.buffered
			if p.create(name); p.buffered != buffered {
				t.Errorf("%s was made early", name)
			}
		}
		for _, f := range p.files {
			f.file.Close()
		}
		if p.b.finish(); p.lost != nil {
			t.Errorf("a change was lost: %v", p.lost)
		}
	})
}
