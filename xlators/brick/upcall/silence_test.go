package upcall

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// poll is the request with which a client renews its read delegations.
func (w *world) poll(client uint64) *fop.PendingReply {
	return must(w.x.Brick().Pending(w.t.Context(), &fop.PendingReq{Req: by(client), WatchMarks: true}))
}

// Of four clients that cache a file, two do not answer its recall. Only those lose their other delegations.
func TestSilentReadersCostOthersNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, silent := newWorld(t), map[uint64]bool{2: true, 3: false, 4: true, 5: false}
		w.x.Child = healed{w.x.Child}
		w.x.Watch(func(e xlator.Event) {
			if !silent[e.Client] {
				go w.x.Brick().Ack(t.Context(), &fop.AckReq{Req: by(e.Client), Callback: e.Callback})
			}
		})
		for client := range uint64(4) {
			must(w.x.Stat(t.Context(), &fop.StatReq{Req: keeping(2 + client), GFID: w.gfid}))
		}
		w.chmod(1)
		for client, missed := range silent {
			if breaks := w.poll(client).Breaks; breaks != 0 != missed {
				t.Errorf("client %d: silent is %v, but it has %d breaks", client, missed, breaks)
			}
		}
	})
}

// A client loses its write delegation. Another is warned once, and only when it is about to see that inode.
func TestRevocationWarnsWhomItConcerns(t *testing.T) {
	losses := map[string]func(w *world){
		"disconnect": func(w *world) { must(w.x.Disconnect(w.t.Context(), &fop.DisconnectReq{Client: 1})) },
		"timeout":    func(w *world) { must(w.x.Stat(w.t.Context(), &fop.StatReq{Req: by(3), GFID: w.gfid})) },
	}
	looks := map[string]func(w *world){
		"stat":    func(w *world) { must(w.x.Stat(w.t.Context(), &fop.StatReq{Req: by(2), GFID: w.gfid})) },
		"by name": func(w *world) { w.look(fop.LookupReq{Parent: fop.RootGFID, Name: "d"}) },
		"below":   func(w *world) { w.x.Lookup(w.t.Context(), &fop.LookupReq{Req: by(2), Parent: w.gfid, Name: "f"}) },
	}
	for loss, lose := range losses {
		for how, look := range looks {
			synctest.Test(t, func(t *testing.T) {
				w, warnings := newWorld(t), 0
				w.x.Child = healed{w.x.Child}
				w.x.Watch(func(e xlator.Event) {
					if e.Kind == xlator.Invalidate && (e.Client == 0 || e.Client == 2) {
						warnings++
					}
				})
				check := func(when string, want int, distrust bool) {
					t.Helper()
					r := w.poll(2)
					if warnings != want || slices.Contains(r.Blamed, fop.AllBlamed) != distrust || r.Breaks != 0 {
						t.Errorf("%s, %s, %s: %d warnings, and the poll says %+v", loss, how, when, warnings, r)
					}
				}
				if !w.mark(0, 0, 1) {
					t.Fatal("the client got no write delegation")
				}
				lose(w)
				d := must(w.x.Opendir(t.Context(), &fop.OpendirReq{Req: by(2), GFID: fop.RootGFID})).Dir
				defer d.Close()
				r := must(d.Readdirp(t.Context(), &fop.ReaddirpReq{Req: by(2), Size: 4096, Plus: true}))
				if a := r.Entries[0].Iatt; a != (fop.Iatt{GFID: w.gfid, Type: fop.TypeDir}) {
					t.Errorf("%s: a listing shows attributes that may be stale: %+v", loss, a)
				}
				check("elsewhere", 0, false)
				look(w)
				check("at the inode", 1, true)
				look(w)
				check("there again", 1, true)
				time.Sleep(timeouts.Distrust(timeouts.Ping))
				look(w)
				check("later", 1, false)
			})
		}
	}
}

// A client that disconnects leaves nothing in the table, whether or not its delegations were few enough to be listed.
func TestDisconnectDropsReadDelegations(t *testing.T) {
	for _, n := range []int{3, mostListed + 1} {
		var k readers
		k.init()
		shared := fop.NewGFID()
		k.add(shared, 1)
		k.add(shared, 2)
		for range n {
			k.add(fop.NewGFID(), 2)
		}
		if k.disconnect(2); len(k.of) != 1 || len(k.kept) != 1 || len(k.listed) != 1 || !k.has(shared, 1, 0) {
			t.Errorf("after %d delegations: %d inodes and %d clients are left", n, len(k.of), len(k.kept))
		}
	}
}
