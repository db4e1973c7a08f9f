// A file rename across replica sets (dht/intent, docs/design/distribution.md).
//
// One client renames SOURCE from the old name to the new one, which may belong to VICTIM. A second client looks up,
// unlinks or creates names, and recovers the rename if it finds it interrupted. Either client can crash before any
// step, the first can lose its locks on one set and go on, and all machines can lose power. A third client then
// checks the result. Each set is one atomic server whose disk lags behind its memory.
//
// The new name hashes to set 0. The old name and the data are on set D, and the victim is on set R.
//
// quick: -DD=1 -DR=0 -DFREE
// check: -DD=1 -DR=0
// check: -DD=0 -DR=1
// check: -DD=1 -DR=2
// refute: -DD=1 -DR=0 -DFREE -DWITHOUT_FENCING
// refute: -DD=1 -DR=0 -DWITHOUT_FENCING
// refute: -DD=1 -DR=0 -DWITHOUT_PARKING
// refute: -DD=1 -DR=0 -DWITHOUT_EXCHANGE
// refute: -DD=0 -DR=1 -DWITHOUT_OPERATION_ID
// refute: -DD=1 -DR=0 -DFREE -DWITHOUT_SYNC=AFTER_INTENT
// refute: -DD=0 -DR=1 -DWITHOUT_SYNC=AFTER_PARKING
// refute: -DD=1 -DR=0 -DWITHOUT_SYNC=AFTER_COMMIT
// refute: -DD=1 -DR=2 -DWITHOUT_SYNC=AFTER_DELETION

#define AFTER_INTENT 1
#define AFTER_PARKING 2
#define AFTER_COMMIT 3
#define AFTER_DELETION 4
#define ALWAYS 5
#ifndef WITHOUT_SYNC
#define WITHOUT_SYNC 0
#endif

// What a directory entry can hold.
#define NONE 0
#define LINKTO 1
#define INTENT 2
#define SOURCE 3
#define VICTIM 4
#define OTHER 5

typedef Set { byte oldName, newName, parked }
Set mem[3], disk[3];

#define NOWHERE 3
#define hasFile(s) (mem[s].newName >= SOURCE)
#define holder (hasFile(0) -> 0 : (hasFile(1) -> 1 : (hasFile(2) -> 2 : NOWHERE)))

// The client that holds the new name's lock (set 0) or its fence (other sets), or 0.
byte lock[3];
// What the new name would be on a local filesystem.
byte expected;
// The files that a client has unlinked, as bits.
byte unlinked;
bool oldUnlinked, blackout;

inline copy(to, from) { to.oldName = from.oldName; to.newName = from.newName; to.parked = from.parked }

// A step on set s, which refuses it if the client has lost its lock there. The client may crash instead. The set
// may write its state to disk at any time.
#define STEP(s, action) atomic { if :: goto stop :: !blackout && lock[s] == me -> action; \
	if :: copy(disk[s], mem[s]) :: skip fi fi }
#define SYNC(s, why) STEP(s, if :: WITHOUT_SYNC != why -> copy(disk[s], mem[s]) :: else fi)
#define LOCK(s) atomic { if :: goto stop :: !blackout && (lock[s] == 0 || lock[s] == me) -> lock[s] = me fi }
#define release(s) lock[s] = (lock[s] == me -> 0 : lock[s])

#ifdef WITHOUT_FENCING
// The lock is granted to everybody, so it keeps nobody out.
#undef STEP
#define STEP(s, action) atomic { if :: goto stop :: !blackout && (s != 0 || lock[0] == me) -> action fi }
#define FENCE(s) skip
#else
#define FENCE(s) LOCK(s)
#endif

// The procedure that ends a rename, for its own client and for any other. at is the set where a file has the name.
inline settle() {
#ifdef WITHOUT_OPERATION_ID
	intent = true; // any linkto file claims the parked file
#endif
	if
	:: at == NOWHERE && intent && mem[R].parked >= SOURCE ->
		STEP(R, mem[R].newName = mem[R].parked; mem[R].parked = NONE);
		at = R
	:: else
	fi;
	if
	:: at == NOWHERE ->
		SYNC(1, ALWAYS); SYNC(2, ALWAYS);
		STEP(0, mem[0].newName = NONE)
	:: at != NOWHERE && intent ->
		SYNC(at, AFTER_COMMIT);
		STEP(R, mem[R].parked = NONE);
		if
		:: at != 0 -> SYNC(R, AFTER_DELETION); STEP(0, mem[0].newName = LINKTO)
		:: else
		fi
	:: else
	fi
}

