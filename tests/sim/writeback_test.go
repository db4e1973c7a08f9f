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

// A delegatedFile is a file that a client writes to, which counts its buffered writes.
type delegatedFile struct {
	t    *testing.T
	c    *client
	gfid fop.GFID
	file xlator.File
	text string

	buffered, done, lost atomic.Int64 // writes that were buffered; of these those that the bricks have, or will not
}

func newDelegatedFile(t *testing.T, c *client, name string) *delegatedFile {
	f := &delegatedFile{t: t, c: c, gfid: fop.GFID{15: 77}}
	r, err := c.Create(ctx, &fop.CreateReq{Req: reqLater(f.later), Parent: fop.RootGFID, Name: name, GFID: f.gfid,
		Mode: 0o644, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	f.file = r.File
	return f
}

func (f *delegatedFile) later(fop.GFID) func(error) {
	f.buffered.Add(1)
	return func(err error) {
		if f.done.Add(1); err != nil {
			f.lost.Add(1)
		}
	}
}

func (f *delegatedFile) write(text string) {
	f.t.Helper()
	if _, err := f.file.Writev(ctx, &fop.WritevReq{Req: reqLater(f.later), Off: int64(len(f.text)),
		Data: []byte(text)}); err != nil {
		f.t.Fatal(err)
	}
	f.text += text
}

// writeBackScript runs a script with clients that buffer writes, over links that take 2 ms each way: on one replica
// set, and on two.
func writeBackScript(t *testing.T, f func(s *sim, writer, reader *client)) {
	for _, kind := range []string{"replica 3", "distributed replica 3"} {
		t.Log(kind)
		writeBackScriptOn(t, kind, f)
	}
}

// writeBackScriptOn is writeBackScript for a kind of volume.
func writeBackScriptOn(t *testing.T, kindName string, f func(s *sim, writer, reader *client)) {
	c := kind(kindName)
	script(t, c, func(s *sim) {
		s.buffered, s.keeps, s.latency = true, true, 2*time.Millisecond
		writer, reader := s.connect(0), s.connect(1)
		if c.distributed() {
			time.Sleep(10 * time.Second) // both have looked at the root, and one has written its layout
		}
		f(s, writer, reader)
		writer.Close()
		reader.Close()
		if !c.distributed() {
			s.checkEqual(0)
		}
	})
}

// A program that writes small pieces does not wait for the bricks, and another client sees all of them.
func TestBufferedChangesAreSeen(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		f := newDelegatedFile(t, writer, "f")
		f.write("the first one makes the client ask for the room on the bricks")
		time.Sleep(100 * time.Millisecond)
		for range 5 {
			before, buffered := time.Now(), f.buffered.Load()
			for range 50 {
				f.write("piece ")
			}
			if took := time.Since(before); took > 20*time.Millisecond || f.buffered.Load() < buffered+45 {
				t.Errorf("50 writes took %v, %d were buffered", took, f.buffered.Load()-buffered)
			}
			if got, err := contentOf(reader, f.gfid); err != nil || got != f.text {
				t.Errorf("the other client reads %d bytes of %d: %v", len(got), len(f.text), err)
			}
			time.Sleep(3 * time.Second) // the other client's look is forgotten
			f.write("and on ")
			time.Sleep(100 * time.Millisecond)
		}
		f.file.Close()
	})
}

func contentOf(c *client, g fop.GFID) (string, error) {
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
	if err != nil {
		return "", err
	}
	defer r.File.Close()
	buf := make([]byte, 64<<10)
	a, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return "", err
	}
	return string(buf[:a.N]), nil
}

