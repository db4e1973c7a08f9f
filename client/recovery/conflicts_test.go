package recovery

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// tree lists the files below a directory as path=content, with ! for the suffix of a conflict name.
func (s *site) tree(dir fop.GFID, prefix string) (files []string) {
	d, err := s.top.Opendir(background, &fop.OpendirReq{Req: anyone(), GFID: dir})
	s.ok(err)
	defer d.Dir.Close()
	r, err := d.Dir.Readdirp(background, &fop.ReaddirpReq{Req: anyone(), Size: 1 << 16, Plus: true})
	s.ok(err)
	for _, e := range r.Entries {
		path := prefix + regexp.MustCompile(`\.gofs-conflict-\w{8}$`).ReplaceAllString(e.Name, "!")
		if e.Iatt.IsDir() {
			files = append(files, s.tree(e.Iatt.GFID, path+"/")...)
		} else {
			files = append(files, path+"="+s.contentOf(&Inode{gfid: dir}, e.Name))
		}
	}
	slices.Sort(files)
	return files
}

// leaveFile buffers a new file that contains "ours".
func (s *site) leaveFile(dir fop.GFID, name string) fop.GFID {
	g := fop.NewGFID()
	s.leave(unsentChange{Kind: unsentCreate, Parent: dir, Mode: 0o644}, g, name)
	s.leave(unsentChange{Kind: unsentWrite}, g, "ou")
	s.leave(unsentChange{Kind: unsentWrite, Off: 2}, g, "rs")
	return g
}

