package sim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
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
				t.Errorf("a buffered change failed: %v", err)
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
	entriesOf(t, c, fop.RootGFID) // a client that was idle renews its watches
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

func TestScatteredWritesAreBuffered(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		f := newDelegatedFile(t, writer, "f")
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

func TestRenamesAloneAreBuffered(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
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

// rsync sets a directory's attributes before it fills it. The mark of that lease is no reason to wait, and another
// client that wants the lease still finds every change.
func TestNamesAreBufferedAfterChmod(t *testing.T) {
	for _, kind := range []string{"replica 3", "arbiter"} {
		writeBackScriptOn(t, kind, func(s *sim, writer, reader *client) {
			plant(t, writer, 1, 50)
			dir, waited := entriesOf(t, writer, fop.RootGFID)[0].Iatt.GFID, 0
			chmod := func(c *client, mode uint32) {
				q := &fop.SetattrReq{Req: reqLater(neverLost(t)), GFID: dir, Valid: fop.SetMode, Mode: mode}
				if _, err := c.Setattr(ctx, q); err != nil {
					t.Fatal(err)
				}
			}
			chmod(writer, 0o700)
			for _, e := range entriesOf(t, writer, dir) {
				waited += waits(t, func() error {
					_, err := writer.Rename(ctx, &fop.RenameReq{Req: reqLater(neverLost(t)), OldParent: dir,
						OldName: e.Name, NewParent: dir, NewName: "new-" + e.Name})
					return err
				})
			}
			chmod(reader, 0o755)
			if names, err := listAll(reader, dir, "new-", func() {}); len(names) != 50 || waited > 2 {
				t.Errorf("%s: %d renames waited; the other client sees %d of 50: %v", kind, waited, len(names), err)
			}
		})
	}
}

func TestTreeIsLeasedAhead(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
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
func TestBufferedChangesOutlastSweep(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, _ *client) {
		f := newDelegatedFile(t, writer, "f")
		defer f.file.Close()
		f.write("the first one makes the client ask for the room on the bricks")
		time.AfterFunc(time.Second, holdSweep(writer))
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

// A writeBackProgram makes changes that may be buffered, each of which has to succeed.
type writeBackProgram struct {
	t      *testing.T
	c      *client
	unsent atomic.Int64 // changes that were answered, and that the bricks lack
}

func (p *writeBackProgram) req() fop.Req {
	return reqLater(func(g fop.GFID) func(error) {
		p.unsent.Add(1)
		return func(err error) {
			p.unsent.Add(-1)
			neverLost(p.t)(g)(err)
		}
	})
}

func (p *writeBackProgram) check(_ any, err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// look looks a name up, as the kernel does before it makes one.
func (p *writeBackProgram) look(dir fop.GFID, name string) {
	p.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
}

func (p *writeBackProgram) mkdir(dir fop.GFID, name string, g fop.GFID) {
	p.look(dir, name)
	p.check(p.c.Mkdir(ctx, &fop.MkdirReq{Req: p.req(), Parent: dir, Name: name, GFID: g, Mode: 0o755}))
}

func (p *writeBackProgram) create(dir fop.GFID, name string, g fop.GFID) xlator.File {
	p.look(dir, name)
	r, err := p.c.Create(ctx, &fop.CreateReq{Req: p.req(), Parent: dir, Name: name, GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR | syscall.O_APPEND})
	p.check(r, err)
	return r.File
}

func (p *writeBackProgram) append(f xlator.File) {
	p.check(f.Writev(ctx, &fop.WritevReq{Req: p.req(), Data: []byte("+")}))
}

// A program makes a file in a new directory while the leases of that and of its parent are about to go. The parent's
// waits for the file, and the file needs the directory's. That one allows no write-back, as a symlink took it.
func TestSweepBesideBufferedChange(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, _ *client) {
		p := &writeBackProgram{t: t, c: writer}
		parent, dir := fop.GFID{0: 9}, fop.GFID{0: 2} // a sweep goes by GFIDs
		p.mkdir(fop.RootGFID, "parent", parent)
		for i := range 3 { // the client learns how the bricks make files and directories
			p.mkdir(parent, fmt.Sprint("d", i), fop.NewGFID())
			p.create(parent, fmt.Sprint("f", i), fop.NewGFID()).Close()
			time.Sleep(100 * time.Millisecond)
			p.check(writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: parent}))
		}
		p.mkdir(parent, "dir", dir)
		p.check(writer.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: dir, Name: "l", GFID: fop.NewGFID(),
			Target: "x"}))
		p.look(dir, "f")
		time.Sleep(time.Second)
		p.check(writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}))
		goOn := holdSweep(writer)
		f := p.create(dir, "f", fop.NewGFID())
		if goOn(); p.unsent.Load() == 0 {
			t.Fatal("the file was not buffered")
		}
		time.Sleep(time.Minute)
		if p.unsent.Load() > 0 {
			t.Fatal("the file does not come to the bricks")
		}
		f.Close()
	})
}