// A program that makes and removes small files in a directory of its own does not wait for the bricks at each. Another
// client that looks sees all that was done.
func TestBufferedNamesAreSeen(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		const files = 50
		dir := fop.GFID{15: 99}
		if _, err := writer.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: dir,
			Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
		var buffered atomic.Int64
		later := func(g fop.GFID) func(error) {
			buffered.Add(1)
			return neverLost(t)(g)
		}
		name := func(i int) string { return fmt.Sprint("f", i) }
		create := func(i int) {
			t.Helper()
			if _, err := writer.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name(i)}); fop.Errno(
				err) != syscall.ENOENT {
				t.Fatal(err) // the kernel asks, too
			}
			r, err := writer.Create(ctx, &fop.CreateReq{Req: reqLater(later), Parent: dir, Name: name(i),
				GFID: fop.GFID{0: 1, 15: byte(i)}, Mode: 0o644, Flags: syscall.O_RDWR})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := r.File.Writev(ctx, &fop.WritevReq{Req: reqLater(later), Data: []byte(name(i))}); err != nil {
				t.Fatal(err)
			}
			r.File.Close()
		}
		create(0)
		time.Sleep(100 * time.Millisecond) // the bricks grant space
		if _, err := writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}); err != nil {
			t.Fatal(err)
		}
		create(1)
		quick := func(what string, do func(i int)) {
			t.Helper()
			before := time.Now()
			for i := 2; i < files; i++ {
				do(i)
			}
			if took := time.Since(before); took > 20*time.Millisecond {
				t.Errorf("%s of %d files took %v", what, files-2, took)
			}
		}
		quick("creating", create)
		got, err := listAll(reader, dir, "", func() {})
		if err != nil || len(got) != files {
			t.Errorf("the other client lists %d names: %v", len(got), err)
		}
		for i := range files {
			r, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name(i)})
			if err != nil {
				t.Fatal(err)
			}
			if text, err := contentOf(reader, r.Iatt.GFID); err != nil || text != name(i) {
				t.Errorf("the other client reads %q in %s: %v", text, name(i), err)
			}
		}
		time.Sleep(3 * time.Second) // that is forgotten
		remove := func(i int) {
			_, err := writer.Unlink(ctx, &fop.UnlinkReq{Req: reqLater(later), Parent: dir, Name: name(i)})
			if err != nil {
				t.Fatal(err)
			}
		}
		for i := range 2 {
			remove(i)
			time.Sleep(100 * time.Millisecond)
		}
		quick("removing", remove)
		if got, err := listAll(reader, dir, "", func() {}); err != nil || len(got) != 0 {
			t.Errorf("the other client lists %d names that are removed: %v", len(got), err)
		}
	})
}

// A program replaces a file again and again, as editors do. It does not wait for the bricks, and another client finds
// one whole version at any time, and the last one in the end.
func TestBufferedReplacing(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		w := &replacer{t: t, c: writer}
		w.replace(0)
		time.Sleep(100 * time.Millisecond)
		if _, err := writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID}); err != nil {
			t.Fatal(err)
		}
		w.replace(1)
		before := time.Now()
		for i := 2; i < 30; i++ {
			w.replace(i)
		}
		if took := time.Since(before); took > 60*time.Millisecond {
			t.Errorf("28 files were replaced in %v", took)
		}
		r, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "file"})
		if err != nil {
			t.Fatal(err)
		}
		if text, err := contentOf(reader, r.Iatt.GFID); err != nil || text != "version 29" {
			t.Errorf("the other client reads %q: %v", text, err)
		}
	})
}

// replacer replaces a file, and asks before what the kernel asks.
type replacer struct {
	t      *testing.T
	c      *client
	unsent sync.WaitGroup // changes that the bricks lack
}

func (w *replacer) later(fop.GFID) func(error) {
	w.unsent.Add(1)
	return func(err error) {
		defer w.unsent.Done()
		if err != nil {
			w.t.Errorf("a buffered change failed: %v", err)
		}
	}
}

func (w *replacer) replace(i int) { w.replaceIn(fop.RootGFID, i) }

func (w *replacer) replaceIn(dir fop.GFID, i int) {
	w.t.Helper()
	w.createIn(dir, "new", fmt.Sprint("version ", i))
	w.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: "file"})
	if _, err := w.c.Rename(ctx, &fop.RenameReq{Req: reqLater(w.later), OldParent: dir, OldName: "new",
		NewParent: dir, NewName: "file"}); err != nil {
		w.t.Fatal(err)
	}
}

func (w *replacer) createIn(dir fop.GFID, name, text string) {
	w.t.Helper()
	w.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
	r, err := w.c.Create(ctx, &fop.CreateReq{Req: reqLater(w.later), Parent: dir, Name: name,
		GFID: fop.NewGFID(), Mode: 0o644, Flags: syscall.O_RDWR})
	if err != nil {
		w.t.Fatal(err)
	}
	defer r.File.Close()
	if _, err := r.File.Writev(ctx, &fop.WritevReq{Req: reqLater(w.later), Data: []byte(text)}); err != nil {
		w.t.Fatal(err)
	}
}

