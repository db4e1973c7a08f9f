package sessions

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// An option is one of config. Each end has its own values.
type option struct {
	unset       string
	least, most uint64 // 0 and 0 if it is not a number
	unit        string
}

func options() map[string]option {
	return map[string]option{
		"addresses":       {},
		"bandwidth_limit": {"0", 0, 1 << 40, "bytes per second, such as 10MB, or 0 for none"},
		"keep_daily":      {"7", 0, 100, "snapshots"},
		"keep_hourly":     {"24", 0, 100, "snapshots"},
		"keep_rounds":     {"3", 2, 50, "snapshots"}, // verify may begin just as the next round is completed
		"max_lag":         {"900", 1, 1 << 25, "seconds"},
		"sync_interval":   {"5", 1, 1 << 20, "seconds"},
	}
}

func number(s *store.Session, name string) uint64 {
	n, _ := parse.Size(cmp.Or(s.Options[name], options()[name].unset)) // config has checked it
	return n
}

func seconds(s *store.Session, name string) time.Duration {
	return time.Duration(number(s, name)) * time.Second
}

func (e end) listOptions() []mgmt.Option {
	list := []mgmt.Option{{Key: "checkpoint", Value: strconv.FormatInt(max(e.Checkpoint.Set.Unix(), 0), 10)}}
	for name, o := range options() {
		list = append(list, mgmt.Option{Key: name, Value: cmp.Or(e.Options[name], o.unset)})
	}
	slices.SortFunc(list, func(a, b mgmt.Option) int { return cmp.Compare(a.Key, b.Key) })
	return list
}

func (e end) config(ctx context.Context, q *mgmt.GeoReq, _ *mgmt.GeoReply) error {
	_, err := e.update(ctx, func(e end, c *store.ChangeSession) (err error) {
		c.Options = maps.Collect(maps.All(c.Options))
		for _, o := range q.Options {
			err = cmp.Or(err, e.setOption(&c.Session, strings.ReplaceAll(o.Key, "-", "_"), o.Value))
		}
		return err
	})
	return err
}

// plain respells a value for storing. Every release reads a period as a number of seconds.
func (o option) plain(value string) string {
	if n, err := parse.Seconds(value); err == nil && o.unit == "seconds" {
		return strconv.FormatInt(n, 10)
	} else if items := parse.List(value); items != nil && o.most == 0 {
		return strings.Join(items, ",")
	}
	return parse.PlainSize(value)
}

func (e end) setOption(s *store.Session, name, value string) error {
	o, known := options()[name]
	value = o.plain(value)
	n, notNumber := parse.Size(value)
	if _, err := strconv.Atoi(value); name != "bandwidth_limit" { // or 5m would mean five million
		notNumber = cmp.Or(notNumber, err)
	}
	switch {
	case name == "checkpoint" && value == "":
		s.Checkpoint = store.Checkpoint{}
	case name == "checkpoint" && (value != "now" || s.Role != store.Primary):
		return mgmt.BadRequest("A checkpoint can only be set to now, and on the primary")
	case name == "checkpoint":
		s.Checkpoint = store.Checkpoint{Set: time.Now().UTC(), After: e.v.LastSnapshot}
	case !known:
		return mgmt.BadRequest("Invalid option %.40q; gofs has checkpoint, %s", name,
			strings.Join(slices.Sorted(maps.Keys(options())), ", "))
	case strings.HasPrefix(name, "keep_") && s.Role == store.Primary:
		return mgmt.BadRequest("The secondary decides what it keeps; set %s in its pool", name)
	case value == "":
		delete(s.Options, name)
	case o.most == 0 && !validHosts(strings.Split(value, ",")):
		return mgmt.BadRequest("%s must be a list of HOST or HOST:PORT, separated by commas", name)
	case o.most != 0 && parse.Comma(value) != nil:
		return mgmt.BadRequest("%s: %v", name, parse.Comma(value))
	case o.most != 0 && (notNumber != nil || n < o.least || n > o.most):
		return mgmt.BadRequest("%s must be from %d to %d %s", name, o.least, o.most, o.unit)
	default:
		s.Options[name] = value
	}
	return nil
}

// expired returns the IDs of the rounds that a secondary no longer keeps. They are given oldest first.
//
// It keeps the newest ones, and the last one of each of the latest hours and days that had any. Until there have been
// that many, it also keeps the oldest. These are the secondary's own times, so a primary that sends rounds as fast as
// it can displaces only those of the current hour.
func expired(s *store.Session, rounds []*store.Snapshot) (ids []uint64) {
	rounds = slices.DeleteFunc(slices.Clone(rounds), func(n *store.Snapshot) bool { return n.ID <= s.Pinned })
	keep := map[*store.Snapshot]bool{}
	for name, period := range map[string]time.Duration{"keep_rounds": 0, "keep_hourly": time.Hour,
		"keep_daily": 24 * time.Hour} {
		left, previous := number(s, name), time.Time{}
		for i, n := range slices.Backward(rounds) {
			if at := n.Created.Truncate(period); left > 0 && (period == 0 || i == 0 || !at.Equal(previous)) {
				keep[n], left, previous = true, left-1, at
			}
		}
	}
	for _, n := range rounds {
		if !keep[n] && (s.Hold == "" || n.Round.ID != s.Hold) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
