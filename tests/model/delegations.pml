// Delegations from a quorum (docs/design/replication.md; cluster/members/clean.go, cluster/lease/delegation.go): a client that
// reads from one sound brick, or from its cache, sees every change that another client has acknowledged or buffered.
//
// A set has three bricks and one inode, whose value is a version. The writer takes its lease on any quorum, and the
// reader polls any quorum, so the two need not agree on which bricks are online. A brick answers a request and makes
// its callbacks in one step, which stands for waiting until they are acknowledged or the reader's watch has expired.
// The healer heals a brick whenever the lease is free.
//
// Left to the simulation are crashes, a writer that loses a brick under its lease, and a reader that renews its watch
// or resumes after a pause without ending its term (fop.PendingReply.Breaks).
//
// quick: -DCHANGES=1
// check: -DCHANGES=2
//
// Each of these removes one rule:
// refute: -DCHANGES=2 -DSOUND_WITHOUT_QUORUM
// refute: -DCHANGES=2 -DNO_SECOND_POLL
// refute: -DCHANGES=2 -DSTALE_BRICK_GRANTS
// refute: -DCHANGES=2 -DBUFFERS_BEFORE_BLAME

#define N 3
#define ALL 7
#define HAS(s, i) ((s) >> (i) & 1)
#define QUORUM(s) ((s) == 3 || (s) >= 5)

// The bricks. All sets of bricks are bit masks.
byte version[N];
byte blames[N];  // whom the brick blames
byte watch[N];   // of whose blame it tells the reader
byte barred;     // these grant no read delegation
byte readGranted, writeGranted;
byte locked;     // by the writer, which keeps read delegations from being granted there

byte acknowledged; // the latest version that the writer's program has been told is written
bool buffered;     // the bricks lack it

// The reader.
byte watched = ALL, sound;
bool interrupted; // it has had reason to end the term since its poll began
bool cached;
byte cache;

inline endClean() { sound = 0; cached = false; cache = 0; interrupted = true }

inline anyQuorum(s) {
	if
	:: s = 3
	:: s = 5
	:: s = 6
	:: s = 7
	fi
}

// blameOthers has brick i blame those that take no part in the lease.
inline blameOthers(i) {
	blames[i] = blames[i] | ALL & ~locked;
	if
	:: watch[i] & ~locked -> endClean()
	:: else
	fi
}

active proctype writer() {
	byte members, good, i;
	do
	:: acknowledged < CHANGES ->
		anyQuorum(members);
		good = members;
		for (i : 0 .. N - 1) { // the lock, with its dirty mark and a write delegation
			atomic {
				if
				:: HAS(members, i) ->
					locked = locked | 1 << i;
					writeGranted = writeGranted | 1 << i;
					good = good & ~blames[i];
					cached = cached && !HAS(readGranted, i);
					cache = cache * cached;
					readGranted = readGranted & ~(1 << i)
				:: else
				fi
			}
		}
		if
		:: QUORUM(good) ->
#ifdef BUFFERS_BEFORE_BLAME
			atomic { if :: writeGranted == members -> acknowledged++; buffered = true :: skip fi };
#endif
			for (i : 0 .. N - 1) {
				atomic { if :: HAS(members, i) -> blameOthers(i) :: else fi }
			}
			atomic { if :: writeGranted == members && !buffered -> acknowledged++; buffered = true :: skip fi };
			for (i : 0 .. N - 1) {
				atomic { if :: HAS(good, i) -> version[i] = acknowledged + !buffered :: else fi }
			}
			atomic { acknowledged = acknowledged + !buffered; buffered = false }
		:: else
		fi;
		atomic { locked = 0; writeGranted = 0; members = 0; good = 0 }
	od
}

active proctype healer() {
	byte i, k;
	do
	:: atomic { locked == 0 ->
		select (i : 0 .. 2);
		version[i] = acknowledged;
		for (k : 0 .. N - 1) {
			blames[k] = blames[k] & ~(1 << i)
		}
		i = 0
	}
	od
}

// ask has the reader get the inode from brick i, which first recalls the write delegation.
inline ask(i) {
	writeGranted = writeGranted & ~(1 << i);
	cache = version[i];
	assert(cache >= acknowledged);
#ifdef STALE_BRICK_GRANTS
	cached = !HAS(locked, i);
#else
	cached = !HAS(locked | barred, i);
#endif
	cache = cache * cached;
	readGranted = readGranted | cached << i
}

active proctype reader() {
	byte up, unblamed, i;
	do
	:: atomic { // a poll after a change of view, or after an earlier belief has ended
#ifdef SOUND_WITHOUT_QUORUM
		select (up : 1 .. 7);
#else
		anyQuorum(up);
#endif
		endClean();
		interrupted = false;
		unblamed = up;
		for (i : 0 .. N - 1) {
			watch[i] = 0
		}
	}
		for (i : 0 .. N - 1) {
			atomic {
				if
				:: HAS(up, i) ->
					watch[i] = watched;
					barred = barred & ~(1 << i) | !HAS(watched, i) << i;
					unblamed = unblamed & ~blames[i]
				:: else
				fi
			}
		}
		atomic {
			if
#ifndef SOUND_WITHOUT_QUORUM
			:: !QUORUM(unblamed)
#ifndef NO_SECOND_POLL
			:: QUORUM(unblamed) && unblamed != watched -> watched = unblamed
#endif
#else
			:: unblamed != watched -> watched = unblamed
#endif
			:: else -> watched = unblamed; sound = (interrupted -> 0 : unblamed)
			fi;
			unblamed = 0
		}
	:: atomic { cached -> assert(cache >= acknowledged) }
	:: atomic { HAS(sound, 0) && !(HAS(writeGranted, 0) && buffered) -> ask(0) }
	:: atomic { HAS(sound, 1) && !(HAS(writeGranted, 1) && buffered) -> ask(1) }
	:: atomic { HAS(sound, 2) && !(HAS(writeGranted, 2) && buffered) -> ask(2) }
	// A brick that is blamed for another inode may have a good copy of this one, as a survey would find.
	:: atomic { sound == 3 && HAS(up, 2) && version[2] == acknowledged && locked == 0 -> ask(2) }
	od
}
