package sim

import (
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// sameAttributes compares what the writer knows of an inode, when all is sent, with what another client sees.
func sameAttributes(p *writeBackProgram, reader *client, g fop.GFID) {
	p.t.Helper()
	for range 10 {
		time.Sleep(100 * time.Millisecond)
		p.check(p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}))
	}
	got, err := p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
	p.check(got, err)
	want, err := reader.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
	p.check(want, err)
	if a, b := got.Iatt, want.Iatt; a.Nlink != b.Nlink || a.Mtime != b.Mtime || a.Ctime != b.Ctime {
		p.t.Errorf("the writer knows nlink %d mtime %v ctime %v; the other client nlink %d mtime %v ctime %v",
			a.Nlink, a.Mtime, a.Ctime, b.Nlink, b.Mtime, b.Ctime)
	}
}

// A later change of a directory comes to the bricks before an earlier mkdir. "ls -l .." comes in between.
func TestListedBetweenChanges(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: s.t, c: writer}
		top := p.warm("top")
		for range 5 {
			p.lockAndUnlock(top, 0)
		}
		p.mkdir(top, "lock", fop.NewGFID())
		time.Sleep(time.Millisecond)
		p.create(top, "y", fop.NewGFID()).Close()
		time.Sleep(25 * time.Millisecond)
		entriesOf(s.t, writer, fop.RootGFID)
		sameAttributes(p, reader, top)
	})
}

// The bricks apply a synchronous change before a buffered one, and answer it after that.
func TestWaitedReplyIsLate(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: s.t, c: writer}
		top := p.warm("top")
		for _, l := range writer.links {
			l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				switch q.(type) {
				case *fop.MkdirReq:
					a.Wait = after(10 * time.Millisecond)
				case *fop.SymlinkReq:
					a.Late = after(30 * time.Millisecond)
				}
				return a
			})
		}
		p.mkdir(top, "new", fop.NewGFID())
		time.Sleep(time.Millisecond)
		p.check(writer.Symlink(ctx, &fop.SymlinkReq{Req: p.req(), Parent: top, Name: "l", GFID: fop.NewGFID(),
			Target: "x"}))
		sameAttributes(p, reader, top)
	})
}

// Two files are exchanged. The second one was written a moment ago.
func TestExchangeOfBufferedFile(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: s.t, c: writer}
		top, g := p.warm("top"), fop.NewGFID()
		f := p.create(top, "b", g)
		defer f.Close()
		time.Sleep(50 * time.Millisecond)
		p.append(f)
		time.Sleep(50 * time.Millisecond)
		p.check(writer.Rename(ctx, &fop.RenameReq{Req: p.req(), OldParent: top, OldName: "f0", NewParent: top,
			NewName: "b", Flags: fop.RenameExchange}))
		p.look(top, "f0")
		sameAttributes(p, reader, g)
	})
}

// A listing is read on a brick before a buffered mkdir, and its answer comes after the mkdir's. The directory is no
// longer delegated, as another client has looked at it.
func TestListingOutlastsDirectory(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: s.t, c: writer}
		top := p.warm("top")
		for _, l := range writer.links {
			l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				switch q.(type) {
				case *fop.MkdirReq:
					a.Wait = after(30 * time.Millisecond)
				case *fop.ReaddirpReq:
					a.Late = after(60 * time.Millisecond)
				}
				return a
			})
		}
		p.mkdir(top, "new", fop.NewGFID())
		done := make(chan struct{})
		go func() { // it recalls the writer's delegation
			defer close(done)
			reader.volume.Stat(ctx, &fop.StatReq{Req: req(), GFID: top})
		}()
		time.Sleep(15 * time.Millisecond)
		entriesOf(s.t, writer, fop.RootGFID)
		<-done
		sameAttributes(p, reader, top)
	})
}

// A file is emptied by an open while its writes are buffered.
func TestOpenTruncatesBufferedFile(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: s.t, c: writer}
		top, g := p.warm("top"), fop.NewGFID()
		f := p.create(top, "b", g)
		defer f.Close()
		for range 5 {
			p.append(f)
		}
		time.Sleep(50 * time.Millisecond)
		r, err := writer.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR | syscall.O_TRUNC})
		p.check(r, err)
		defer r.File.Close()
		p.append(r.File)
		time.Sleep(50 * time.Millisecond)
		if a, err := writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil || a.Iatt.Size != 1 {
			t.Errorf("size %d, want 1: %v", a.Iatt.Size, err)
		}
	})
}

// A program makes files under one temporary name. It writes blocks of 64 KiB out of order, and disks take 30 ms for
// each. Another client must not have to wait so long that bricks let it go on.
func TestLongQueuesInChain(t *testing.T) {
	skipIfShort(t)
	for _, k := range []string{"replica 3", "distributed replica 3"} {
		t.Run(k, func(t *testing.T) {
			writeBackScriptOn(t, k, func(s *sim, writer, reader *client) {
				p := &writeBackProgram{t: s.t, c: writer}
				top := p.warm("top")
				for _, l := range writer.links {
					l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
						if op == fop.OpWritev {
							a.Wait = after(30 * time.Millisecond)
						}
						return a
					})
				}
				var g fop.GFID
				for n := range 14 { // 53 MiB
					name := string(rune('a' + n))
					g = fop.NewGFID()
					p.look(top, "tmp")
					r, err := writer.Create(ctx, &fop.CreateReq{Req: p.req(), Parent: top, Name: "tmp", GFID: g,
						Mode: 0o644, Flags: syscall.O_RDWR})
					p.check(r, err)
					for i := range 60 {
						p.check(r.File.Writev(ctx, &fop.WritevReq{Req: p.req(), Off: int64(3-i%4) << 16,
							Data: make([]byte, 64<<10)}))
					}
					r.File.Close()
					p.look(top, name)
					p.check(writer.Rename(ctx, &fop.RenameReq{Req: p.req(), OldParent: top, OldName: "tmp",
						NewParent: top, NewName: name}))
				}
				r, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: top, Name: "n"})
				if err != nil || r.Iatt.GFID != g {
					s.t.Error("the other client does not find the last file:", err)
				}
			})
		})
	}
}

// As in TestWaitedReplyIsLate. But before the late reply another client has looked, and the directory is forgotten.
func TestWaitedReplyOutlastsDirectory(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, reader *client) {
		p := &writeBackProgram{t: s.t, c: writer}
		top := p.warm("top")
		for _, l := range writer.links {
			l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				switch q.(type) {
				case *fop.MkdirReq:
					a.Wait = after(10 * time.Millisecond)
				case *fop.SymlinkReq:
					a.Late = after(60 * time.Millisecond)
				}
				return a
			})
		}
		p.mkdir(top, "new", fop.NewGFID())
		time.AfterFunc(20*time.Millisecond, func() { reader.volume.Stat(ctx, &fop.StatReq{Req: req(), GFID: top}) })
		time.Sleep(time.Millisecond)
		p.check(writer.Symlink(ctx, &fop.SymlinkReq{Req: p.req(), Parent: top, Name: "l", GFID: fop.NewGFID(),
			Target: "x"}))
		sameAttributes(p, reader, top)
	})
}
