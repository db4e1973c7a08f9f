package heald

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// tree is a brick with two directories. The first listing of the first one fails. The second has a file whose copies
// differ without a mark.
type tree struct {
	*index
	fails error
}

var failingDir, goodDir, unmarked = gfid(1), gfid(2), gfid(3)

// newTree makes a set over a tree.
func newTree(t *testing.T, fails error) (*set, *tree) {
	x := &tree{&index{pending: map[fop.GFID]healing.Kind{unmarked: healing.Healed}, dirty: true}, fails}
	s := newTestSet(t, x.index)
	s.children[0], s.engine = x, x
	return s, x
}

func (x *tree) Dirty(context.Context, int, func(fop.GFID) error) error { return nil }

func (x *tree) Removexattr(context.Context, *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return nil, syscall.ENODATA // fop.ForeignXattr
}

func (x *tree) Opendir(_ context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	d := &listing{}
	switch q.GFID {
	case fop.RootGFID:
		d.entries = []fop.Dirent{{Iatt: fop.Iatt{GFID: failingDir, Type: fop.TypeDir}},
			{Iatt: fop.Iatt{GFID: goodDir, Type: fop.TypeDir}}}
	case failingDir:
		d.err, x.fails = x.fails, nil
	case goodDir:
		d.entries = []fop.Dirent{{Iatt: fop.Iatt{GFID: unmarked, Type: fop.TypeReg}}}
	}
	return &xlator.OpendirReply{Dir: d}, nil
}

type listing struct {
	xlator.Dir
	entries []fop.Dirent
	err     error
}

func (d *listing) Readdirp(context.Context, *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	return &fop.ReaddirpReply{Entries: d.entries, EOF: true}, d.err
}

func (d *listing) Close() error { return nil }

// A directory that is removed while it is listed, or cannot be read, keeps heal full from no other one.
func TestFullHealGoesOn(t *testing.T) {
	for fails, failed := range map[error]int{syscall.ESTALE: 0, syscall.EIO: 1} {
		s, _ := newTree(t, fails)
		s.crawlers[0].wake(true)
		if r, _ := s.crawlers[0].crawl(t.Context()); r.Healed != 1 || r.Failed != failed {
			t.Errorf("after %q: healed %d, failed %d; want 1, %d", fails, r.Healed, r.Failed, failed)
		}
	}
}

// A heal full that loses its brick is done when that is back.
func TestFullHealOutlivesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTree(t, syscall.ENOTCONN)
		s.event(0, xlator.Event{Kind: xlator.ChildUp})
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		s.crawlers[0].wake(true)
		s.start(t.Context())
		defer s.close()
		synctest.Wait()
		s.event(0, xlator.Event{Kind: xlator.ChildDown})
		s.event(0, xlator.Event{Kind: xlator.ChildUp})
		time.Sleep(time.Hour)
		if st := s.crawlers[0].stats(); st.Healed != 1 {
			t.Errorf("the file is not healed; the first crawl says %+v", st.Crawls[0])
		}
	})
}

// busyTree is a tree in which one directory can be healed only at the third attempt.
type busyTree struct {
	*tree
	attempts int
}

func (x *busyTree) Compare(_ context.Context, g fop.GFID) (healing.Outcome, error) {
	if g != goodDir {
		return healing.Outcome{}, nil
	} else if x.attempts++; x.attempts < 3 {
		return healing.Outcome{Kind: healing.Busy, Unrecorded: true}, nil
	}
	return healing.Outcome{Kind: healing.Healed}, nil
}

func TestFullHealReturnsToBusyDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, x := newTree(t, nil)
		s.engine = &busyTree{tree: x}
		s.crawlers[0].wake(true)
		if r, left := s.crawlers[0].crawl(t.Context()); r.Healed != 1 || r.Failed+left != 0 {
			t.Errorf("%+v, with %d left; want the directory healed", r, left)
		}
	})
}

// slowTree is a tree whose first comparison lasts until its set is closed.
type slowTree struct {
	*tree
	begun bool
}

func (x *slowTree) Compare(ctx context.Context, g fop.GFID) (healing.Outcome, error) {
	if !x.begun {
		x.begun = true
		<-ctx.Done()
	}
	return x.tree.Compare(ctx, g)
}

func (x *slowTree) Watch(f func(xlator.Event)) { f(xlator.Event{Kind: xlator.ChildUp}) }

// Another option, or another brick anywhere in the volume, makes a set anew. That ends no heal full.
func TestFullHealOutlivesSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, bricks := newTree(t, nil)
		x := &slowTree{tree: bricks}
		d := &Daemon{sets: map[string]*set{}, cfg: Config{Log: slog.New(slog.DiscardHandler),
			Client: func(xlator.Env, xlator.Options, []xlator.Xlator) (xlator.Xlator, error) { return x, nil },
			Engine: func(*volfile.Node, []xlator.Xlator, *slog.Logger) (Engine, error) { return x, nil }}}
		defer d.closeAll()
		if err := d.use(t.Context(), setVolfile); err != nil {
			t.Fatal(err)
		}
		d.setsOf("v")[0].crawlers[0].wake(true)
		synctest.Wait()
		faster := strings.Replace(setVolfile, "option volume v", "option volume v\noption shd-max-threads 8", 1)
		if err := d.use(t.Context(), faster); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		if d.setsOf("v")[0].crawlers[0].stats().Healed != 1 {
			t.Error("the file is not healed")
		}
	})
}

// A heal full that was not finished is done by the next heal daemon. The one after that has none to do.
func TestFullHealOutlivesDaemon(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, ".glusterfs"), 0o700); err != nil {
		t.Fatal(err)
	}
	text := strings.Replace(setVolfile, "/b", dir, 1)
	for i, want := range []int64{0, 1, 0} {
		synctest.Test(t, func(t *testing.T) {
			_, bricks := newTree(t, nil)
			x := &slowTree{tree: bricks, begun: i > 0}
			d := &Daemon{sets: map[string]*set{}, cfg: Config{Log: slog.New(slog.DiscardHandler),
				Client: func(xlator.Env, xlator.Options, []xlator.Xlator) (xlator.Xlator, error) { return x, nil },
				Engine: func(*volfile.Node, []xlator.Xlator, *slog.Logger) (Engine, error) { return x, nil }}}
			defer d.closeAll()
			if err := d.use(t.Context(), text); err != nil {
				t.Fatal(err)
			}
			q := &mgmt.HealAsk{HealBrick: mgmt.HealBrick{Volume: "v", Brick: "h1:" + dir}, Full: i == 0}
			if _, err := mgmt.AskHeal.Here(t.Context(), d.routes(), q); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if got := d.setsOf("v")[0].crawlers[0].stats().Healed; got != want {
				t.Errorf("heal daemon no. %d has healed %d files, want %d", i+1, got, want)
			}
		})
	}
}
