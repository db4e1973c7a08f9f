package writebehind

// Another client that accesses a directory waits for everything that is buffered in it and in its new subdirectories.
// After timeouts.WriteRecall the bricks let it proceed, and it would see stale names. So we bound both the number of
// buffered operations and the length of their dependency chains. At a bound, applications wait for the bricks.
const (
	// mostNames is how many names in one directory may have unsent operations.
	mostNames = 256
	// mostNamesInAll bounds the unsent namespace operations of all directories together.
	mostNamesInAll = 8 * mostNames
	// mostTurns bounds change.turn. Each turn takes a round trip, and a rename in a distributed volume up to 13.
	mostTurns = 64
	// stepsInTurn is how many writes count as a turn. A chain may then have as many as one queue.
	stepsInTurn = mostSteps / mostTurns
)

// mostCovered bounds directory.under. A delegation lasts for as long as a program keeps working below it, and each
// directory that it covers takes memory.
const mostCovered = 1 << 13

// turnAfter returns the length of the longest dependency chain of a change that must follow those in before. Long
// chains arise when tar unpacks over an old tree: each file waits for the unlink of its name, and each unlink for the
// previous file's data. mu is held.
func turnAfter(before []*change) (turn int) {
	for _, last := range before {
		turn = max(turn, last.in.turns())
	}
	return turn + 1
}

// turns returns the length of the longest chain that ends with the inode's queue. Its writes count because they are
// sent sequentially too, and a chain of full queues would take minutes (TestLongQueuesInChain). mu is held.
func (in *inode) turns() int {
	waits, steps := 0, 0
	for _, c := range in.queue {
		waits = max(waits, c.turn)
		if c.write != nil {
			steps += 1 + len(c.write.q.More)
		} else if c.attrs != nil {
			steps++
		}
	}
	return waits + steps/stepsInTurn
}

// waitsLong reports whether a change that follows those in before has too long a chain to be buffered. mu is held.
func waitsLong(before []*change) bool { return turnAfter(before) > mostTurns }
