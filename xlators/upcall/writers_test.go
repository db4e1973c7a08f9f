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
		distrusted := func() bool { return time.Now().Before(w.x.writers.warnedUntil.Get()) }
		if time.Sleep(ping); !distrusted() {
			t.Error("the brick claims to have all changes before the holder has given it up")
		}
		if time.Sleep(ping); distrusted() {
			t.Error("the distrust does not end")
		}
	})
}
