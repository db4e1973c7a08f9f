package recovery

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A mount is killed with changes in its replay log, and the next one sends them.
func TestSpool(t *testing.T) {
	for name, want := range map[string]string{
		"alone":        "a/f=ours a/g= a/new=closed",
		"overtaken":    "a/f!=ours a/f=theirs a/g= a/new=closed",
		"under a lock": "a/f!=ours a/f= a/g= a/new!=closed",
		"wrapped ring": "a/f=ours a/g= a/new=closed",
	} {
		s, by := newEvictionSite(t), map[bool]uint32{true: child, false: bystander}[name == "under a lock"]
		s.c.opts.Spool = filepath.Join(t.TempDir(), "volume")
		if name == "wrapped ring" {
			at, _ := s.c.memory.noteUnsent(&unsentChange{}, make([]byte, ringSize-8*unsentAlign))
			s.buffer(by, unsentChange{Kind: unsentWrite}, s.f, "ours")
			s.c.memory.noteSent(at)
		}
		file := s.newInode(s.a, "new")
		s.buffer(by, unsentChange{Kind: unsentWrite}, s.f, "ours")
		s.buffer(by, unsentChange{Kind: unsentCreate, Parent: s.a.gfid}, file, "new")
		s.buffer(by, unsentChange{Kind: unsentWrite}, file, "closed")
		spool, opts := s.c.newSpoolFile(), Options{Spool: s.c.opts.Spool, Log: slog.New(slog.DiscardHandler)}
		s.ok(spool.update(s.c))
		if ReplaySpool(background, s.top, opts)(); s.contentOf(s.a, "new") != "none" {
			t.Errorf("%s: the changes of a mount that is still sending them were replayed", name)
		}
		if spool.file.Close(); name == "overtaken" {
			s.another(s.f, "theirs")
		}
		opts.OutageTimeout = DefaultOutageTimeout
		ReplaySpool(background, s.top, opts)()
		if got := s.tree(s.a.gfid, "a/"); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: the volume has %v, want %s", name, got, want)
		}
		if left, _ := os.ReadDir(opts.Spool); len(left) > 0 {
			t.Errorf("%s: %v is left", name, left)
		}
	}
}