// A program unpacks a tree: directories in directories, each with files, and sets the directories' times in the end. It
// does not wait for the bricks, and another client finds all of it.
func TestBufferedTree(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		w := &replacer{t: t, c: writer}
		number := byte(0)
		mkdir := func(parent fop.GFID, name string) fop.GFID {
			number++
			g := fop.GFID{0: 3, 15: number}
			w.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: parent, Name: name})
			if _, err := w.c.Mkdir(ctx, &fop.MkdirReq{Req: reqLater(w.later), Parent: parent, Name: name, GFID: g,
				Mode: 0o755}); err != nil {
				t.Fatal(err)
			}
			return g
		}
		when := fop.Time{Sec: 1 << 20}
		unpack := func(name string) {
			top := mkdir(fop.RootGFID, name)
			for i := range 5 {
				dir := mkdir(top, fmt.Sprint("d", i))
				w.replaceIn(dir, i)
				if _, err := w.c.Setattr(ctx, &fop.SetattrReq{Req: reqLater(w.later), GFID: dir, Valid: fop.SetMtime,
					Mtime: when}); err != nil {
					t.Fatal(err)
				}
			}
		}
		unpack("first")
		time.Sleep(100 * time.Millisecond)
		if _, err := writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID}); err != nil {
			t.Fatal(err)
		}
		unpack("second")
		before := time.Now()
		unpack("third")
		if took := time.Since(before); took > 5*time.Millisecond {
			t.Errorf("unpacking a small tree took %v", took)
		}
		for _, name := range []string{"first", "second", "third"} {
			at, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name})
			if err != nil {
				t.Fatal(err)
			}
			for i := range 5 {
				d, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: at.Iatt.GFID, Name: fmt.Sprint("d", i)})
				if err != nil {
					t.Fatal(err)
				}
				f, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d.Iatt.GFID, Name: "file"})
				if err != nil {
					t.Fatal(err)
				}
				text, err := contentOf(reader, f.Iatt.GFID)
				if err != nil || text != fmt.Sprint("version ", i) || d.Iatt.Mtime != when {
					t.Errorf("the other client reads %q in %s/d%d, whose time is %v: %v", text, name, i, d.Iatt.Mtime,
						err)
				}
			}
		}
	})
}

// listed returns what is in a directory.
func listed(t *testing.T, c *client, g fop.GFID) []fop.Dirent {
	t.Helper()
	d, err := c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: g})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Dir.Close()
	r, err := d.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 1 << 20, Plus: true})
	if err != nil || !r.EOF {
		t.Fatal(err)
	}
	return r.Entries
}

// makeTree makes directories with files.
func (w *replacer) makeTree(dirs, files int) (top fop.GFID) {
	w.t.Helper()
	top = fop.NewGFID()
	for i := range dirs + 1 {
		dir, parent, name := top, fop.RootGFID, "top"
		if i > 0 {
			dir, parent, name = fop.NewGFID(), top, fmt.Sprint("d", i)
		}
		if _, err := w.c.Mkdir(ctx, &fop.MkdirReq{Req: reqLater(w.later), Parent: parent, Name: name, GFID: dir,
			Mode: 0o755}); err != nil {
			w.t.Fatal(err)
		}
		for k := range files {
			w.createIn(dir, fmt.Sprint("f", k), fmt.Sprint(name, k))
		}
	}
	return top
}

// removeTree does what rm -rf does.
func (w *replacer) removeTree(parent fop.GFID, name string, dir fop.GFID) {
	w.t.Helper()
	for _, e := range listed(w.t, w.c, dir) {
		if e.Iatt.Type == fop.TypeDir {
			w.removeTree(dir, e.Name, e.Iatt.GFID)
		} else if _, err := w.c.Unlink(ctx, &fop.UnlinkReq{Req: reqLater(w.later), Parent: dir,
			Name: e.Name}); err != nil {
			w.t.Fatal(err)
		}
	}
	if _, err := w.c.Rmdir(ctx, &fop.RmdirReq{Req: reqLater(w.later), Parent: parent, Name: name}); err != nil {
		w.t.Fatal(err)
	}
}

