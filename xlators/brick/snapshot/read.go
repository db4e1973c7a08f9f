package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// liveInode reads an inode from the brick. A file that is deleted but still open counts as absent.
func (s *Store) liveInode(ctx context.Context, g fop.GFID) (*fop.InodeState, error) {
	st, err := s.disk.Stat(ctx, &fop.StatReq{Req: own(), GFID: g})
	if fop.IsGone(err) || err == nil && st.Iatt.Nlink == 0 {
		return noInode(g), nil
	} else if err != nil {
		return nil, err
	}
	return s.describeLive(ctx, st.Iatt)
}

// describeLive adds the rest of an inode's state to its attributes.
func (s *Store) describeLive(ctx context.Context, a fop.Iatt) (*fop.InodeState, error) {
	h, g := own(), a.GFID
	xs, unlisted, err := s.liveXattrs(ctx, g)
	if err != nil {
		return nil, err
	} else if unlisted {
		xs = append(xs, fop.Xattr{Name: fop.UnlistedXattr})
	}
	in := &fop.InodeState{Iatt: a, Xattrs: xs}
	slices.SortFunc(in.Xattrs, func(a, b fop.Xattr) int { return cmp.Compare(a.Name, b.Name) })
	if in.Type == fop.TypeLink {
		link, err := s.disk.Readlink(ctx, &fop.ReadlinkReq{Req: h, GFID: g})
		if err != nil {
			return nil, err
		}
		in.Target = link.Target
	}
	if s.logDir != "" && in.Type == fop.TypeReg {
		var log unix.Stat_t
		if err := unix.Lstat(s.livePath(g, fop.LogStream), &log); err != nil && err != unix.ENOENT {
			return nil, err
		}
		in.LogSize = log.Size
	}
	if in.Links, err = xlator.AskLinks(ctx, s.disk, h.Caller, g); tooManyXattrs(err) {
		err = nil
	}
	slices.SortFunc(in.Links, fop.Link.Compare)
	return in, err
}

// liveXattrs returns the xattrs that a snapshot keeps of an inode. One from GlusterFS may have more
// than can be listed. It loses all but the essential ones, so that it can still be read, restored and deleted.
func (s *Store) liveXattrs(ctx context.Context, g fop.GFID) (xs []fop.Xattr, unlisted bool, _ error) {
	all, err := s.disk.Getxattr(ctx, &fop.GetxattrReq{Req: own(), GFID: g, Internal: true})
	if err == nil {
		return slices.DeleteFunc(all.Xattrs, isRedundant), false, nil
	} else if !tooManyXattrs(err) {
		return nil, false, err
	}
	s.log.Warn("a file has too many xattrs, so snapshots and geo-replication keep only its ACLs", "gfid", g)
	for _, name := range fop.EssentialXattrs() {
		one, err := s.disk.Getxattr(ctx, &fop.GetxattrReq{Req: own(), GFID: g, Name: name, Internal: true})
		if err == nil {
			xs = append(xs, one.Xattrs...)
		} else if fop.Errno(err) != syscall.ENODATA {
			return nil, false, err
		}
	}
	return xs, true, nil
}

func tooManyXattrs(err error) bool {
	return fop.Errno(err) == syscall.E2BIG || fop.Errno(err) == syscall.EMSGSIZE
}

// isRedundant reports whether a brick derives an xattr by itself, or would not miss it.
func isRedundant(x fop.Xattr) bool {
	switch x.Name {
	case fop.GFIDXattr, fop.TimesXattr, fop.VolumeIDXattr, fop.Label, fop.ChecksumXattr:
		return true
	}
	return strings.HasPrefix(x.Name, fop.PathXattrPrefix) || strings.HasPrefix(x.Name, "trusted.SGI_ACL_") ||
		isMark(x) && isZero(x.Value)
}

func isMark(x fop.Xattr) bool  { return strings.HasPrefix(x.Name, fop.MarkPrefix) }
func isBlame(x fop.Xattr) bool { return isMark(x) && x.Name != fop.DirtyXattr }
func isZero(b []byte) bool     { return bytes.Count(b, []byte{0}) == len(b) }

// liveName returns the attributes of the inode that has a name now, or the zero Iatt if there is none.
func (s *Store) liveName(ctx context.Context, at fop.Link) (fop.Iatt, error) {
	r, err := s.disk.Lookup(ctx, &fop.LookupReq{Req: own(), Parent: at.Parent, Name: at.Name})
	if fop.IsGone(err) {
		return fop.Iatt{}, nil
	} else if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

// liveNames lists a directory of the live brick.
func (s *Store) liveNames(ctx context.Context, dir fop.GFID) (names []string, err error) {
	o, err := s.disk.Opendir(ctx, &fop.OpendirReq{Req: own(), GFID: dir})
	if err == nil {
		defer o.Dir.Close()
		err = xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: own(), Size: 128 << 10}, func(es []fop.Dirent) error {
			for i := range es {
				names = append(names, es[i].Name)
			}
			return nil
		})
	}
	if fop.IsGone(err) {
		return nil, nil
	}
	return names, err
}

