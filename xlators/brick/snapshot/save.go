package snapshot

import (
	"cmp"
	"context"
	"errors"
	"math"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/project"
	"github.com/gofs/gofs/xlators/fop"
)

// saved is what the newest snapshot has of an inode whose attributes it has saved.
type saved struct {
	chain   *chain // the entry is valid only for this one
	existed bool
	length  [fop.Streams]int64 // in the snapshot
	has     [fop.Streams]bool
}

// needs reports whether a stream has to be saved before it is changed from offset off on.
func (v *saved) needs(of fop.Stream, off int64) bool { return !v.has[of] && off < v.length[of] }

// cachedPerStripe bounds inodeStripe.saved.
const cachedPerStripe = 64

// saveInode saves an inode's attributes. If it does not exist, that is saved only if it is about to be created.
// The inode's lock is held.
func (s *Store) saveInode(ctx context.Context, by *fop.Caller, g fop.GFID, creating bool) (*saved, error) {
	stripe, current := s.inodeLock(g), s.chain.Load()
	if v := stripe.saved[g]; v != nil && v.chain == current {
		return v, nil
	}
	v, c := &saved{chain: current}, current.newest()
	if len(c) == 0 {
		return v, nil
	}
	in, found, err := s.inodeIn(ctx, c, g)
	if errors.Is(err, errDamaged) { // the snapshot has lost this file, which is no reason to block the live one
		v.existed, v.length = true, s.liveLengths(g)
	} else if err != nil {
		return nil, err
	} else {
		v.existed, v.length = in.Known(), [...]int64{in.Length(fop.DataStream), in.Length(fop.LogStream)}
	}
	switch err = nil; {
	case found:
		for of := range fop.Streams {
			path, e := c.find(streamKey(g, of))
			v.has[of], err = path != "", cmp.Or(err, e)
		}
	case v.existed:
		if err = s.checkSpaceForRecord(by); err == nil {
			err = s.put(c[0].dir+inodeKey(g), encodeInode(in))
		}
	case creating:
		err = s.put(c[0].dir+inodeKey(g), absent)
	default:
		return v, nil
	}
	if err != nil {
		return nil, s.refusal(g, err)
	}
	if stripe.saved == nil || len(stripe.saved) >= cachedPerStripe {
		stripe.saved = map[fop.GFID]*saved{}
	}
	stripe.saved[g] = v
	return v, nil
}

func (s *Store) liveLengths(g fop.GFID) (lengths [fop.Streams]int64) {
	for of := range fop.Streams {
		if info, err := os.Lstat(s.livePath(g, of)); err == nil && info.Mode().IsRegular() {
			lengths[of] = info.Size()
		}
	}
	return lengths
}

// checkSpaceForRecord lets records use the brick's reserve, but not the last of it, which replication needs for its
// marks. A change that a client has already acknowledged may use even that.
func (s *Store) checkSpaceForRecord(by *fop.Caller) error {
	if by != nil && by.Granted {
		return nil
	}
	return s.disk.CheckSpace(own().Caller, fop.Space{Inodes: 1})
}

// refusal logs why a change cannot go ahead, and returns the error for the client.
func (s *Store) refusal(g fop.GFID, err error) error {
	if fop.IsFull(err) {
		s.log.Warn("refusing changes, because the disk has no space for the old versions that snapshots need; "+
			"delete a snapshot with gofs snapshot delete", "brick", s.brick)
		return syscall.ENOSPC
	}
	s.log.Error("refusing a change, because the old version cannot be saved for a snapshot", "gfid", g, "error", err)
	return syscall.EIO
}

// saveStream saves a stream that is about to be changed from offset off on. The inode's lock is held.
func (s *Store) saveStream(ctx context.Context, by *fop.Caller, g fop.GFID, v *saved, of fop.Stream, off int64) error {
	if !v.needs(of, off) {
		return nil
	}
	// A client that gives up will try again, and would never get through a large file if we gave up too.
	err := s.putCopy(context.WithoutCancel(ctx), by, v.chain.newest()[0], g, of, v.length[of])
	if err != nil {
		return s.refusal(g, err)
	}
	v.has[of] = true
	return nil
}

// putCopy stores the beginning of a live stream in a layer.
func (s *Store) putCopy(ctx context.Context, by *fop.Caller, in layer, g fop.GFID, of fop.Stream, length int64) error {
	var st unix.Stat_t
	source := s.livePath(g, of)
	err := unix.Lstat(source, &st)
	if err == nil && !s.reflinks {
		err = s.disk.CheckSpace(by, fop.Space{Bytes: min(length, st.Blocks*512), Inodes: 1})
	}
	if err != nil {
		return err
	}
	// A file that was truncated behind our back stays unreadable in the snapshot, but must remain healable.
	length = min(length, st.Size)
	return s.putFile(in.dir+streamKey(g, of), func(f *os.File) (bool, error) {
		reflinked, err := copyFile(ctx, f, source, length)
		if err == nil && of == fop.DataStream && s.disk.KeepsChecksums() {
			s.saveSums(f, g, length)
		}
		return reflinked, err
	})
}

// attributesOnly is the offset of a change that overwrites no data.
const attributesOnly = math.MaxInt64

