package upcall

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// must returns a reply; the setup of a test cannot fail.
func must[R any](r R, err error) R {
	if err != nil {
		panic(err)
	}
	return r
}

func keeping(client uint64) fop.Req {
	q := by(client)
	q.ReadDelegation = true
	return q
}

// chmod has a client change the world's inode.
func (w *world) chmod(client uint64) {
	must(w.x.Setattr(w.t.Context(), &fop.SetattrReq{Req: by(client), GFID: w.gfid, Valid: fop.SetMode, Mode: 0o700}))
}

// slow is a disk whose next lookup is answered after meanwhile.
type slow struct {
	xlator.Xlator
	meanwhile func()
}

func (s *slow) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := s.Xlator.Lookup(ctx, q)
	s.meanwhile()
	return r, err
}

// An inode is read, then changed, and then another request gets the client a read delegation. No callback will come for
// that.
func TestReadBeforeKeeping(t *testing.T) {
	w := newWorld(t)
	w.x.Child = &slow{w.x.Child, func() {
		w.chmod(1)
		must(w.x.Stat(t.Context(), &fop.StatReq{Req: keeping(2), GFID: w.gfid}))
	}}
	r := must(w.x.Lookup(t.Context(), &fop.LookupReq{Req: keeping(2), Parent: fop.RootGFID, Name: "d"}))
	if r.Iatt.Flags&fop.IattReadDelegated != 0 {
		t.Errorf("the client may keep the old mode %o", r.Iatt.Mode)
	}
}

// A reader has not acknowledged the callback for one change. It may not have heard of it, so a second one waits, too.
func TestSecondChangeWaits(t *testing.T) {
	for _, second := range []uint64{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			must(w.x.Stat(t.Context(), &fop.StatReq{Req: keeping(2), GFID: w.gfid}))
			go w.chmod(1)
			synctest.Wait()
			begin := time.Now()
			if w.chmod(second); time.Since(begin) == 0 {
				t.Errorf("client %d does not wait for the keeper", second)
			}
			time.Sleep(timeouts.MarkWatch)
			begin = time.Now()
			if w.chmod(second); time.Since(begin) != 0 {
				t.Errorf("client %d waits for a keeper that was given up", second)
			}
		})
	}
}

// Files that a client makes and removes itself would fill the table up to maxDelegated.
func TestRemovedFilesHaveNoReaders(t *testing.T) {
	w, ctx, root := newWorld(t), t.Context(), fop.RootGFID
	for _, name := range []string{"a", "b"} {
		must(w.x.Mknod(ctx, &fop.MknodReq{Req: keeping(1), Parent: root, Name: name, GFID: fop.NewGFID(),
			Type: fop.TypeReg}))
	}
	must(w.x.Rename(ctx, &fop.RenameReq{Req: keeping(1), OldParent: root, OldName: "a", NewParent: root, NewName: "b"}))
	must(w.x.Unlink(ctx, &fop.UnlinkReq{Req: keeping(1), Parent: root, Name: "b"}))
	if n := len(w.x.readers.of); n != 0 {
		t.Errorf("%d files that are gone have keepers", n)
	}
}

// A client takes long to return a write delegation, and asks for a new one before its acknowledgement is here. If it
// gets one, the brick must not take the acknowledgement for the end of that, too.
func TestWriteDelegationAgainBeforeAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		yields := make(chan xlator.Event, 1)
		w.x.Watch(func(e xlator.Event) {
			if e.Kind == xlator.RecallWrite {
				yields <- e
			}
		})
		ask := func(marks byte) bool {
			return must(w.x.Xattrop(ctx, &fop.XattropReq{Req: by(1), GFID: w.gfid, Op: fop.XattropAdd32,
				Deltas:          []fop.Xattr{{Name: "trusted.afr.dirty", Value: []byte{0, 0, 0, marks}}},
				WriteDelegation: true})).WriteDelegation
		}
		ask(1)
		go w.x.Stat(ctx, &fop.StatReq{Req: by(2), GFID: w.gfid})
		e := <-yields
		time.Sleep(2 * timeouts.Contended)
		granted := ask(0)
		must(w.x.Brick().Ack(ctx, &fop.AckReq{Req: by(1), Callback: e.Callback}))
		synctest.Wait()
		if granted && !w.x.writers.has(w.gfid, 1) {
			t.Error("the client answers early, and others do not wait for it")
		}
		if !ask(0) {
			t.Error("the client gets no write delegation after the callback is over")
		}
	})
}

// mark has client 1 add dirty marks to the world's inode, as with a lock, and reports whether it may buffer changes.
func (w *world) mark(data, metadata, entry int32) bool {
	return must(w.x.Xattrop(w.t.Context(), &fop.XattropReq{Req: by(1), GFID: w.gfid, Op: fop.XattropAdd32,
		WriteDelegation: true, Deltas: dirty(data, metadata, entry)})).WriteDelegation
}

