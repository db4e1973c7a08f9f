// The namespace journal of a replica set: docs/design/replication.md, cluster/names and xlators/brick/journal.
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
// With DEGRADED the rename deletes the only good copy of G, so it is prepared first, and is final (fop.Stamp). With
// FAILING, brick 0 may crash or get a disk error in the middle of it. With DISPERSED the set is 2+1. Decide's rule for
// dispersed sets has no counter-example here, because with three bricks it applies only to operations that are final.
//
// A disk that has refused the rename refuses its replay too. The refusals that follow from the names are left out,
// since all good copies give them. With SEALED, F is sealed under WORM, which brick 0 has missed.
//
// At any time the writer may ask two bricks for the outcome (docs/design/lost-replies.md). Its other attempts are not modelled:
// each has an epoch of its own, and follows the answer that the one before was not done.
//
// quick: -DDEGRADED -DFAILING -DONE_RECOVERY
// check: -DHEALTHY
// check: -DHEALTHY -DFAILING
// check: -DDEGRADED -DFAILING
// check: -DDEGRADED -DDISPERSED
// check: -DDEGRADED
// check: -DPOWER
// check: -DDEGRADED -DSEALED
// refute: -DHEALTHY -DWITHOUT_RECORD
// refute: -DHEALTHY -DWITHOUT_FENCE
// refute: -DHEALTHY -DWITHOUT_GATE
// refute: -DHEALTHY -DWITHOUT_BALLOTS
// refute: -DHEALTHY -DWITHOUT_EARLIER_VERDICT
// refute: -DHEALTHY -DWITHOUT_QUORUM_ACCEPTING
// refute: -DHEALTHY -DWITHOUT_REPLAY
// refute: -DHEALTHY -DWITHOUT_STALE_MARK
// refute: -DDEGRADED -DWITHOUT_PREPARE
// refute: -DDEGRADED -DWITHOUT_FINAL
// refute: -DDEGRADED -DFAILING -DWITHOUT_DOUBT
// refute: -DDEGRADED -DWITHOUT_MARK_AFTER_REFUSAL
// refute: -DDEGRADED -DSEALED -DWITHOUT_VETTING
// refute: -DPOWER -DWITHOUT_QUARANTINE
// refute: -DHEALTHY -DWITHOUT_FINAL_OUTCOME
// refute: -DHEALTHY -DWITHOUT_VERDICT_IN_HISTORY
// refute: -DDEGRADED -DWITHOUT_QUORUM_DENYING

mtype = { F, G, N };
mtype = { PREPARED, STARTED, APPLIED, REFUSED, OVERRULED, APPARENT }; // fop.Progress
// Verdicts. TENTATIVE commits an operation that no brick is known to have applied.
mtype = { COMMIT, TENTATIVE, ABORT, UNKNOWN };

#ifndef DISPERSED
#define DISPERSED 0
#endif
#ifndef ONE_RECOVERY
#define ONE_RECOVERY 0 // 1: only the first client recovers
#endif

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
byte refusing;                 // these have refused the rename
byte consenting;               // these have vetted it. Their records have no targets, so they decide nothing
byte fenced, forgetful, quarantined;

// The clients as proposers. Client c uses ballot c+1.
byte heard[2], granted[2], acceptors[2], highest[2];
byte sawApplied[2], sawPrepared[2], sawDoubtful[2], sawRefused[2], sawBlank[2];
mtype value[2];
bool proposing[2];

// History, for the assertions.
mtype outcome; // what any client or brick has been told about the rename
bool created;

// N1: everybody is told the same outcome, and it never changes.
inline observe(o) {
	assert(outcome == 0 || outcome == o);
#ifdef SEALED
	assert(o != COMMIT); // a sealed file gets no new name
#endif
	outcome = o
}

inline rename(i) { y[i] = x[i]; x[i] = 0 }

inline overrule(i) {
	record[i] = OVERRULED;
#ifndef WITHOUT_STALE_MARK
	stale[0] = stale[0] | BIT(i); stale[1] = stale[1] | BIT(i)
#else
	skip
#endif
}

#define COUNT(p) ((record[0] == p) | (record[1] == p) << 1 | (record[2] == p) << 2)

// The bricks whose own copy of F allows the rename.
#ifdef SEALED
#define ALLOWING 1
#else
#define ALLOWING ALL
#endif

// names.Writer.sendRounds.
#if defined(SEALED) && !defined(WITHOUT_VETTING)
#define MAY_VET(i) HAS(locked & TARGETS & ALLOWING & ~fenced, i)
#define VETTED QUORUM(consenting)
#else
#define MAY_VET(i) false
#define VETTED true
#endif

#ifdef WITHOUT_FENCE
#define OPEN(i) (VETTED && HAS(locked & TARGETS & ALLOWING, i))
#else
#define OPEN(i) (VETTED && HAS(locked & TARGETS & ALLOWING & ~fenced, i))
#endif

