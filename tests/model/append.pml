// Receipts of appends (docs/design/lost-replies.md). Two clients each append one record to a file with two data bricks, whose
// arbiter never fails and holds the lease and the blame. A client that gets no reply asks for the outcome, and appends
// again if it is "not done". A brick may miss an append, or be killed between the receipt and the data. A request may
// be applied after its client has given up. A heal may go in either direction, and may stop after any step. Another
// program may extend the file, and a brick may drop a receipt.
//
// No good copy has a record twice, or lacks one that was acknowledged.
// Power failures are left out: they lose acknowledged data too, which rollback reports cover.
//
// quick: -DFAULTS=2
// check: -DFAULTS=4
// refute: -DFAULTS=2 -DDATA_FIRST
// refute: -DFAULTS=2 -DNO_SETTLING
// refute: -DFAULTS=2 -DASK_WITHOUT_LEASE
// refute: -DFAULTS=2 -DASK_UNDECIDED
// refute: -DFAULTS=2 -DRECEIPTS_NOT_HEALED
// refute: -DFAULTS=2 -DNO_RECEIPTS_DURING_HEAL
// refute: -DFAULTS=2 -DNO_DOUBT
// refute: -DFAULTS=2 -DNO_HORIZON

// A receipt is the size at which the file has the record, or one of these.
#define NONE 0
#define MISSING 100
#define DOUBT 101

typedef Copy {
	byte size;
	byte has[2];     // by client: how often the data has its record
	byte receipt[2]; // by client
	bool dropped;    // the horizon
	bool blamed
}
Copy copy[2];
bool leased, dirty;
bool sent[2], replied[2], acknowledged[2]; // by client
byte faults;

#define mayFail (faults < FAULTS)
#define covered(b, c) (copy[b].receipt[c] != NONE && copy[b].receipt[c] <= copy[b].size)
#define beyond(b, c, size) (copy[b].receipt[c] > size && copy[b].receipt[c] < MISSING)
#define right(b, c) (copy[b].blamed || copy[b].has[c] <= 1 && copy[b].has[c] >= acknowledged[c])

inline grow(b) {
#ifndef NO_SETTLING
	copy[b].receipt[0] = (beyond(b, 0, copy[b].size) -> MISSING : copy[b].receipt[0]);
	copy[b].receipt[1] = (beyond(b, 1, copy[b].size) -> MISSING : copy[b].receipt[1]);
#endif
	copy[b].size++
}

inline appendOn(b) {
	if
	:: grow(b); copy[b].receipt[me] = copy[b].size; copy[b].has[me]++; did[b] = !copy[b].blamed
	:: mayFail -> faults++
	:: mayFail -> faults++;
#ifdef DATA_FIRST
		grow(b); copy[b].has[me]++
#else
		copy[b].receipt[me] = copy[b].size + 1
#endif
	fi
}

// The bricks release the lease of a lost connection only when its requests have ended.
active [2] proctype request() {
	byte me = _pid;
	bool did[2];
	do
	:: atomic { sent[me] ->
		appendOn(0); appendOn(1);
		if
		:: did[0] || did[1] -> copy[0].blamed = !did[0]; copy[1].blamed = !did[1]; replied[me] = true
		:: dirty = true
		fi;
		did[0] = false; did[1] = false; sent[me] = false; leased = false }
	od
}

active [2] proctype client() {
	byte me = _pid - 2;
	bit b;
again:
	atomic { !leased -> leased = true; sent[me] = true; replied[me] = false }
	if
	:: replied[me]
	:: atomic {
#if defined(ASK_WITHOUT_LEASE)
		!dirty ->
#elif defined(ASK_UNDECIDED)
		!leased ->
#else
		!leased && !dirty ->
#endif
		if :: !copy[0].blamed -> b = 0 :: !copy[1].blamed -> b = 1 fi;
		if
		:: copy[b].receipt[me] == DOUBT -> goto unknown
#ifndef NO_HORIZON
		:: copy[b].receipt[me] == NONE && copy[b].dropped -> goto unknown
#endif
		:: covered(b, me)
		:: else -> goto again
		fi }
	fi;
	acknowledged[me] = true;
unknown:
	skip
}

// This is receipt.DuringHeal.
inline duringHeal(c) {
#if defined(NO_DOUBT)
	copy[to].receipt[c] = copy[from].receipt[c]
#elif defined(NO_RECEIPTS_DURING_HEAL)
	skip
#else
	copy[to].receipt[c] = (copy[to].receipt[c] == copy[from].receipt[c] || copy[to].receipt[c] == NONE &&
		!copy[to].dropped && beyond(from, c, copy[to].size) -> copy[from].receipt[c] : DOUBT)
#endif
}

inline mayStop() { if :: mayFail -> faults++; goto stop :: skip fi }

active proctype healer() {
	bit from, to;
	do
	:: atomic { !leased && (dirty || copy[0].blamed || copy[1].blamed) ->
		if :: !copy[0].blamed -> from = 0 :: !copy[1].blamed -> from = 1 fi;
		to = 1 - from;
		if
		:: copy[to].blamed = true // it is offline
		:: duringHeal(0); duringHeal(1); copy[to].dropped = copy[to].dropped || copy[from].dropped;
			mayStop();
			copy[to].size = copy[from].size; copy[to].has[0] = copy[from].has[0]; copy[to].has[1] = copy[from].has[1];
			mayStop();
			copy[to].receipt[0] = copy[from].receipt[0]; copy[to].receipt[1] = copy[from].receipt[1];
#ifdef RECEIPTS_NOT_HEALED
			copy[to].receipt[0] = NONE;
#endif
			copy[to].blamed = false
		fi;
		dirty = false;
stop:
		from = 0; to = 0 }
	od
}

active proctype others() {
	do
	:: atomic { !leased && mayFail -> faults++; grow(0); grow(1) }
	:: atomic { !leased && mayFail -> faults++; copy[0].receipt[0] = NONE; copy[0].dropped = true }
	:: assert(right(0, 0) && right(0, 1) && right(1, 0) && right(1, 1))
	od
}
