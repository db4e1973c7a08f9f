package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// Each list keeps its first rows, and short lists leave their space to long ones.
func TestTopFitsTheScreen(t *testing.T) {
	rates := mgmt.Rates{Operations: 1200, Written: 3 << 20, Latency: 250 * time.Microsecond}
	row := []mgmt.ActivityRow{{Rates: rates, Subject: mgmt.Subject{Volume: "vol", Brick: "s1:/b", File: "/db",
		Client: mgmt.Source{Name: "laptop", Address: "10.0.0.9", Label: "/mnt"}}}}
	a := &mgmt.Activity{Interval: 2 * time.Second, Total: rates, Missing: []string{"s3"}, Volumes: row,
		Clients: slices.Repeat(row, 100), Bricks: row, Files: slices.Repeat(row, 100)}
	var out strings.Builder
	printActivity(&out, a, topLists(), 16)
	_, got, _ := strings.Cut(out.String(), "  ")
	want := `Work of the bricks in 2s; a write counts once for each copy.
No answer from s3.

     Ops/s    Read/s Written/s   Latency  Volume
      1200        0B      3MiB    0.25ms  vol

     Ops/s    Read/s Written/s   Latency  Client
      1200        0B      3MiB    0.25ms  laptop /mnt (vol, from 10.0.0.9)
      1200        0B      3MiB    0.25ms  laptop /mnt (vol, from 10.0.0.9)

     Ops/s    Read/s Written/s   Latency  Brick
      1200        0B      3MiB    0.25ms  s1:/b

     Ops/s    Read/s Written/s   Latency  File
      1200        0B      3MiB    0.25ms  vol:/db
      1200        0B      3MiB    0.25ms  vol:/db
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