// A program removes a tree. It waits for the bricks at the first file of a directory at most. Another client finds
// nothing afterwards.
func TestBufferedRemoval(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		w := &replacer{t: t, c: writer}
		for try := range 3 {
			const dirs, files = 10, 10
			top := w.makeTree(dirs, files)
			time.Sleep(3 * time.Second)
			before := time.Now()
			w.removeTree(fop.RootGFID, "top", top)
			// at first the client has no grant of space
			if took := time.Since(before); try > 0 && took > dirs*15*time.Millisecond {
				t.Errorf("removing a small tree took %v", took)
			}
			for _, at := range []fop.Link{{Parent: fop.RootGFID, Name: "top"}, {Parent: top, Name: "d1"}} {
				_, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: at.Parent, Name: at.Name})
				if !fop.IsGone(err) {
					t.Errorf("the other client still finds %s: %v", at.Name, err)
				}
			}
		}
	})
}

// A program lists a tree and reads its files. It does not wait for a round trip at each.
func TestTreeAhead(t *testing.T) {
	for _, kind := range []string{"replica 3", "distributed replica 3"} {
		t.Run(kind, func(t *testing.T) { goThroughTree(t, kind) })
	}
}

func goThroughTree(t *testing.T, kind string) {
	writeBackScriptOn(t, kind, func(s *sim, writer, reader *client) {
		const dirs, files = 30, 10
		top := (&replacer{t: t, c: writer}).makeTree(dirs, files)
		time.Sleep(10 * time.Second) // the writer gives its leases up
		before := time.Now()
		for range 2 { // as the kernel does for a path
			if _, err := reader.Stat(ctx, &fop.StatReq{Req: req(), GFID: top}); err != nil {
				t.Fatal(err)
			}
		}
		for _, d := range listed(t, reader, top) {
			if d.Iatt.Type != fop.TypeDir {
				continue
			}
			at, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: top, Name: d.Name})
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range listed(t, reader, at.Iatt.GFID) {
				text, err := contentOf(reader, f.Iatt.GFID)
				if want := d.Name + f.Name[1:]; err != nil || text != want {
					t.Errorf("%s/%s has %q: %v", d.Name, f.Name, text, err)
				}
			}
		}
		if took := time.Since(before); took > dirs*files*time.Millisecond {
			t.Errorf("going through the tree took %v", took)
		}
	})
}

// A program that makes and removes small files in a directory of its own costs few messages.
func TestWriteBackCostsFewMessages(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, _ *client) {
		w := &replacer{t: t, c: writer}
		var dir fop.GFID
		make := func(files int) {
			dir = fop.NewGFID()
			if _, err := writer.Mkdir(ctx, &fop.MkdirReq{Req: reqLater(w.later), Parent: fop.RootGFID,
				Name: fmt.Sprint("of ", files), GFID: dir, Mode: 0o755}); err != nil {
				t.Fatal(err)
			}
			for i := range files {
				w.createIn(dir, fmt.Sprint("f", i), "small")
				time.Sleep(400 * time.Microsecond)
			}
		}
		make(3) // the bricks grant space, and show what new files are like
		time.Sleep(100 * time.Millisecond)
		if _, err := writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID}); err != nil {
			t.Fatal(err)
		}
		var before []int
		for _, l := range writer.links {
			before = append(before, l.sent())
		}
		make(1000)
		w.unsent.Wait()
		for i, l := range writer.links {
			if n := l.sent() - before[i]; n > 30 {
				t.Errorf("1,000 files were made with %d messages to brick %d", n, i)
			}
			before[i] = l.sent()
		}
		for i := range 1000 {
			if _, err := writer.Unlink(ctx, &fop.UnlinkReq{Req: reqLater(w.later), Parent: dir,
				Name: fmt.Sprint("f", i)}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(400 * time.Microsecond)
		}
		w.unsent.Wait()
		for i, l := range writer.links {
			if n := l.sent() - before[i]; n > 30 {
				t.Errorf("1,000 files were removed with %d messages to brick %d", n, i)
			}
		}
	})
}