// A lookup of the new name. It leaves the name locked.
inline lookup() {
	LOCK(0);
	if
	:: mem[0].newName == INTENT || mem[0].newName == LINKTO && holder == NOWHERE ->
		FENCE(1); FENCE(2);
		atomic { at = holder; intent = mem[0].newName == INTENT }
		settle()
	:: else
	fi;
	atomic { at = holder; found = (mem[0].newName == NONE || at == NOWHERE -> NONE : mem[at].newName) }
}

inline unlink(entry) { unlinked = unlinked | 1 << entry; entry = NONE }

proctype renamer() {
	byte me = 1, at;
	bool intent;
	LOCK(0);
	FENCE(D); FENCE(R);
#ifdef FREE
	STEP(0, if :: mem[0].newName == NONE -> mem[0].newName = LINKTO :: else -> goto stop fi);
	SYNC(0, AFTER_INTENT);
#else
	STEP(R, if :: mem[R].newName == VICTIM :: else -> goto stop fi);
	intent = true;
#if R != 0
	STEP(0, mem[0].newName = INTENT);
	SYNC(0, AFTER_INTENT);
	STEP(R, mem[R].parked = mem[R].newName; mem[R].newName = NONE);
#elif defined(WITHOUT_PARKING)
	STEP(0, mem[0].newName = INTENT);
#elif defined(WITHOUT_EXCHANGE)
	STEP(0, mem[0].parked = mem[0].newName);
	STEP(0, mem[0].newName = INTENT);
#else
	STEP(0, if :: hasFile(0) -> mem[0].parked = mem[0].newName; mem[0].newName = INTENT :: else -> goto stop fi);
#endif
	SYNC(R, AFTER_PARKING);
#endif
	// The commit. It fails if the old name has been unlinked.
	STEP(D, if
		:: mem[D].oldName == SOURCE -> mem[D].oldName = NONE; mem[D].newName = SOURCE; expected = SOURCE; at = D
		:: else -> at = NOWHERE
		fi);
	settle();
stop:
	atomic { release(0); release(1); release(2) }
}

proctype second() {
	byte me = 2, at, found, n;
	bool intent;
	do
	:: n == 2 -> break
	:: n < 2 ->
		if
		// Operations that need only the hashed set take no lock.
		:: atomic { !blackout && hasFile(0) -> unlink(mem[0].newName); expected = NONE }
		:: atomic { !blackout && mem[0].newName == NONE -> mem[0].newName = OTHER; expected = OTHER }
		:: atomic { !blackout && mem[D].oldName == SOURCE -> unlink(mem[D].oldName); oldUnlinked = true }
		:: lookup();
			assert(blackout || found == expected);
			if
			:: found == NONE -> STEP(0, mem[0].newName = LINKTO) // the first step of a link that gets no further
			:: found != NONE && at != 0 ->
				FENCE(at);
				STEP(at, unlink(mem[at].newName); expected = NONE);
				SYNC(at, ALWAYS);
				STEP(0, mem[0].newName = NONE)
			:: skip
			fi
		fi;
stop:
		atomic { release(0); release(1); release(2); at = 0; found = 0; intent = false; n++ }
	od
}

init {
	byte me = 3, at, found;
	bool intent, lostPower;
	atomic {
		mem[D].oldName = SOURCE;
#ifndef FREE
		mem[0].newName = LINKTO; mem[R].newName = VICTIM; expected = VICTIM;
#endif
		copy(disk[0], mem[0]); copy(disk[1], mem[1]); copy(disk[2], mem[2]);
		run renamer(); run second()
	}
	// The renamer loses one connection, and does not notice.
	atomic { if :: lock[0] == 1 -> lock[0] = 0 :: lock[1] == 1 -> lock[1] = 0 :: lock[2] == 1 -> lock[2] = 0 :: skip fi }
	if :: blackout = true :: skip fi;
	_nr_pr == 1;
	atomic {
		if
		:: blackout -> copy(mem[0], disk[0]); copy(mem[1], disk[1]); copy(mem[2], disk[2]); lostPower = true
		:: else
		fi;
		blackout = false
	}

	// At most one file has the name, and the hashed set leads to it.
	assert(hasFile(0) + hasFile(1) + hasFile(2) <= 1);
	assert(holder == NOWHERE || mem[0].newName != NONE);
	lookup();
	assert(lostPower || found == expected);
	// A power loss may undo recent operations, but only as a whole.
	assert(unlinked & 1 << SOURCE || (mem[D].oldName == SOURCE) != (found == SOURCE));
#ifndef FREE
	assert(unlinked & 1 << VICTIM || mem[D].oldName != SOURCE || found == VICTIM);
	assert(found != VICTIM || mem[D].oldName == SOURCE || oldUnlinked);
#endif
stop:
	skip
}
