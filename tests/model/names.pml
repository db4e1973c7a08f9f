// The namespace journal of a replica set: docs/replication.md, cluster/names and xlators/journal.
//
// Three bricks hold two directories with one name each: a/x is file F, and b/y is file G. The writer renames a/x over
// b/y. Any message may be lost, any connection may end, a disk may refuse the rename, and one brick may lose power. Both
// clients may recover the epoch, at the same time and with different quorums, and either may stop at any step. A brick
// process that crashes keeps its journal, so to the protocol it is a lost connection. The second client also reads the
// directories, and puts a new file N at a/x. Each step below is one message being handled.
//
// The pending counters are abstracted to stale[], and the healer is left out. So are the Done watermark, which needs
// several operations, and forgetting; TestRandomInterruptions in cluster/names covers those.
//
// check: -DHEALTHY
// check: -DDEGRADED
// check: -DPOWER
// refute: -DHEALTHY -DWITHOUT_RECORD
// refute: -DHEALTHY -DWITHOUT_SEAL
// refute: -DHEALTHY -DWITHOUT_GATE
// refute: -DHEALTHY -DWITHOUT_BALLOTS
// refute: -DHEALTHY -DWITHOUT_EARLIER_VERDICT
// refute: -DHEALTHY -DWITHOUT_QUORUM_ACCEPTING
// refute: -DHEALTHY -DWITHOUT_REPLAY
// refute: -DHEALTHY -DWITHOUT_STALE_MARK
// refute: -DDEGRADED -DWITHOUT_PREPARE
// refute: -DPOWER -DWITHOUT_QUARANTINE

mtype = { F, G, N, PREPARED, APPLIED, REFUSED, COMMIT, ABORT, UNKNOWN };

// Sets of bricks are bit masks.
#define ALL 7
#define BIT(i) (1 << (i))
#define HAS(s, i) (((s) >> (i)) & 1)
#define QUORUM(s) ((s) == 3 || (s) >= 5)

#ifdef DEGRADED
#define TARGETS 3 // brick 2 is stale in both directories, and only brick 0 has G's data
#else
#define TARGETS ALL
#endif

// The bricks.
mtype x[3] = F, y[3] = G, record[3], proposed[3], verdict[3];
byte stale[2] = ALL - TARGETS; // by directory
byte promised[3], accepted[3];
byte locked = ALL;             // the writer is connected, and holds the locks of both names
byte sealed, forgetful, quarantined;

// The clients as proposers. Client c uses ballot c+1.
byte heard[2], granted[2], acceptors[2], sawApplied[2], sawPrepared[2], sawRefused[2], sawBlank[2], highest[2];
mtype value[2];
bool proposing[2];

// History, for the assertions.
mtype outcome; // what any client or brick has been told about the rename
bool created;

// N1: everybody is told the same outcome, and it never changes.
inline observe(o) {
	assert(outcome == 0 || outcome == o);
	outcome = o
}

inline rename(i) { y[i] = x[i]; x[i] = 0 }

inline markStale(i) {
#ifndef WITHOUT_STALE_MARK
	stale[0] = stale[0] | BIT(i); stale[1] = stale[1] | BIT(i)
#else
	skip
#endif
}

#define COUNT(p) ((record[0] == p) | (record[1] == p) << 1 | (record[2] == p) << 2)

#ifdef WITHOUT_SEAL
#define OPEN(i) HAS(locked & TARGETS, i)
#else
#define OPEN(i) HAS(locked & TARGETS & ~sealed, i)
#endif

#if defined(DEGRADED) && !defined(WITHOUT_PREPARE)
#define MAY_APPLY(i) (record[i] == PREPARED && QUORUM(COUNT(PREPARED) | COUNT(APPLIED)))
#define MAY_PREPARE(i) (record[i] == 0)
#else
#define MAY_APPLY(i) (record[i] == 0 && x[i] == F)
#define MAY_PREPARE(i) false
#endif

inline seal(c, i) {
	sealed = sealed | BIT(i);
	heard[c] = heard[c] | BIT(i);
	if
	:: c + 1 > promised[i] -> promised[i] = c + 1; granted[c] = granted[c] | BIT(i)
	:: else
	fi;
	if
	:: HAS(forgetful, i) -> sawBlank[c] = sawBlank[c] | BIT(i)
#ifndef WITHOUT_RECORD
	:: record[i] == APPLIED -> sawApplied[c] = 1
#endif
	:: record[i] == PREPARED -> sawPrepared[c] = 1
	:: record[i] == REFUSED -> sawRefused[c] = sawRefused[c] | BIT(i)
	:: else
	fi;
#ifndef WITHOUT_EARLIER_VERDICT
	if
	:: verdict[i] != 0 -> highest[c] = 3; value[c] = verdict[i]
	:: verdict[i] == 0 && accepted[i] > highest[c] -> highest[c] = accepted[i]; value[c] = proposed[i]
	:: else
	fi
#endif
}

#define SILENT(c) (ALL & ~heard[c] | sawBlank[c])

// names.Decide.
inline decide(c) {
	if
	:: value[c] != 0
	:: else ->
		if
		:: QUORUM(TARGETS & ~sawRefused[c]) && (sawApplied[c] || sawPrepared[c] && (TARGETS & SILENT(c))) ->
			value[c] = COMMIT
		:: else -> value[c] = (QUORUM(SILENT(c)) -> UNKNOWN : ABORT)
		fi
	fi;
	proposing[c] = true;
	heard[c] = 0; granted[c] = 0; highest[c] = 0;
	sawApplied[c] = 0; sawPrepared[c] = 0; sawRefused[c] = 0; sawBlank[c] = 0
}

