// Shared leases (cluster/lease/shared.go). Two clients share the lease on one file of three bricks, and each appends
// once. At any moment a client may lose a brick, which then drops its lock and its turn, and a disk may fail a write.
// A client whose turn is refused releases its lease, and either joins again or takes an exclusive one.
//
// The copies that nobody blames must have all acknowledged appends in the same order, and a quorum of them must remain.
//
// quick:
// refute: -DNO_BREAK_ON_DISCONNECT
// refute: -DNO_BREAK_ON_BLAME
// refute: -DJOIN_ANY_QUORUM
// refute: -DBLAME_WITHOUT_TURN

#define ALL 7
#define has(s, i) (((s) >> (i)) & 1)
#define quorum(s) (has(s, 0) + has(s, 1) + has(s, 2) >= 2)
#define lowest(s) (has(s, 0) -> 0 : 1)
#define other (1 - me)
#define NOBODY 2

byte online[2] = ALL;  // by client: the bricks that it is connected to
byte shared[2] = ALL;  // by client: the bricks on which it takes part in the sharing
byte exclusive[2];     // by client: the bricks on which it has an exclusive lock
byte broken;           // the bricks on which the sharing is broken
byte turn[3] = NOBODY; // by brick
byte blamed;           // what a quorum has stored
byte content[3];       // by brick: the appends, as decimal digits
byte acknowledged, finished, faults;

active proctype network() {
	byte c, b;
	do
	:: atomic { faults < 2 ->
		faults++; select(c : 0 .. 1); select(b : 0 .. 2);
		online[c] = online[c] & ~(1 << b);
		shared[c] = shared[c] & online[c];
		exclusive[c] = exclusive[c] & online[c];
		if
		:: turn[b] == c ->
			turn[b] = NOBODY;
#ifndef NO_BREAK_ON_DISCONNECT
			broken = broken | 1 << b
#endif
		:: else
		fi;
		c = 0; b = 0 }
	od
}

#define held (shared[me] | exclusive[me])

// blame stores blame for the bricks that are not in keep, if those include a quorum of what we take for good copies.
inline blame(keep) {
	atomic {
		stored = quorum(keep & good & held);
		blamed = (stored -> blamed | ALL & ~(keep) : blamed);
		assert(quorum(ALL & ~blamed))
	}
}

inline lockAlone() {
	atomic { ((shared[other] | exclusive[other]) & online[me]) == 0 -> exclusive[me] = online[me]; good = ALL & ~blamed }
}

inline write(b) {
	atomic { !has(sent, b) ->
		sent = sent | 1 << b;
		if
		:: has(held, b) -> content[b] = 10 * content[b] + me + 1; done = done | 1 << b
		:: has(held, b) && faults < 2 -> faults++
		:: !has(held, b)
		fi }
}

active [2] proctype client() {
	byte me = _pid - 1, good = ALL, sequencer, sent, done, i;
	bool stored;
again:
	if
	:: atomic { has(shared[me] & ~broken, sequencer) && turn[sequencer] == NOBODY -> turn[sequencer] = me }
	:: !has(shared[me] & ~broken, sequencer) ->
		shared[me] = 0;
		if
#ifdef JOIN_ANY_QUORUM
		:: atomic { quorum(shared[other] & online[me] & ~broken) ->
#else
		:: atomic { (shared[other] & online[me] & ~broken) == ALL ->
#endif
			shared[me] = shared[other] & online[me] & ~broken; good = ALL & ~blamed; sequencer = lowest(shared[me]) };
			goto again
		:: lockAlone()
		fi
	fi;

	if
	:: quorum(held & good) ->
		do
		:: write(0)
		:: write(1)
		:: write(2)
		:: sent == ALL -> break
		od;
		blame(done);
		acknowledged = acknowledged + stored
	:: else
	fi;
	atomic {
		if
		:: turn[sequencer] == me ->
			turn[sequencer] = NOBODY;
#ifndef NO_BREAK_ON_BLAME
			broken = (done != ALL -> broken | 1 << sequencer : broken)
#endif
		:: else
		fi
	}

	// The release blames the bricks that could not sync the append.
	atomic { good = good & done; done = done & held }
#ifndef BLAME_WITHOUT_TURN
	if
	:: shared[me] != 0 -> shared[me] = 0; lockAlone()
	:: else
	fi;
#endif
	blame(done);
	atomic {
		shared[me] = 0; exclusive[me] = 0; finished++;
		for (i : 0 .. 2) {
			assert(finished < 2 || acknowledged < 2 || has(blamed, i) ||
				content[i] > 10 && content[i] == content[lowest(~blamed)])
		}
	}
}
