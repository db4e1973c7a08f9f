// A trailing arbiter (docs/design/replication.md; cluster/lease/trailing.go, cluster/trail): whichever quorum a reader asks, each
// copy that the marks call good has every acknowledged change.
//
// Bricks 0 and 1 store data, and brick 2 is the arbiter. There is one inode, whose value is the number of the change
// that set it. The writer takes one trailing lease. It can lose any of its connections at any time, and with them its
// locks; losing all is its death. Another client takes an ordinary lease on any quorum, heals it, and makes a change, all
// in one step.
//
// Left to the simulation are names, the journal, delegations, concurrent changes, syncs and the loss of power.
//
// quick: -DCHANGES=2 -DOTHERS=1
// check: -DCHANGES=3 -DOTHERS=3
//
// Each of these removes one rule:
// refute: -DCHANGES=2 -DOTHERS=2 -DNO_MARK
// refute: -DCHANGES=2 -DOTHERS=2 -DNO_MARK_ON_ARBITER
// refute: -DCHANGES=2 -DOTHERS=2 -DMARK_NEVER_VOID
// refute: -DCHANGES=2 -DOTHERS=2 -DRELEASES_EARLY
// refute: -DCHANGES=2 -DOTHERS=2 -DVOTES_EARLY
// refute: -DCHANGES=2 -DOTHERS=2 -DNO_EJECTION
// refute: -DCHANGES=2 -DOTHERS=2 -DGRANTS_DESPITE_BLAME
// refute: -DCHANGES=2 -DOTHERS=2 -DARBITER_BLAMES_ALONE

#define N 3
#define ALL 7
#define DATA 3
#define ARBITER 2
#define BIT(i) (1 << (i))
#define HAS(s, i) ((s) >> (i) & 1)
#define QUORUM(s) ((s) == 3 || (s) >= 5)

// The bricks. All sets of bricks are bit masks.
byte value[N];
byte blames[N]; // whom the brick blames
byte marked;    // these have fop.ArbiterTrails
byte locked;    // by the writer

byte connected = ALL; // the writer's connections
byte begun, acknowledged;
byte others;   // how many changes the other client has made
bool released; // the writer has ended its lease in good order

// The queue: the lock, and the latest of the changes behind it, or 0.
bool queuedLock;
byte queued;
#define DRAINED (!queuedLock && queued == 0)

inline disconnect(i) { connected = connected & ~BIT(i); locked = locked & ~BIT(i) }

inline anyQuorum(s) {
	if
	:: s = 3
	:: s = 5
	:: s = 6
	:: s = 7
	fi
}

// ACCUSES is whether brick i of the quorum q blames brick j, as in changelog.Matrix.Trailed.
#ifdef MARK_NEVER_VOID
#define VOID(q, i) 0
#else
#define VOID(q, i) (HAS(q, ARBITER) && HAS(blames[ARBITER], i))
#endif
#define ACCUSES(q, i, j) (HAS(q, i) && (HAS(blames[i], j) || (j) == ARBITER && HAS(marked, i) && !VOID(q, i)))
#define UNBLAMED(q, j) (HAS(q, j) && !ACCUSES(q, 0, j) && !ACCUSES(q, 1, j) && !ACCUSES(q, 2, j))
// FEW_BLAME is whether the other bricks that blame j, or are not in q, are no quorum.
#define DOUBTS(q, i, j) (!HAS(q, i) || ACCUSES(q, i, j))
#define FEW_BLAME(q, j) (HAS(q, j) && !(DOUBTS(q, ((j) + 1) % N, j) && DOUBTS(q, ((j) + 2) % N, j)))

// findGood is changelog.Matrix.Direct, and checks the result.
inline findGood(q, good) {
	good = UNBLAMED(q, 0) | UNBLAMED(q, 1) << 1 | UNBLAMED(q, 2) << 2;
	good = (good != 0 -> good : FEW_BLAME(q, 0) | FEW_BLAME(q, 1) << 1 | FEW_BLAME(q, 2) << 2);
	assert(!HAS(good, 0) || value[0] >= acknowledged);
	assert(!HAS(good, 1) || value[1] >= acknowledged);
	assert(!HAS(good, 2) || value[2] >= acknowledged)
}

