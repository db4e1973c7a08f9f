package store

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// A moving is a pool in which brick /0 of the pair "v" is on its way to /new.
type moving struct {
	*testing.T
	*State
}

func newMoving(t *testing.T) *moving {
	m := &moving{t, newState()}
	m.do(node)
	m.do(&Command{CreateVolume: &Volume{Name: "v", ID: "id", Replica: 2,
		Bricks: []Brick{scriptBrick("0"), scriptBrick("1")}}})
	m.do(&Command{StartVolume: &VolumeChange{Name: "v"}})
	m.do(m.start(0, "/new"))
	return m
}

func (m *moving) do(c *Command) {
	m.Helper()
	next, err := m.Apply(c)
	if err != nil {
		m.Fatal(err)
	}
	m.State = next
}

func (m *moving) refuses(why string, c *Command) {
	m.Helper()
	if _, err := m.Apply(c); err == nil || !strings.Contains(err.Error(), why) {
		m.Fatalf("got %v, want %q", err, why)
	}
}

func (m *moving) start(i int, path string) *Command {
	from := m.Volumes["v"].Bricks[i]
	to := Brick{Node: from.Node, Host: from.Host, Path: path, ID: from.ID, Disk: from.Disk + 1}
	return &Command{ChangeJob: &ChangeJob{Volume: "v", Job: path, Do: StartJob, New: &Job{ID: path, Kind: jobkind.Move,
		Subject: from.ID, State: JobRuns, Move: &Move{From: from, To: to}, Parts: []Part{{Node: from.Node}}}}}
}

func (m *moving) finish(token string) *Command {
	return &Command{ChangeJob: &ChangeJob{Volume: "v", Job: "/new", Do: FinishMove, Held: token,
		Progress: &Progress{Ended: true}}}
}

func (m *moving) changeBrick(change func(*Brick)) {
	m.Helper()
	v := m.Volumes["v"]
	c := &ChangeBricks{Name: "v", ID: "id", Before: v.Bricks, After: slices.Clone(v.Bricks), Replica: 2, Graph: v.Graph,
		At: time.Unix(1e9, 0)}
	change(&c.After[0])
	m.do(&Command{ChangeBricks: c})
}

func (m *moving) hold(token string) { m.changeBrick(func(b *Brick) { b.Held = token }) }

func TestMoveEndsOnlyWhileHeld(t *testing.T) {
	m := newMoving(t)
	m.refuses("was started again", m.finish(""))
	m.hold("first")
	m.hold("")
	m.refuses("was started again", m.finish("first"))
	m.hold("second")
	m.refuses("was started again", m.finish("first"))
	m.do(m.finish("second"))
	if b := m.Volumes["v"].Bricks[0]; b.Path != "/new" || b.Held != "" || b.Disk != 1 {
		t.Errorf("the brick is %+v", b)
	} else if len(m.Discards) != 0 {
		t.Errorf("directories that were named by hand are going to be deleted: %+v", m.Discards)
	}
}

// The other bricks may be restored to a snapshot meanwhile, and the copy would not be.
func TestMoveDoesNotEndOnStoppedVolume(t *testing.T) {
	m := newMoving(t)
	m.hold("token")
	m.do(&Command{StopVolume: &VolumeChange{Name: "v"}})
	m.refuses("was stopped", m.finish("token"))
}

// The two could otherwise be offline at the same time, or end up on one server.
func TestSetMovesOneBrickAtATime(t *testing.T) {
	m := newMoving(t)
	m.refuses("one brick at a time", m.start(1, "/other"))
}

func TestMoveThatIsOvertakenHasAnEnd(t *testing.T) {
	m := newMoving(t)
	m.changeBrick(func(b *Brick) { b.Path, b.Disk = "/other", 1 })
	if ended := m.History["v"][0].Ended; ended.IsZero() || len(m.Events) != 1 || m.Events[0].Kind != "move-failed" {
		t.Errorf("it has ended at %v, with the events %v", ended, m.Events)
	}
}

func TestMoveThatIsOvertakenGivesUpItsDirectory(t *testing.T) {
	for name, overtake := range map[string]func(*moving){
		"job stop": func(m *moving) { m.do(&Command{ChangeJob: &ChangeJob{Volume: "v", Job: "/new", Do: StopJob}}) },
		"volume delete": func(m *moving) {
			m.do(&Command{StopVolume: &VolumeChange{Name: "v"}})
			m.do(&Command{DeleteVolume: &VolumeChange{Name: "v"}})
		},
		"a replacement": func(m *moving) { m.changeBrick(func(b *Brick) { b.Path, b.Disk = "/other", 1 }) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMoving(t)
			overtake(m)
			if _, err := m.Apply(m.finish("")); err == nil || len(m.Jobs) > 0 {
				t.Errorf("the move goes on: %v", m.Jobs)
			}
			if len(m.Discards) != 1 || m.Discards[0].Path != "/new" || !m.Discards[0].Unused {
				t.Errorf("the discards are %+v", m.Discards)
			}
		})
	}
}
