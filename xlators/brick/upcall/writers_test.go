package upcall

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A holder that is cut off from this brick buffers changes until its ping timeout, however long that is.
func TestDistrustOutlastsPingTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ping = 42 * time.Second
		w := newWorld(t)
		w.x.SetPingTimeout(ping)
		if !w.mark(0, 0, 1) {
			t.Fatal("the client got no write delegation")
		}
		must(w.x.Disconnect(t.Context(), &fop.DisconnectReq{Client: 1}))
		if revoked := w.x.SuspendWriteBack(t.Context(), time.Second); revoked[1].IsZero() {
			t.Error("a snapshot would not hear of the client")
		}
		distrusted := func() bool { return w.x.revoked.isSuspect(w.gfid) }
		if time.Sleep(ping); !distrusted() {
			t.Error("the brick claims to have all changes before the holder has given it up")
		}
		if time.Sleep(ping); distrusted() {
			t.Error("the distrust does not end")
		}
	})
}

// A prepared change recalls nothing more, so no other client may get a delegation before it has ended.
func TestNoDelegationDuringPreparedChange(t *testing.T) {
	w, changer, other := newWorld(t), by(1), keeping(2)
	end := must(w.x.Prepare(t.Context(), &changer, w.gfid))
	granted := func() (read, write bool) {
		r := must(w.x.Stat(t.Context(), &fop.StatReq{Req: other, GFID: w.gfid}))
		return r.Iatt.Flags&fop.IattReadDelegated != 0, w.x.grantWrite(&other, w.gfid)
	}
	if read, write := granted(); read || write {
		t.Errorf("during the change: read delegation %v, write delegation %v", read, write)
	}
	end()
	if read, write := granted(); !read || !write {
		t.Errorf("after the change: read delegation %v, write delegation %v", read, write)
	}
}

// While one client has a directory's lease for attributes, its changes recall nothing. Another client must get no
// delegation with the lease for entries, or it would buffer names under an outdated mode.
func TestNoDelegationBesideOtherLease(t *testing.T) {
	w, filler := newWorld(t), by(2)
	if w.x.readers.countMarks(w.gfid, 1, 1); w.x.grantWrite(&filler, w.gfid) {
		t.Error("a delegation was granted beside another client's mark")
	}
	if w.x.readers.countMarks(w.gfid, 1, -1); !w.x.grantWrite(&filler, w.gfid) {
		t.Error("none is granted after that mark has gone")
	}
}
