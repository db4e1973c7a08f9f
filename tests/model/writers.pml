// Writer stamps (docs/design/lost-replies.md; client/recovery/writers.go): a replayed change never destroys what another client
// has written since it was buffered, and goes to a conflict file only if there has been such a write.
//
// Clients change one file. One that has made the latest change has the delegation, and may buffer more. It can lose
// the delegation at any moment, as in an outage, and then replays its changes in passes. A pass reads the stamp once,
// and can be cut off anywhere, also between a request and its reply. The replica set is one copy, on which a request
// under the lease is atomic. Healing, the second in a stamp and the receipts of appends (append.pml) are left out.
//
// quick: -DCLIENTS=2 -DDEPTH=2
// check: -DCLIENTS=3 -DDEPTH=2
//
// Each of these removes one rule:
// refute: -DCLIENTS=2 -DDEPTH=2 -DNO_CHECK_UNDER_LEASE
// refute: -DCLIENTS=2 -DDEPTH=2 -DSIGNS_AFTER_CONFLICT
// refute: -DCLIENTS=2 -DDEPTH=2 -DNO_HOLD
// refute: -DCLIENTS=2 -DDEPTH=2 -DUNLINKS_WITHOUT_LEASE

mtype = { WRITE, APPEND, UNLINK };

#define NOBODY CLIENTS

byte stamp = NOBODY;
byte delegate = NOBODY;
bool overtaken[CLIENTS]; // the truth: another client has changed the file since this one last had the delegation

// change is a change of the file that bears the given name.
inline change(name) {
	stamp = name;
	delegate = NOBODY;
	for (k : 0 .. CLIENTS - 1) {
		overtaken[k] = overtaken[k] || k != _pid
	}
}

// replay sends a buffered change of the given kind.
inline replay(kind) {
#if defined(UNLINKS_WITHOUT_LEASE)
	conflict = conflict || kind != UNLINK && stamp != _pid;
#elif !defined(NO_CHECK_UNDER_LEASE)
	conflict = conflict || stamp != _pid; // fop.Req.IfLastWriter, fop.Unchanged
#endif
	if
	:: !conflict ->
		assert(kind == APPEND || !overtaken[_pid]);
		change(_pid)
	:: conflict && kind == APPEND -> // it overwrites nothing
#ifdef SIGNS_AFTER_CONFLICT
		change(_pid)
#else
		change(NOBODY)
#endif
	:: else -> // it goes to a conflict file
		assert(overtaken[_pid])
	fi
}

#ifdef NO_HOLD
#define ADMITTED true
#else
#define ADMITTED (len(buffered) == 0) // Client.Admit
#endif

active [CLIENTS] proctype client() {
	chan buffered = [DEPTH] of { mtype };
	bool inPass, conflict;
	mtype next;
	byte k;
	do
	:: atomic { ADMITTED && !inPass -> // a change that waits for the bricks
		change(_pid);
		delegate = _pid;
		overtaken[_pid] = overtaken[_pid] && len(buffered) > 0
	}
	:: atomic { delegate == _pid && !inPass && len(buffered) < DEPTH ->
		if
		:: buffered ! WRITE
		:: buffered ! APPEND
		:: buffered ! UNLINK
		fi
	}
	:: atomic { !inPass && len(buffered) > 0 -> inPass = true; conflict = stamp != _pid }
	:: atomic { inPass && len(buffered) > 0 ->
		buffered ? <next>;
		replay(next);
		next = 0;
		if
		:: buffered ? _
		:: inPass = false; conflict = false // the reply is lost
		fi
	}
	:: atomic { inPass -> inPass = false; conflict = false }
	od
}