// beforeChange prepares for a change of an inode's attributes, and of a stream from offset off on. writes is the
// number of bytes that will be written there.
func (s *Store) beforeChange(ctx context.Context, by *fop.Caller, g fop.GFID, of fop.Stream, off, writes int64) error {
	if !s.active() {
		return nil
	}
	defer s.lockInode(g)()
	v, err := s.saveInode(ctx, by, g, false)
	if err != nil {
		return err
	}
	// Overwriting shared blocks or a hole takes space, which the Disk expects only of buffered writes. It must not come
	// from the reserve, without which we could neither save an inode nor restore a snapshot.
	if writes > 0 && off != attributesOnly && (by == nil || !by.Granted) {
		err, program := s.disk.CheckSpace(by, fop.Space{Bytes: writes}), by == nil || by.Role == fop.Program
		if err != nil && (s.reflinks && off < v.length[of] || program && hasHole(s.livePath(g, of), off, writes)) {
			return s.refusal(g, err)
		}
	}
	return s.saveStream(ctx, by, g, v, of, off)
}

func (s *Store) beforeAttributes(ctx context.Context, by *fop.Caller, g fop.GFID) error {
	return s.beforeChange(ctx, by, g, fop.DataStream, attributesOnly, 0)
}

// BeforeLogChange must be called before a redo log is written to, or truncated, at offset off. Like any other change,
// the two steps must not be separated by Take.
func (s *Store) BeforeLogChange(g fop.GFID, off int64) error {
	return s.beforeChange(context.Background(), own().Caller, g, fop.LogStream, off, 0)
}

// AfterLogChange must follow each change of a redo log, even one that has failed.
func (s *Store) AfterLogChange(g fop.GFID) { s.changed(g) }

// A savedName is a name that is about to change.
type savedName struct {
	fop.Link
	now   fop.Iatt // of the inode that has it; zero if there is none
	isNew bool     // the newest snapshot does not have the name
	in    chain    // the layers of that snapshot
}

// saveName saves a name and its directory's attributes. The name's lock is held.
func (s *Store) saveName(ctx context.Context, by *fop.Caller, at fop.Link) (n savedName, err error) {
	n = savedName{Link: at, in: s.chain.Load().newest()}
	if err := fop.CheckName(at.Name); err != nil || len(n.in) == 0 {
		return n, err
	}
	if n.now, err = s.liveName(ctx, at); err != nil {
		return n, err
	}
	if err := s.beforeAttributes(ctx, by, at.Parent); err != nil {
		return n, err
	}
	value, err := n.in.get(nameKey(at))
	if err == nil && value == "" {
		value = encodeName(n.now.GFID)
		err = s.put(n.in[0].dir+nameKey(at), value)
	}
	if err != nil {
		return n, s.refusal(at.Parent, err)
	}
	n.isNew = value == absent
	return n, nil
}

// forgetName drops the record of a name that came after the newest snapshot and has gone again, so that temporary
// files leave nothing behind. The name's lock is still held.
func (s *Store) forgetName(n *savedName) {
	if n.isNew && len(n.in) == 1 && s.ordered {
		_ = unix.Unlink(n.in[0].dir + nameKey(n.Link)) // the record is still true
	}
}

// forgetInode is forgetName for an inode, whose lock is still held.
func (s *Store) forgetInode(a *fop.Iatt, v *saved) {
	if c := v.chain.newest(); !v.existed && len(c) == 1 && s.ordered {
		delete(s.inodeLock(a.GFID).saved, a.GFID)
		if _ = unix.Unlink(c[0].dir + inodeKey(a.GFID)); a.IsDir() {
			_ = unix.Rmdir(c[0].dir + namesDir + a.GFID.String())
		}
	}
}

// removing calls remove, which takes a name from victim and returns how many it has left. The name's lock is held.
//
// A deleted file need not be copied: we keep it open, so that the Disk sets it aside, and then move it into the layer.
// If we crash in between, load finds it there. That does not work for a file that others still have open.
func (s *Store) removing(ctx context.Context, by *fop.Caller, victim *fop.Iatt, remove func() (uint32, error)) error {
	g := victim.GFID
	defer s.lockInode(g)()
	v, err := s.saveInode(ctx, by, g, false)
	if err != nil {
		return err
	}
	if v.needs(fop.DataStream, 0) {
		o, err := s.disk.Open(ctx, &fop.OpenReq{Req: own(), GFID: g})
		if err == nil {
			defer o.File.Close()
		}
		if err != nil || o.Iatt.Nlink == 1 && (s.disk.Opens(g) > 1 || !s.ordered) {
			if err := s.saveStream(ctx, by, g, v, fop.DataStream, 0); err != nil {
				return err
			}
		}
	}
	if err := s.saveStream(ctx, own().Caller, g, v, fop.LogStream, 0); err != nil {
		return err
	}
	left, err := remove()
	if err != nil || left > 0 {
		return err
	}
	if v.needs(fop.DataStream, 0) {
		if s.disk.KeepsChecksums() {
			if f, err := os.OpenFile(s.brick+unlinkedDir+g.String(), os.O_RDWR|unix.O_NOFOLLOW, 0); err == nil {
				s.saveSums(f, g, v.length[fop.DataStream])
				f.Close()
			}
		}
		if err := s.adoptUnlinked(g); err != nil {
			s.log.Error("a deleted file is missing from this brick's snapshots", "gfid", g, "error", err)
		}
	}
	s.forgetInode(victim, v)
	return nil
}

// adoptUnlinked moves a deleted file into the newest layer, if that lacks its data. The inode's lock is held.
func (s *Store) adoptUnlinked(g fop.GFID) error {
	v, err := s.saveInode(context.Background(), nil, g, false)
	if err == nil && v.needs(fop.DataStream, 0) {
		_ = project.Leave(s.brick + unlinkedDir + g.String()) // otherwise it goes on counting against the volume
		err = os.Rename(s.brick+unlinkedDir+g.String(), v.chain.newest()[0].dir+streamKey(g, fop.DataStream))
		v.has[fop.DataStream] = err == nil
	}
	return err
}
