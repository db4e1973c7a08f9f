package mount

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A growingSet is one brick, of which two are made, and then three. A mount has a removed file open on the first.
type growingSet struct {
	*graphSwitch
	t      *testing.T
	bricks []xlator.Xlator
	two    *hookedGraph
	file   xlator.File
	gfid   fop.GFID
}

// hookedGraph is a graph whose healing and unlinking can fail.
type hookedGraph struct {
	xlator.Pass
	heal   func() error
	unlink func() error
}

func (g *hookedGraph) State(ctx context.Context, q *fop.StateReq) (*fop.StateReply, error) {
	if q.Ask == fop.TellHeal && g.heal != nil {
		if err := g.heal(); err != nil {
			return nil, err
		}
	}
	return g.Child.State(ctx, q)
}

func (g *hookedGraph) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if g.unlink != nil {
		if err := g.unlink(); err != nil {
			return nil, err
		}
	}
	return g.Child.Unlink(ctx, q)
}

// waitingBrick has not started: a new brick waits until no mount has a graph without it.
func waitingBrick(t *testing.T) xlator.Xlator {
	x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{newBrick(t)})
	must(t, err)
	x.(*faults.Faults).SetDown(true)
	return x
}

// grownToTwo returns the set when the mount has the file open on its graph of two bricks.
func grownToTwo(t *testing.T) *growingSet {
	s := &growingSet{t: t, bricks: []xlator.Xlator{newBrick(t), &fullBrick{Pass: xlator.Pass{Child: newBrick(t)}},
		waitingBrick(t)}}
	s.graphSwitch = newGraphSwitch(on(s.bricks[0]), quiet())
	s.file = nameless(t, s.graphSwitch)
	s.gfid = s.file.(*openFile).gfid
	t.Cleanup(func() { s.file.Close(); s.Close() })
	s.two = &hookedGraph{Pass: xlator.Pass{Child: s.replicate(2)}}
	s.install(s.two)
	time.Sleep(time.Minute)
	return s
}

func (s *growingSet) replicate(n int) xlator.Xlator {
	var subs []xlator.Xlator
	var keys []string
	for i, b := range s.bricks[:n] {
		subs, keys = append(subs, on(b)), append(keys, fmt.Sprint("v-client-", i))
	}
	x, err := afr.New(xlator.Env{Name: "v-replicate-0", Log: quiet()},
		xlator.Options{"afr-pending-xattr": strings.Join(keys, ",")}, subs)
	must(s.t, err)
	return x
}

// checkSpread adds the third brick. The file has to follow, and to stay removed.
func (s *growingSet) checkSpread() {
	s.install(s.replicate(3))
	time.Sleep(20 * time.Minute)
	if n := s.older.Load(); n != 0 {
		s.t.Errorf("%d old graphs are kept", n)
	}
	s.checkUsable()
	if r, err := s.Stat(s.t.Context(), &fop.StatReq{Req: asRoot, GFID: s.gfid}); err != nil || r.Iatt.Nlink != 0 {
		s.t.Errorf("the file is %v, %v", r, err)
	}
}

func (s *growingSet) checkUsable() {
	write(s.t, s.file, "C")
	_, err := s.file.Fsync(s.t.Context(), &fop.FsyncReq{Req: asRoot})
	must(s.t, err)
	buf := make([]byte, 7)
	_, err = s.file.Readv(s.t.Context(), &fop.ReadvReq{Req: asRoot, Buf: buf})
	if err != nil || string(buf) != "Content" {
		s.t.Errorf("the file has %q, %v", buf, err)
	}
}

func failsOnce(err error) func() error {
	var tried atomic.Bool
	return func() error {
		if tried.Swap(true) {
			return nil
		}
		return err
	}
}

func TestScarceFileIsSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { grownToTwo(t).checkSpread() })
}

// TestScarceFileAfterFailedHealing: ESTALE does not tell that the file's bricks have left the volume.
func TestScarceFileAfterFailedHealing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := grownToTwo(t)
		s.two.heal = failsOnce(syscall.ESTALE)
		s.checkSpread()
	})
}

// fullBrick takes no new files while it is full.
type fullBrick struct {
	xlator.Pass
	full atomic.Bool
}

func (b *fullBrick) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	if b.full.Load() {
		return nil, syscall.ENOSPC
	}
	return b.Child.Mknod(ctx, q)
}

// TestScarceFileWaitsForRoom: the second brick cannot take the file at first.
func TestScarceFileWaitsForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := grownToTwo(t)
		second := s.bricks[1].(*fullBrick)
		second.full.Store(true)
		time.AfterFunc(2*time.Minute, func() { second.full.Store(false) })
		s.checkSpread()
	})
}

// TestScarceFileNamedByAnotherMount: that mount has died before it had the file healed.
func TestScarceFileNamedByAnotherMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := grownToTwo(t)
		_, err := s.two.Link(t.Context(), &fop.LinkReq{Req: asRoot, GFID: s.gfid, Parent: fop.RootGFID,
			Name: removedName(s.gfid)})
		must(t, err)
		s.checkSpread()
	})
}
