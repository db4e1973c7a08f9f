package mount

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// TestProgramsLeaveHalfMarkAlone: with that mark a file would keep the old graph, or be copied over itself. Another
// file's mark means nothing, and may be restored from a backup.
func TestProgramsLeaveHalfMarkAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		brick := newBrick(t)
		old := on(brick)
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f, g := create(t, s, "f")
		defer f.Close()
		for name, want := range map[string]error{halfMark(g): syscall.EPERM, halfMark(fop.NewGFID()): nil} {
			_, err := s.Removexattr(t.Context(), &fop.RemovexattrReq{Req: asRoot, GFID: g, Names: []string{name}})
			if (err == syscall.EPERM) != (want != nil) {
				t.Errorf("removing %s: %v", name, err)
			}
			if _, err := s.Setxattr(t.Context(), &fop.SetxattrReq{Req: asRoot, GFID: g,
				Xattrs: []fop.Xattr{{Name: "user.a"}, {Name: name}}}); err != want {
				t.Errorf("setting %s: %v, want %v", name, err, want)
			}
		}
		s.install(on(brick))
		time.Sleep(time.Minute)
		if !old.closed.Load() {
			t.Error("the old graph is kept")
		}
	})
}