// TestConflicts goes through the table in conflicts.go. Each case begins with the empty file a/f.
func TestConflicts(t *testing.T) {
	theirs := func(s *site, name string) { s.another(s.file(s.a, name), "theirs") }
	copyOld := func(s *site, f *Inode) { // as cp -p does
		s.another(f, "theirs")
		s.top.Setattr(background,
			&fop.SetattrReq{Req: anyone(), GFID: f.gfid, Valid: fop.SetMtime, Mtime: fop.Time{Sec: 1}})
	}
	rename := func(s *site, g fop.GFID, names string) {
		s.leave(unsentChange{Kind: unsentRename, Parent: s.a.gfid, NewParent: s.a.gfid}, g, names)
	}
	move := func(s *site, g fop.GFID, from, to string) { // as git and mail servers do it
		s.leave(unsentChange{Kind: unsentLink, Parent: s.a.gfid}, g, to)
		s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, g, from)
	}
	leaveDir := func(s *site, parent fop.GFID, name string, mode uint32) fop.GFID {
		d := fop.NewGFID()
		s.leave(unsentChange{Kind: unsentMkdir, Parent: parent, Mode: mode}, d, name)
		return d
	}
	for _, c := range []struct {
		name string
		do   func(s *site, f *Inode)
		want string
	}{
		{"no conflict", func(s *site, f *Inode) { rename(s, s.leaveFile(s.a.gfid, "tmp"), "tmp/f") }, "a/f=ours"},
		{"link", func(s *site, f *Inode) { move(s, s.leaveFile(s.a.gfid, "tmp"), "tmp", "n") }, "a/f= a/n=ours"},
		{"link to a name that they have used", func(s *site, f *Inode) {
			move(s, s.leaveFile(s.a.gfid, "tmp"), "tmp", "n")
			theirs(s, "n")
		}, "a/f= a/n!=ours a/n=theirs"},
		{"link of a removed file that we have written", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			move(s, f.gfid, "f", "n")
			s.top.Unlink(background, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
		}, "a/f!=ours"},
		{"both create", func(s *site, f *Inode) {
			s.leaveFile(s.a.gfid, "n")
			theirs(s, "n")
		}, "a/f= a/n!=ours a/n=theirs"},
		{"both use one temporary name", func(s *site, f *Inode) {
			rename(s, s.leaveFile(s.a.gfid, "tmp"), "tmp/f")
			theirs(s, "tmp")
		}, "a/f=ours a/tmp=theirs"},
		{"rename over their write", func(s *site, f *Inode) {
			rename(s, s.leaveFile(s.a.gfid, "tmp"), "tmp/f")
			s.another(f, "theirs")
		}, "a/f!=ours a/f=theirs"},
		{"both create a directory", func(s *site, f *Inode) {
			d := leaveDir(s, s.a.gfid, "d", 0o755)
			s.leaveFile(d, "n")
			s.leaveFile(d, "both")
			s.leaveFile(leaveDir(s, d, "sub", 0o755), "n")
			s.leaveFile(leaveDir(s, d, "own", 0o755), "n")
			other := s.mkdir(s.a, "d")
			s.another(s.file(other, "both"), "theirs")
			s.another(s.file(s.mkdir(other, "sub"), "t"), "theirs")
		}, "a/d/both!=ours a/d/both=theirs a/d/n=ours a/d/own/n=ours a/d/sub/n=ours a/d/sub/t=theirs a/f="},
		{"both create a directory, and ours is private", func(s *site, f *Inode) {
			s.leaveFile(leaveDir(s, s.a.gfid, "d", 0o700), "n")
			s.mkdir(s.a, "d")
		}, "a/d!/n=ours a/f="},
		{"both create a directory, and theirs has a default ACL", func(s *site, f *Inode) {
			s.leaveFile(leaveDir(s, s.a.gfid, "d", 0o755), "n")
			const rwx = "\x00\x07\x00\xff\xff\xff\xff"
			acl := fop.Xattr{Name: fop.ACLDefault,
				Value: []byte("\x02\x00\x00\x00\x01" + rwx + "\x04" + rwx + "\x20" + rwx)}
			_, err := s.top.Setxattr(background,
				&fop.SetxattrReq{Req: anyone(), GFID: s.mkdir(s.a, "d").gfid, Xattrs: []fop.Xattr{acl}})
			s.ok(err)
		}, "a/d!/n=ours a/f="},
		{"both create a directory, and we rename ours", func(s *site, f *Inode) {
			d := leaveDir(s, s.a.gfid, "d", 0o755)
			s.leaveFile(d, "n")
			rename(s, d, "d/e")
			s.another(s.file(s.mkdir(s.a, "d"), "t"), "theirs")
		}, "a/d/t=theirs a/e/n=ours a/f="},
		{"directory removed", func(s *site, f *Inode) {
			s.leaveFile(s.z.gfid, "n")
			s.top.Rmdir(background, &fop.RmdirReq{Req: anyone(), Parent: fop.RootGFID, Name: "z"})
		}, "a/f= lost+found/n!=ours"},
		{"created, and renamed by them", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentCreate, Parent: s.a.gfid}, f.gfid, "n")
		}, "a/f="},
		{"both write", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			s.another(f, "theirs")
		}, "a/f!=ours a/f=theirs"},
		{"write over their cp -p", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			copyOld(s, f)
		}, "a/f!=ours a/f=theirs"},
		{"unlink of their cp -p", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, f.gfid, "f")
			copyOld(s, f)
		}, "a/f=theirs"},
		{"write to a removed file", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			s.top.Unlink(background, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
		}, "a/f!=ours"},
		{"write to a removed file that the bricks still hold open", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			s.top.Open(background, &fop.OpenReq{Req: anyone(), GFID: f.gfid})
			s.top.Unlink(background, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
		}, "a/f!=ours"},
		{"a conflict spares other files", func(s *site, f *Inode) {
			lock := s.file(s.a, "lock")
			s.file(s.a, "state")
			for off := range int64(3) {
				s.leave(unsentChange{Kind: unsentWrite, Off: off}, f.gfid, "x")
				rename(s, s.leaveFile(s.a.gfid, "tmp"), "tmp/state")
			}
			s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, lock.gfid, "lock")
			s.top.Rename(background,
				&fop.RenameReq{Req: anyone(), OldParent: s.a.gfid, OldName: "f", NewParent: s.a.gfid, NewName: "g"})
		}, "a/f!=xxx a/g= a/state=ours"},
		{"a file with a conflict replaces no other", func(s *site, f *Inode) {
			s.another(s.file(s.a, "state"), "old")
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			rename(s, f.gfid, "f/state")
			s.another(f, "theirs")
		}, "a/f!=ours a/f=theirs a/state=old"},
		{"unlink of their write", func(s *site, f *Inode) {
			s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, f.gfid, "f")
			s.another(f, "theirs")
		}, "a/f=theirs"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			c.do(s, s.file(s.a, "f"))
			s.c.sendUnsent()
			if got := strings.Join(s.tree(fop.RootGFID, ""), " "); got != c.want {
				t.Errorf("the volume has %s, want %s", got, c.want)
			}
		})
	}
}

