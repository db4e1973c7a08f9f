package xlatortest

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

var inodeTests = []test{
	{"setattr", nil, (*fs).testSetattr},
	{"setattr times", []Feature{MdataTimes}, (*fs).testSetTimes},
	{"times in the future", []Feature{MdataTimes}, (*fs).testFutureTimes},
	{"find", nil, (*fs).testFind},
	{"truncate", nil, (*fs).testTruncate},
	{"statfs", nil, (*fs).testStatfs},
	{"forget", nil, (*fs).testForget},
}

// sameInode reports whether two replies say the same of an inode. Delegations may differ between them: a client that
// has just connected gets its first one at any moment.
func sameInode(a, b fop.Iatt) bool {
	const promises = fop.IattReadDelegated | fop.IattWriteDelegated
	a.Flags &^= promises
	b.Flags &^= promises
	return a == b
}

func (s *fs) testSetattr() {
	g := s.file(root, "f", "data")
	r, err := s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetMode, Mode: 0400})
	s.ok(err, "Setattr(mode)")
	if r.Pre.Mode != 0644 || r.Post.Mode != 0400 {
		s.Errorf("mode went from %o to %o", r.Pre.Mode, r.Post.Mode)
	}
	if s.has(MdataTimes) && r.Post.Ctime != s.now() {
		s.Errorf("ctime %v, want %v", r.Post.Ctime, s.now())
	}
	r, err = s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetUID | fop.SetGID | fop.SetMode,
		UID: 12, GID: 13, Mode: 04755})
	s.ok(err, "Setattr(owner and mode)")
	if a := s.stat(g); a.UID != 12 || a.GID != 13 || a.Mode != 04755 || !sameInode(a, r.Post) {
		s.Errorf("want owner 12:13 and mode 4755; Stat has %+v, and Setattr had %+v", a, r.Post)
	}
	_, err = s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetGID, GID: 14})
	s.ok(err, "Setattr(group)")
	if a := s.stat(g); a.UID != 12 || a.GID != 14 {
		s.Errorf("owner %d:%d, want 12:14", a.UID, a.GID)
	}
	d := s.mkdir(root, "d")
	_, err = s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: d, Valid: fop.SetMode | fop.SetUID, Mode: 01777,
		UID: 3})
	s.ok(err, "Setattr of a directory")
	if a := s.lookup(root, "d"); a.Mode != 01777 || a.UID != 3 {
		s.Errorf("directory's mode %o owner %d", a.Mode, a.UID)
	}
	_, err = s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: fop.NewGFID(), Valid: fop.SetMode})
	s.fails(err, syscall.ESTALE, "Setattr of nothing")
}

func (s *fs) testSetTimes() {
	g := s.file(root, "f", "data")
	at, mt := fop.Time{Sec: 1000, Nsec: 1}, fop.Time{Sec: 2000, Nsec: 999_999_999}
	r, err := s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetAtime | fop.SetMtime, Atime: at,
		Mtime: mt})
	s.ok(err, "Setattr(times)")
	for _, a := range []fop.Iatt{r.Post, s.stat(g), s.lookup(root, "f")} {
		if a.Atime != at || a.Mtime != mt || !a.Ctime.Before(s.now()) && a.Ctime != r.Post.Ctime {
			s.Errorf("times %v %v %v, want %v %v", a.Atime, a.Mtime, a.Ctime, at, mt)
		}
	}
	_, err = s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetMtime, Mtime: fop.Time{Sec: 7}})
	s.ok(err, "Setattr(mtime)")
	if a := s.stat(g); a.Atime != at || a.Mtime != (fop.Time{Sec: 7}) {
		s.Errorf("times %v %v", a.Atime, a.Mtime)
	}
	for _, c := range []struct{ set, want int64 }{{5, 7}, {9, 9}} {
		_, err = s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetMtime | fop.OnlyLater,
			Mtime: fop.Time{Sec: c.set}})
		s.ok(err, "Setattr(later mtime)")
		if a := s.stat(g); a.Mtime.Sec != c.want {
			s.Errorf("mtime %v after %d was set only if later, want %d", a.Mtime, c.set, c.want)
		}
	}
	was, now := s.stat(g).Ctime, s.now()
	_, err = s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetAtime | fop.Accessed,
		Atime: now})
	s.ok(err, "Setattr(accessed)")
	if a := s.stat(g); a.Atime != now || a.Ctime != was {
		s.Errorf("after an access: atime %v, want %v; ctime %v, want %v", a.Atime, now, a.Ctime, was)
	}
	s.write(s.open(g, syscall.O_WRONLY), 0, "x")
	if a := s.stat(g); a.Mtime != s.now() && !a.Mtime.Before(s.now()) {
		s.Errorf("mtime %v after a write at %v", a.Mtime, s.now())
	}
}