// unlock undoes dirty marks of the world's inode.
func (w *world) unlock(q fop.Req, data, metadata, entry int32) {
	must(w.x.Release(w.t.Context(), &fop.ReleaseReq{Req: q,
		Items: []fop.ReleaseItem{{GFID: w.gfid, Undo: dirty(-data, -metadata, -entry)}}}))
}

func dirty(counters ...int32) []fop.Xattr {
	return []fop.Xattr{{Name: fop.DirtyXattr, Value: must(binary.Append(nil, binary.BigEndian, counters))}}
}

// A client has leases on a directory's names and attributes. It has yielded, and asked again under the first. Neither
// the end of the second nor its healer's work ends the callbacks.
func TestWriteDelegationOutlastsOtherLease(t *testing.T) {
	w := newWorld(t)
	w.mark(0, 0, 1)
	w.mark(0, 1, 0)
	w.x.writers.end(w.gfid, 1)
	if !w.mark(0, 0, 0) {
		t.Fatal("the client gets no write delegation again")
	}
	healer := by(1)
	healer.Caller.Role = fop.Healer
	for _, q := range []fop.Req{by(1), healer} {
		if w.unlock(q, 0, 1, 0); !w.x.writers.has(w.gfid, 1) {
			t.Fatalf("after an unlock in role %d other clients do not wait for it", q.Caller.Role)
		}
	}
	if w.unlock(by(1), 0, 0, 1); w.x.writers.has(w.gfid, 1) {
		t.Error("other clients wait for one that has no lease")
	}
}

// A lease that was taken for chmod gets a second mark for a write. After its end other clients may keep the inode.
func TestMarksOfOneLeaseEndTogether(t *testing.T) {
	w := newWorld(t)
	w.mark(0, 1, 0)
	w.mark(1, 0, 0)
	w.unlock(by(1), 1, 1, 0)
	r := must(w.x.Stat(t.Context(), &fop.StatReq{Req: keeping(2), GFID: w.gfid}))
	if r.Iatt.Flags&fop.IattReadDelegated == 0 {
		t.Error("the inode still counts as being changed")
	}
}

// A client has read more inodes than the brick can note. Caching goes on after that, and no old delegation is relied
// on.
func TestFullTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.x.Child, w.x.readers.most = healed{w.x.Child}, 1
		var notified []fop.GFID
		w.x.Watch(func(e xlator.Event) {
			if e.Kind == xlator.Recall {
				notified = append(notified, e.GFID)
			}
		})
		keeps := func(g fop.GFID) bool {
			return must(w.x.Stat(t.Context(),
				&fop.StatReq{Req: keeping(2), GFID: g})).Iatt.Flags&fop.IattReadDelegated != 0
		}
		if !keeps(w.gfid) || keeps(fop.RootGFID) || keeps(w.gfid) {
			t.Error("only the first answer may be kept")
		}
		if must(w.x.Brick().Pending(t.Context(), &fop.PendingReq{Req: by(2), WatchMarks: true})).Breaks == 0 {
			t.Error("the client does not hear that its promises end")
		}
		if w.chmod(1); !slices.Equal(notified, []fop.GFID{{}, w.gfid}) {
			t.Errorf("the client got a callback for %v, want all, and the inode that it may still rely on", notified)
		}
		if time.Sleep(timeouts.ReadRevocation); !keeps(fop.RootGFID) {
			t.Error("nothing can be kept any more")
		}
	})
}

// healed is a disk on which nothing is pending.
type healed struct{ xlator.Xlator }

type healedControl struct {
	xlator.Brick
	h healed
}

func (h healed) Brick() xlator.Brick { return healedControl{h.Xlator.Brick(), h} }

func (c healedControl) Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error) {
	return &fop.PendingReply{}, nil
}

// A change ended without a quorum, so its mark stays. Other clients neither wait for the lease that has ended, nor go
// without keeping the inode.
func TestMarkThatStays(t *testing.T) {
	w := newWorld(t)
	w.mark(0, 0, 1)
	must(w.x.Release(t.Context(), &fop.ReleaseReq{Req: by(1), Items: []fop.ReleaseItem{{GFID: w.gfid, MarksLeft: 1}}}))
	if w.x.writers.has(w.gfid, 1) {
		t.Fatal("other clients wait for one that has no lease")
	}
	r := must(w.x.Stat(t.Context(), &fop.StatReq{Req: keeping(2), GFID: w.gfid}))
	if r.Iatt.Flags&fop.IattReadDelegated == 0 {
		t.Error("the inode still counts as being changed")
	}
}

// A bad client says that it leaves very many marks. Where an int has 32 bits, that must not count as marks that are
// added: each would cost memory.
func TestVeryManyMarksLeft(t *testing.T) {
	w := newWorld(t)
	must(w.x.Release(t.Context(), &fop.ReleaseReq{Req: by(1),
		Items: []fop.ReleaseItem{{GFID: w.gfid, MarksLeft: 1<<32 - 1000}}}))
	if n := len(w.x.readers.changing[w.gfid]); n != 0 {
		t.Errorf("%d changes have begun", n)
	}
}

