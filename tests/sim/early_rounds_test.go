package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
)

// These tests count the changes that a program has to wait for.

// waits is 1 if the simulation's clock went on during f, as a message was waited for; else 0.
func waits(t *testing.T, f func() error) int {
	t.Helper()
	before := time.Now()
	if err := f(); err != nil {
		t.Fatal(err)
	}
	return int(min(time.Since(before), 1))
}

// neverLost is a fop.Later for changes that have to reach the bricks.
func neverLost(t *testing.T) fop.Later {
	return func(fop.GFID) func(error) {
		return func(err error) {
			if err != nil {
				t.Errorf("an early answer was wrong: %v", err)
			}
		}
	}
}

// plant makes directories with files in the root, and lets their leases end.
func plant(t *testing.T, c *client, dirs, files int) {
	for d := range dirs {
		dir := fop.GFID{0: 2, 15: byte(d)}
		_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint("d", d), GFID: dir,
			Mode: 0o755})
		for f := 0; f < files && err == nil; f++ {
			_, err = c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: fmt.Sprint("f", f), Mode: 0o644,
				GFID: fop.GFID{0: 3, 14: byte(d), 15: byte(f)}, Type: fop.TypeReg})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(10 * time.Second)
	entriesOf(t, c, fop.RootGFID) // a client that was idle asks for the promises again
	time.Sleep(100 * time.Millisecond)
}

// entriesOf lists a small directory, in its own order.
func entriesOf(t *testing.T, c *client, g fop.GFID) []fop.Dirent {
	d, err := c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: g})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Dir.Close()
	r, err := d.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 128 << 10, Plus: true})
	if err != nil {
		t.Fatal(err)
	}
	return r.Entries
}

func TestScatteredWritesAreEarly(t *testing.T) {
	earlyScript(t, func(s *sim, writer, reader *client) {
		f := newEarlyFile(t, writer, "f")
		defer f.file.Close()
		f.write("x")
		time.Sleep(100 * time.Millisecond)
		want, waited := append([]byte("x"), make([]byte, 59_999)...), 0
		for i := range 200 {
			off := len(want) - 1 - i*7919%len(want)
			want[off] = byte(i)
			waited += waits(t, func() error {
				_, err := f.file.Writev(ctx, &fop.WritevReq{Req: reqLater(f.later), Off: int64(off),
					Data: want[off : off+1]})
				return err
			})
		}
		if got, err := contentOf(reader, f.gfid); got != string(want) || waited > 0 {
			t.Errorf("%d writes waited; the other client reads the same: %v, %v", waited, got == string(want), err)
		}
	})
}

func TestRenamesAloneAreEarly(t *testing.T) {
	earlyScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		plant(t, writer, 1, 50)
		dir, waited := entriesOf(t, writer, fop.RootGFID)[0].Iatt.GFID, 0
		for _, e := range entriesOf(t, writer, dir) {
			waited += waits(t, func() error {
				_, err := writer.Rename(ctx, &fop.RenameReq{Req: reqLater(neverLost(t)), OldParent: dir,
					OldName: e.Name, NewParent: dir, NewName: "new-" + e.Name})
				return err
			})
		}
		if names, err := listAll(reader, dir, "new-", func() {}); len(names) != 50 || waited > 2 {
			t.Errorf("%d renames waited; the other client sees %d of 50: %v", waited, len(names), err)
		}
	})
}

func TestTreeIsLeasedAhead(t *testing.T) {
	earlyScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		plant(t, writer, 50, 1)
		q, waited := reqLater(neverLost(t)), 0
		for _, d := range entriesOf(t, writer, fop.RootGFID) {
			file := entriesOf(t, writer, d.Iatt.GFID)[0]
			time.Sleep(2 * time.Millisecond)
			waited += waits(t, func() error {
				_, err := writer.Unlink(ctx, &fop.UnlinkReq{Req: q, Parent: d.Iatt.GFID, Name: file.Name})
				return err
			})
			if _, err := writer.Rmdir(ctx, &fop.RmdirReq{Req: q, Parent: fop.RootGFID, Name: d.Name}); err != nil {
				t.Fatal(err)
			}
		}
		if left := entriesOf(t, reader, fop.RootGFID); len(left) > 0 || waited > 10 {
			t.Errorf("the first unlink waited in %d of 50 directories; %d are left", waited, len(left))
		}
	})
}

// A program comes back to a file while the bricks sync, as its lease is about to go. It does not wait for any write.
func TestEarlyAnswersOutlastSweep(t *testing.T) {
	earlyScriptOn(t, "replica 3", func(s *sim, writer, _ *client) {
		f := newEarlyFile(t, writer, "f")
		defer f.file.Close()
		f.write("the first one makes the client ask for the room on the bricks")
		syncs := make(chan struct{}, 1)
		writer.links[0].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if r, ok := q.(*fop.ReleaseReq); ok && r.Sync && len(syncs) == 0 {
				syncs <- struct{}{}
				a.Wait = after(time.Second)
			}
			return a
		})
		<-syncs
		writer.links[0].misbehave(nil)
		waited := 0
		for range 100 {
			waited += waits(t, func() error { f.write("+"); return nil })
			time.Sleep(20 * time.Millisecond)
		}
		if waited > 0 {
			t.Errorf("%d writes have waited", waited)
		}
	})
}
