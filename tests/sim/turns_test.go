package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Two bricks of a set without quorum serve alone, one after the other, and are healed only then.

// path returns what a path refers to.
func (s *sim) path(c *client, path string) fop.GFID {
	s.t.Helper()
	at := fop.RootGFID
	for name := range strings.SplitSeq(path, "/") {
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: at, Name: name})
		if err != nil {
			s.t.Fatalf("lookup of %s in %s: %v", name, path, err)
		}
		at = r.Iatt.GFID
	}
	return at
}

// split returns the directory and the last name of a path.
func (s *sim) split(c *client, path string) (fop.GFID, string) {
	s.t.Helper()
	i := strings.LastIndexByte(path, '/')
	if i < 0 {
		return fop.RootGFID, path
	}
	return s.path(c, path[:i]), path[i+1:]
}

// do runs shell-like commands: mkdir P, touch P, rm P, rmdir P, mv P Q, swap P Q, ln P Q, write P TEXT.
func (s *sim) do(c *client, commands ...string) {
	s.t.Helper()
	for _, command := range commands {
		if err := s.resolve(c, command)(); err != nil {
			s.t.Fatalf("%s: %v", command, err)
		}
	}
}

// resolve looks up the paths of a command of do, and returns what runs it.
func (s *sim) resolve(c *client, command string) func() error {
	s.t.Helper()
	words := strings.Fields(command)
	dir, name := s.split(c, words[1])
	switch words[0] {
	case "mkdir":
		return sending(c.Mkdir, &fop.MkdirReq{Req: req(), Parent: dir, Name: name, GFID: fop.NewGFID(), Mode: 0o755})
	case "touch":
		return sending(c.Mknod, &fop.MknodReq{Req: req(), Parent: dir, Name: name, GFID: fop.NewGFID(),
			Type: fop.TypeReg, Mode: 0o644})
	case "rm":
		return sending(c.Unlink, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
	case "rmdir":
		return sending(c.Rmdir, &fop.RmdirReq{Req: req(), Parent: dir, Name: name})
	case "mv", "swap":
		q := &fop.RenameReq{Req: req(), OldParent: dir, OldName: name}
		if q.NewParent, q.NewName = s.split(c, words[2]); words[0] == "swap" {
			q.Flags = fop.RenameExchange
		}
		return sending(c.Rename, q)
	case "ln":
		to, as := s.split(c, words[2])
		return sending(c.Link, &fop.LinkReq{Req: req(), GFID: s.path(c, words[1]), Parent: to, Name: as})
	case "write":
		g := s.path(c, words[1])
		return func() error { return writeText(c, g, words[2]) }
	}
	s.t.Fatalf("%q is no command", command)
	return nil
}

// sending returns what sends a request, and drops the reply.
func sending[Q, R any](send func(context.Context, Q) (R, error), q Q) func() error {
	return func() error {
		_, err := send(ctx, q)
		return err
	}
}

// tree lists all paths with the content of files, sorted, as a client sees them.
func (s *sim) tree(c *client) string {
	s.t.Helper()
	var out []string
	var list func(g fop.GFID, prefix string)
	list = func(g fop.GFID, prefix string) {
		names, err := listAll(c, g, "", func() {})
		if err != nil {
			s.t.Fatalf("listing %s: %v", prefix, err)
		}
		for _, name := range sortedNames(names) {
			h := names[name]
			r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: g, Name: name})
			if err != nil {
				out = append(out, fmt.Sprintf("%s%s: %v", prefix, name, err))
				continue
			}
			text := ""
			if r.Iatt.Type == fop.TypeReg && r.Iatt.Size > 0 {
				got, err := s.read(c, h)
				if text = "=" + got; err != nil {
					text = "=" + err.Error()
				}
			}
			out = append(out, prefix+name+text)
			if r.Iatt.IsDir() {
				list(h, prefix+name+"/")
			}
		}
	}
	list(fop.RootGFID, "")
	slices.Sort(out)
	return strings.Join(out, " ")
}