// blame has the writer's members blame all others, one after the other. Those that have lost the lock drop out.
inline blame() {
	missed = ALL & ~members;
	for (i : 0 .. N - 1) {
		atomic {
			if
#ifdef ARBITER_BLAMES_ALONE
			:: HAS(members & locked, i) -> blames[i] = blames[i] | missed
#else
			:: HAS(members & locked, i) && (members & DATA) != 0 -> blames[i] = blames[i] | missed
#endif
			:: else -> members = members & ~BIT(i)
			fi
		}
	}
}

// send makes the writer's change on brick i, which drops out if it has lost the lock.
inline send(i) {
	if
	:: HAS(members & locked, i) -> value[i] = change
	:: else -> members = members & ~BIT(i)
	fi
}

active proctype writer() {
	byte members = ALL, missed, change, changes, i;
	for (i : 0 .. 1) {
		atomic { HAS(connected, i) && blames[i] == 0 ->
			locked = locked | BIT(i);
#ifndef NO_MARK
			marked = marked | BIT(i)
#endif
		}
	}
	queuedLock = true;
	do
	:: changes < CHANGES ->
		atomic { changes++; begun++; change = begun; send(0) };
		atomic { send(1) };
		if
		:: members == ALL -> atomic { queued = change; acknowledged = (change > acknowledged -> change : acknowledged) }
		:: else ->
#ifdef VOTES_EARLY
			atomic { if :: HAS(connected, ARBITER) -> locked = locked | BIT(ARBITER); queuedLock = false :: else fi };
			atomic { if :: DRAINED -> send(ARBITER) :: else -> queued = change fi };
#else
			atomic { DRAINED -> send(ARBITER) };
#endif
			QUORUM(members);
			blame();
			atomic { QUORUM(members) -> acknowledged = (change > acknowledged -> change : acknowledged) }
		fi
	:: break
	od;
#ifdef RELEASES_EARLY
	atomic { members = members & connected };
#else
	atomic { DRAINED -> members = members & locked }; // the sync
#endif
	QUORUM(members);
	if
	:: members != ALL -> blame(); QUORUM(members)
	:: else
	fi;
	for (i : 0 .. N - 1) {
		atomic { marked = marked & ~(members & locked & BIT(i)); locked = locked & ~BIT(i) }
	}
	released = QUORUM(connected)
}

active proctype queue() {
	do
	:: atomic { !DRAINED && !HAS(connected, ARBITER) -> queuedLock = false; queued = 0 }
	:: atomic { queuedLock && HAS(connected, ARBITER) ->
		queuedLock = false;
		if
#ifndef GRANTS_DESPITE_BLAME
		:: blames[ARBITER] != 0 -> disconnect(ARBITER)
#endif
		:: else ->
			locked = locked | BIT(ARBITER);
#if !defined(NO_MARK) && !defined(NO_MARK_ON_ARBITER)
			marked = marked | BIT(ARBITER)
#endif
		fi
	}
	:: atomic { !queuedLock && queued != 0 && HAS(connected, ARBITER) ->
		if
		:: value[ARBITER] = queued
#ifdef NO_EJECTION
		:: skip
#endif
		fi;
		queued = 0
	}
	od
}

active proctype faults() {
	do
	:: atomic { HAS(connected, 0) -> disconnect(0) }
	:: atomic { HAS(connected, 1) -> disconnect(1) }
	:: atomic { HAS(connected, 2) -> disconnect(2) }
	od
}

active proctype other() {
	byte q, good, i;
	do
	:: atomic { // a reader
		anyQuorum(q);
		findGood(q, good);
		assert(good != 0 || !released || others > 0); // one brick that has dropped out causes no split-brain
		q = 0; good = 0
	}
	:: atomic { others < OTHERS ->
		anyQuorum(q);
		findGood(q, good);
		if
		:: (q & locked) == 0 && good != 0 ->
			others++; begun++;
			acknowledged = begun;
			marked = marked & ~q;
			for (i : 0 .. N - 1) {
				if
				:: HAS(q, i) -> value[i] = begun; blames[i] = ALL & ~q
				:: else
				fi
			}
		:: else
		fi;
		q = 0; good = 0; i = 0
	}
	od
}
