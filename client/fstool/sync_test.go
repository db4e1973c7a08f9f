package fstool

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/memvolume"
)

// sync is "gofs fs sync", and returns its changes. An @ stands for the volume.
func (s *site) sync(source, dest string, opts SyncOptions) (string, error) {
	var changes []string
	s.warnings, opts.Changed = nil, func(c Change) { changes = append(changes, c.Action+" "+c.Path) }
	opts.Progress = func(p Progress) { s.last = p }
	err := s.Sync(s.t.Context(), strings.Replace(source, "@", s.url, 1), strings.Replace(dest, "@", s.url, 1), opts)
	slices.Sort(changes)
	return strings.Join(changes, ", "), errors.Join(err, s.warnings)
}

// syncs checks that a dry run changes nothing and predicts the real one, and that a third has nothing left to do. It
// returns the changes.
func (s *site) syncs(source, dest string, opts SyncOptions) string {
	s.t.Helper()
	dry := opts
	dry.DryRun = true
	planned, err1 := s.sync(source, dest, dry)
	done, err2 := s.sync(source, dest, opts)
	again, err3 := s.sync(source, dest, opts)
	if s.ok(err1, err2, err3); planned != done || again != "" {
		s.t.Fatalf("%s to %s:\nplanned: %s\ndone:    %s\nagain:   %s", source, dest, planned, done, again)
	}
	return done
}

func TestSyncInAllDirections(t *testing.T) {
	s, other := newSite(t, sampleTree), memvolume.New(t).NewLink().URL
	t.Cleanup(func() { s.ok(s.Close(t.Context())) })
	round := func() (changes string) {
		s.syncs("a", "@/b", SyncOptions{Delete: true})
		s.syncs("@/b/", other+"/c", SyncOptions{Delete: true})
		changes = s.syncs(other+"/c", "d/", SyncOptions{Delete: true})
		s.wantEqual("a", "d")
		return changes
	}
	round()
	s.sh(`cd a; rm -r d/e large pipe; touch d/e; mkdir -p large/new; echo x >>sparse; ln -sfn other link
		chmod u+w readonly; rm readonly/hard d/f; chmod u-w readonly`)
	want := "create d/e, create large, create large/new, delete d/e, delete d/f, delete large, delete pipe, " +
		"delete readonly/hard, update link, update sparse"
	if got := round(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestSyncLeavesWhatIsExcluded(t *testing.T) {
	s := newSite(t, `mkdir -p a/{build,src/build,.trashcan} b/{old,gone,.trashcan}
		touch a/{x.o,build/f,src/{build/f,cache},.trashcan/f} b/{y.o,old/{z.o,f},gone/f,.trashcan/g}`)
	opts := SyncOptions{Exclude: []string{"*.o", "/build", "cache/"}}
	if got := s.syncs("a", "b", opts); got != "create src, create src/build, create src/build/f, create src/cache" {
		t.Error(got)
	}
	opts.Delete = true
	if got := s.syncs("a", "b", opts); got != "delete gone, delete gone/f, delete old/f" {
		t.Error(got)
	}
	s.sh("ls b/y.o b/old/z.o b/.trashcan/g")
}

func TestSyncRefuses(t *testing.T) {
	s := newSite(t, "mkdir -p a/b/c empty; touch a/f a/b/c/g; ln -s a/b/c link")
	s.ok(s.cp("a @"))
	for line, text := range map[string]string{"a/b/c a": "contains the source", "link a": "contains the source",
		"@/a/b @": "contains the source", "a a/.": "contains the source", "a a/b": "into itself",
		"empty a": "source is empty", "a/f x": "not a directory", "a/b @/a/f": "another type", "none a": "no such file",
		"@/none a": "no such file"} {
		source, dest, _ := strings.Cut(line, " ")
		changes, err := s.sync(source, dest, SyncOptions{Delete: true})
		if s.fails(text, err); strings.Contains(changes, "delete") {
			t.Errorf("%s: %s", line, changes)
		}
	}
	for _, pattern := range []string{"", "/", "[", "a/**/b", "../a"} {
		_, err := s.sync("a", "x", SyncOptions{Exclude: []string{pattern}})
		s.fails("cannot exclude", err)
	}
}

func TestSyncIntoItsSourceChangesNothing(t *testing.T) {
	s := newSite(t, "mkdir -p a/b/c/f; echo new >a/f; echo old >a/b/c/f/only")
	s.ok(s.cp("a @"))
	for _, top := range []string{"a", "@/a"} {
		changes, err := s.sync(top, top+"/b/c", SyncOptions{Delete: true})
		if s.fails("into itself", err); changes != "" {
			t.Errorf("%s: %s", top, changes)
		}
		if got := s.syncs(top, top+"/b/c", SyncOptions{Exclude: []string{"/b", "f"}}); got != "" {
			t.Errorf("%s, without the destination: %s", top, got)
		}
	}
}

// A badSource lists nothing from its listing number from on, and ends that as it is told.
type badSource struct {
	tree
	listings *int
	from     int
	end      func() ([]fs.DirEntry, error)
}

func (b badSource) sub(name string) (tree, error) {
	t, err := b.tree.sub(name)
	b.tree = t
	return b, err
}

func (b badSource) open(name string, flag int) (file, error) {
	f, err := b.tree.open(name, flag)
	if name == "." {
		if *b.listings++; *b.listings >= b.from {
			return &badListing{f, b.end}, err
		}
	}
	return f, err
}

type badListing struct {
	file
	end func() ([]fs.DirEntry, error)
}

func (l *badListing) ReadDir(int) ([]fs.DirEntry, error) {
	l.file.ReadDir(-1)
	end := l.end
	if l.end = nil; end != nil {
		return end()
	}
	return l.file.ReadDir(1)
}

// offlineNames is the entry with which a volume ends a partial listing.
type offlineNames struct{ fs.DirEntry }

func (offlineNames) Name() string               { return "missing" }
func (offlineNames) Info() (fs.FileInfo, error) { return nil, syscall.ENOTCONN }

func TestSyncTrustsNoBadListing(t *testing.T) {
	for name, end := range map[string]func() ([]fs.DirEntry, error){
		"failed":  func() ([]fs.DirEntry, error) { return nil, syscall.EIO },
		"partial": func() ([]fs.DirEntry, error) { return []fs.DirEntry{offlineNames{}}, nil },
		"short":   nil,
	} {
		for from := 1; from <= 2; from++ {
			s := newSite(t, "mkdir a b; touch a/kept b/kept b/extra")
			here, err := openLocal(".")
			s.ok(err)
			defer here.Close()
			source := node{dir: badSource{here, new(int), from, end}, name: "a", path: "a"}
			to := target{node: node{dir: here, name: "b", path: "b"}, rel: ".", isRoot: true}
			s.ok(source.look(), to.look())
			c, stop := s.newCopier(t.Context())
			c.Delete = true
			err = c.syncTree(source, to)
			stop()
			_, kept := os.Stat("b/kept")
			if _, extra := os.Stat("b/extra"); kept != nil || end != nil && (extra != nil || err == nil) {
				t.Errorf("with a %s listing number %d: %v, %v, %v", name, from, err, kept, extra)
			}
		}
	}
}

func FuzzExcludes(f *testing.F) {
	f.Add("/a/[!b]*/", "a/c")
	f.Fuzz(func(t *testing.T, text, rel string) {
		all, err := parseExcludes([]string{text})
		names := strings.Split(rel, "/")
		if err == nil && all[0].matches(names, false) && !all[0].matches(names, true) {
			t.Errorf("%q matches the file %q, but not such a directory", text, rel)
		}
	})
}
