// The migration of one file (dht/migration, docs/design/distribution.md).
//
// Two movers, a client that recovers, and an application run concurrently. Movers and the recovering client can lose
// their locks on either subvolume at any time and carry on unaware. That includes crashing, which is losing both and
// never running again. Either subvolume can lose power. Each is modelled as one disk: replication has its own model.
//
// The application must always read its last synced write, and a file that it has deleted must stay deleted.
//
// quick: -DFAULTS=1
// check: -DFAULTS=2
// refute: -DWITHOUT_FENCE
// refute: -DWITHOUT_FINAL_COPY
// refute: -DWITHOUT_DURABLE_FREEZE
// refute: -DWITHOUT_DURABLE_COPY
// refute: -DWITHOUT_BOUND_COMMIT
// refute: -DWITHOUT_TARGET_LOCK
// refute: -DWITHOUT_DURABLE_COMMIT
// refute: -DWITHOUT_DURABLE_RETIREMENT
// refute: -DWITHOUT_ARRIVAL_RECORD

#ifndef FAULTS
#define FAULTS 2
#endif
#define S 0 // the source
#define T 1 // the target

// NONE includes a linkto file and an uncommitted copy. ARRIVED is the file with its arrival record.
mtype = { NONE, FILE, FROZEN, ARRIVED };
mtype role[2], diskRole[2];
byte data[2], diskData[2];
byte moverLock, frozenLock, targetLock; // the holder's _pid, or 0
byte written = 1;
bool deleted;

inline sync(x) { diskRole[x] = role[x]; diskData[x] = data[x] }

// A request that is bound to a lock fails once the lock is lost.
#define bound(lock, request) atomic { if :: lock == _pid -> request :: lock != _pid -> goto out fi }
#define take(lock) atomic { lock == 0 -> lock = _pid }
#define drop(lock) lock = (lock == _pid -> 0 : lock)

// The steps from Committed to Done, which movers and recovery share.
inline conclude() {
#ifndef WITHOUT_DURABLE_COMMIT
	bound(targetLock, sync(T));
#endif
	bound(frozenLock, role[S] = NONE; data[S] = 0);
#ifndef WITHOUT_DURABLE_RETIREMENT
	bound(frozenLock, sync(S));
#endif
	bound(targetLock, role[T] = (role[T] == ARRIVED -> FILE : role[T]))
}

proctype mover() {
	byte buffer;
end0:	take(moverLock);
	atomic { if :: targetLock == 0 -> targetLock = _pid :: else -> goto out fi };
	atomic { if :: role[S] == FILE -> buffer = data[S] :: else -> goto out fi };
	bound(targetLock, data[T] = buffer); // Claimed: copy ahead
end1:	take(frozenLock);
	bound(moverLock, if :: role[S] == FILE -> role[S] = FROZEN :: else -> goto out fi);
#ifndef WITHOUT_FINAL_COPY
	buffer = data[S];
	bound(targetLock, data[T] = buffer);
#endif
#ifndef WITHOUT_DURABLE_COPY
	bound(targetLock, sync(T));
#endif
#ifndef WITHOUT_DURABLE_FREEZE
	bound(frozenLock, sync(S));
#endif
	if
	:: bound(frozenLock, role[S] = FILE); goto out // abort
#ifdef WITHOUT_BOUND_COMMIT
	:: role[T] = ARRIVED
#else
	:: bound(targetLock, role[T] = ARRIVED)
#endif
	fi;
	conclude();
out:	atomic { buffer = 0; drop(moverLock); drop(frozenLock); drop(targetLock) }
}

proctype recovery() {
end0:	atomic { (role[S] == FROZEN || role[T] == ARRIVED) && frozenLock == 0 -> frozenLock = _pid };
	if :: role[S] == FILE -> goto out :: else fi;
#ifndef WITHOUT_TARGET_LOCK
end1:	take(targetLock);
#endif
	if
	:: role[T] == NONE -> bound(frozenLock, role[S] = (role[S] == FROZEN -> FILE : role[S]))
	:: else -> conclude()
	fi;
out:	atomic { drop(frozenLock); drop(targetLock) };
	goto end0
}

#ifdef WITHOUT_FENCE
#define serves(x) (role[x] != NONE)
#else
#define serves(x) (role[x] == FILE || role[x] == ARRIVED)
#endif
#ifdef WITHOUT_ARRIVAL_RECORD
#define deletable(x) serves(x)
#else
#define deletable(x) (role[x] == FILE)
#endif

// The application may go to either subvolume, since its client can have any location cached.
inline use(x) {
	assert(!deleted && data[x] == written);
	if
	:: written < 3 -> written++; data[x] = written; sync(x)
	:: deletable(x) -> deleted = true; role[x] = NONE; sync(x)
	:: skip
	fi
}

proctype application() {
end:	do
	:: atomic { serves(S) -> use(S) }
	:: atomic { serves(T) -> use(T) }
	:: atomic { role[S] == NONE && role[T] == NONE -> assert(deleted) }
	od
}

// In a power failure the latest metadata and the latest data survive independently.
inline maybeLosePower(x) {
	if :: role[x] = diskRole[x] :: skip fi;
	if :: data[x] = diskData[x] :: skip fi
}

init {
	byte faults;
	atomic {
		role[S] = FILE; data[S] = 1; role[T] = NONE; sync(S); sync(T);
		run mover(); run mover(); run recovery(); run application()
	}
end:	do
	:: atomic { faults < FAULTS -> faults++; moverLock = 0; frozenLock = 0; maybeLosePower(S) }
	:: atomic { faults < FAULTS -> faults++; targetLock = 0; maybeLosePower(T) }
	od
}