// TestTurns: what was acknowledged while one brick was alone is not undone by what the other one knows.
func TestTurns(t *testing.T) {
	for _, c := range []struct {
		name                string
		both, first, second []string // what is done with both bricks, with brick 0 alone, then with brick 1 alone
		want                string
	}{
		{
			name: "a brick that had everything when it left",
			both: []string{"mkdir dir1", "mkdir dir1/a", "mkdir dir2", "mkdir gone", "touch dir1/a/f", "touch gone/f",
				"touch g", "write g old"},
			second: []string{"mv dir1/a dir2/a", "rm gone/f", "rmdir gone", "write g new"},
			want:   "dir1 dir2 dir2/a dir2/a/f g=new",
		},
		{
			name: "both have missed other names",
			both: []string{"mkdir dir1", "mkdir dir1/a", "mkdir dir2", "mkdir gone", "touch dir1/a/f", "touch gone/f",
				"touch old"},
			first:  []string{"touch dir1/x", "touch dir2/y", "touch z", "rm old"},
			second: []string{"mv dir1/a dir2/a", "rm gone/f", "rmdir gone", "touch w"},
			want:   "dir1 dir1/x dir2 dir2/a dir2/a/f dir2/y w z",
		},
		{
			name:   "what was changed is removed by who missed that",
			both:   []string{"mkdir d", "touch d/f", "touch g"},
			first:  []string{"write d/f new", "write g new"},
			second: []string{"rm d/f", "rmdir d", "rm g"},
			want:   "d d/f=new g=new",
		},
		{
			name:   "names were made in a directory that is removed by who missed that",
			both:   []string{"mkdir d", "mkdir d/e", "touch d/e/f", "touch d/g"},
			first:  []string{"touch d/e/new", "write d/e/new text"},
			second: []string{"rm d/e/f", "rmdir d/e", "rm d/g", "rmdir d"},
			want:   "d d/e d/e/new=text",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			script(t, configs[0], func(s *sim) {
				m := s.connect(0)
				s.do(m, c.both...)
				time.Sleep(time.Second / 2)
				m.links[1].hold()
				time.Sleep(3 * time.Second)
				s.do(m, c.first...)
				time.Sleep(3 * time.Second)
				m.links[1].release()
				time.Sleep(time.Second)
				s.doWithout(m, 0, c.second...)
				time.Sleep(time.Second)
				s.healAll()
				time.Sleep(3 * time.Second)
				if got := s.tree(m); got != c.want {
					t.Errorf("after healing there are\n%s, want\n%s", got, c.want)
				}
				m.Close()
				s.checkEqual(0)
			})
		})
	}
}

// TestApart: two clients reach one brick each at the same time. A file that one writes and the other deletes stays.
func TestApart(t *testing.T) {
	script(t, configs[0], func(s *sim) {
		a, b := s.connect(0), s.connect(1)
		s.do(a, "touch early", "touch late", "touch other")
		time.Sleep(3 * time.Second)
		a.links[1].hold()
		b.links[0].hold()
		s.do(a, "write early text")
		time.Sleep(time.Second)
		s.do(b, "rm early", "rm late", "mv other moved")
		time.Sleep(time.Second)
		s.do(a, "write late text", "touch new")
		time.Sleep(3 * time.Second)
		a.links[1].release()
		b.links[0].release()
		time.Sleep(time.Second)
		s.healAll()
		time.Sleep(3 * time.Second)
		if got, want := s.tree(a), "early=text late=text moved new"; got != want {
			t.Errorf("after healing there are %s, want %s", got, want)
		}
		a.Close()
		b.Close()
		s.checkEqual(0)
	})
}

// One brick of two has missed a write and the other a new name. With both online, deleting the file is no conflict.
func TestDeletionWithBothBricksIsFinal(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "touch f")
		s.rest()
		s.inTurn(m, []int{0, 1}, "write f new", "touch g")
		s.do(m, "rm f")
		s.wantHealedTree("g")
	})
}
