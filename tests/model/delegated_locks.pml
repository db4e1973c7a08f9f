// Local locks on names (afr/name_locks.go; xlators/brick/locks/delegation.go): a lock that a client grants itself under a
// directory's write delegation keeps a rival out, as long as a lock on the same bricks would.
//
// The holder begins with the delegation of three bricks, and locks and unlocks one name. The rival asks each brick for
// that name, and has it once a quorum agrees. A brick may lose the holder's connection at any time, and with it the
// delegation and the lock. If that leaves the lock on less than a quorum it is lost, which the holder learns as it does
// for any lock (rename.pml). Recalls that time out are left out.
//
// quick:
//
// Each of these removes one rule:
// refute: -DACKS_BEFORE_SENDING
// refute: -DLOCKS_DURING_RECALL
// refute: -DIGNORES_REFUSAL
// refute: -DBRICK_IGNORES_DELEGATION

mtype = { FREE, HOLDER, RIVAL };

#define COUNT(a) (a[0] + a[1] + a[2])

mtype lock[3] = FREE;
bool delegated[3] = true, connected[3] = true;
bool recalled, returned; // the holder has heard of a recall; it has acknowledged that
bool locked, lost;       // the holder has the lock; its breaker is tripped
bool backs[3];           // the bricks that the holder's lock relies on, and that have not lost it
bool granted[3];         // to the rival

#define EXCLUSIVE (!locked || lost || COUNT(backs) < 2 || COUNT(granted) < 2)

active proctype holder() {
	byte i;
	do
#ifdef LOCKS_DURING_RECALL
	:: atomic { !locked ->
#else
	:: atomic { !locked && !recalled ->
#endif
		locked = true;
		for (i : 0 .. 2) { backs[i] = connected[i] };
		i = 0;
		assert(EXCLUSIVE)
	}
	:: atomic { locked -> // the unlock
		locked = false;
		lost = false;
		for (i : 0 .. 2) { lock[i] = (lock[i] == HOLDER -> FREE : lock[i]) };
		i = 0
	}
	:: recalled && !returned ->
#ifndef ACKS_BEFORE_SENDING
		bool got[3];
		for (i : 0 .. 2) { // it does not wait for a brick that refuses
			atomic {
				got[i] = locked && connected[i] && lock[i] == FREE;
				lock[i] = (got[i] -> HOLDER : lock[i])
			}
		}
#ifndef IGNORES_REFUSAL
		atomic {
			lost = locked && COUNT(got) < 2;
			for (i : 0 .. 2) { backs[i] = backs[i] && got[i] }
		}
#endif
#endif
		returned = true
	od
}

// brick serves the rival's request.
active [3] proctype brick() {
	byte i = _pid - 1;
	do
	:: atomic { lock[i] == FREE -> lock[i] = RIVAL };
		if
#ifndef BRICK_IGNORES_DELEGATION
		:: atomic { delegated[i] -> lock[i] = FREE; recalled = true };
			atomic { returned || !connected[i] -> delegated[i] = false }
#endif
		:: atomic { else -> granted[i] = true; assert(EXCLUSIVE) };
			break
		fi
	od
}

active proctype network() {
	byte i;
	do
	:: atomic {
		select (i : 0 .. 2);
		connected[i] = false;
		delegated[i] = false;
		backs[i] = false;
		lock[i] = (lock[i] == HOLDER -> FREE : lock[i]);
		i = 0
	}
	od
}