// holdSweep returns when a client's next sweep has the bricks sync. That lasts until goOn is called.
func holdSweep(c *client) (goOn func()) {
	begun, synced := make(chan struct{}, 1), make(chan struct{})
	c.links[0].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
		if r, ok := q.(*fop.ReleaseReq); ok && r.Sync {
			begun <- struct{}{}
			a.Wait = synced
		}
		return a
	})
	<-begun
	c.links[0].misbehave(nil)
	return func() { close(synced) }
}

// After "cp a b; chmod +x b" another client sees the new mode, whenever it looks. The file comes to the bricks in one
// request, and without a lease of its own.
func TestModeOfNewFileIsSeen(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: t, c: writer}
		for pause := time.Duration(0); pause < 20*time.Millisecond; pause += 2 * time.Millisecond {
			dir, g := fop.NewGFID(), fop.NewGFID()
			p.mkdir(fop.RootGFID, pause.String(), dir)
			for i := range 4 {
				p.create(dir, fmt.Sprint("f", i), fop.NewGFID()).Close()
				time.Sleep(100 * time.Millisecond)
				p.check(writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}))
			}
			p.create(dir, "b", g).Close()
			p.check(writer.Setattr(ctx, &fop.SetattrReq{Req: p.req(), GFID: g, Valid: fop.SetMode, Mode: 0o755}))
			if p.unsent.Load() != 2 {
				t.Errorf("%d changes were buffered", p.unsent.Load())
			}
			time.Sleep(pause)
			r, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: "b"})
			if p.check(r, err); r.Iatt.Mode != 0o755 {
				t.Errorf("after %v the other client sees mode %o", pause, r.Iatt.Mode)
			}
		}
	})
}

// warm makes a directory in which the next namespace operations are buffered.
func (p *writeBackProgram) warm(name string) fop.GFID {
	dir := fop.NewGFID()
	p.mkdir(fop.RootGFID, name, dir)
	for i := range 6 {
		p.mkdir(dir, fmt.Sprint("d", i), fop.NewGFID())
		p.create(dir, fmt.Sprint("f", i), fop.NewGFID()).Close()
		time.Sleep(100 * time.Millisecond)
		p.check(p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}))
	}
	return dir
}

// Programs change names much faster than the bricks can. Another client would wait for all that is on its way, and for
// changes that depend on each other one by one. So that is bounded.
func TestUnsentNamesAreBounded(t *testing.T) {
	skipIfShort(t)
	for name, c := range map[string]struct {
		rounds, most int64
		round        func(p *writeBackProgram, dir fop.GFID, i int64)
	}{
		"a lock file":       {200, 70, (*writeBackProgram).lockAndUnlock},
		"files in turn":     {200, 70, (*writeBackProgram).replaceNext},
		"a scratch tree":    {20, 70, (*writeBackProgram).makeAndRemoveTree},
		"small directories": {25, 2100, (*writeBackProgram).fillDirectory},
	} {
		t.Run(name, func(t *testing.T) {
			writeBackScript(t, func(s *sim, writer, _ *client) {
				p := &writeBackProgram{t: s.t, c: writer}
				dir, most := p.warm("top"), int64(0)
				for i := range c.rounds {
					c.round(p, dir, i)
					most = max(most, p.unsent.Load())
				}
				if most < 10 || most > c.most {
					t.Errorf("up to %d changes were on their way", most)
				}
			})
		})
	}
}

func (p *writeBackProgram) unlink(dir fop.GFID, name string) {
	p.look(dir, name)
	p.check(p.c.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: dir, Name: name}))
}

func (p *writeBackProgram) lockAndUnlock(dir fop.GFID, _ int64) {
	p.create(dir, "lock", fop.NewGFID()).Close()
	p.unlink(dir, "lock")
}

// replaceNext replaces one of the files that warm has made, as tar does.
func (p *writeBackProgram) replaceNext(dir fop.GFID, i int64) {
	p.unlink(dir, fmt.Sprint("f", i%6))
	p.create(dir, fmt.Sprint("f", i%6), fop.NewGFID()).Close()
}

func (p *writeBackProgram) makeAndRemoveTree(dir fop.GFID, _ int64) {
	dirs := []fop.GFID{dir}
	for i := range 12 {
		dirs = append(dirs, fop.NewGFID())
		p.mkdir(dirs[i], "d", dirs[i+1])
	}
	for _, parent := range slices.Backward(dirs[:12]) {
		p.check(p.c.Rmdir(ctx, &fop.RmdirReq{Req: p.req(), Parent: parent, Name: "d"}))
	}
}

func (p *writeBackProgram) fillDirectory(parent fop.GFID, i int64) {
	dir := fop.NewGFID()
	p.mkdir(parent, fmt.Sprint("full", i), dir)
	for k := range 100 {
		p.create(dir, fmt.Sprint("f", k), fop.NewGFID()).Close()
	}
}

