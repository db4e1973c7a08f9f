package audit

import (
	"net/netip"
	"strings"
	"time"
	"unicode"

	"github.com/gofs/gofs/protocol/mgmt"
)

// Anyone who can reach a port can cause a refusal, so refusals must not be able to fill the disk.
const (
	maxText      = 512 // bytes in one field
	maxPerSource = 5   // refusals a minute, for one address and event
	maxPerMinute = 120 // refusals a minute in total
)

// A limiter limits the rate of refusals that come from the network.
type limiter struct {
	start    time.Time // of the current minute
	bySource map[source]int
	total    int
	dropped  int
}

type source struct{ address, event string }

// allow reports whether e may be recorded.
func (l *limiter) allow(e *mgmt.AuditEntry, now time.Time) bool {
	address, _, _ := strings.Cut(e.From, " ")
	if _, err := netip.ParseAddr(address); err != nil || e.Refused == "" {
		return true
	}
	if now.Sub(l.start) >= time.Minute {
		*l = limiter{start: now, bySource: map[source]int{}}
	}
	from := source{address, e.Event}
	if l.total >= maxPerMinute || l.bySource[from] >= maxPerSource {
		l.dropped++
		return false
	}
	l.total++
	l.bySource[from]++
	return true
}

// isChange distinguishes successful commands from refusals and mounts, which clients can repeat at will.
func isChange(e *mgmt.AuditEntry) bool { return e.Refused == "" && e.Event != mgmt.AuditMount }

// sanitize truncates text that may quote a request, and removes characters that would control the reader's terminal.
func sanitize(text string) string {
	if len(text) > maxText {
		text = text[:maxText] + "..."
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}
