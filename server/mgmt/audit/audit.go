// Package audit keeps a node's audit log: servers that joined, machines that were invited, mounted or were refused,
// and changes by users.
//
// It is a file with one JSON object on each line, a mgmt.AuditEntry. Lines are only added. Each daemon notes what it
// was asked itself, so a command is in the audit log of one node.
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
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// most is how many changes List returns, and how many other events.
	most = 1000
	// pause is for how long the same refusal, or mount, is not noted again. Clients that are refused try again each
	// second, and a mount connects with all bricks.
	pause = time.Minute
	// mostRecent bounds what is remembered for that.
	mostRecent = 10000
)

// Log is the audit log of a node. All methods may be called concurrently.
type Log struct {
	path string
	file *logfile.File
	log  *slog.Logger

	mu     sync.Mutex
	counts map[Kind]uint64               // guarded by mu; since the daemon's start
	recent map[mgmt.AuditEntry]time.Time // guarded by mu; when refusals and mounts were noted last
	limit  limiter                       // guarded by mu
}

// Kind is what events are counted by.
type Kind struct {
	Name    string // AuditEntry.Event
	Refused bool
}

// Open opens the audit log in the file at path.
func Open(path string, log *slog.Logger) (*Log, error) {
	file, err := logfile.Open(path)
	if err != nil {
		return nil, fmt.Errorf("the audit log: %w", err)
	}
	return &Log{path: path, file: file, log: log, counts: map[Kind]uint64{},
		recent: map[mgmt.AuditEntry]time.Time{}}, nil
}

// Reopen goes on in a new file, after logrotate(8) has moved the present one.
func (l *Log) Reopen() error { return l.file.Reopen(false) }

// Close closes the file.
func (l *Log) Close() error { return l.file.Close() }

// Add notes an event that has just happened.
func (l *Log) Add(e mgmt.AuditEntry) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !isChange(&e) {
		e.About, e.Refused = sanitize(e.About), sanitize(e.Refused)
		if last, known := l.recent[e]; known && now.Sub(last) < pause {
			return
		}
		if len(l.recent) >= mostRecent {
			clear(l.recent)
		}
		l.recent[e] = now
	}
	l.counts[Kind{e.Event, e.Refused != ""}]++
	if !l.limit.allow(&e, now) {
		if l.limit.dropped > 1 {
			return
		}
		e.About, e.Refused = "", "too many refusals; some are not recorded for up to a minute"
	}
	e.Time = now
	line, err := json.Marshal(&e)
	if err == nil {
		_, err = l.file.Write(append(line, '\n'))
	}
	if err != nil {
		l.log.Error("cannot write an event to the audit log", "event", e.Event, "from", e.From, "about", e.About,
			"refused", e.Refused, "error", err)
	}
}

// Counts returns how many events there were since the daemon's start.
func (l *Log) Counts() map[Kind]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.counts)
}

// List returns the latest events from the current file and the last rotated one, oldest first. Changes are counted
// separately, so that no number of refusals or mounts can displace them.
func (l *Log) List() ([]mgmt.AuditEntry, error) {
	var changes, others []mgmt.AuditEntry
	for _, path := range []string{l.path + ".1", l.path} {
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("the audit log: %w", err)
		}
		lines := bufio.NewScanner(f)
		lines.Buffer(nil, 2*mgmt.MaxFrame) // a request is shorter
		for lines.Scan() {
			var e mgmt.AuditEntry
			if json.Unmarshal(lines.Bytes(), &e) != nil {
				continue // truncated by a power failure
			}
			if isChange(&e) {
				changes = appendLatest(changes, e)
			} else {
				others = appendLatest(others, e)
			}
		}
		if err := errors.Join(lines.Err(), f.Close()); err != nil {
			return nil, fmt.Errorf("the audit log: %w", err)
		}
	}
	out := append(changes, others...)
	slices.SortStableFunc(out, func(a, b mgmt.AuditEntry) int { return a.Time.Compare(b.Time) })
	return out, nil
}

// appendLatest appends e, and drops the oldest entry if the list is full.
func appendLatest(list []mgmt.AuditEntry, e mgmt.AuditEntry) []mgmt.AuditEntry {
	if len(list) == most {
		list = list[1:]
	}
	return append(list, e)
}
