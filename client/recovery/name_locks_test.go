package recovery

import (
	"context"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// offers is a graph that carries out each change of a name, and notes whether it might have buffered the last one.
type offers struct {
	xlator.Xlator
	buffered bool
}

func (o *offers) note(q *fop.Req, g fop.GFID) {
	o.buffered = false
	if q.Later == nil {
		return
	}
	if done := q.Later(g); done != nil {
		o.buffered = true
		done(nil)
	}
}

func (o *offers) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	o.note(&q.Req, q.GFID)
	return o.Xlator.Create(ctx, q)
}

func (o *offers) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	o.note(&q.Req, q.GFID)
	return o.Xlator.Mkdir(ctx, q)
}

func (o *offers) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	o.note(&q.Req, q.GFID)
	return o.Xlator.Link(ctx, q)
}

func (o *offers) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	o.note(&q.Req, fop.NewGFID())
	return o.Xlator.Unlink(ctx, q)
}

func (o *offers) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := o.Xlator.Rename(ctx, q)
	if err == nil {
		o.note(&q.Req, r.Iatt.GFID)
	}
	return r, err
}

// run carries out one command for a caller, in the directory a.
func (s *site) run(q fop.Req, command string) (err error) {
	c, dir, w := s.c, s.a.gfid, strings.Fields(command)
	switch w[0] {
	case "create", "excl":
		flags := map[string]uint32{"excl": syscall.O_EXCL}[w[0]]
		var r *xlator.CreateReply
		if r, err = c.Create(background, Attempt{}, &fop.CreateReq{Req: q, Parent: dir, Name: w[1], GFID: fop.NewGFID(),
			Flags: flags}); err == nil {
			r.File.Close()
		}
	case "mkdir":
		_, err = c.Mkdir(background, Attempt{}, &fop.MkdirReq{Req: q, Parent: dir, Name: w[1], GFID: fop.NewGFID()})
	case "rmdir":
		_, err = c.Rmdir(background, Attempt{}, &fop.RmdirReq{Req: q, Parent: dir, Name: w[1]})
	case "rm":
		_, err = c.Unlink(background, Attempt{}, &fop.UnlinkReq{Req: q, Parent: dir, Name: w[1]})
	case "mv":
		_, err = c.Rename(background, Attempt{},
			&fop.RenameReq{Req: q, OldParent: dir, OldName: w[1], NewParent: dir, NewName: w[2]})
	case "ln":
		from, _ := newReplay(c).lookup(&pending{}, fop.Link{Parent: dir, Name: w[1]})
		_, err = c.Link(background, Attempt{}, &fop.LinkReq{Req: q, GFID: from.GFID, Parent: dir, Name: w[2]})
	case "another-creates":
		s.file(s.a, w[1])
	case "recall":
		c.event(xlator.Event{Kind: xlator.Recall, GFID: dir, KeepNames: true})
	}
	return err
}

// A call that may be a lock waits for the bricks, and those of cp, tar, git and editors need not.
func TestNamesAsLocks(t *testing.T) {
	for script, buffered := range map[string]bool{
		"mkdir d":                 true,
		"excl spinlock.h":         true,
		"excl tmp; ln tmp object": true,
		"create journal; rm journal; create journal": true,
		"create new; mv new f; create new; mv new f": true,
		"excl index.lock; mv index.lock index":       true,
		"recall; create f":                           true,
		"mkdir busy; rmdir busy; mkdir busy":         false,
		"excl busy; rm busy; excl busy":              false,
		"create me; ln me busy; rm busy; ln me busy": false,
		"create free; mv free 1; mv 1 free":          false,
		"create f; mv f 1; mv 1 f; mv f 2":           false,
		"mkdir .Lock":                                false,
		"excl LCK..ttyS0":                            false,
		"create me; ln me inbox.lock":                false,
		"another-creates job; mv job mine":           false,
		"recall; mkdir d":                            false,
		"recall; excl f":                             false,
		"create job; recall; mv job mine":            false,
		"another-creates job; recall; rm job":        false,
	} {
		s := newSite(t)
		graph := &offers{Xlator: s.top}
		s.c.top = graph
		for command := range strings.SplitSeq(script, ";") {
			s.ok(s.run(anyone(), command))
		}
		if graph.buffered != buffered {
			t.Errorf("%s: the last call may be answered from memory: %v", script, graph.buffered)
		}
	}
}

// The next holder of a lock has to see what the last one has changed under it.
func TestNameLockStaysWithUnsentChanges(t *testing.T) {
	s := newSite(t)
	f := s.file(s.z, "counter")
	s.ok(s.run(anyone(), "mkdir lock"))
	link := &badLink{Xlator: s.top, cut: true}
	s.c.top = link
	s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "1")
	s.c.sendUnsent()
	if err := s.run(anyone(), "rmdir lock"); !fop.IsHeldBack(err) {
		t.Errorf("the lock is given up ahead of a write: %v", err)
	}
}
