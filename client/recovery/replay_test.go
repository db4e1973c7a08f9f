package recovery

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// failBuffered has write-behind fail to send everything that it has buffered.
func (c *Client) failBuffered() {
	l := &c.replayLog
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := l.changes.Front(); e != nil; e = e.Next() {
		l.retain(e.Value.(*pending))
	}
}

// awaitPass returns when the replay has tried each retained change.
func (c *Client) awaitPass() {
	for c.replayLog.isTripped() {
		time.Sleep(time.Millisecond)
	}
}

// sendUnsent replays what is buffered.
func (c *Client) sendUnsent() {
	c.failBuffered()
	c.awaitPass()
}

// leave has a change of g answered, and left unsent.
func (s *site) leave(c unsentChange, g fop.GFID, data string) {
	c.Time = fop.TimeOf(time.Now())
	if _, to, _ := strings.Cut(data, "/"); c.Kind == unsentRename {
		c.Victim.GFID = s.replace(fop.Link{Parent: c.NewParent, Name: to}, g)
	}
	s.c.later(nil, &c, []byte(data))(g)
}

// replace notes that a buffered rename gives g a name, and returns the file that had it, or zero.
func (s *site) replace(to fop.Link, g fop.GFID) fop.GFID {
	if was, ok := s.renamed.Swap(to, g); ok {
		return was.(fop.GFID)
	}
	was, _ := newReplay(s.c).lookup(&pending{}, to)
	return was.GFID
}

// contentOf returns what the brick has under a name; "none": there is no such name.
func (s *site) contentOf(in *Inode, name string) string {
	q := fop.Req{Caller: &fop.Caller{}}
	l, err := s.top.Lookup(background, &fop.LookupReq{Req: q, Parent: in.gfid, Name: name})
	if err != nil {
		return "none"
	}
	o, err := s.top.Open(background, &fop.OpenReq{Req: q, GFID: l.Iatt.GFID})
	s.ok(err)
	defer o.File.Close()
	buf := make([]byte, 100)
	r, err := o.File.Readv(background, &fop.ReadvReq{Req: q, Buf: buf})
	s.ok(err)
	return string(buf[:r.N])
}

// TestReplayAfterOthers: a write, and a rename over a file, are made by the next process. But if another client has
// written that file meanwhile, its data stays, and programs are told of the loss.
func TestReplayAfterOthers(t *testing.T) {
	for _, renames := range []bool{false, true} {
		for _, overtaken := range []bool{false, true} {
			s := newSite(t)
			f, other := s.file(s.a, "f"), s.file(s.a, "other")
			s.another(other, "mine")
			changed := f
			if renames {
				changed = s.a
				s.leave(unsentChange{Kind: unsentRename, Parent: s.a.gfid, NewParent: s.a.gfid}, other.gfid, "other/f")
			} else {
				s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "mine")
			}
			want := "mine"
			if overtaken {
				want = "theirs"
				s.another(f, want)
			}
			s.c.sendUnsent()
			if got, lost := s.contentOf(s.a, "f"), s.c.losses.isUntold(changed.gfid); got != want || lost != overtaken {
				t.Errorf("renames %v, overtaken %v: it has %q; lost: %v", renames, overtaken, got, lost)
			}
		}
	}
}

// unwritable refuses to open files.
type unwritable struct{ xlator.Xlator }

func (unwritable) Open(context.Context, *fop.OpenReq) (*xlator.OpenReply, error) {
	return nil, syscall.EIO
}

// replayLostCopy replays "cp a b; rm a" after another client has written b. The conflict file cannot be written, so the
// copy is lost. It returns a.
func (s *site) replayLostCopy() *Inode {
	a, b := s.file(s.a, "a"), s.file(s.a, "b")
	s.leave(unsentChange{Kind: unsentWrite}, b.gfid, "copy")
	s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, a.gfid, "a")
	s.another(b, "theirs")
	s.c.top = unwritable{s.top}
	s.c.sendUnsent()
	return a
}

// TestReplayKeepsOriginal: after "cp a b; rm a" the data of b is lost. So a stays.
func TestReplayKeepsOriginal(t *testing.T) {
	s := newSite(t)
	s.replayLostCopy()
	if s.contentOf(s.a, "a") == "none" {
		t.Error("neither the file nor its copy is there")
	}
}

// TestReplayedTimesHideNothing: a change of mtime comes before the write. It does not hide another client's write.
func TestReplayedTimesHideNothing(t *testing.T) {
	s := newSite(t)
	f := s.file(s.a, "f")
	s.leave(unsentChange{Kind: unsentSetattr, Valid: fop.SetMtime, Mtime: fop.TimeOf(time.Now())}, f.gfid, "")
	s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "mine")
	s.another(f, "theirs")
	s.c.sendUnsent()
	if got := s.contentOf(s.a, "f"); got != "theirs" {
		t.Errorf("it has %q", got)
	}
}

