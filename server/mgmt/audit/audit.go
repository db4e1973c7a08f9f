// Package audit keeps a node's audit trail: servers that joined, machines that were invited, mounted or were refused,
// and changes by users.
//
// It is a file with one JSON object on each line, a mgmt.AuditEntry. Lines are only added. Each daemon notes what it
// was asked itself, so a command is in the trail of one node.
package audit

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// most is how many entries List returns.
	most = 1000
	// pause is for how long the same refusal, or mount, is not noted again. Clients that are refused try again each
	// second, and a mount connects with all bricks.
	pause = time.Minute
	// mostRecent bounds what is remembered for that.
	mostRecent = 10000
)

// Trail is the audit trail of a node. All methods may be called concurrently.
type Trail struct {
	path string
	file *logfile.File
	log  *slog.Logger

	mu     sync.Mutex
	counts map[Kind]uint64               // guarded by mu; since the daemon's start
	recent map[mgmt.AuditEntry]time.Time // guarded by mu; when refusals and mounts were noted last
}

// Kind is what events are counted by.
type Kind struct {
	Name    string // AuditEntry.Event
	Refused bool
}

// Open opens the trail in the file at path.
func Open(path string, log *slog.Logger) (*Trail, error) {
	file, err := logfile.Open(path)
	if err != nil {
		return nil, fmt.Errorf("the audit trail: %w", err)
	}
	return &Trail{path: path, file: file, log: log, counts: map[Kind]uint64{},
		recent: map[mgmt.AuditEntry]time.Time{}}, nil
}

// Reopen goes on in a new file, after logrotate(8) has moved the present one.
func (t *Trail) Reopen() error { return t.file.Reopen(false) }

// Close closes the file.
func (t *Trail) Close() error { return t.file.Close() }

// Add notes an event that has just happened.
func (t *Trail) Add(e mgmt.AuditEntry) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.Refused != "" || e.Event == mgmt.AuditMount {
		if last, known := t.recent[e]; known && now.Sub(last) < pause {
			return
		}
		if len(t.recent) >= mostRecent {
			clear(t.recent)
		}
		t.recent[e] = now
	}
	t.counts[Kind{e.Event, e.Refused != ""}]++
	e.Time = now
	line, err := json.Marshal(&e)
	if err == nil {
		_, err = t.file.Write(append(line, '\n'))
	}
	if err != nil {
		t.log.Error("cannot write an event to the audit trail", "event", e.Event, "from", e.From, "about", e.About,
			"refused", e.Refused, "error", err)
	}
}

// Counts returns how many events there were since the daemon's start.
func (t *Trail) Counts() map[Kind]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counts)
}

// List returns the newest events, oldest first: those of the present file, and of the one that was moved away last.
func (t *Trail) List() ([]mgmt.AuditEntry, error) {
	var out []mgmt.AuditEntry
	for _, path := range []string{t.path + ".1", t.path} {
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("the audit trail: %w", err)
		}
		lines := bufio.NewScanner(f)
		lines.Buffer(nil, 2*mgmt.MaxFrame) // a request is shorter
		for lines.Scan() {
			var e mgmt.AuditEntry
			if json.Unmarshal(lines.Bytes(), &e) != nil {
				continue // a loss of power has cut it short
			}
			if out = append(out, e); len(out) >= 2*most {
				out = append(out[:0], out[most:]...)
			}
		}
		if err := errors.Join(lines.Err(), f.Close()); err != nil {
			return nil, fmt.Errorf("the audit trail: %w", err)
		}
	}
	return out[max(0, len(out)-most):], nil
}