func (s *Store) livePath(g fop.GFID, of fop.Stream) string {
	if of == fop.LogStream {
		return s.logDir + "/" + g.String()
	}
	return fop.HandlePath(s.brick, g)
}

// inodeIn reads an inode through the layers of c, and reports whether one of them had it. Its lock is held.
func (s *Store) inodeIn(ctx context.Context, c chain, g fop.GFID) (in *fop.InodeState, saved bool, err error) {
	value, err := c.get(inodeKey(g))
	switch {
	case err != nil:
	case value != "":
		in, err = decodeInode(g, value)
	default:
		in, err = s.liveInode(ctx, g)
	}
	return in, value != "", err
}

// nameIn reads a name through the layers of c. Its lock is held.
func (s *Store) nameIn(ctx context.Context, c chain, at fop.Link) (fop.GFID, error) {
	value, err := c.get(nameKey(at))
	if err != nil {
		return fop.GFID{}, err
	} else if value != "" {
		return decodeName(value)
	}
	now, err := s.liveName(ctx, at)
	return now.GFID, err
}

// streamIn returns the file that has a stream as seen through the layers of c. The inode's lock is held.
func (s *Store) streamIn(c chain, g fop.GFID, of fop.Stream) (string, error) {
	path, err := c.find(streamKey(g, of))
	return cmp.Or(path, s.livePath(g, of)), err
}

// reading calls f with the layers of a snapshot, while inode g is locked for reading.
func reading[R any](s *Store, id fop.SnapshotID, g fop.GFID, f func(chain) (R, error)) (none R, _ error) {
	defer s.readLockInode(g)()
	c, err := s.chain.Load().from(id)
	if err != nil {
		return none, err
	}
	return f(c)
}

// Inode returns an inode as of a snapshot, normally without its blame (see Take). Snapshot 0 has no inodes at all.
func (s *Store) Inode(ctx context.Context, id fop.SnapshotID, g fop.GFID) (*fop.InodeState, error) {
	if id == 0 {
		return noInode(g), nil
	}
	return reading(s, id, g, func(c chain) (*fop.InodeState, error) {
		in, _, err := s.inodeIn(ctx, c, g)
		if err == nil && id != fop.Present && slices.ContainsFunc(in.Xattrs, isBlame) && !c[0].keepsBlame(g) {
			in.Xattrs = slices.DeleteFunc(in.Xattrs, isBlame)
		}
		return in, err
	})
}

// pathIn returns a path of an inode in a snapshot, for a message. That of the root is "".
func (s *Store) pathIn(ctx context.Context, id fop.SnapshotID, g fop.GFID) (path string) {
	for g != fop.RootGFID && len(path) < unix.PathMax {
		in, err := s.Inode(ctx, id, g)
		if err != nil || len(in.Links) == 0 {
			return "<gfid:" + g.String() + ">" + path
		}
		path, g = "/"+in.Links[0].Name+path, in.Links[0].Parent
	}
	return path
}

// Name returns the inode that a name referred to in a snapshot, or the zero GFID.
func (s *Store) Name(ctx context.Context, id fop.SnapshotID, at fop.Link) (fop.GFID, error) {
	defer s.lockNames(at)()
	c, err := s.chain.Load().from(id)
	if err = cmp.Or(err, fop.CheckName(at.Name)); err != nil {
		return fop.GFID{}, err
	}
	return s.nameIn(ctx, c, at)
}

// Locate returns the path of a file that begins with a non-empty stream as of a snapshot. It may be the live file.
// What is read from it is valid only if Locate returns the same path again afterwards.
func (s *Store) Locate(_ context.Context, id fop.SnapshotID, g fop.GFID, of fop.Stream) (string, error) {
	return reading(s, id, g, func(c chain) (string, error) { return s.streamIn(c, g, of) })
}

// withStream calls f with the file that Locate names, and keeps that valid meanwhile. f should be quick.
func withStream[R any](s *Store, id fop.SnapshotID, g fop.GFID, of fop.Stream, f func(*os.File) (R, error)) (R, error) {
	return reading(s, id, g, func(c chain) (none R, _ error) {
		path, err := s.streamIn(c, g, of)
		if err != nil {
			return none, err
		}
		file, err := openStream(path)
		if err != nil {
			return none, err
		}
		defer file.Close()
		return f(file)
	})
}