// A merge keeps a subdirectory in which a create is waiting, even if an earlier process has replayed its mkdir.
func TestMergeWaitsForChangesBelow(t *testing.T) {
	s := newSite(t)
	s.mkdir(s.mkdir(s.a, "theirs"), "sub")
	ours := s.mkdir(s.a, "ours")
	sub, left := s.mkdir(ours, "sub"), newHolds()
	left.listings[sub.gfid.Head()] = syscall.ENOSPC
	from, to := fop.Link{Parent: s.a.gfid, Name: "ours"}, fop.Link{Parent: s.a.gfid, Name: "theirs"}
	if err := newReplay(s.c).mergeEntry(&pending{}, left, from, to); endsMerge(err) || !fop.IsFull(err) {
		t.Fatalf("the merge returned %v, but should wait for free space", err)
	}
	if left.onListing(ours.gfid.Head()) == nil {
		t.Error("programs can list the half-merged directory")
	}
	s.file(sub, "x")
	s.ok(newReplay(s.c).mergeEntry(&pending{}, newHolds(), from, to))
	if got := strings.Join(s.tree(fop.RootGFID, ""), " "); got != "a/theirs/sub/x=" {
		t.Errorf("the volume has %s", got)
	}
}

// refusesRenames is a volume on which no name can be moved.
type refusesRenames struct{ xlator.Xlator }

func (refusesRenames) Rename(context.Context, *fop.RenameReq) (*fop.RenameReply, error) {
	return nil, syscall.EPERM
}

// Programs take the other client's directory for ours, so its fsync has to say that some of our names are missing.
func TestPartialMergeIsReported(t *testing.T) {
	s := newSite(t)
	theirs := s.mkdir(s.a, "theirs")
	s.file(s.mkdir(s.a, "ours"), "x")
	c := New(background, refusesRenames{s.top}, s, Options{})
	defer c.Close()
	from, to := fop.Link{Parent: s.a.gfid, Name: "ours"}, fop.Link{Parent: s.a.gfid, Name: "theirs"}
	err := newReplay(c).mergeEntry(&pending{}, newHolds(), from, to)
	if loss := c.losses.tell(theirs.gfid); loss != syscall.EIO {
		t.Errorf("the merge returned %v, and the directory reports %v; want EIO", err, loss)
	}
}

// refusesLinks is a volume without hard links.
type refusesLinks struct{ xlator.Xlator }

func (refusesLinks) Link(context.Context, *fop.LinkReq) (*fop.EntryReply, error) {
	return nil, syscall.EMLINK
}

// After "ln f n; rm f" the file keeps its old name if it cannot get the new one, and the directory's fsync says so.
func TestLostLinkKeepsOldName(t *testing.T) {
	s := newSite(t)
	f := s.file(s.a, "f")
	s.c.Close()
	s.c = New(background, refusesLinks{s.top}, s, Options{OutageTimeout: 1})
	s.leave(unsentChange{Kind: unsentLink, Parent: s.a.gfid}, f.gfid, "n")
	s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, f.gfid, "f")
	s.c.sendUnsent()
	s.c.Drain()
	if got, loss := strings.Join(s.tree(fop.RootGFID, ""), " "),
		s.c.losses.tell(s.a.gfid); got != "a/f=" || loss == nil {
		t.Errorf("the volume has %s, and the directory reports %v", got, loss)
	}
}

// overtakesLink is a volume on which another client removes the directory b just before a link into it arrives.
type overtakesLink struct{ xlator.Xlator }

func (x overtakesLink) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	x.Rmdir(ctx, &fop.RmdirReq{Req: anyone(), Parent: fop.RootGFID, Name: "b"})
	return x.Xlator.Link(ctx, q)
}

// In "ln a/f b/n; rm a/f" a link that misses its directory must not be skipped as if it had missed its file.
func TestLinkOvertakenByRmdir(t *testing.T) {
	s := newSite(t)
	f, b := s.file(s.a, "f"), fop.NewGFID()
	_, err := s.top.Mkdir(background, &fop.MkdirReq{Req: anyone(), Parent: fop.RootGFID, Name: "b", GFID: b})
	s.ok(err)
	s.c.Close()
	s.c = New(background, overtakesLink{s.top}, s, Options{Root: fop.RootGFID, OutageTimeout: time.Minute})
	s.leave(unsentChange{Kind: unsentLink, Parent: b}, f.gfid, "n")
	s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, f.gfid, "f")
	s.c.sendUnsent()
	s.c.Drain()
	if got := strings.Join(s.tree(fop.RootGFID, ""), " "); got != "lost+found/n!=" {
		t.Errorf("the volume has %q", got)
	}
}
