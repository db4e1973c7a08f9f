package activity

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

func TestRank(t *testing.T) {
	row := func(file string, operations, written float64, latency time.Duration) mgmt.ActivityRow {
		return mgmt.ActivityRow{Subject: mgmt.Subject{File: file},
			Rates: mgmt.Rates{Operations: operations, Written: written, Latency: latency}}
	}
	rows := []mgmt.ActivityRow{row("/log", 64, 1e3, time.Second/8), row("/image", 3, 1e6, time.Second),
		row("/image", 1, 1e6, 9*time.Second), row("/rare", 1, 0, 4*time.Second)}
	log, image, rare := rows[0], row("/image", 4, 2e6, 3*time.Second), rows[3]
	for sort, want := range map[string][]mgmt.ActivityRow{"load": {image, log}, "operations": {log, image},
		"latency": {rare, image}} {

		if got := rank(rows, &mgmt.ActivityReq{Sort: sort, Rows: 2}); !slices.Equal(got, want) {
			t.Errorf("by %s: %v, want %v", sort, got, want)
		}
	}
}

func TestWorkBetweenReadings(t *testing.T) {
	traffic := func(uptime time.Duration, operations uint64) mgmt.Traffic {
		return mgmt.Traffic{Uptime: uptime, Counts: mgmt.Counts{Operations: operations}}
	}
	at := time.Now()
	earlier := &reading{began: at, ended: at, bricks: map[brickID]mgmt.Traffic{
		{"steady", "/a"}: traffic(time.Hour, 100), {"steady", "/b"}: traffic(time.Hour, 200),
		{"restarted", "/c"}: traffic(time.Second, 5), {"stopped", "/d"}: traffic(time.Hour, 100)}}
	now := &reading{ended: at.Add(time.Minute), bricks: map[brickID]mgmt.Traffic{
		{"steady", "/a"}: traffic(61*time.Minute, 101), {"steady", "/b"}: traffic(61*time.Minute, 202),
		{"restarted", "/c"}: traffic(50*time.Second, 20), {"was frozen", "/e"}: traffic(time.Hour, 9999)}}
	want := map[string]mgmt.Counts{"steady": {Operations: 3}, "restarted": {Operations: 20}, poolRing: {Operations: 23}}
	if got := now.since(earlier); !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// operations returns a ring's operations per second, with -1 for a gap.
func operations(t *testing.T, r ring, until time.Time, span time.Duration) (out []float64) {
	t.Helper()
	h, err := periods(&mgmt.HistoryReq{Until: until, Span: span})
	if err == nil {
		err = r.fill(h)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, rates := range h.Samples {
		if out = append(out, -1); rates != nil {
			out[len(out)-1] = rates.Operations
		}
	}
	return out
}

func TestRing(t *testing.T) {
	r, noon := ring(filepath.Join(t.TempDir(), "ring")), time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	write := func(minute int, perSecond uint64) {
		end := noon.Add(time.Duration(minute) * time.Minute)
		if err := r.write(end, mgmt.Counts{Operations: 60 * perSecond}); err != nil {
			t.Fatal(err)
		}
	}
	for minute := -2 * 1440; minute < -2; minute++ {
		write(minute, 10)
	}
	write(-1, 0) // the daemon missed minute -2, whose slot has yesterday's
	write(0, 40)
	if got, want := operations(t, r, noon, 4*time.Minute), []float64{10, -1, 0, 40}; !slices.Equal(got, want) {
		t.Errorf("four minutes: %v, want %v", got, want)
	}
	want := append(slices.Repeat([]float64{10}, 287), (10+10+0+40)/4.0)
	if got := operations(t, r, noon, 0); !slices.Equal(got, want) {
		t.Errorf("the day: %v, want %v", got, want)
	}
	if info, err := os.Stat(string(r)); err != nil || info.Size() != 57600 {
		t.Errorf("the file: %v, %v", info, err)
	}
	if err := os.Truncate(string(r), 7); err != nil {
		t.Fatal(err)
	}
	if got := operations(t, r, noon, 2*time.Minute); !slices.Equal(got, []float64{-1, -1}) {
		t.Errorf("a damaged file: %v", got)
	}
}

func TestRefusedRequests(t *testing.T) {
	for refusal, q := range map[string]mgmt.ActivityReq{
		"Volume nosuch does not exist": {Volume: "nosuch"},
		"from 0.1 to 60 seconds":       {Interval: time.Hour},
		"use load, operations":         {Sort: "size"},
		"rows, not -1":                 {Rows: -1},
	} {
		if _, err := complete(&store.State{}, q); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%+v: %v, want %q", q, err, refusal)
		}
	}
}