#if defined(DEGRADED) && !defined(WITHOUT_PREPARE)
#define MAY_APPLY(i) (record[i] == PREPARED && !HAS(refusing, i) && QUORUM(ALL & ~COUNT(0)))
#define MAY_PREPARE(i) (record[i] == 0)
#else
#define MAY_APPLY(i) (record[i] == 0 && x[i] == F)
#define MAY_PREPARE(i) false
#endif

// A brick that refuses a final operation keeps it prepared.
inline refuse(i) {
	refusing = refusing | BIT(i);
#ifdef WITHOUT_FINAL
	record[i] = REFUSED
#else
	record[i] = (record[i] == PREPARED -> PREPARED : REFUSED)
#endif
}

inline fence(c, i) {
	fenced = fenced | BIT(i);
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
#ifndef WITHOUT_DOUBT
	:: record[i] == STARTED || record[i] == APPARENT -> sawDoubtful[c] = 1
#endif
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
#define IRREVERSIBLE(c) (DISPERSED && sawApplied[c] && !QUORUM(sawRefused[c]))
#define POSSIBLE(c) (QUORUM(TARGETS & ~sawRefused[c]) || IRREVERSIBLE(c))
#define IN_DOUBT(c) ((TARGETS & SILENT(c)) && (sawPrepared[c] || sawDoubtful[c]) || sawDoubtful[c] && !sawRefused[c])

// names.Decide. TestModelDecidesAsTheCode compares the two.
inline decide(c) {
	if
	:: value[c] != 0
	:: else ->
		if
		:: POSSIBLE(c) && sawApplied[c] -> value[c] = COMMIT
		:: POSSIBLE(c) && !sawApplied[c] && IN_DOUBT(c) -> value[c] = TENTATIVE
		:: else -> value[c] = (QUORUM(SILENT(c)) -> UNKNOWN : ABORT)
		fi
	fi;
	proposing[c] = true;
	heard[c] = 0; granted[c] = 0; highest[c] = 0;
	sawApplied[c] = 0; sawPrepared[c] = 0; sawDoubtful[c] = 0; sawRefused[c] = 0; sawBlank[c] = 0
}

#define IN_EFFECT(i) (record[i] == APPLIED || record[i] == APPARENT)

// The brick carries out a verdict, as in xlators/brick/journal/follow.go.
inline follow(i, v) {
	verdict[i] = v;
	fenced = fenced | BIT(i);
	promised[i] = 0; accepted[i] = 0; proposed[i] = 0;
	if
	:: v != UNKNOWN -> observe((v == ABORT -> ABORT : COMMIT))
	:: else
	fi;
	if
	:: v == ABORT && (IN_EFFECT(i) || record[i] == STARTED) -> overrule(i)
	:: (v == COMMIT || v == TENTATIVE) && HAS(TARGETS & ~forgetful, i) && !IN_EFFECT(i) ->
		if
		:: record[i] == STARTED || HAS(refusing, i) && v == COMMIT -> overrule(i)
#ifdef WITHOUT_MARK_AFTER_REFUSAL
		:: record[i] != STARTED && HAS(refusing, i) && v == TENTATIVE -> record[i] = REFUSED
#else
		:: record[i] != STARTED && HAS(refusing, i) && v == TENTATIVE -> overrule(i)
#endif
		:: else ->
#ifndef WITHOUT_REPLAY
			rename(i);
#endif
			record[i] = APPLIED
		fi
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
	:: d_step { UP(i) && !(c && ONE_RECOVERY) && !proposing[c] && !HAS(heard[c], i) -> fence(c, i) } \
	:: d_step { UP(i) && proposing[c] && verdict[i] == 0 && !HAS(acceptors[c], i) && ACCEPTS(c, i) -> \
		accepted[i] = c + 1; proposed[i] = value[c]; acceptors[c] = acceptors[c] | BIT(i) } \
	:: d_step { UP(i) && CHOSEN(c) && verdict[i] == 0 -> follow(i, value[c]) }

#define BRICK(i) \
	:: d_step { MAY_VET(i) -> consenting = consenting | BIT(i) } \
	:: d_step { OPEN(i) && MAY_PREPARE(i) -> record[i] = PREPARED } \
	:: d_step { OPEN(i) && MAY_APPLY(i) -> rename(i); record[i] = APPLIED } \
	:: d_step { OPEN(i) && MAY_APPLY(i) && REFUSALS -> refuse(i) } \
	:: d_step { HAS(locked, i) -> locked = locked & ~BIT(i); fenced = fenced | BIT(i) } \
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

// A good copy remains, unless no target could follow the verdict. The healer then merges those (mergeVoters).
#define HEALABLE (stale[0] != ALL && stale[1] != ALL || COUNT(OVERRULED) == TARGETS)

// The second client works with bricks i and j, and blames the third for what it misses.
#define ACCESS(i, j) \
	:: d_step { ADMITS(i) && ADMITS(j) -> read(i); read(j); assert(HEALABLE) } \
	:: d_step { ADMITS(i) && ADMITS(j) && !created && !HAS(stale[0], i) && !HAS(stale[0], j) -> \
		x[i] = N; x[j] = N; stale[0] = BIT(3 - i - j); created = true }

// What a brick's history says: xlators/brick/journal/outcomes.go. One that has lost its journal denies nothing.
#ifdef WITHOUT_VERDICT_IN_HISTORY
#define SAYS_DONE(i) (IN_EFFECT(i) || record[i] == OVERRULED)
#else
#define SAYS_DONE(i) (verdict[i] == COMMIT || verdict[i] == TENTATIVE && IN_EFFECT(i))
#endif
#define UNRECORDED(i) ((verdict[i] == TENTATIVE || verdict[i] == UNKNOWN) && record[i] != 0 && record[i] != REFUSED)
#define DENIES(i) (!SAYS_DONE(i) && !UNRECORDED(i) && !HAS(forgetful, i))

#ifdef WITHOUT_FINAL_OUTCOME
#define ANSWERS(i) (UP(i) && !HAS(locked, i))
#else
#define ANSWERS(i) ADMITS(i)
#endif

// names.Recovery.Outcome. By N1, the writer learns the outcome that everybody else sees.
#define ASK(i, j) \
	:: d_step { ANSWERS(i) && SAYS_DONE(i) -> observe(COMMIT) } \
	:: d_step { ANSWERS(i) && DENIES(i) && CONFIRMS(j) -> observe(ABORT) }

#ifdef WITHOUT_QUORUM_DENYING
#define CONFIRMS(j) true
#else
#define CONFIRMS(j) (ANSWERS(j) && DENIES(j))
#endif

// Brick 0 stands for any brick. It loses its journal, and is blamed in both directories before it serves again, so it
// does not matter which changes reached its disk.
inline losePower() {
	forgetful = 1; locked = locked & 6; stale[0] = stale[0] | 1; stale[1] = stale[1] | 1;
	x[0] = F; y[0] = G; record[0] = 0; verdict[0] = 0; proposed[0] = 0; promised[0] = 0; accepted[0] = 0;
#ifndef WITHOUT_QUARANTINE
	quarantined = 1
#endif
}

#ifdef DECISIONS
// Instead of a search, print the decision for every combination of reports: three reports and a verdict on each line.
#define REPORTS 11

inline report(i, k) {
	record[i] = 0; accepted[i] = 0;
	if
	:: k == 0 -> printf("silent")
	:: k == 1 -> printf("forgetful"); forgetful = forgetful | BIT(i)
	:: k == 2 -> printf("none")
	:: k == 3 -> printf("abort@1"); accepted[i] = 1; proposed[i] = ABORT
	:: k == 4 -> printf("commit@2"); accepted[i] = 2; proposed[i] = COMMIT
	:: else -> record[i] = APPARENT + k - 5; printm(record[i]) // Spin numbers a list from its end
	fi;
	printf(" ");
	if
	:: k != 0 -> fence(0, i)
	:: else
	fi
}

init {
	short n;
	for (n : 0 .. REPORTS * REPORTS * REPORTS - 1) {
		forgetful = 0; value[0] = 0;
		report(0, n % REPORTS); report(1, n / REPORTS % REPORTS); report(2, n / REPORTS / REPORTS);
		decide(0);
		printf("-> %e\n", value[0])
	}
}
#else
active proctype system() {
end:
	do
	BRICK(0) BRICK(1) BRICK(2)
	ACCESS(0, 1) ACCESS(0, 2) ACCESS(1, 2)
	ASK(0, 1) ASK(1, 2) ASK(2, 0)
	:: d_step { QUORUM(granted[0]) -> decide(0) }
	:: d_step { QUORUM(granted[1]) -> decide(1) }
	:: d_step { QUORUM(COUNT(APPLIED)) -> observe(COMMIT) } // the writer may acknowledge the rename
#ifdef FAILING
	:: d_step { OPEN(0) && MAY_APPLY(0) -> record[0] = STARTED }
	:: d_step { OPEN(0) && MAY_APPLY(0) -> rename(0); record[0] = STARTED }
	// The brick looks at its disk, if that answers.
	:: d_step { record[0] == STARTED && HAS(fenced, 0) && verdict[0] == 0 ->
		record[0] = (x[0] == F -> PREPARED : APPARENT) }
#endif
#ifdef POWER
	:: d_step { !forgetful -> losePower() }
	:: d_step { quarantined && verdict[1] != 0 && verdict[2] != 0 -> quarantined = 0 } // heal.Confirm
#endif
	od
}
#endif
