package scenario

import (
	"fmt"
	"slices"
	"time"
)

// ShardSize is the size in bytes of the shards of the files that writers use.
const ShardSize = 16

// writers generates the timetables of the programs that use sharded files.
func (g *generator) writers() {
	for c := range g.clients {
		for at := g.begin; at < g.end; {
			off := g.IntN(6 * ShardSize)
			span := fmt.Sprint(off, " ", 1+g.IntN(2*ShardSize))
			g.add(at, fmt.Sprint("writer", c), pick(g, "write "+span, "write "+span, "write "+span, "punch "+span,
				fmt.Sprint("truncate ", off), "read", "read", "read", "append", "append", "fill "+span,
				pick(g, "fsync", "reopen", "replace", "purge")))
			if g.oneIn(3) {
				at += g.paced(2 * time.Second)
			}
		}
	}
	if g.profile.forgets {
		g.add(g.begin+g.upTo(g.end-g.begin), g.victim(), "lose-shards")
	}
}

// Sharded reports whether the scenario uses sharded files.
func (sc Scenario) Sharded() bool { return sc.has("writer") }

func (sc Scenario) has(actor string) bool {
	return slices.ContainsFunc(sc.Steps, func(s Step) bool { return s.Actor.Kind() == actor })
}
