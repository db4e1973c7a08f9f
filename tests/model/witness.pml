// A set of two with the pool's log as its witness (xlators/brick/witness): a read never returns less than has been
// acknowledged, and the bricks never blame each other.
//
// There is one inode, whose value is the number of the change that set it. Clients connect to bricks and lose them at
// any time, and read or change the inode in one step. A brick's request to the log can be delayed without limit, also
// beyond a restart of the brick.
//
// Left to the simulation are names, leases, interrupted changes and the loss of power.
//
// quick: -DCHANGES=2 -DCLIENTS=1 -DTERMS=3
// check: -DCHANGES=3 -DCLIENTS=2 -DTERMS=5
//
// Each of these removes one rule:
// refute: -DCHANGES=2 -DCLIENTS=2 -DTERMS=5 -DANYBODY_CLAIMS
// refute: -DCHANGES=2 -DCLIENTS=2 -DTERMS=5 -DNO_RECALL
// refute: -DCHANGES=2 -DCLIENTS=2 -DTERMS=5 -DVOUCHES_DESPITE_BLAME
// refute: -DCHANGES=2 -DCLIENTS=2 -DTERMS=5 -DNO_TERM
// refute: -DCHANGES=2 -DCLIENTS=2 -DTERMS=5 -DRIGHT_OUTLIVES_CONNECTION
// refute: -DCHANGES=2 -DCLIENTS=2 -DTERMS=5 -DBELIEVES_OLD_RECORD

#define BOTH 3
#define BIT(i) (1 << (i))
#define HAS(s, i) ((s) >> (i) & 1)

// The pool's log. All sets are bit masks.
byte current = BOTH;
byte term = 1;

// The bricks.
byte value[2];
bool blames[2];  // the other one
bool alone[2];   // it grants the right to use it alone
bool wasAlone[2];
byte holders[2]; // clients
byte vouch[2];   // the term of a request that is on its way to the log, or 0

// The clients.
byte connected[CLIENTS];
byte right[CLIENTS]; // the brick that it may use alone

byte acknowledged;

#define QUORUM(c) (connected[c] == BOTH || (connected[c] & right[c]) != 0)

#ifdef NO_RECALL
#define RECALLED(i) true
#else
#define RECALLED(i) (holders[i] == 0)
#endif

#ifdef VOUCHES_DESPITE_BLAME
#define HEALED(i) true
#else
#define HEALED(i) (!blames[i])
#endif

inline either(i) {
	if
	:: i = 0
	:: i = 1
	fi
}

inline disconnect(c, i) {
	connected[c] = connected[c] & ~BIT(i);
	holders[i] = holders[i] & ~BIT(c);
#ifndef RIGHT_OUTLIVES_CONNECTION
	right[c] = right[c] & ~BIT(i)
#endif
}

inline use(c, i) { // i is a copy that nobody blames, as far as the client can see
	assert(value[i] == acknowledged);
	if
	:: acknowledged < CHANGES ->
		acknowledged++;
		value[i] = acknowledged;
		if
		:: connected[c] == BOTH && !blames[i] -> value[1 - i] = acknowledged
		:: HAS(right[c], i) -> blames[i] = true
		:: else -> acknowledged--; value[i] = acknowledged // it has to be healed first
		fi;
		assert(!blames[0] || !blames[1])
	:: skip
	fi
}

active [CLIENTS] proctype client() {
	byte i;
	do
	:: atomic {
		either(i);
		if
		:: connected[_pid] = connected[_pid] | BIT(i)
		:: disconnect(_pid, i)
#ifdef ANYBODY_CLAIMS
		:: connected[_pid] == BIT(i) && !alone[i] && term < TERMS ->
#else
		:: connected[_pid] == BIT(i) && !alone[i] && term < TERMS && HAS(current, i) ->
#endif
			current = BIT(i); term++; alone[i] = true; wasAlone[i] = true
		:: HAS(connected[_pid], i) && alone[i] -> holders[i] = holders[i] | BIT(_pid); right[_pid] = BIT(i)
		:: HAS(connected[_pid], i) && !alone[i] ->
			right[_pid] = right[_pid] & ~BIT(i); holders[i] = holders[i] & ~BIT(_pid)
		:: QUORUM(_pid) && HAS(connected[_pid], i) && !(connected[_pid] == BOTH && blames[1 - i]) -> use(_pid, i)
		fi;
		i = 0
	}
	od
}

active proctype servers() {
	byte i, c;
	do
	:: atomic {
		either(i);
		if
		:: blames[i] -> value[1 - i] = value[i]; blames[i] = false // the healer
		:: alone[i] = false // the recall
		:: !alone[i] && current != BOTH && RECALLED(i) && HEALED(i) -> vouch[i] = term
		:: vouch[i] != 0 && term < TERMS -> // the request arrives
			if
#ifdef NO_TERM
			:: false
#else
			:: vouch[i] != term
#endif
			:: else -> current = current | BIT(1 - i); term++
			fi;
			vouch[i] = 0
		:: // a restart
			alone[i] = false;
#ifdef BELIEVES_OLD_RECORD
			alone[i] = wasAlone[i];
#endif
			for (c : 0 .. CLIENTS - 1) { disconnect(c, i) }
		fi;
		i = 0; c = 0
	}
	od
}
