package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// A view has a letter for each of the names a, b, c and d: the file F or G, or a dot if the name is free.
type view string

func (v view) with(name int, file byte) view { return v[:name] + view(rune(file)) + v[name+1:] }
func (v view) links(file byte) int           { return strings.Count(string(v), string(rune(file))) }
func nameAt(i int) string                    { return "abcd"[i : i+1] }

// A nameOp is a link, unlink or rename. victim is the file that loses the name to, or a dot.
type nameOp struct {
	kind         unsentKind
	from, to     int
	file, victim byte
	links        int // of the victim
}

// A history is what one client has done, and what a local filesystem would have then.
type history struct {
	ops  []nameOp
	text string
	end  view
}

// extended returns h and its continuations by up to n operations. If buffered, only files with one link take part in a
// rename, as in write-behind.
func (h history) extended(n int, buffered bool) []history {
	all, v := []history{h}, h.end
	for i := 0; n > 0 && i < len(v)*len(v); i++ {
		from, to := i/len(v), i%len(v)
		f, over := v[from], v[to]
		add := func(kind unsentKind, command string, end view) {
			ops := append(slices.Clip(h.ops), nameOp{kind, from, to, f, over, v.links(over)})
			all = append(all, history{ops, h.text + command + " " + nameAt(to) + ";", end}.extended(n-1, buffered)...)
		}
		if f == '.' {
			continue
		}
		if from == to {
			add(unsentUnlink, "rm", v.with(to, '.'))
		}
		if over == '.' && from == strings.IndexByte(string(v), f) {
			add(unsentLink, "ln "+nameAt(from), v.with(to, f))
		}
		if over != f && (!buffered || v.links(f) == 1 && (over == '.' || v.links(over) == 1)) {
			add(unsentRename, "mv "+nameAt(from), v.with(from, '.').with(to, f))
		}
	}
	return all
}

// oneChange is a volume that goes offline once the replay log has become shorter than length.
type oneChange struct {
	xlator.Xlator
	log    *replayLog
	length int
}

func (x oneChange) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if x.log.changes.Len() < x.length {
		return nil, syscall.ENOTCONN
	}
	return x.Xlator.Lookup(ctx, q)
}

// newManualSite returns a site whose Client has no goroutines, for replayByHand.
func newManualSite(t *testing.T) *site {
	s := &site{t: t, top: newSite(t).top, a: &Inode{gfid: fop.RootGFID}}
	s.c = New(background, s.top, s, Options{Memory: privateMemory()})
	s.c.Close()
	t.Cleanup(func() { s.c.memory.Close() })
	return s
}

// replayByHand replays the changes in Memory, and reports whether all are finished. With restarts, each is replayed by
// a new process, which knows only what Memory has.
func (s *site) replayByHand(restarts bool) bool {
	for range 4 {
		l := &s.c.replayLog
		*l = replayLog{}
		l.init()
		s.c.inheritReplayLog()
		if s.c.top = (neverReached{s.top}); restarts {
			s.c.top = oneChange{s.c.top, l, l.changes.Len()}
		}
		if newReplay(s.c).pass() {
			return true
		}
	}
	return false
}

func fileGFID(file byte) fop.GFID {
	if file == '.' {
		return fop.GFID{}
	}
	return fop.GFID{0: file, 15: file}
}

