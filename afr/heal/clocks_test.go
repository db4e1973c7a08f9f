package heal_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// at is what a program asks on a machine whose clock is off by d.
func at(d time.Duration) fop.Req {
	return fop.Req{Caller: &fop.Caller{UID: 7, GID: 8, PID: 9, Time: fop.TimeOf(time.Now().Add(d))}}
}

// Clients whose clocks are an hour apart change files and directories while one brick after the
// other is offline: marks tell which copy is right, never times, and all copies end with the same times.
func TestClocksApart(t *testing.T) {
	r := newRig(t, 3, false, nil)
	clocks := []time.Duration{0, time.Hour, -time.Hour, 0}
	d := mkdir(t, r.client, fop.RootGFID, "d")
	f := create(t, r.client, d, "f", "")
	text := ""
	for i, off := range clocks {
		r.without(i%3, func() {
			text = fmt.Sprint("written by ", i, " ")
			o, err := r.client.Open(ctx, &fop.OpenReq{Req: at(off), GFID: f, Flags: syscall.O_RDWR | syscall.O_TRUNC})
			must(t, err)
			defer o.File.Close()
			ok[*fop.WritevReply](t)(o.File.Writev(ctx, &fop.WritevReq{Req: at(off), Data: []byte(text)}))
			ok[*fop.InodeReply](t)(r.client.Setattr(ctx, &fop.SetattrReq{Req: at(-off), GFID: d, Valid: fop.SetMode,
				Mode: 0o700 + uint32(i)}))
			ok[*fop.EntryReply](t)(r.client.Mkdir(ctx, &fop.MkdirReq{Req: at(off), Parent: d,
				Name: fmt.Sprint("sub", i), GFID: fop.NewGFID(), Mode: 0o755}))
		})
		r.healAll()
		r.wantEqual()
		if got, _ := os.ReadFile(filepath.Join(r.dirs[i%3], "d/f")); string(got) != text {
			t.Errorf("with a clock off by %v: healed to %q, want %q", off, got, text)
		}
	}
}

// Of copies in split-brain, the policy mtime and the command latest-mtime follow the times that
// clients gave, whatever the bricks' own are; where they are the same nothing is decided.
func TestLatestByClients(t *testing.T) {
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		r := newRig(t, 2, false, nil)
		f := create(t, r.client, fop.RootGFID, "f", "")
		for i := range 2 {
			r.without(1-i, func() {
				o, err := r.client.Open(ctx, &fop.OpenReq{Req: req(), GFID: f, Flags: syscall.O_RDWR})
				if err != nil {
					t.Fatal(err)
				}
				defer o.File.Close()
				text := []byte{'0' + byte(i)}
				if _, err := o.File.Writev(ctx, &fop.WritevReq{Req: at(time.Duration(i) * off),
					Data: text}); err != nil {
					t.Fatal(err)
				}
			})
		}
		r.unmount()
		if err := r.healer.Resolve(ctx, f, heal.Resolution{How: heal.LatestMtime}); err != nil {
			t.Fatal(err)
		}
		want := map[bool]string{true: "1", false: "0"}[off > 0]
		for _, dir := range r.dirs {
			if got, _ := os.ReadFile(filepath.Join(dir, "f")); string(got) != want {
				t.Errorf("second's clock off by %v: %q, want %q", off, got, want)
			}
		}
	}
}

// A program sets a directory's mtime just when the healer gives its copies the same times. The program's time stays
// (rebalanced replica 3, seed 12466).
func TestTimeSetWhileNamesAreHealed(t *testing.T) {
	r := newRig(t, 3, false, nil)
	r.without(1, func() {
		create(t, r.client, fop.RootGFID, "f", "")
		ok[*fop.RemoveReply](t)(r.client.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}))
	})
	want, done := fop.Time{Sec: 77}, make(chan struct{})
	var once sync.Once
	r.hlinks[1].SetRule(func(_ fop.Fop, q any) faults.Action {
		if q, is := q.(*fop.SetattrReq); is && q.GFID == fop.RootGFID {
			once.Do(func() {
				go func() {
					defer close(done)
					r.client.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: q.GFID, Valid: fop.SetMtime, Mtime: want})
				}()
				select {
				case <-done:
				case <-time.After(300 * time.Millisecond): // it waits for the healer
				}
			})
		}
		return faults.Action{}
	})
	ok[healing.Outcome](t)(r.healer.Inode(ctx, fop.RootGFID))
	once.Do(func() { t.Fatal("the healer sets no times") })
	<-done
	r.healAll()
	for i, b := range r.bricks {
		if a, err := b.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID}); err != nil || a.Iatt.Mtime != want {
			t.Errorf("brick %d: %+v, %v, want mtime %v", i, a, err, want)
		}
	}
}

// TestFileFromTheFuture: healing makes a file whose mtime lies ahead. Its directory does not get that time: no later
// change would move it any more.
func TestFileFromTheFuture(t *testing.T) {
	r := newRig(t, 2, false, nil)
	dir := mkdir(t, r.client, fop.RootGFID, "d")
	future := fop.TimeOf(time.Now().AddDate(10, 0, 0))
	r.without(0, func() {
		ok[*fop.InodeReply](t)(r.client.Setattr(ctx, &fop.SetattrReq{Req: req(),
			GFID: create(t, r.client, dir, "f", "text"), Valid: fop.SetMtime, Mtime: future}))
	})
	r.without(1, func() { create(t, r.client, dir, "other", "") })
	r.healAll()
	r.wantEqual()
	q := &fop.UnlinkReq{Req: req(), Parent: dir, Name: "other"}
	ok[*fop.RemoveReply](t)(r.client.Unlink(ctx, q))
	got, err := r.client.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir})
	if err != nil {
		t.Fatal(err)
	}
	if a, want := got.Iatt, q.Caller.Time; a.Mtime != want || a.Ctime != want {
		t.Errorf("after an unlink at %v the directory has mtime %v, ctime %v", want, a.Mtime, a.Ctime)
	}
}
