package bricks

import (
	"strconv"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/server/mgmt/store"
)

const (
	// ownProcesses is up to how many bricks a node gives each its own process. Then a crash takes only one.
	ownProcesses = 16
	// smallBrick is up to how many bytes a brick shares a process unasked.
	smallBrick = 100 << 30
	// defaultPerProcess is GlusterFS's cluster.max-bricks-per-process.
	defaultPerProcess = 250
)

// perProcess tells how many bricks may be in the process that a brick starts in; 0: it gets its own. running is how
// many its node is to run. A brick named by hand is in no device that a shared process could be confined to.
func perProcess(s *store.State, b *store.Brick, running int) int {
	share, err := parse.Bool(s.Option("cluster.brick-multiplex"))
	if err != nil { // it is not set
		share = running > ownProcesses && b.Size <= smallBrick
	}
	if !share || !b.IsPools() {
		return 0
	}
	if most, _ := strconv.Atoi(s.Option("cluster.max-bricks-per-process")); most > 0 {
		return most
	}
	return defaultPerProcess
}

// running counts the bricks of started volumes on a node, and tells whether one of them needs the heal daemon.
func running(s *store.State, node string) (n int, healed bool) {
	for _, v := range s.Volumes {
		for i := range v.Bricks {
			if b := &v.Bricks[i]; b.Node == node && v.Status == store.Started {
				n, healed = n+1, healed || v.Replica > 1 && !b.Hidden()
			}
		}
	}
	return n, healed
}
