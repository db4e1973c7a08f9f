package fstool

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/tests/memvolume"
)

// A site is a Session with a volume, in a local directory of its own.
type site struct {
	Session
	t        *testing.T
	url      string
	warnings error
	last     Progress
}

func newSite(t *testing.T, script string) *site {
	s := &site{t: t, url: memvolume.New(t).NewLink().URL}
	s.Options.Credential = t.TempDir() + "/key"
	s.Warn = func(err error) { s.warnings = errors.Join(s.warnings, err) }
	t.Chdir(t.TempDir())
	t.Cleanup(func() { s.sh("chmod -R u+rwx ."); s.ok(s.Close(context.Background())) })
	s.sh(script)
	return s
}

func (s *site) ok(errs ...error) {
	if s.t.Helper(); errors.Join(errs...) != nil {
		s.t.Fatal(errs)
	}
}

func (s *site) fails(text string, err error) {
	if s.t.Helper(); err == nil || !strings.Contains(err.Error(), text) {
		s.t.Fatalf("got %v, want %q", err, text)
	}
}

func (s *site) sh(script string) {
	s.t.Helper()
	if out, err := exec.Command("bash", "-ec", script).CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// cp is "gofs fs cp -r". An @ stands for the volume.
func (s *site) cp(line string) error {
	args := strings.Fields(strings.ReplaceAll(line, "@", s.url))
	s.warnings = nil
	err := s.Copy(s.t.Context(), args[:len(args)-1], args[len(args)-1],
		CopyOptions{Recursive: true, Progress: func(p Progress) { s.last = p }})
	return errors.Join(err, s.warnings)
}

func (s *site) wantEqual(a, b string) {
	s.t.Helper()
	s.sh(fmt.Sprintf(`show() { cd $1; find . -printf '%%p %%M %%n %%U %%T@ %%l\n' -type f -exec cksum {} + | sort; }
		diff <(show %s) <(show %s)`, a, b))
}

const sampleTree = `mkdir -p a/{d/e,readonly}; cd a; echo text >d/f; : >empty; ln d/f readonly/hard; mkfifo pipe
	ln -s /etc/passwd link; seq 200000 >large; truncate -s 2M sparse; echo x >>sparse; truncate -s 3M sparse
	chmod 4750 empty; chmod 555 readonly; touch -h -d 2001-02-03 d link`

func TestCopyThereAndBack(t *testing.T) {
	s := newSite(t, sampleTree)
	s.ok(s.cp("a @/b"), s.cp("@/b @/c"), s.cp("@/c ."))
	s.wantEqual("a", "c")

	// A power failure can leave a small file with the right size and mtime, and a partial copy of a large one.
	s.sh("printf '\\0\\0\\0\\0\\0' >c/d/f; touch -r a/d/f c/d/f; rm c/large; echo half >c/" + partialName("large"))
	s.ok(s.cp("@/c ."))
	if s.wantEqual("a", "c"); s.last.Skipped.Files != 2 {
		t.Errorf("empty and sparse should have been skipped: %+v", s.last)
	}
	s.sh("echo more >>a/d/f; ln -sfn elsewhere a/link")
	s.ok(s.cp("a/. @/b"), s.cp("@/b again"))
	s.wantEqual("a", "again")
}

// After a run has failed, "cp -r a b" continues b. After one has succeeded, it does what cp does.
func TestRepeatedCopyDoesNotNest(t *testing.T) {
	s := newSite(t, "mkdir a; echo 1 >a/f")
	deep := strings.Repeat(strings.Repeat("x", 250)+"/", 17)
	s.ok(s.cp("a @"), s.Mkdir(t.Context(), s.url+"/a/"+deep, true))
	s.fails("too long", s.cp("@/a b"))
	s.ok(s.Remove(t.Context(), s.url+"/a/"+deep[:250], true, false), s.cp("@/a b"))
	s.sh(`test -f b/f -a ! -e b/a -a "$(ls -A | xargs)" = "a b"`)
	s.ok(s.cp("@/a b"))
	s.sh("test -f b/a/f")
}

// After a run has failed, the user removes its directory and makes another. That is not the copy to be continued.
func TestRepeatedCopySparesAnotherDirectory(t *testing.T) {
	s := newSite(t, "mkdir a own; echo 1 >a/f; echo precious >own/f")
	deep := strings.Repeat(strings.Repeat("x", 250)+"/", 17)
	s.ok(s.cp("a @"), s.Mkdir(t.Context(), s.url+"/a/"+deep, true))
	s.fails("too long", s.cp("@/a b"))
	s.sh("rm -r b; sleep 0.02; cp -r own b") // times of birth go by the kernel's ticks
	s.fails("the directory that it made", s.cp("@/a b"))

	clone := func() error {
		_, err := s.Clone(t.Context(), s.url+"/a", s.url+"/b", nil)
		return err
	}
	s.fails("could not be copied", clone())
	s.ok(s.Remove(t.Context(), s.url+"/b", true, false), s.cp("own @/b"))
	s.fails("the directory that it made", clone())
	s.ok(s.cp("@/b/f got"))
	s.sh("cmp own/f b/f; cmp own/f got")
}

// A run has ended between making its directory and naming that in the marker.
func TestRepeatedCopyAfterEmptyMarker(t *testing.T) {
	s := newSite(t, "mkdir a b; echo 1 >a/f; touch "+markerName("a", "b"))
	s.ok(s.cp("a b"))
	s.sh(`test -f b/f -a "$(ls -A | xargs)" = "a b"`)
}

func TestCloneRefusesBeforeItCopies(t *testing.T) {
	s := newSite(t, "mkdir -p a/d; touch a/f")
	s.ok(s.cp("a @"))
	for paths, text := range map[[2]string]string{{"/a", "/a/d/in"}: "into itself", {"/", "/root"}: "into itself",
		{"/a", "/no/b"}: "directory does not exist", {"/a/f", "/new/"}: "own name"} {
		_, err := s.Clone(t.Context(), s.url+paths[0], s.url+paths[1], nil)
		s.fails(text, err)
	}
	s.ok(s.cp("@/. all"))
	s.sh(`test "$(find all | sort | xargs)" = "all all/a all/a/d all/a/f"`)
}

// stuckMarker is a directory from which nothing can be removed.
type stuckMarker struct{ tree }

func (stuckMarker) Remove(string) error { return gofs.ErrUnreachable }

func TestCompleteCopyIsNotToBeRepeated(t *testing.T) {
	s := newSite(t, "")
	here, err := openLocal(".")
	s.ok(err)
	defer here.Close()
	s.fails("do not repeat", finish(node{dir: stuckMarker{here}}, "marker"))
}

// failingPower is a directory whose machine loses power just before its first sync.
type failingPower struct {
	tree
	lose func()
}

func (p failingPower) Sync() error {
	p.lose()
	return p.tree.Sync()
}

// A power failure that takes an earlier run's unsynced data is reported only to that run.
func TestRepeatedCopyTrustsOnlySyncedFiles(t *testing.T) {
	s := newSite(t, "echo text >a; cp -p a b")
	here, err := openLocal(".")
	s.ok(err)
	defer here.Close()
	from := node{dir: here, name: "a"}
	s.ok(from.look())
	lose := sync.OnceFunc(func() { s.sh("truncate -s 0 b; truncate -r a b; touch -r a b") })
	to := node{dir: failingPower{here, lose}, name: "b"}
	c := &copier{ctx: t.Context()}
	s.ok(c.copyEntry(from, target{node: to}, make([]byte, pieceSize)), finish(to, ""))
	s.sh("cmp a b")
}

func TestNameThatIsNotUTF8(t *testing.T) {
	s := newSite(t, "")
	s.ok(s.Mkdir(t.Context(), s.url+"/a\xff", false))
	if e, err := s.Stat(t.Context(), s.url+"/a\xff"); err != nil || string(e.NameBytes) != "a\xff" {
		t.Errorf("%+v, %v", e, err)
	}
}

func TestRepeatedCopyOfLinksLeavesNoPartialFile(t *testing.T) {
	s := newSite(t, "mkdir -p a to/a; seq 200000 >a/f; ln a/f a/g; cd to/a; touch "+
		partialName("f")+" "+partialName("g"))
	s.ok(s.cp("a to"))
	s.wantEqual("a", "to/a")
}

func TestCopyStaysInDestination(t *testing.T) {
	s := newSite(t, `mkdir -p a/d to/a outside; echo new | tee a/{f,g,d/f}; echo old >outside/f
		cd to/a; ln -s ../../outside d; ln -s ../../outside/f f; ln ../../outside/f g; ln -s d/f `+partialName("g"))
	s.ok(s.cp("a @"))
	s.fails("to/a/d: the destination exists", s.cp("@/a to"))
	s.sh(`test "$(cat outside/* to/a/{f,g} | xargs)" = "old new new"`)
}

func TestCopyRefuses(t *testing.T) {
	s := newSite(t, "mkdir a b; touch a/f b/f; ln -s a/f link")
	s.ok(s.cp("a @"))
	for line, text := range map[string]string{"@/a @/a/sub": "into itself", "a .": "into itself",
		"@/a/f @/a": "same file", "a/f b/f @": "same name", "a/f @/x/": "no such directory", "a b @/x": "no such file",
		"@/x .": "/v/x: no such file", "a @/a/f": "another type", "b/f link": "another type",
		"a gofs:/s/v": "has the form", "/proc/version @": "size was 0"} {
		s.fails(text, s.cp(line))
	}
	s.fails("use -r", s.Copy(t.Context(), []string{"a"}, s.url, CopyOptions{}))
	s.ok(s.Copy(t.Context(), []string{"link"}, "b/f", CopyOptions{}), s.cp("b/f @/a/f"))
}

func TestOtherCommands(t *testing.T) {
	s, ctx := newSite(t, "mkdir a; echo text >a/f; chmod 4644 a/f; ln a/f a/g; ln -s f a/l"), t.Context()
	var out strings.Builder
	s.ok(s.cp("a @"), s.Mkdir(ctx, s.url+"/x/y", true), s.Move(ctx, s.url+"/a", s.url+"/x"),
		s.Cat(ctx, s.url+"/x/a/l", &out),
		s.List(ctx, s.url+"/x/a", func(e Entry) { fmt.Fprint(&out, e.Symbolic, " ", e.Name, e.Target, " ") }))
	u, err := s.Usage(ctx, s.url, false)
	fmt.Fprint(&out, u.Files, u.Directories, u.Size)
	if s.ok(err); out.String() != "text\n-rwSr--r-- f -rwSr--r-- g lrwxrwxrwx lf 2 4 6" {
		t.Error(out.String())
	}
	s.fails(s.url+"/x: directory not empty", s.Remove(ctx, s.url+"/x", false, false))
	s.fails("cannot be removed", s.Remove(ctx, s.url, true, true))
	s.fails("gofs fs cp", s.Move(ctx, s.url+"/x", "local"))
	s.ok(s.Remove(ctx, s.url+"/x/", true, false), s.Remove(ctx, s.url+"/x", false, true))
	s.ok(s.on(ctx, s.url, func(v *gofs.Volume, _ string) error {
		if left, err := fs.Glob(v.FS(), "*"); len(left) > 0 || err != nil {
			return fmt.Errorf("left: %v, %v", left, err)
		}
		return nil
	}))
}

func TestLocalPaths(t *testing.T) {
	s := newSite(t, "mkdir -p a/b a/.trashcan; echo one >a/x; ln a/x a/b/x")
	for path, dirs := range map[string]int64{"a": 2, "a/": 2, ".": 3, "a/x": 0} {
		if u, err := s.Usage(t.Context(), path, false); err != nil || u.Files != 1 || u.Directories != dirs {
			t.Errorf("%s: %+v, %v", path, u, err)
		}
	}
	s.fails("on a mount use the system's command", s.List(t.Context(), "a", nil))
	s.fails("on a mount use the system's command", s.Cat(t.Context(), "a/x", nil))
}

func TestMoveKeepsSourcesOfOneName(t *testing.T) {
	s := newSite(t, "mkdir -p a/b; echo one >a/x; echo two >a/b/x")
	s.ok(s.cp("a @"), s.Move(t.Context(), s.url+"/a/x", s.url))
	s.fails("would overwrite", s.Move(t.Context(), s.url+"/a/b/x", s.url))
}

func TestLinkTableContinuesOnDisk(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	table := linkTable{bytes: linkBytes}
	err := table.put(fileID{1, 2}, "a/b")
	if path, _ := table.get(fileID{1, 2}); err != nil || path != "a/b" || len(table.paths) > 0 {
		t.Errorf("%q, %v, %v", path, err, table.paths)
	}
	if table.close(); os.Remove(os.Getenv("TMPDIR")) != nil {
		t.Error("something is left")
	}
}