// readAt reads from a stream of an inode that Inode has returned. The count is short only at the end.
func (s *Store) readAt(id fop.SnapshotID, in *fop.InodeState, of fop.Stream, b []byte, off int64) (int, error) {
	if off < 0 {
		return 0, syscall.EINVAL
	} else if off >= in.Length(of) {
		return 0, nil
	}
	b = b[:min(int64(len(b)), in.Length(of)-off)]
	return withStream(s, id, in.GFID, of, func(f *os.File) (n int, err error) {
		if f.Name() == s.livePath(in.GFID, fop.DataStream) {
			n, err = s.readLive(in.GFID, b, off)
		} else {
			n, err = s.readSaved(f, id, in.GFID, b, off)
		}
		if err == io.EOF || err == nil && n < len(b) {
			err = errDamaged
		}
		return n, err
	})
}

// readLive reads through the Disk, which verifies the data if it keeps checksums.
func (s *Store) readLive(g fop.GFID, b []byte, off int64) (int, error) {
	o, err := s.disk.Open(context.Background(), &fop.OpenReq{Req: own(), GFID: g})
	if err != nil {
		return 0, err
	}
	defer o.File.Close()
	r, err := o.File.Readv(context.Background(), &fop.ReadvReq{Req: own(), Off: off, Buf: b})
	if err != nil {
		return 0, err
	}
	return r.N, nil
}

// ReadLog fills b from a redo log as of a snapshot, or returns io.EOF.
func (s *Store) ReadLog(id fop.SnapshotID, g fop.GFID, b []byte, off int64) error {
	in, err := s.Inode(context.Background(), id, g)
	if err != nil {
		return err
	}
	n, err := s.readAt(id, in, fop.LogStream, b, off)
	if err == nil && n < len(b) {
		return io.EOF
	}
	return err
}

// A listingKey identifies a cached result. to is 0 for the listing of a directory.
type listingKey struct {
	from, to fop.SnapshotID
	dir      fop.GFID
}

// cached returns the result of compute, and remembers it unless it is about the present.
func cached[T any](cache *lru.Cache[listingKey, []T], key listingKey, compute func() ([]T, error)) ([]T, error) {
	if items, ok := cache.Get(key); ok {
		return items, nil
	}
	items, err := compute()
	const worthwhile = 256 // small results would only push out the large ones
	if err == nil && len(items) >= worthwhile && key.from != fop.Present && key.to != fop.Present {
		cache.Add(key, items)
	}
	return items, err
}

// List returns the entries of a directory as of a snapshot, sorted by name. The caller must not modify them.
func (s *Store) List(ctx context.Context, id fop.SnapshotID, dir fop.GFID) ([]fop.Binding, error) {
	return cached(s.listings, listingKey{from: id, dir: dir}, func() ([]fop.Binding, error) {
		// The live directory comes first: a name that leaves it while we read has been saved by then.
		names, err := s.liveNames(ctx, dir)
		if err != nil {
			return nil, err
		}
		all, err := s.bindings(ctx, id, fop.Present, dir, names)
		return slices.DeleteFunc(all, func(b fop.Binding) bool { return b.GFID.IsZero() }), err
	})
}

// bindings resolves, as of snapshot from, the given names and those that were changed before snapshot to.
func (s *Store) bindings(ctx context.Context, from, to fop.SnapshotID, dir fop.GFID, names []string) ([]fop.Binding,
	error) {
	names, err := s.changedKeys(from, to, namesDir+dir.String(), names)
	all := make([]fop.Binding, len(names))
	for i := 0; i < len(names) && err == nil; i++ {
		all[i].Name = names[i]
		all[i].GFID, err = s.Name(ctx, from, fop.Link{Parent: dir, Name: names[i]})
		err = cmp.Or(err, ctx.Err())
	}
	return all, err
}

// changedKeys adds the keys below dir that were saved between two snapshots to keys, and sorts them.
func (s *Store) changedKeys(from, to fop.SnapshotID, dir string, keys []string) ([]string, error) {
	for {
		before := s.chain.Load()
		c, err := before.from(from)
		if err == nil {
			_, err = c.from(to)
		}
		if err == nil {
			err = c.before(to).eachKey(dir, func(name string) error { keys = append(keys, name); return nil })
		}
		if err != nil || s.chain.Load() == before { // otherwise one of the two may have been deleted meanwhile
			slices.Sort(keys)
			return slices.Compact(keys), err
		}
	}
}
