package events

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// electionTime is for how long a node may know no leader before that is an outage. After flapCount outages within
// flapWindow it is longOutage, or a flapping switch would page someone every minute.
const electionTime, longOutage = 20 * time.Second, 10 * time.Minute

// watchMajority reports the times at which this node has no leader, until ctx ends.
func (h *History) watchMajority(ctx context.Context) {
	h.resumeOutage(ctx)
	var outages []time.Time // that were reported
	for led := time.Now(); sleep.For(ctx, time.Second) == nil; {
		outages = slices.DeleteFunc(outages, func(t time.Time) bool { return time.Since(t) > flapWindow })
		patience := electionTime
		if len(outages) >= flapCount {
			patience = longOutage
		}
		if h.pool.Led() {
			led = time.Now()
		} else if self, speaks := h.speaker(); speaks && time.Since(led) >= patience {
			outages = append(outages, led)
			h.reportOutage(ctx, self, led)
			led = time.Now()
		}
	}
}

// speaker returns this node's name, and whether it speaks for the nodes that it can still reach. The lowest UUID does.
func (h *History) speaker() (name string, speaks bool) {
	peers := h.pool.List()
	i := slices.IndexFunc(peers, func(p mgmt.Peer) bool { return p.Self })
	if i < 0 {
		return "", false
	}
	return peers[i].Host, !slices.ContainsFunc(peers, func(p mgmt.Peer) bool {
		return p.Connected && p.UUID < peers[i].UUID
	})
}

// reportOutage alerts the webhooks directly. When there is a leader again, it records the outage and returns. People
// restart the daemons of a pool that has lost its majority, so the outage is noted on disk meanwhile.
func (h *History) reportOutage(ctx context.Context, self string, since time.Time) {
	if err := durable.WriteFile(h.outageFile, []byte(since.Format(time.RFC3339)), 0o600); err != nil {
		h.log.Warn("cannot note the loss of the majority; a restart would keep it out of the events", "error", err)
	}
	e := outage(self)
	e.Time, e.Message = since, "Node "+self+" cannot reach a majority of the pool. Unless the others have one, "+
		"nothing is repaired or recorded."
	h.alertUntilLed(ctx, e)
	h.recordOutage(ctx, self, since)
}

// resumeOutage finishes the reportOutage of an earlier process, which has alerted the webhooks.
func (h *History) resumeOutage(ctx context.Context) {
	text, _ := os.ReadFile(h.outageFile)
	since, err := time.Parse(time.RFC3339, string(text))
	if err != nil {
		return
	}
	h.awaitLeader(ctx)
	self, _ := h.speaker()
	h.recordOutage(ctx, self, since)
}

func outage(node string) store.Event {
	return store.Event{Severity: string(mgmt.Critical), Kind: "pool-quorum", Node: node}
}

func (h *History) recordOutage(ctx context.Context, self string, since time.Time) {
	e := outage(self)
	e.Time, e.Resolved = time.Now(), true
	e.Message = fmt.Sprintf("Node %s reaches a majority of the pool again, after %v without one.", self,
		time.Since(since).Round(time.Second))
	for backoff := sleep.Doubling(time.Second, longestPause); ctx.Err() == nil; sleep.For(ctx, backoff.NextBackOff()) {
		c := &store.Command{ChangeProblems: &store.ChangeProblems{}, Events: []store.Event{e}}
		if _, err := h.pool.Commit(ctx, c); err == nil {
			os.Remove(h.outageFile) // or the next process records it again
			return
		}
	}
}

// alertUntilLed tries to post e to every webhook, and returns when there is a leader.
func (h *History) alertUntilLed(ctx context.Context, e store.Event) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, w := range h.pool.State().Webhooks {
		wg.Go(func() {
			backoff := sleep.Doubling(time.Second, longestPause)
			for ctx.Err() == nil {
				if err := h.send(ctx, w, e); err == nil || errors.Is(err, errSomeRefused) {
					return
				}
				sleep.For(ctx, backoff.NextBackOff())
			}
		})
	}
	h.awaitLeader(ctx)
}

func (h *History) awaitLeader(ctx context.Context) {
	for ctx.Err() == nil && !h.pool.Led() {
		sleep.For(ctx, time.Second)
	}
}