// A client loses one brick while another client waits there for what the first one's program was told of. That one has
// asked this brick alone, since the set was clean. It does not take the old answer.
func TestBufferedChangesLostWhileAwaited(t *testing.T) {
	for name, sees := range map[string]func(c *client, f *delegatedFile) bool{
		"stat": func(c *client, f *delegatedFile) bool {
			r, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: f.gfid})
			return err == nil && int(r.Iatt.Size) == len(f.text)
		},
		"lookup": func(c *client, f *delegatedFile) bool {
			r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: f.gfid})
			return err == nil && int(r.Iatt.Size) == len(f.text)
		},
		"read": func(c *client, f *delegatedFile) bool {
			text, err := contentOf(c, f.gfid)
			return err == nil && text == f.text
		},
	} {
		for k := range 6 {
			brick, silent := k%3, []time.Duration{time.Second / 2, 6 * time.Second}[k/3] // watches expire meanwhile
			script(t, configs[1], func(s *sim) {
				s.buffered, s.keeps = true, true
				writer, reader := s.connect(0), s.connect(1)
				defer writer.Close()
				defer reader.Close()
				f := newDelegatedFile(t, writer, "f")
				defer f.file.Close()
				for range 30 {
					f.write("and on ")
					reader.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID}) // it finds the set clean
					time.Sleep(100 * time.Millisecond)
				}
				lost, buffered := after(silent+time.Second), f.buffered.Load()
				writer.links[brick].misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Wait: lost} })
				time.AfterFunc(silent, writer.links[brick].hold)
				if f.write("piece "); f.buffered.Load() == buffered {
					t.Fatal("the write was not buffered")
				}
				if !sees(reader, f) {
					t.Errorf("%s: another client does not see all after brick %d was silent for %v", name, brick,
						silent)
				}
				<-lost
			})
		}
	}
}

// The same for a listing: it has a name that the program of the other client was told of.
func TestBufferedNameLostWhileListed(t *testing.T) {
	for k := range 6 {
		brick, silent := k%3, []time.Duration{time.Second / 2, 6 * time.Second}[k/3]
		script(t, configs[1], func(s *sim) {
			s.buffered, s.keeps = true, true
			writer, reader := s.connect(0), s.connect(1)
			defer writer.Close()
			defer reader.Close()
			dir := fop.GFID{15: 99}
			_, made := writer.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: dir,
				Mode: 0o755})
			open, err := reader.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
			if made != nil || err != nil {
				t.Fatal(made, err)
			}
			defer open.Dir.Close()
			create := func(i int) (buffered bool) {
				name := fmt.Sprint("f", i)
				writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}) // as the kernel does
				writer.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
				later := func(g fop.GFID) func(error) { buffered = true; return neverLost(t)(g) }
				r, err := writer.Create(ctx, &fop.CreateReq{Req: reqLater(later), Parent: dir, Name: name,
					GFID: fop.GFID{0: 1, 15: byte(i)}, Mode: 0o644, Flags: syscall.O_RDWR})
				if err != nil {
					t.Fatal(err)
				}
				r.File.Close()
				return buffered
			}
			const files = 40
			for i := range files {
				create(i)
				reader.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID}) // it finds the set clean
				time.Sleep(100 * time.Millisecond)
			}
			lost := after(silent + time.Second)
			writer.links[brick].misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Wait: lost} })
			time.AfterFunc(silent, writer.links[brick].hold)
			if !create(files) {
				t.Fatal("the creation was not buffered")
			}
			l, err := open.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 64 << 10})
			if err != nil || !slices.ContainsFunc(l.Entries, func(e fop.Dirent) bool { return e.Name == "f40" }) {
				t.Errorf("another client does not list the last name after brick %d was silent for %v: %v", brick,
					silent, err)
			}
			<-lost
		})
	}
}

// A client loses one brick while that lacks what its program was told of. No client reads the old data there.
func TestBufferedChangesBrickLost(t *testing.T) {
	for i := range 15 {
		brick, delay := i%3, time.Duration(i/3)*time.Millisecond
		script(t, configs[1], func(s *sim) {
			s.buffered, s.keeps, s.latency = true, true, 2*time.Millisecond
			writer, reader := s.connect(0), s.connect(1)
			f := newDelegatedFile(t, writer, "f")
			open, err := reader.Open(ctx, &fop.OpenReq{Req: req(), GFID: f.gfid})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second) // that is forgotten
			for range 5 {
				f.write("and on ")
				time.Sleep(100 * time.Millisecond)
			}
			buffered := f.buffered.Load()
			f.write("piece ")
			if f.buffered.Load() == buffered {
				t.Fatal("the write was not buffered")
			}
			writer.links[brick].hold()
			time.Sleep(delay)
			buf := make([]byte, 1000)
			r, err := open.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
			if err != nil || string(buf[:r.N]) != f.text {
				t.Errorf("%v after it lost brick %d, another client does not read all: %+v, %v", delay, brick, r, err)
			}
			open.File.Close()
			f.file.Close()
			writer.Close()
			reader.Close()
		})
	}
}
