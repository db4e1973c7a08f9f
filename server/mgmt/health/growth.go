package health

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
)

// Each node notes how full its own bricks have been, so that the forecast survives restarts and a change of leader. It
// looks when it is asked for its health, which the leader's monitor does all the time.

const (
	// growthFile is in the daemon's directory.
	growthFile = "growth.json"
	// A rate is taken over at least leastSpan and about mostSpan, from marks that are markEvery apart.
	leastSpan, mostSpan, markEvery = time.Hour, 7 * day, 12 * time.Hour
	day                            = 24 * time.Hour
)

// A mark is how many bytes a brick had at some time.
type mark struct {
	Time  time.Time `json:"time"`
	Bytes uint64    `json:"bytes"`
	// Counted is false if Bytes is all that is used of its filesystem. The two cannot be compared.
	Counted bool `json:"counted,omitempty"`
}

// growth is what a node remembers of its bricks. All methods may be called concurrently.
type growth struct {
	file string

	mu    sync.Mutex
	marks map[string][]mark // by the bricks' paths, oldest first; nil until the file has been read
}

// note sets the Growth of bricks, and remembers them if that is due. An error only costs the history.
func (g *growth) note(now time.Time, bricks map[string]mgmt.BrickHealth) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.marks == nil {
		text, _ := os.ReadFile(g.file)
		if json.Unmarshal(text, &g.marks) != nil || g.marks == nil {
			g.marks = map[string][]mark{}
		}
	}
	due := false
	for path, b := range bricks {
		if b.State != mgmt.BrickOnline || b.Room.Total == 0 {
			continue
		}
		latest := markOf(now, &b)
		marks := slices.DeleteFunc(g.marks[path], func(m mark) bool {
			return m.Counted != latest.Counted || m.Time.After(now) || now.Sub(m.Time) > mostSpan+markEvery
		})
		if len(marks) == 0 || now.Sub(marks[len(marks)-1].Time) >= markEvery {
			marks, due = append(marks, latest), true
		}
		if span := now.Sub(marks[0].Time); span >= leastSpan {
			b.Growth = new(int64((float64(latest.Bytes) - float64(marks[0].Bytes)) * float64(day) / float64(span)))
		}
		g.marks[path], bricks[path] = marks, b
	}
	if !due {
		return nil
	}
	maps.DeleteFunc(g.marks, func(_ string, marks []mark) bool {
		return len(marks) == 0 || now.Sub(marks[len(marks)-1].Time) > mostSpan
	})
	text, _ := json.Marshal(g.marks) // these are plain values
	return durable.WriteFile(g.file, text, 0o600)
}

func markOf(now time.Time, b *mgmt.BrickHealth) mark {
	if b.Used > 0 {
		return mark{now, b.Used, true}
	}
	return mark{now, b.Room.Total - b.Room.Free, false}
}