// TestReplayAfterFailedRmdir: that has lost no data, and keeps no other file from being replaced.
func TestReplayAfterFailedRmdir(t *testing.T) {
	s := newSite(t)
	s.file(s.a, "f")
	tmp := s.file(s.a, "tmp")
	s.another(tmp, "new")
	g, q := fop.NewGFID(), fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}}
	_, err := s.top.Mkdir(background, &fop.MkdirReq{Req: q, Parent: s.a.gfid, Name: "d", GFID: g, Mode: 0o755})
	s.ok(err)
	s.leave(unsentChange{Kind: unsentRmdir, Parent: s.a.gfid}, g, "d")
	s.leave(unsentChange{Kind: unsentRename, Parent: s.a.gfid, NewParent: s.a.gfid}, tmp.gfid, "tmp/f")
	_, err = s.top.Mkdir(background, &fop.MkdirReq{Req: q, Parent: g, Name: "theirs", GFID: fop.NewGFID(), Mode: 0o755})
	s.ok(err)
	s.c.sendUnsent()
	if got := s.contentOf(s.a, "f"); got != "new" {
		t.Errorf("f has %q", got)
	}
}

// TestLostUnlinkSparesWriters: a file that was not removed lacks nothing, and its next writer gets no error.
func TestLostUnlinkSparesWriters(t *testing.T) {
	s := newSite(t)
	a := s.replayLostCopy()
	h := &Handle{Inode: a, Flags: syscall.O_WRONLY}
	s.c.losses.opened(h.Inode.gfid, &h.knownLoss)
	if e := s.c.losses.tellThrough(h.Inode.gfid, &h.knownLoss); e != nil {
		t.Errorf("a file that lacks nothing, opened afterwards: write fails with %v", e)
	}
}

// Another client puts a file with an old mtime in the place that a rename is to take, as rsync does. That file stays.
func TestReplayedRenameSparesOldTimes(t *testing.T) {
	s := newSite(t)
	mine := s.file(s.a, "mine")
	s.leave(unsentChange{Kind: unsentRename, Parent: s.a.gfid, NewParent: s.a.gfid}, mine.gfid, "mine/f")
	theirs := s.file(s.a, "f")
	s.another(theirs, "theirs")
	_, err := s.top.Setattr(background,
		&fop.SetattrReq{Req: anyone(), GFID: theirs.gfid, Valid: fop.SetMtime, Mtime: fop.Time{Sec: 1}})
	s.ok(err)
	s.c.sendUnsent()
	if got, lost := s.contentOf(s.a, "f"), s.c.losses.isUntold(s.a.gfid); got != "theirs" || !lost {
		t.Errorf("f has %q; the rename is lost: %v", got, lost)
	}
}

// neverReached has the bricks say that they have carried out none of our requests.
type neverReached struct{ xlator.Xlator }

func (neverReached) Decide(context.Context, *fop.DecideReq) (*fop.Answer, error) {
	return &fop.Answer{Outcome: fop.OutcomeNotDone}, nil
}

// We give file f the name n, and later take that away again. But another client has given it the same name meanwhile.
// Our first change is skipped, so the name is theirs, and may be the file's last.
func TestReplayLeavesTheirNameForOurFile(t *testing.T) {
	t.Run("by a link", func(t *testing.T) { replayOntoTheirName(t, false) })
	t.Run("by a rename", func(t *testing.T) { replayOntoTheirName(t, true) })
}

func replayOntoTheirName(t *testing.T, moved bool) {
	for _, ours := range []string{"ln n, rm n", "mv f/n, rm n", "ln n, mv n/m, rm m", "mv f/n, mv other/n",
		"mv f/m, mv m/n, rm n", "ln n, rm n, ln n, rm n"} {
		s := newSite(t)
		s.c.top = neverReached{s.top}
		f, other := s.file(s.a, "f"), s.file(s.a, "other")
		s.another(f, "precious")
		// Theirs comes first, so that the ctime does not give it away. Nor would a writer stamp.
		_, err := s.top.Link(background, &fop.LinkReq{Req: anyone(), GFID: f.gfid, Parent: s.a.gfid, Name: "n"})
		if s.ok(err); moved {
			_, err = s.top.Unlink(background, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
			s.ok(err)
		}
		for i, change := range strings.Split(ours, ", ") {
			command, names, _ := strings.Cut(change, " ")
			kind := map[string]unsentKind{"ln": unsentLink, "rm": unsentUnlink, "mv": unsentRename}[command]
			g := f.gfid
			if strings.HasPrefix(names, "other") {
				g = other.gfid
			}
			s.leave(unsentChange{Kind: kind, Parent: s.a.gfid, NewParent: s.a.gfid, Request: uint64(i + 1)}, g, names)
		}
		s.c.sendUnsent()
		if got, reported := s.contentOf(s.a, "n"), s.c.losses.isUntold(s.a.gfid); got != "precious" || !reported {
			t.Errorf("after %s, n has %q; the conflict is reported: %v", ours, got, reported)
		}
	}
}

// A loss fails one syncfs, however often the mount's process restarts before or after that.
func TestSyncFSReportsALossOnce(t *testing.T) {
	s := newSite(t)
	s.c.losses.add(s.a.gfid, syscall.EIO)
	for i, want := range []error{syscall.EIO, nil, nil} {
		New(background, s.top, s, Options{Memory: s.c.memory}).Close()
		next := New(background, s.top, s, Options{Memory: s.c.memory})
		if err, kept := next.SyncFS(), next.losses.isUntold(s.a.gfid); err != want || !kept {
			t.Errorf("syncfs %d returns %v; the loss is kept for fsync: %v", i, err, kept)
		}
		next.Close()
	}
}