// slowDir is a directory whose listing is answered after meanwhile.
type slowDir struct {
	xlator.Dir
	meanwhile func()
}

func (s *slowDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := s.Dir.Readdirp(ctx, q)
	s.meanwhile()
	return r, err
}

// A program was told of a chmod. Another client's search reads the old mode, and stalls until the change has arrived
// and the lease has ended.
func TestArrivalDuringSearch(t *testing.T) {
	for name, search := range map[string]func(w *world, meanwhile func()) fop.Iatt{
		"lookup": func(w *world, meanwhile func()) fop.Iatt {
			w.x.Child = &slow{w.x.Child, meanwhile}
			return must(w.x.Lookup(w.t.Context(), &fop.LookupReq{Req: by(2), Parent: fop.RootGFID, Name: "d"})).Iatt
		},
		"listing": func(w *world, meanwhile func()) fop.Iatt {
			d := must(w.x.Opendir(w.t.Context(), &fop.OpendirReq{Req: by(2), GFID: fop.RootGFID})).Dir.(*dir)
			d.Dir = &slowDir{d.Dir, meanwhile}
			all := must(d.Readdirp(w.t.Context(), &fop.ReaddirpReq{Req: by(2), Size: 4096, Plus: true})).Entries
			return all[slices.IndexFunc(all, func(e fop.Dirent) bool { return e.Name == "d" })].Iatt
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.mark(0, 1, 0)
			a := search(w, sync.OnceFunc(func() {
				w.chmod(1)
				w.unlock(by(1), 0, 1, 0)
			}))
			if hidden := a.Nlink == 0; !hidden && a.Mode != 0o700 {
				t.Errorf("the client sees the old mode %o", a.Mode)
			}
			if n := len(w.x.writers.searches); n != 0 {
				t.Errorf("%d searches are still watched", n)
			}
		})
	}
}

// slowNames is a disk that takes a name away after meanwhile.
type slowNames struct {
	xlator.Xlator
	meanwhile func()
}

func (s *slowNames) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	s.meanwhile()
	return s.Xlator.Unlink(ctx, q)
}

func (s *slowNames) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	s.meanwhile()
	return s.Xlator.Rename(ctx, q)
}

// A client that keeps nothing yet finds a file whose name is just being taken away. No callback will come for that.
func TestFirstReaderDuringRemoval(t *testing.T) {
	for _, how := range []string{"unlink", "rename"} {
		w, ctx, root, g := newWorld(t), t.Context(), fop.RootGFID, fop.NewGFID()
		for name, g := range map[string]fop.GFID{"f": g, "new": fop.NewGFID()} {
			must(w.x.Mknod(ctx, &fop.MknodReq{Req: by(1), Parent: root, Name: name, GFID: g, Type: fop.TypeReg}))
		}
		must(w.x.Link(ctx, &fop.LinkReq{Req: by(1), GFID: g, Parent: w.gfid, Name: "other"}))
		kept := func() bool {
			return must(w.x.Stat(ctx, &fop.StatReq{Req: keeping(2), GFID: g})).Iatt.Flags&fop.IattReadDelegated != 0
		}
		w.x.Child = &slowNames{w.x.Child, func() {
			if kept() {
				t.Errorf("%s: the client may keep the old link count", how)
			}
		}}
		if how == "unlink" {
			must(w.x.Unlink(ctx, &fop.UnlinkReq{Req: by(1), Parent: root, Name: "f"}))
		} else {
			must(w.x.Rename(ctx, &fop.RenameReq{Req: by(1), OldParent: root, OldName: "new", NewParent: root,
				NewName: "f"}))
		}
		if !kept() {
			t.Errorf("%s: the client may keep nothing afterwards", how)
		}
	}
}

// A file is found, and then loses its name under a lease. Only the client that has removed it may keep the answer: it
// knows of its own changes, and rm -r lists the next directories meanwhile.
func TestFoundBeforeRemoval(t *testing.T) {
	for client, want := range map[uint64]bool{1: true, 2: false} {
		w, ctx, root, g := newWorld(t), t.Context(), fop.RootGFID, fop.NewGFID()
		must(w.x.Mknod(ctx, &fop.MknodReq{Req: by(1), Parent: root, Name: "f", GFID: g, Type: fop.TypeReg}))
		must(w.x.Xattrop(ctx, &fop.XattropReq{Req: by(1), GFID: root, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: fop.DirtyXattr, Value: []byte{0, 0, 0, 1}}}}))
		w.x.Child = &slow{w.x.Child, func() {
			must(w.x.Unlink(ctx, &fop.UnlinkReq{Req: by(1), Parent: root, Name: "f"}))
		}}
		r := must(w.x.Lookup(ctx, &fop.LookupReq{Req: keeping(client), Parent: root, Name: "f"}))
		if kept := r.Iatt.Flags&fop.IattReadDelegated != 0; kept != want {
			t.Errorf("client %d may keep the file: %v, want %v", client, kept, want)
		}
	}
}
