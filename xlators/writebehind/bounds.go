package writebehind

// Another client that looks at a directory waits for all that the bricks lack of it, and of new directories under it.
// After 12 s bricks let it go on, and it would see old names. So what is on its way is bounded, in number and in how
// much of it has to go one after the other. Beyond a bound programs wait for the bricks.
const (
	// mostNames is of how many names in a directory the bricks may lack changes.
	mostNames = 256
	// mostNamesInAll is how many changes of names they may lack in all directories.
	mostNamesInAll = 8 * mostNames
	// mostTurns bounds change.turn. Each turn takes a round trip, and a rename in a distributed volume up to 13.
	mostTurns = 64
	// stepsInTurn is how many writes count as a turn. A chain may then have as many as one queue.
	stepsInTurn = mostSteps / mostTurns
)

// turnAfter returns the length of the longest chain that ends with a change which waits for these. Example: tar unpacks
// over an old tree. Each file waits for the unlink of its name, and each unlink for the file before. mu is held.
func turnAfter(before []*change) (turn int) {
	for _, last := range before {
		turn = max(turn, last.in.turns())
	}
	return turn + 1
}

// turns returns the length of the longest chain that ends with the inode's queue. Its writes go one after the other,
// too: a chain of full queues would take minutes (TestLongQueuesInChain). mu is held.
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

// waitsLong reports whether a change that waits for these must not be answered early. mu is held.
func waitsLong(before []*change) bool { return turnAfter(before) > mostTurns }
