// Sole directories (dht/directory/sole.go): a directory that is distributed while other clients rename it, remove it or
// work in it keeps one place, and hides no name.
//
// Set 0 has the sole directories P and Q in the root, and D in P. Set 1 has the root, and a file. Each client does one
// operation, and may die before any step, which releases its locks. A client that dies while it ends a mark leaves
// replicas that disagree. A power loss on set 0 brings back the marks whose end was not synced. Locks that are lost with
// a connection, and the records of renames, are left to rename.pml and the simulation.
//
// quick: -DCLIENTS=2
// check: -DCLIENTS=3
//
// Each of these removes one rule:
// refute: -DCLIENTS=2 -DSKIPS_SYNC
// refute: -DCLIENTS=2 -DBELIEVES_ENDED_MARK
// refute: -DCLIENTS=2 -DPARENT_LAST
// refute: -DCLIENTS=2 -DDISTRIBUTES_WITHOUT_LOCK
// refute: -DCLIENTS=2 -DMOVES_INTO_SOLE
// refute: -DCLIENTS=2 -DBRICK_IGNORES_MARK

mtype = { SOLE, DISPUTED, UNSYNCED, ENDED };

#define P 0
#define Q 1
#define D 2
#define NOWHERE 3

mtype mark[3] = SOLE;
bool copied[2];          // set 1 has P, and Q
byte on0 = P;            // where D is on set 0
byte on1 = NOWHERE;      // and on set 1
bool moving;             // a rename of D is committed on set 0, and its record lets set 1 follow
bool linkto, data;       // the file's name in D, on set 0 and on set 1
byte holder[2];          // who has locked D's name in P, and in Q

#define MAY_READ_SOLE(d) (mark[d] == SOLE || mark[d] == DISPUTED)
#ifdef BRICK_IGNORES_MARK
#define ADMITS(d) true
#else
#define ADMITS(d) MAY_READ_SOLE(d)
#endif

active proctype invariants() {
	atomic {
		copied[P] && mark[P] != ENDED || copied[Q] && mark[Q] != ENDED || on1 != NOWHERE && mark[D] != ENDED ||
			on1 != NOWHERE && (on0 == NOWHERE || mark[on0] != ENDED || on1 != on0 && !moving) ||
			data && (!linkto || on1 == NOWHERE) ->
		assert(false)
	}
}

// step lets the client die before it goes on.
inline step() {
	if
	:: true
	:: goto end
	fi
}

// endMark may reach only some replicas.
inline endMark(d) {
	if
#ifdef BELIEVES_ENDED_MARK
	:: mark[d] != SOLE
#endif
	:: atomic { mark[d] = (mark[d] == SOLE -> DISPUTED : mark[d]); goto end }
	:: mark[d] = (mark[d] == ENDED -> ENDED : UNSYNCED);
#ifndef SKIPS_SYNC
		step();
		atomic {
			if
			:: MAY_READ_SOLE(d) -> goto end // the client has lost its connection with the power
			:: else -> mark[d] = ENDED
			fi
		}
#endif
	fi;
	step()
}

// distributeTop distributes P or Q, which nobody renames or removes.
inline distributeTop(d) {
	if
	:: copied[d]
	:: else -> endMark(d); copied[d] = true; step()
	fi
}

inline lock(d) { atomic { holder[d] == 0 || holder[d] == _pid -> holder[d] = _pid } }

// lockD locks D's name, and looks it up again.
inline lockD() {
#ifdef DISTRIBUTES_WITHOUT_LOCK
	if
	:: distributing
	:: else -> lock(at)
	fi;
#else
	lock(at);
#endif
	if
	:: on0 != at -> goto end
	:: else -> alone = on1 != at
	fi
}

// gather gives set 1 its copy of D, or moves that to where D is. It is part of every lookup that finds D distributed.
inline gather() {
	if
	:: alone ->
#ifdef PARENT_LAST
		endMark(D);
		distributeTop(at);
#else
		distributeTop(at);
		if
		:: on0 != at -> goto end
		:: else
		fi;
		endMark(D);
#endif
	:: else
	fi;
	atomic { on1 = at; moving = false };
	step()
}

active [CLIENTS] proctype client() {
	byte at;
	bool distributing, alone; // alone: it has found only set 0's copy under D's name
	atomic { on0 != NOWHERE -> at = on0 };
	if
	// In sole directories, one request each, which may rest on a stale cache.
	:: atomic { ADMITS(P) && ADMITS(Q) && on0 == at -> on0 = 1 - at } // rename D
	:: atomic { ADMITS(at) && on0 == at && !linkto -> on0 = NOWHERE }  // rmdir D
	:: atomic { ADMITS(D) && linkto -> linkto = false }                // rename the file away

	// Link the file into D.
	:: distributing = true;
		lockD();
		gather();
		holder[at] = (holder[at] == _pid -> 0 : holder[at]);
		atomic { on0 != NOWHERE -> linkto = true };
		step();
		atomic { on1 != NOWHERE && linkto -> data = true }

	// The general rmdir.
	:: lockD();
		if
		:: MAY_READ_SOLE(D) -> step()
		:: mark[D] != SOLE ->
			gather();
			atomic { !data -> on1 = NOWHERE };
			step()
		fi;
		atomic { on0 == at && !linkto -> on0 = NOWHERE }

	// The general rename.
	:: lock(P);
		lock(Q);
		lockD();
		if
		:: MAY_READ_SOLE(D) ->
			step();
			atomic { on0 == at -> on0 = 1 - at }
		:: mark[D] != SOLE ->
			gather();
#ifndef MOVES_INTO_SOLE
			distributeTop(1 - at);
#endif
			atomic { on0 == at -> on0 = 1 - at; moving = true };
			step();
			atomic { on1 = on0; moving = false }
		fi
	:: true
	fi;
end:
	atomic {
		holder[P] = (holder[P] == _pid -> 0 : holder[P]);
		holder[Q] = (holder[Q] == _pid -> 0 : holder[Q]);
		at = 0;
		distributing = false;
		alone = false
	}
}

// bricks heals a disputed mark either way, and loses power.
active proctype bricks() {
	byte d;
	do
	:: atomic {
		select (d : 0 .. 2);
		if
		:: mark[d] == DISPUTED -> mark[d] = UNSYNCED
		:: mark[d] == DISPUTED || mark[d] == UNSYNCED -> mark[d] = SOLE
		:: else
		fi;
		d = 0
	}
	od
}
