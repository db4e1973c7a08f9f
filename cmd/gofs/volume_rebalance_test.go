package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// The status has the rate and the time left of each node that is at work.
func TestRatesOfNodes(t *testing.T) {
	node := func(host string, state mgmt.JobState, left time.Duration) mgmt.JobNode {
		return mgmt.JobNode{Host: host, JobProgress: mgmt.JobProgress{State: state, Files: 25,
			Bytes: 30 << 20, Took: 10 * time.Second, Left: left}}
	}
	var got strings.Builder
	c := &cli{stdout: io.Discard, stderr: &got}
	c.printJob(&mgmt.Job{State: mgmt.JobRuns, Nodes: []mgmt.JobNode{node("a", mgmt.JobRuns, time.Hour),
		node("b", mgmt.JobCompleted, 0), node("c", mgmt.JobRuns, 0)}})
	want := "a: 2.5 files/s, 3.0MB/s, time left 1:00:00\nc: 2.5 files/s, 3.0MB/s, time left not known yet\n"
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}

// A lost node's row says "completed", which alone would hide that others still do its work.
func TestLostNodeIsExplained(t *testing.T) {
	var got strings.Builder
	c := &cli{stdout: io.Discard, stderr: &got}
	c.printJob(&mgmt.Job{Nodes: []mgmt.JobNode{{Host: "a", PassedTo: []string{"b", "c"}}, {Host: "b"}}})
	if want := "a: the node was lost, and its remaining work was reassigned to b, c\n"; got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
