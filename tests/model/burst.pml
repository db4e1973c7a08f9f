// Bursts (protocol/client/burst.go): a brick writes the pieces of a write in order and without a gap, and has at least
// those that the client takes for written.
//
// The parts reach the brick in order, but their calls run concurrently. Any of them may fail, or miss its relayed
// payload. The client then sends the rest as a new burst. The connection may break between two parts.
//
// quick: -DPIECES=3 -DFAULTS=1
// check: -DPIECES=4 -DFAULTS=3
//
// Each of these removes one rule:
// refute: -DPIECES=3 -DFAULTS=1 -DNO_ORDER
// refute: -DPIECES=3 -DFAULTS=1 -DNO_BREAK
// refute: -DPIECES=3 -DFAULTS=1 -DSAME_NUMBER

mtype = { pending, written, refused };

// The brick.
byte has;     // pieces
byte arrived; // parts that have taken a place
byte turn;    // parts that have left theirs
byte broken;  // the highest number of a burst with a part that was not written
byte faults;

mtype answer[PIECES];

proctype part(byte piece; byte burst; byte place) {
	bool failed;
	atomic {
#ifndef NO_ORDER
		turn == place;
#endif
		if
		:: faults < FAULTS -> faults++; failed = true
		:: failed = burst <= broken
		fi;
		if
		:: failed ->
#ifndef NO_BREAK
			broken = (burst > broken -> burst : broken);
#endif
			answer[piece] = refused
		:: else -> assert(piece == has); has++; answer[piece] = written
		fi;
		turn++
	}
}

active proctype client() {
	byte done, next, bursts;
	do
	:: done == PIECES -> break
	:: else ->
		bursts++;
		assert(bursts <= FAULTS + 1); // without a fault, a burst is written whole
		for (next : done .. PIECES - 1) {
			if
			:: goto disconnected
			:: atomic {
				answer[next] = pending;
#ifdef SAME_NUMBER
				run part(next, 1, arrived);
#else
				run part(next, bursts, arrived);
#endif
				arrived++
			}
			fi
		}
		turn == arrived;
		do
		:: done < PIECES && answer[done] == written -> done++
		:: else -> break
		od;
		assert(done <= has)
	od;
disconnected:
	skip
}