// The brick carries out a verdict. A disk that refused the rename refuses the replay too.
inline follow(i, v) {
	verdict[i] = v;
	sealed = sealed | BIT(i);
	promised[i] = 0; accepted[i] = 0; proposed[i] = 0;
	if
	:: v != UNKNOWN -> observe(v)
	:: else
	fi;
	if
	:: v == COMMIT && record[i] == REFUSED || v == ABORT && record[i] == APPLIED -> markStale(i)
#ifndef WITHOUT_REPLAY
	:: v == COMMIT && HAS(TARGETS & ~forgetful, i) && (record[i] == 0 || record[i] == PREPARED) -> rename(i)
#endif
	:: else
	fi;
#ifdef DEGRADED
	assert(v != ABORT || y[0] == G); // N3: an aborted operation has destroyed nothing irreplaceable
#endif
}

#ifdef WITHOUT_BALLOTS
#define ACCEPTS(c, i) (promised[i] != 0)
#else
#define ACCEPTS(c, i) (promised[i] == c + 1)
#endif

#ifdef WITHOUT_QUORUM_ACCEPTING
#define CHOSEN(c) (acceptors[c] != 0)
#else
#define CHOSEN(c) QUORUM(acceptors[c])
#endif

#define UP(i) !HAS(quarantined, i)

#define RECOVERY(c, i) \
	:: d_step { UP(i) && !proposing[c] && !HAS(heard[c], i) -> seal(c, i) } \
	:: d_step { UP(i) && proposing[c] && verdict[i] == 0 && !HAS(acceptors[c], i) && ACCEPTS(c, i) -> \
		accepted[i] = c + 1; proposed[i] = value[c]; acceptors[c] = acceptors[c] | BIT(i) } \
	:: d_step { UP(i) && CHOSEN(c) && verdict[i] == 0 -> follow(i, value[c]) }

#define BRICK(i) \
	:: d_step { OPEN(i) && MAY_PREPARE(i) -> record[i] = PREPARED } \
	:: d_step { OPEN(i) && MAY_APPLY(i) -> rename(i); record[i] = APPLIED } \
	:: d_step { OPEN(i) && MAY_APPLY(i) && record[i] == 0 && REFUSALS -> record[i] = REFUSED } \
	:: d_step { HAS(locked, i) -> locked = locked & ~BIT(i); sealed = sealed | BIT(i) } \
	RECOVERY(0, i) RECOVERY(1, i)

// A failing disk together with a power failure would be two faults in a set of three.
#ifdef POWER
#define REFUSALS false
#else
#define REFUSALS true
#endif

#ifdef WITHOUT_GATE
#define ADMITS(i) (UP(i) && !HAS(locked, i))
#else
#define ADMITS(i) (UP(i) && !HAS(locked, i) && (verdict[i] != 0 || HAS(forgetful, i)))
#endif

// N2: every good copy of either directory shows that one outcome, and the changes that were acknowledged later.
inline read(i) {
	if
	:: !HAS(stale[0], i) && created -> assert(x[i] == N)
	:: !HAS(stale[0], i) && !created -> observe((x[i] == F -> ABORT : COMMIT))
	:: else
	fi;
	if
	:: !HAS(stale[1], i) -> assert(y[i] == F || y[i] == G); observe((y[i] == G -> ABORT : COMMIT))
	:: else
	fi
}

// The second client works with bricks i and j, and blames the third for what it misses.
#define ACCESS(i, j) \
	:: d_step { ADMITS(i) && ADMITS(j) -> read(i); read(j); assert(stale[0] != ALL && stale[1] != ALL) } \
	:: d_step { ADMITS(i) && ADMITS(j) && !created && !HAS(stale[0], i) && !HAS(stale[0], j) -> \
		x[i] = N; x[j] = N; stale[0] = BIT(3 - i - j); created = true }

// Brick 0 stands for any brick. It loses its journal, and is blamed in both directories before it serves again, so it
// does not matter which changes reached its disk.
inline losePower() {
	forgetful = 1; locked = locked & 6; stale[0] = stale[0] | 1; stale[1] = stale[1] | 1;
	x[0] = F; y[0] = G; record[0] = 0; verdict[0] = 0; proposed[0] = 0; promised[0] = 0; accepted[0] = 0;
#ifndef WITHOUT_QUARANTINE
	quarantined = 1
#endif
}

active proctype system() {
end:
	do
	BRICK(0) BRICK(1) BRICK(2)
	ACCESS(0, 1) ACCESS(0, 2) ACCESS(1, 2)
	:: d_step { QUORUM(granted[0]) -> decide(0) }
	:: d_step { QUORUM(granted[1]) -> decide(1) }
	:: d_step { QUORUM(COUNT(APPLIED)) -> observe(COMMIT) } // the writer may acknowledge the rename
#ifdef POWER
	:: d_step { !forgetful -> losePower() }
	:: d_step { quarantined && verdict[1] != 0 && verdict[2] != 0 -> quarantined = 0 } // heal.Confirm
#endif
	od
}