// testFutureTimes: a time of change that a program has set into the future ends with the next change.
func (s *fs) testFutureTimes() {
	d := s.mkdir(root, "d")
	g := s.file(d, "f", "data")
	future := fop.TimeOf(s.clock.AddDate(0, 1, 0))
	for _, c := range []struct {
		what   string
		g      fop.GFID
		change func()
	}{
		{"a write", g, func() { s.write(s.open(g, syscall.O_WRONLY), 0, "x") }},
		{"a truncation", g, func() {
			_, err := s.x.Truncate(s.ctx(), &fop.TruncateReq{Req: s.req(), GFID: g, Size: 2})
			s.ok(err, "Truncate")
		}},
		{"a new name", d, func() { s.file(d, "g", "") }},
		{"a removal", d, func() {
			_, err := s.x.Unlink(s.ctx(), &fop.UnlinkReq{Req: s.req(), Parent: d, Name: "g"})
			s.ok(err, "Unlink")
		}},
	} {
		_, err := s.x.Setattr(s.ctx(), &fop.SetattrReq{Req: s.req(), GFID: c.g, Valid: fop.SetMtime, Mtime: future})
		s.ok(err, "Setattr(mtime)")
		if a := s.stat(c.g); a.Mtime != future {
			s.Errorf("mtime %v, want %v as it was set", a.Mtime, future)
		}
		c.change()
		if a := s.stat(c.g); s.now().Before(a.Mtime) {
			s.Errorf("mtime %v after %s at %v", a.Mtime, c.what, s.now())
		}
	}
}

// testFind finds inodes by the half of their GFID that file handles keep.
func (s *fs) testFind() {
	d := s.mkdir(root, "d")
	for _, g := range []fop.GFID{root, d, s.file(root, "f", ""), s.file(d, "g", "data")} {
		r, err := s.x.Find(s.ctx(), &fop.FindReq{Req: s.req(), Head: g.Head()})
		s.ok(err, "Find(%s)", g)
		if len(r.GFIDs) != 1 || r.GFIDs[0] != g {
			s.Errorf("Find of %s found %v", g, r.GFIDs)
		}
	}
	r, err := s.x.Find(s.ctx(), &fop.FindReq{Req: s.req(), Head: fop.NewGFID().Head()})
	s.ok(err, "Find of nothing")
	if len(r.GFIDs) != 0 {
		s.Errorf("Find of nothing found %v", r.GFIDs)
	}
}

func (s *fs) testTruncate() {
	g := s.file(root, "f", "0123456789")
	for _, size := range []uint64{4, 8, 0, 1 << 33} {
		r, err := s.x.Truncate(s.ctx(), &fop.TruncateReq{Req: s.req(), GFID: g, Size: size})
		s.ok(err, "Truncate(%d)", size)
		if r.Post.Size != size || s.stat(g).Size != size {
			s.Errorf("Truncate(%d): size %d", size, r.Post.Size)
		}
		if s.has(MdataTimes) && r.Post.Mtime.Before(r.Pre.Mtime) {
			s.Errorf("mtime went from %v to %v", r.Pre.Mtime, r.Post.Mtime)
		}
		if size == 8 {
			if got := s.content(g); got != "0123\x00\x00\x00\x00" {
				s.Errorf("content %q", got)
			}
		}
	}
	_, err := s.x.Truncate(s.ctx(), &fop.TruncateReq{Req: s.req(), GFID: s.mkdir(root, "d")})
	s.fails(err, syscall.EISDIR, "Truncate of a directory")
	_, err = s.x.Truncate(s.ctx(), &fop.TruncateReq{Req: s.req(), GFID: fop.NewGFID()})
	s.fails(err, syscall.ESTALE, "Truncate of nothing")
}

func (s *fs) testStatfs() {
	r, err := s.x.Statfs(s.ctx(), &fop.StatfsReq{Req: s.req(), GFID: root})
	s.ok(err, "Statfs")
	if r.Bsize == 0 || r.Frsize == 0 || r.Blocks == 0 || r.Bfree > r.Blocks || r.Namemax != 255 {
		s.Errorf("Statfs: %+v", r)
	}
}

func (s *fs) testForget() {
	g := s.file(root, "f", "data")
	d := s.mkdir(root, "d")
	_, err := s.x.Forget(s.ctx(), &fop.ForgetReq{Req: s.req(), GFIDs: []fop.GFID{g, d, fop.NewGFID()}})
	s.ok(err, "Forget")
	if got := s.content(g); got != "data" {
		s.Errorf("content %q after Forget", got)
	}
	s.file(d, "x", "")
}
