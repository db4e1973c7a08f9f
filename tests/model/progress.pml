// The numbered changes of a lease (cluster/lease/progress.go): once the dirty marks are cleared, a brick that is not
// blamed has every acknowledged change on its disk.
//
// One client holds the lease on one file. Its writes and syncs overlap in any order, and reach the brick in any order.
// The model follows one brick, which may drop out at any time and then lose power; the others are a quorum throughout.
// Each write is a bit.
//
// quick: -DWRITES=2 -DSYNCS=1
// check: -DWRITES=3 -DSYNCS=3
//
// Each of these removes one rule:
// refute: -DWRITES=2 -DSYNCS=1 -DCOVERS_RUNNING
// refute: -DWRITES=2 -DSYNCS=1 -DCOVERS_LATER
// refute: -DWRITES=2 -DSYNCS=1 -DSTAYS_DURABLE
// refute: -DWRITES=2 -DSYNCS=1 -DNO_BLAME
//
// And this shows that the brick is ever spared, by asserting that it is not:
// refute: -DWRITES=2 -DSYNCS=1 -DNEVER_SPARED

// The brick.
byte memory, disk;
bool connected = true;
bool blamed;

// The lease.
byte last;
bool durable;
byte running; // writes
byte users;   // writes and syncs
byte acknowledged;
bool released;

active [WRITES] proctype write() {
	byte me = 1 << _pid;
	bool done;
	atomic {
		!released;
		users++; running++; last++;
#ifndef STAYS_DURABLE
		durable = false
#endif
	}
	atomic {
		if
		:: connected -> memory = memory | me; done = true
		:: else
		fi
	}
	atomic { blamed = blamed || !done; acknowledged = acknowledged | me; running--; users-- }
}

active [SYNCS] proctype sync() {
	byte covered;
	bool done;
	atomic {
		!released;
		users++;
#ifdef COVERS_RUNNING
		covered = last
#else
		covered = (running == 0 -> last : 0)
#endif
	}
	atomic {
		if
		:: connected -> disk = memory; done = true
		:: else
		fi
	}
	atomic {
#ifdef COVERS_LATER
		durable = durable || done && covered != 0;
#else
		durable = durable || done && covered != 0 && covered == last;
#endif
		users--
	}
}

active proctype fault() { connected = false }

active proctype release() {
	atomic {
		users == 0;
		released = true;
		if
		:: connected -> disk = memory
#ifndef NO_BLAME
		:: !connected && last != 0 && !durable -> blamed = true
#endif
		:: else
		fi;
		assert(blamed || disk == acknowledged);
#ifdef NEVER_SPARED
		assert(connected || blamed || last == 0)
#endif
	}
}
