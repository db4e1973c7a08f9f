package sim

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

func (r *rival) stat(g fop.GFID) fop.Iatt {
	r.t.Helper()
	reply, err := r.Stat(ctx, &fop.StatReq{Req: r.req(), GFID: g})
	if err != nil {
		r.t.Fatal(err)
	}
	return reply.Iatt
}

func (r *rival) mknod(name string) fop.GFID {
	g := fop.NewGFID()
	r.ok(r.Mknod(ctx, &fop.MknodReq{Req: r.req(), Parent: fop.RootGFID, Name: name, GFID: g, Type: fop.TypeReg,
		Mode: 0o644}))
	return g
}

func (r *rival) rename(from, to string) {
	r.ok(r.Rename(ctx, &fop.RenameReq{Req: r.req(), OldParent: fop.RootGFID, OldName: from, NewParent: fop.RootGFID,
		NewName: to}))
}

// After a client whose clock is ahead, each change by another one moves the times, and alike on all copies.
func TestChangesShowAfterFastClock(t *testing.T) {
	for _, volume := range []string{"arbiter", "distributed", "distributed replica 3", "disperse 4+2"} {
		for _, buffered := range []bool{false, true} {
			t.Run(fmt.Sprint(volume, ", buffered ", buffered), func(t *testing.T) {
				script(t, kind(volume), func(s *sim) {
					s.buffered, s.keeps = buffered, buffered
					changeAfterFastClock(s)
				})
			})
		}
	}
}

func changeAfterFastClock(s *sim) {
	fast, b, root := s.newRival(0, time.Hour), s.newRival(1, 0), fop.RootGFID
	defer fast.Close()
	defer b.Close()
	f := fast.mknod("f")
	time.Sleep(15 * time.Second)
	shows := func(what string, inDir, onFile bool, change func()) {
		dir, file := b.stat(root), b.stat(f)
		change()
		if now := b.stat(root); inDir && !(dir.Ctime.Before(now.Ctime) && dir.Mtime.Before(now.Mtime)) {
			s.t.Errorf("%s: the directory's times went from %v %v to %v %v", what, dir.Ctime, dir.Mtime, now.Ctime,
				now.Mtime)
		}
		now, ofData := b.stat(f), what == "write" || what == "truncate"
		if onFile != file.Ctime.Before(now.Ctime) || ofData == (now.Mtime == file.Mtime) {
			s.t.Errorf("%s: the file's times went from %v %v to %v %v", what, file.Ctime, file.Mtime, now.Ctime,
				now.Mtime)
		}
	}
	for _, name := range []string{"a", "b", "c", "d"} { // some are on other sets than f
		shows("mknod", true, false, func() {
			if a := b.stat(b.mknod(name)); b.req().Caller.Time.Before(a.Mtime) {
				s.t.Errorf("a new file has the mtime %v", a.Mtime)
			}
		})
		shows("create", true, false, func() { s.create(b.client, name+".created", "text") })
		for _, command := range []string{"mkdir dir", "rmdir dir", "rm " + name} {
			shows(command, true, false, func() { s.do(b.client, command) })
		}
		for _, command := range []string{"ln f " + name, "rm f", "mv " + name + " f"} {
			shows(command, true, true, func() { s.do(b.client, command) })
		}
	}
	shows("chmod", false, true, func() {
		b.ok(b.Setattr(ctx, &fop.SetattrReq{Req: b.req(), GFID: f, Valid: fop.SetMode, Mode: 0o600}))
	})
	shows("setxattr", false, true, func() {
		b.ok(b.Setxattr(ctx, &fop.SetxattrReq{Req: b.req(), GFID: f, Xattrs: []fop.Xattr{{Name: "user.x"}}}))
	})
	shows("write", false, true, func() { b.put(f, 0, "text") })
	shows("truncate", false, true, func() { b.put(f, syscall.O_TRUNC, "") })

	time.Sleep(15 * time.Second)
	for _, g := range []fop.GFID{root, f} {
		want := fast.stat(g)
		for i, brick := range s.bricks {
			r, err := brick.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
			if err == nil && !r.Iatt.IsPlaceholder() && (g == root || !brick.arbiter) &&
				(r.Iatt.Ctime != want.Ctime || r.Iatt.Mtime != want.Mtime) {
				s.t.Errorf("brick %d has %v %v for %v, and a client sees %v %v", i, r.Iatt.Ctime, r.Iatt.Mtime, g,
					want.Ctime, want.Mtime)
			}
		}
	}
}

// A client is cut off while it deletes a file. Another one takes that name away and gives it back, by a clock that is
// behind the deletion, or even behind the file's ctime.
func TestSlowClockGivesNameBack(t *testing.T) {
	for _, skew := range []time.Duration{-5 * time.Second, -time.Hour} {
		for _, writes := range []bool{false, true} {
			t.Run(fmt.Sprint(skew, ", writes ", writes), func(t *testing.T) {
				script(t, kind("arbiter"), func(s *sim) { giveNameBack(s, skew, writes) })
			})
		}
	}
}

func giveNameBack(s *sim, skew time.Duration, writes bool) {
	s.buffered, s.keeps = true, true
	a, b := s.newRival(0, 0), s.newRival(1, skew)
	defer a.Close()
	defer b.Close()
	g := s.create(a.client, "f", "old")
	time.Sleep(15 * time.Second)
	for _, name := range []string{"x", "y", "z"} {
		s.create(a.client, name, "for a grant of space")
		time.Sleep(200 * time.Millisecond)
		s.path(a.client, "f")
	}
	if writes {
		a.put(g, 0, "old")
		time.Sleep(300 * time.Millisecond)
	}
	a.cutAt(func(q any) bool { return isRequest[fop.UnlinkReq](q) || isRequest[fop.WritevReq](q) }, 0, func() {
		if writes {
			a.put(g, 0, "new")
		}
		s.do(a.client, "rm f")
	}, func() {
		b.rename("f", "g")
		b.rename("g", "f")
	})
	if _, err := b.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
		s.t.Errorf("the name is lost: %v", err)
	}
}
