package main

import (
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestFailedResolutionNamesTheRealObstacle(t *testing.T) {
	r := &mgmt.HealReply{}
	answers := []string{"File not in split-brain", "another healer is working on it", "real", "no such file"}
	for _, why := range answers {
		r.Bricks = append(r.Bricks, mgmt.HealedBrick{Healed: []mgmt.Healed{{File: "/f", Error: why}}})
	}
	for file, lines := range map[string]int{"/f": 1, "": len(answers)} { // without a name, each is another file
		var out strings.Builder
		err := (&cli{stdout: &out}).printResolved(r, &mgmt.HealReq{Resolve: mgmt.ResolveAsk{File: file}})
		if s := out.String(); err == nil || strings.Count(s, "/f") != lines || !strings.Contains(s, "failed: real.") {
			t.Errorf("file %q: %v:\n%s", file, err, s)
		}
	}
}
