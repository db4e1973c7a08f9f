package timeouts

import (
	"testing"
	"time"
)

func TestOrder(t *testing.T) {
	less := func(short, long time.Duration, otherwise string) {
		t.Helper()
		if short >= long {
			t.Errorf("%v is not less than %v, so %s", short, long, otherwise)
		}
	}
	less(2*Heartbeat, Ping, "one late heartbeat ends a connection")
	less(Ping, SilentHolder, "a brick revokes a delegation before its holder would give the brick up")
	less(SilentHolder, SilentClient, "a client that holds up others is disconnected no sooner than any other")
	less(SilentClient+Heartbeat, WriteRecall, "a recall is abandoned while the silent holder still has its locks")
	less(SilentHolder+Heartbeat, Frame, "a client of 0.10 ejects a brick that is only waiting for a silent holder")
	less(Relay, Ping, "a frozen brick that relays holds up a write for longer than any other frozen brick")
	less(SnapshotHold, Frame, "clients of 0.10 eject a brick that is frozen for a snapshot")

	less(MarkWatch, ReadRevocation, "a brick forgets a read delegation that is still in use")
	less(Contended, DelegationRetry, "a client asks for a delegation while bricks still refuse it")
	less(NameBinding+MarkWatch, NameGuarantee, "after a late recall, a client caches a name that another has unlinked")

	less(2*GrantRenewal, GrantRecall, "a write gets ENOSPC before idle clients have heard of a recall and answered")
	less(2*QuotaRenewal, Quota, "one late renewal makes applications wait")

	less(2*Reconnect, Grace, "one failed attempt to connect costs a mount its locks")
	less(Grace, MaxGrace, "bricks keep locks for less time than mounts count on")
	less(Ping+Outage+Reconnect, SilentLocks, "a program that was only paused is evicted")
	less(MaxGrace, SilentLocks, "a silent client keeps its locks for less time than one whose connection was reset")
	less(Outage, Orphan, "a program that was only paused loses its unlinked files")

	less(Ping+Reconnect, Reopen, "an open file is deleted while its client's first attempt to connect times out")
	less(RightsNotice, Demotion, "a demoted volume changes after its files were preserved")

	// These are the ranges that network.ping-timeout and cluster.post-op-delay-secs can have.
	for ping := time.Second; ping <= 1013*time.Second; ping += time.Second {
		less(ping+2*Heartbeat, Distrust(ping), "clients read from a stale brick that the writer has yet to blame")
	}
	for _, seconds := range []time.Duration{0, 1, 5, 48, 60, 600, 1e9} {
		idle := seconds * time.Second // a client looks for idle leases four times as often
		less(LeaseSync+idle+idle/4, SyncFailure(idle), "a client clears the dirty mark of a write that a disk has lost")
	}
}
