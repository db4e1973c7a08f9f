package mount

import (
	"context"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestLeftoverOfDeadMount: a mount dies with half a copy made. Another one removes that, but not while it is made.
func TestLeftoverOfDeadMount(t *testing.T) {
	for how, wait := range map[string]func(*sharer){
		"listed":     func(m *sharer) { namesInRoot(m.t, m); synctest.Wait() },
		"not listed": func(*sharer) { time.Sleep(25 * time.Hour) },
	} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := sharers(t)
				b.file.Close()
				dead := make(chan struct{})
				a.next.truncate = func() error { <-dead; return syscall.EIO }
				a.install(a.next)
				b.install(b.next)
				time.Sleep(time.Minute)
				wait(b)
				if names := namesInRoot(t, b.next.Child); len(names) != 1 {
					t.Errorf("during the copy the brick has %v", names)
				}
				a.old.die()
				a.next.die()
				close(dead)
				wait(b)
				if _, err := b.Stat(t.Context(), &fop.StatReq{Req: asRoot, GFID: a.gfid}); !fop.IsGone(err) {
					t.Errorf("the copy is still there: %v", err)
				}
			})
		})
	}
}

// TestLeftoverOfFailedUnlink: the name of a healed file goes from all bricks when the file is closed.
func TestLeftoverOfFailedUnlink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := grownToTwo(t)
		s.two.unlink = failsOnce(syscall.EIO)
		s.install(s.replicate(3))
		time.Sleep(time.Hour)
		s.checkUsable()
		if names := namesInRoot(t, s.bricks[0]); len(names) != 1 {
			t.Errorf("while the file is open the brick has %v", names)
		}
		s.file.Close()
		time.Sleep(time.Minute)
		namesInRoot(t, s)
		time.Sleep(time.Minute)
		for i, brick := range s.bricks[:2] {
			if names := namesInRoot(t, brick); len(names) != 0 {
				t.Errorf("brick %d has %v", i, names)
			}
		}
	})
}

// noAnswers is a brick of an older version.
type noAnswers struct{ xlator.Pass }

func (*noAnswers) State(context.Context, *fop.StateReq) (*fop.StateReply, error) {
	return nil, syscall.EINVAL
}

// TestLeftoverInDoubt: the name stays if the bricks do not tell whether the file is open, and the log says so.
func TestLeftoverInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		brick, g := newBrick(t), fop.NewGFID()
		put(t, brick, removedName(g), g)
		var log strings.Builder
		s := newGraphSwitch(&noAnswers{xlator.Pass{Child: on(brick)}}, slog.New(slog.NewTextHandler(&log, nil)))
		time.Sleep(time.Hour)
		s.Close()
		if names := namesInRoot(t, brick); len(names) != 1 || !strings.Contains(log.String(), removedName(g)) {
			t.Errorf("the brick has %v, and the log %q", names, log.String())
		}
	})
}