// A program exchanges a file with a new directory. Meanwhile another one makes a file below that. Another client finds
// it at the new place.
func TestExchangeWithNewDirectory(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: t, c: writer}
		s.do(writer, "mkdir other", "touch other/x")
		other, top, dir, sub := s.path(writer, "other"), p.warm("top"), fop.NewGFID(), fop.NewGFID()
		p.mkdir(top, "d", dir)
		p.mkdir(dir, "sub", sub)
		time.Sleep(50 * time.Millisecond)
		delayLease(writer, sub)
		renamed := p.beginRename(fop.RenameReq{OldParent: other, OldName: "x", NewParent: top, NewName: "d",
			Flags: fop.RenameExchange})
		p.create(sub, "f", fop.NewGFID()).Close()
		renamed()
		s.path(reader, "other/x/sub/f")
	})
}

// delayLease has a client wait 200 ms for the lease on a directory's names.
func delayLease(c *client, dir fop.GFID) {
	for _, l := range c.links {
		l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if r, ok := q.(*fop.EntrylkReq); ok && r.GFID == dir {
				a.Wait = after(200 * time.Millisecond)
			}
			return a
		})
	}
}

// beginRename returns when a rename is under way, and wait when it has ended.
func (p *writeBackProgram) beginRename(q fop.RenameReq) (wait func()) {
	var renaming sync.WaitGroup
	q.Req = p.req()
	renaming.Go(func() {
		if _, err := p.c.Rename(ctx, &q); err != nil {
			p.t.Error(err)
		}
	})
	time.Sleep(100 * time.Microsecond)
	return renaming.Wait
}

// One program renames a directory. Meanwhile another one makes a file in a new directory elsewhere, whose lease takes a
// while. Another client finds that file.
func TestRenameOfOtherDirectory(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: t, c: writer}
		elsewhere, top, dir := p.warm("elsewhere"), p.warm("top"), fop.NewGFID()
		delayLease(writer, dir)
		renamed := p.beginRename(fop.RenameReq{OldParent: elsewhere, OldName: "d0", NewParent: elsewhere, NewName: "e"})
		p.mkdir(top, "new", dir)
		if waits(t, func() error { return p.create(dir, "f", fop.NewGFID()).Close() }) > 0 {
			t.Error("the file was not buffered")
		}
		renamed()
		s.path(reader, "top/new/f")
	})
}

// A program makes a file just while its client is recalling its write delegation. After the lease has gone, another
// client sees its next change at once.
func TestReplyDuringRecall(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: t, c: writer}
		dir := p.warm("top")
		var once sync.Once
		told, goOn := make(chan struct{}), make(chan struct{})
		writer.volume.Watch(func(e xlator.Event) {
			if e.Kind == xlator.RecallWrite && e.GFID == dir {
				once.Do(func() {
					close(told)
					<-goOn
				})
			}
		})
		<-told
		p.create(dir, "between", fop.NewGFID()).Close()
		close(goOn)
		for range 200 { // the lease goes, and the client still knows what is in the directory
			time.Sleep(100 * time.Millisecond)
			p.check(writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}))
		}
		p.look(dir, "f0")
		p.check(writer.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: dir, Name: "f0"}))
		if _, err := reader.volume.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: "f0"}); err == nil {
			t.Error("the other client finds a file that was removed")
		}
	})
}

// A program makes some changes in a directory that are buffered, and one that it waits for. Its client knows
// the same link count and mtime afterwards as another one.
func TestDirectoryAfterWaitedChange(t *testing.T) {
	symlink := func(p *writeBackProgram, dir fop.GFID) {
		p.check(p.c.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: dir, Name: "l", GFID: fop.NewGFID(), Target: "x"}))
	}
	for name, work := range map[string]func(p *writeBackProgram, top fop.GFID) (dir fop.GFID){
		"chmod after symlink": func(p *writeBackProgram, top fop.GFID) fop.GFID {
			dir := fop.NewGFID()
			p.mkdir(top, "d", dir)
			time.Sleep(50 * time.Millisecond)
			symlink(p, dir)
			p.check(p.c.Setattr(ctx, &fop.SetattrReq{Req: p.req(), GFID: dir, Valid: fop.SetMode, Mode: 0o700}))
			return dir
		},
		"symlink beside mkdir": func(p *writeBackProgram, top fop.GFID) fop.GFID {
			p.mkdir(top, "lock", fop.NewGFID())
			symlink(p, top)
			return top
		},
		"create after mkdir": func(p *writeBackProgram, top fop.GFID) fop.GFID {
			p.check(p.c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: top, Name: "d", GFID: fop.NewGFID(), Mode: 0o755}))
			p.create(top, "y", fop.NewGFID()).Close()
			return top
		},
	} {
		t.Run(name, func(t *testing.T) {
			writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
				p := &writeBackProgram{t: s.t, c: writer}
				top := p.warm("top")
				for range 3 { // these stay on their way for a while
					p.lockAndUnlock(top, 0)
				}
				q := fop.StatReq{Req: req(), GFID: work(p, top)}
				time.Sleep(200 * time.Millisecond)
				got, err := writer.Stat(ctx, new(q))
				p.check(got, err)
				want, err := reader.Stat(ctx, new(q))
				if p.check(want, err); got.Iatt.Nlink != want.Iatt.Nlink || got.Iatt.Mtime != want.Iatt.Mtime {
					t.Errorf("the writer knows %+v, and the other client %+v", got.Iatt, want.Iatt)
				}
			})
		})
	}
}
