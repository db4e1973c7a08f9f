package strangers

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"time"
)

const (
	// An address may cause linesAtOnce lines in the log, and then one in each lineInterval. All addresses together may
	// cause addressesAtOnce times as many.
	linesAtOnce     = 200
	lineInterval    = 10 * time.Second
	addressesAtOnce = 10
	// longestValue is how many bytes of a value are logged.
	longestValue = 400
)

// Log logs an event that the other end can cause at will, with values that it may have chosen. It truncates the values,
// and in a flood it lowers the level to Debug. The next regular line then says how many were omitted. The limits also
// apply after Proven.
func (v *Visit) Log(log *slog.Logger, level slog.Level, msg string, args ...any) {
	if level > slog.LevelDebug && v.limit != nil {
		if omitted, ok := v.limit.countLine(v); !ok {
			level = slog.LevelDebug
		} else if omitted > 0 {
			args = append(args, "omitted", omitted)
		}
	}
	if !log.Enabled(context.Background(), level) {
		return
	}
	short := make([]any, len(args))
	for i, arg := range args {
		short[i] = shorten(fmt.Sprint(arg))
	}
	log.Log(context.Background(), level, msg, short...)
}

// shorten truncates a value that would take more than longestValue in the log, where an escaped byte takes four.
func shorten(text string) string {
	size := 0
	for at, r := range text {
		if size += len(strconv.QuoteRuneToASCII(r)) - len("''"); size > longestValue {
			return text[:at] + "..."
		}
	}
	return text
}

// countLine reports whether a line about v is within the limits, and if so how many before it were not.
func (l *Limit) countLine(v *Visit) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, now := l.address(v.addr), time.Now()
	own := max(a.logged.Sub(now), 0) + lineInterval
	all := max(l.logged.Sub(now), 0) + lineInterval/addressesAtOnce
	if max(own, all) > linesAtOnce*lineInterval {
		l.omitted++
		return 0, false
	}
	a.logged, l.logged = now.Add(own), now.Add(all)
	omitted, l.omitted = l.omitted, 0
	return omitted, true
}