// stage gives s a new brick on which theirs has happened, and buffers ours. If noticed, the ctimes give the other
// client away. They do not if its clock is behind, or if we were the last to write the files.
func (s *site) stage(start view, ours, theirs history, noticed bool) {
	var err error
	s.top, err = mem.New(xlator.Env{Name: "m"}, nil, nil)
	s.ok(err)
	dir, q := fop.RootGFID, anyone()
	do := func(o nameOp) {
		switch g, to := fileGFID(o.file), nameAt(o.to); o.kind {
		case unsentCreate:
			_, err = s.top.Mknod(background, &fop.MknodReq{Req: q, Parent: dir, Name: to, GFID: g, Type: fop.TypeReg})
		case unsentLink:
			_, err = s.top.Link(background, &fop.LinkReq{Req: q, Parent: dir, Name: to, GFID: g})
		case unsentUnlink:
			_, err = s.top.Unlink(background, &fop.UnlinkReq{Req: q, Parent: dir, Name: to})
		case unsentRename:
			_, err = s.top.Rename(background,
				&fop.RenameReq{Req: q, OldParent: dir, OldName: nameAt(o.from), NewParent: dir, NewName: to})
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	for i, f := range []byte(start) {
		if f != '.' && start[:i].links(f) == 0 {
			do(nameOp{kind: unsentCreate, to: i, file: f})
		} else if f != '.' {
			do(nameOp{kind: unsentLink, to: i, file: f})
		}
	}
	for i, o := range ours.ops {
		u, names := unsentChange{Kind: o.kind, Parent: dir, Request: uint64(i + 1), Time: q.Caller.Time}, nameAt(o.to)
		if o.kind == unsentRename {
			u.NewParent, names = dir, nameAt(o.from)+"/"+names
		}
		var h fop.Req
		if s.c.laterDelete(&h, &u, names); o.victim != '.' {
			*h.Victim = fop.Iatt{GFID: fileGFID(o.victim), Nlink: uint32(o.links)}
		}
		h.Later(fileGFID(o.file))
	}
	if noticed {
		q.Caller.Time.Sec += 3600
	}
	for _, o := range theirs.ops {
		do(o)
	}
}

// judge returns what is wrong with the brick after a replay, or "".
func (s *site) judge(start view, ours, theirs history) string {
	got, reported, r := start, s.c.losses.tellSyncFS(), replay{c: &Client{top: s.top}}
	for i := range start {
		a, _ := r.lookup(&pending{}, fop.Link{Parent: fop.RootGFID, Name: nameAt(i)})
		got = got.with(i, max('.', a.GFID[0]))
	}
	if len(theirs.ops) == 0 && (got != ours.end || reported) {
		return fmt.Sprintf("the result is %s; a conflict is reported: %v", got, reported)
	}
	for i := range start {
		// A name that they have given back to the same file cannot be told from one that they have not touched.
		if f := theirs.end[i]; f != '.' && (f != start[i] || f == ours.end[i] && !reported) && got[i] != f {
			return fmt.Sprintf("their name %s is lost in %s", nameAt(i), got)
		}
		if f := ours.end[i]; f != '.' && f != start[i] && got[i] != f && !reported {
			return fmt.Sprintf("our name %s is silently lost in %s", nameAt(i), got)
		}
	}
	for _, f := range []byte("FG") {
		// This holds even if each has removed the name that the other has kept, since neither meant to delete the file.
		a, err := s.top.Stat(background, &fop.StatReq{Req: anyone(), GFID: fileGFID(f)})
		if ours.end.links(f) > 0 && theirs.end.links(f) > 0 && (err != nil || a.Iatt.Nlink == 0) {
			return fmt.Sprintf("file %c is lost in %s", f, got)
		}
	}
	return ""
}

// TestReplayOfAllShortHistories replays up to three links, unlinks and renames after up to two by another client.
func TestReplayOfAllShortHistories(t *testing.T) {
	s, cases := newManualSite(t), 0
	s.c.opts.OutageTimeout = time.Hour // so a change that the brick refuses is stuck

	for start, most := range map[view]int{"FG.": 5, "FFG": 5, "FG..": 4, "FFG.": 4} { // most operations in all
		rivals := history{end: start}.extended(2, false)
		for _, ours := range (history{end: start}).extended(3, true)[1:] {
			seen := map[view]bool{}
			for _, theirs := range rivals {
				for mode := 0; mode < 4 && len(ours.ops)+len(theirs.ops) <= most; mode++ {
					noticed, restarts := mode&1 != 0, mode&2 != 0
					if seen[theirs.end] && !noticed { // the replay would find just the same
						continue
					}
					s.stage(start, ours, theirs, noticed)
					done := s.replayByHand(restarts)
					wrong := s.judge(start, ours, theirs)
					if s.top.Close(); !done {
						wrong = "the replay is stuck"
					}
					if cases++; wrong != "" {
						t.Fatalf("%s: from %s, ours %q, theirs %q, noticed %v, restarts %v",
							wrong, start, ours.text, theirs.text, noticed, restarts)
					}
				}
				seen[theirs.end] = true
			}
		}
	}
	t.Logf("%d cases", cases)
}

// After "cp a b; rm a" has lost the data of b, a stays even if another process replays the unlink.
func TestRestartKeepsOriginal(t *testing.T) {
	s := newManualSite(t)
	original, duplicate := s.file(s.a, "original"), s.file(s.a, "copy")
	s.leave(unsentChange{Kind: unsentWrite}, duplicate.gfid, "data")
	s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, original.gfid, "original")
	brick := s.top
	s.top = unwritable{brick}
	done := s.replayByHand(true)
	if s.top = brick; !done || s.contentOf(s.a, "original") == "none" {
		t.Errorf("the volume has %v; the replay has finished: %v", s.tree(fop.RootGFID, ""), done)
	}
}
