package crashes

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A step is one request to a brick, or something else that happens to it.
type step struct {
	op       fop.Fop // OpNone if it is no fop
	about    string
	do       func(context.Context, *brick) error
	promise  promise
	snapshot fop.SnapshotID // the one that it takes
	stops    bool           // it stops the brick in order, and starts it again
	kills    bool           // the same with SIGKILL
	disputes label          // the file whose data it durably marks as disputed
}

func (s step) String() string {
	if s.op == fop.OpNone {
		return s.about
	}
	return s.op.String() + " " + s.about
}

func (s step) promising(p promise) step {
	s.promise = p
	return s
}

// header returns that of an application's request.
func header() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }

// A request is a pointer to a Q that has a header.
type request[Q any] interface {
	*Q
	Header() *fop.Req
}

// stamped returns q as an application's request of this moment, unless it has a caller already.
func stamped[Q any, P request[Q]](q P) P {
	h := *q.Header()
	h.Caller = cmp.Or(h.Caller, header().Caller)
	return fop.With(q, h)
}

// send is the step that calls a method of the brick.
func send[Q, R any, P request[Q]](op fop.Fop, about string,
	method func(xlator.Xlator, context.Context, P) (R, error), q P) step {
	return step{op: op, about: about, do: func(ctx context.Context, b *brick) error {
		_, err := method(b.live, ctx, stamped(q))
		return err
	}}
}

// onFile is the step that opens a file with flags, uses it and closes it.
func onFile(op fop.Fop, about string, l label, flags uint32,
	use func(context.Context, *brick, xlator.File) error) step {
	return step{op: op, about: about, do: func(ctx context.Context, b *brick) error {
		open, err := b.live.Open(ctx, &fop.OpenReq{Req: header(), GFID: gfid(l), Flags: syscall.O_RDWR | flags})
		if err != nil {
			return err
		}
		return errors.Join(use(ctx, b, open.File), open.File.Close())
	}}
}

// sendOn is send for a method of an open file.
func sendOn[Q, R any, P request[Q]](op fop.Fop, about string, l label, flags uint32,
	method func(xlator.File, context.Context, P) (R, error), q P) step {
	return onFile(op, about, l, flags, func(ctx context.Context, _ *brick, f xlator.File) error {
		_, err := method(f, ctx, stamped(q))
		return err
	})
}

// Names are written as "DIRECTORY/NAME", with the label of the directory.

func split(at string) (dir fop.GFID, name string) { return gfid(path.Dir(at)), path.Base(at) }

func create(at string, mark ...fop.Xattr) step {
	dir, name := split(at)
	return step{op: fop.OpCreate, about: at, do: func(ctx context.Context, b *brick) error {
		q := &fop.CreateReq{Req: header(), Parent: dir, Name: name, GFID: gfid(name), Mode: 0o644,
			Flags: syscall.O_RDWR, Mark: mark}
		if b.isDispersed() {
			q.Xattrs = append(fop.Version{}.Xattrs(0), fop.Geometry{Bricks: 3, Data: 2}.Config())
		}
		r, err := b.live.Create(ctx, q)
		if err != nil {
			return err
		}
		return r.File.Close()
	}}
}

func mkdir(at string, mark ...fop.Xattr) step {
	dir, name := split(at)
	return send(fop.OpMkdir, at, xlator.Xlator.Mkdir,
		&fop.MkdirReq{Parent: dir, Name: name, GFID: gfid(name), Mode: 0o755, Mark: mark})
}

func mkfifo(at string) step {
	dir, name := split(at)
	return send(fop.OpMknod, at, xlator.Xlator.Mknod,
		&fop.MknodReq{Parent: dir, Name: name, GFID: gfid(name), Type: fop.TypeFifo, Mode: 0o600})
}

// createWhole creates a file together with its content.
func createWhole(at string, content []byte, mark ...fop.Xattr) step {
	dir, name := split(at)
	then := fop.Time{Sec: 1e9}
	return send(fop.OpMknod, at, xlator.Xlator.Mknod,
		&fop.MknodReq{Parent: dir, Name: name, GFID: gfid(name), Type: fop.TypeReg, Mode: 0o644, Mark: mark,
			Copy: &fop.Copy{Content: content, Atime: then, Mtime: then, Ctime: then}})
}

func symlink(at, target string) step {
	dir, name := split(at)
	return send(fop.OpSymlink, at, xlator.Xlator.Symlink,
		&fop.SymlinkReq{Parent: dir, Name: name, GFID: gfid(name), Target: target})
}

func link(l label, at string) step {
	dir, name := split(at)
	return send(fop.OpLink, l+" "+at, xlator.Xlator.Link, &fop.LinkReq{GFID: gfid(l), Parent: dir, Name: name})
}

func unlink(at string) step {
	dir, name := split(at)
	return send(fop.OpUnlink, at, xlator.Xlator.Unlink, &fop.UnlinkReq{Parent: dir, Name: name})
}

func rmdir(at string) step {
	dir, name := split(at)
	return send(fop.OpRmdir, at, xlator.Xlator.Rmdir, &fop.RmdirReq{Parent: dir, Name: name})
}

func rename(from, to string) step   { return renameWith(from, to, 0, nil) }
func exchange(from, to string) step { return renameWith(from, to, fop.RenameExchange, nil) }

func renameWith(from, to string, flags uint32, stamp *fop.Stamp) step {
	q := &fop.RenameReq{Req: fop.Req{Stamp: stamp}, Flags: flags}
	q.OldParent, q.OldName = split(from)
	q.NewParent, q.NewName = split(to)
	return send(fop.OpRename, from+" "+to, xlator.Xlator.Rename, q)
}

func epoch() fop.Epoch { return fop.Epoch{Writer: gfid("writer"), Number: 1} }

func openEpoch() step {
	return send(fop.OpJournal, "open", xlator.OfBrick(xlator.Brick.Journal),
		&fop.JournalReq{Step: fop.JournalOpen, Epoch: epoch(), Membership: fop.Membership{Bricks: 3, Members: 7}})
}

// recordedRename is operation number seq of the epoch.
func recordedRename(seq uint64, from, to string) step {
	return renameWith(from, to, 0, &fop.Stamp{Epoch: epoch(), Seq: seq, Targets: 7})
}

// Attributes.

func setattr(l label, q fop.SetattrReq) step {
	q.GFID = gfid(l)
	return send(fop.OpSetattr, l, xlator.Xlator.Setattr, &q)
}

func chmod(l label, mode uint32) step {
	return setattr(l, fop.SetattrReq{Valid: fop.SetMode, Mode: mode})
}

func chown(l label, uid uint32) step { return setattr(l, fop.SetattrReq{Valid: fop.SetUID, UID: uid}) }

func setMtime(l label, sec int64) step {
	return setattr(l, fop.SetattrReq{Valid: fop.SetMtime, Mtime: fop.Time{Sec: sec}})
}

func setxattr(l label, name, value string) step {
	return send(fop.OpSetxattr, l+" "+name, xlator.Xlator.Setxattr,
		&fop.SetxattrReq{GFID: gfid(l), Xattrs: []fop.Xattr{{Name: name, Value: []byte(value)}}})
}

func removexattr(l label, name string) step {
	return send(fop.OpRemovexattr, l+" "+name, xlator.Xlator.Removexattr,
		&fop.RemovexattrReq{GFID: gfid(l), Names: []string{name}})
}

// Data. Each write has a letter of its own, so that a byte tells where it has come from.

func letters(letter byte, n int) []byte { return bytes.Repeat([]byte{letter}, n) }

func write(l label, off int64, letter byte, n int) step { return writeWith(0, l, off, letter, n) }

func writeWith(flags uint32, l label, off int64, letter byte, n int) step {
	return sendOn(fop.OpWritev, fmt.Sprintf("%s %d+%d %c", l, off, n, letter), l, flags, xlator.File.Writev,
		&fop.WritevReq{Off: off, Data: letters(letter, n)})
}

// writeSynced writes with O_DSYNC. The file must have no other unsynced data.
func writeSynced(l label, off int64, letter byte, n int) step {
	return writeWith(syscall.O_DSYNC, l, off, letter, n).promising(promise{itsData | itsHandle, []label{l}, true})
}

func truncate(l label, size uint64) step {
	return send(fop.OpTruncate, fmt.Sprint(l, " ", size), xlator.Xlator.Truncate,
		&fop.TruncateReq{GFID: gfid(l), Size: size})
}

func openTruncating(l label) step {
	return onFile(fop.OpOpen, l+" O_TRUNC", l, syscall.O_TRUNC,
		func(context.Context, *brick, xlator.File) error { return nil })
}

func fallocate(l label, mode uint32, off, n int64) step {
	return sendOn(fop.OpFallocate, fmt.Sprintf("%s %d+%d mode %#x", l, off, n, mode), l, 0, xlator.File.Fallocate,
		&fop.FallocateReq{Mode: mode, Off: off, Len: n})
}

// copyRange copies the beginning of one file into another.
func copyRange(from, to label, off, n int64) step {
	return onFile(fop.OpCopyFileRange, fmt.Sprintf("%s to %s %d+%d", from, to, off, n), to, 0,
		func(ctx context.Context, b *brick, dst xlator.File) error {
			return onFile(0, "", from, 0, func(ctx context.Context, _ *brick, src xlator.File) error {
				_, err := src.CopyFileRange(ctx, &fop.CopyRangeReq{Req: header(), DstOff: off, Len: n}, dst)
				return err
			}).do(ctx, b)
		})
}

// rot overwrites a block on the disk, behind the brick's back.
func rot(l label, off int64) step {
	return step{about: fmt.Sprint("rot in ", l, " at ", off), do: func(_ context.Context, b *brick) error {
		f, err := os.OpenFile(b.handle(l), os.O_WRONLY|os.O_SYNC, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(letters('?', block), off)
		return errors.Join(err, f.Close())
	}}
}

// repair gives the brick a block from a good copy.
func repair(l label, off int64, letter byte) step {
	return send(fop.OpRot, fmt.Sprintf("repair %s %d %c", l, off, letter), xlator.OfBrick(xlator.Brick.Rot),
		&fop.RotReq{Req: asHealer, GFID: gfid(l), Step: fop.RotRepair, Span: fop.Span{Off: off, End: off + block},
			Data: letters(letter, block), Current: true})
}

// condemn has the brick call a block corrupt, as a healer does for one that no source can supply.
func condemn(l label, off int64) step {
	return send(fop.OpRot, fmt.Sprintf("condemn %s %d", l, off), xlator.OfBrick(xlator.Brick.Rot),
		&fop.RotReq{Req: asHealer, GFID: gfid(l), Step: fop.RotCondemn, Span: fop.Span{Off: off, End: off + block}})
}

// addDisputed changes the mark with which a healer says that a copy contradicts the others.
func addDisputed(l label, n int32) step {
	return send(fop.OpXattrop, fmt.Sprint("disputed ", l, " ", n), xlator.Xlator.Xattrop, &fop.XattropReq{Req: asHealer,
		GFID: gfid(l), Op: fop.XattropAdd32, Deltas: []fop.Xattr{counters(fop.DirtyXattr, data, n*fop.Disputed)}})
}

// dispute sets that mark, and syncs it. No snapshot may have saved the file's data.
func dispute(l label) step {
	return step{about: "dispute " + l, disputes: l, do: func(ctx context.Context, b *brick) error {
		return cmp.Or(addDisputed(l, 1).do(ctx, b), syncOf(l).do(ctx, b))
	}}.promising(promise{allOfIt, []label{l}, true})
}

// writeFragment makes a version of a dispersed file with a size, by writing n bytes of it. The brick stores half.
func writeFragment(l label, version uint64, prevSize, size, off int64, letter byte, n int) step {
	return sendOn(fop.OpWritev, fmt.Sprintf("%s version %d %d+%d %c", l, version, off, n, letter), l, 0,
		xlator.File.Writev, &fop.WritevReq{Data: letters(letter, n/2), Change: &fop.Change{Prev: version - 1,
			PrevSize: prevSize, Next: fop.Version{Number: version, Size: size},
			Writes: []fop.Span{{Off: off, End: off + int64(n)}}}})
}

func commitFragment(l label, version uint64, size int64) step {
	return send(fop.OpFragment, fmt.Sprint("commit ", l, " version ", version), xlator.OfBrick(xlator.Brick.Fragment),
		&fop.FragmentReq{GFID: gfid(l), Step: fop.FragmentCommit, Version: fop.Version{Number: version, Size: size}})
}

// Marks, locks and syncs, as replication uses them.

// A class is the place of a counter in a mark.
type class int

const (
	data class = iota
	metadata
	entries
)

const pendingPrefix = fop.MarkPrefix + "v-"

func counters(xattr string, c class, delta int32) fop.Xattr {
	value := make([]byte, 12)
	binary.BigEndian.PutUint32(value[4*c:], uint32(delta))
	return fop.Xattr{Name: xattr, Value: value}
}

func dirty(c class) fop.Xattr { return counters(fop.DirtyXattr, c, 1) }

// lock takes a lease on a class of changes, which marks the inode dirty.
func lock(l label, c class) step {
	if c == entries {
		return send(fop.OpEntrylk, l, xlator.Xlator.Entrylk,
			&fop.EntrylkReq{GFID: gfid(l), Domain: "v", Cmd: fop.LockTry, Mark: []fop.Xattr{dirty(c)}})
	}
	return send(fop.OpInodelk, l, xlator.Xlator.Inodelk, &fop.InodelkReq{GFID: gfid(l), Domain: "v", Cmd: fop.LockTry,
		Type: fop.LkWrite, Mark: []fop.Xattr{dirty(c)}})
}

// release syncs inodes and then undoes their dirty marks. It keeps the locks, which a new file or process lacks.
func release(c class, ls ...label) step {
	q := &fop.ReleaseReq{Sync: true}
	for _, l := range ls {
		q.Items = append(q.Items, fop.ReleaseItem{GFID: gfid(l), NoUnlock: true,
			Undo: []fop.Xattr{counters(fop.DirtyXattr, c, -1)}})
	}
	return send(fop.OpRelease, fmt.Sprint(ls), xlator.Xlator.Release, q).promising(promise{allOfIt, ls, false})
}

// blame records that the second brick has missed a change, of these names if it is one of a directory.
func blame(l label, c class, names ...string) step {
	return send(fop.OpXattrop, "blame "+l, xlator.Xlator.Xattrop, &fop.XattropReq{GFID: gfid(l), Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{counters(pendingPrefix+"client-1", c, 1)}, EntryCreate: names})
}

// forgive undoes blame, as a healer does.
func forgive(l label, c class, names ...string) step {
	return send(fop.OpXattrop, "forgive "+l, xlator.Xlator.Xattrop, &fop.XattropReq{GFID: gfid(l), Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{counters(pendingPrefix+"client-1", c, -1)}, EntryDelete: names})
}

func fsync(l label) step {
	return sendOn(fop.OpFsync, l, l, 0, xlator.File.Fsync, &fop.FsyncReq{}).
		promising(promise{allOfIt, []label{l}, false})
}

func fdatasync(l label) step {
	return sendOn(fop.OpFsync, l+" data", l, 0, xlator.File.Fsync, &fop.FsyncReq{Datasync: true}).
		promising(promise{itsData | itsHandle, []label{l}, false})
}

func fsyncdir(l label) step {
	return step{op: fop.OpFsyncdir, about: l, do: func(ctx context.Context, b *brick) error {
		open, err := b.live.Opendir(ctx, &fop.OpendirReq{Req: header(), GFID: gfid(l)})
		if err == nil {
			_, err = open.Dir.Fsync(ctx, &fop.FsyncReq{Req: header()})
			err = errors.Join(err, open.Dir.Close())
		}
		return err
	}}.promising(promise{allOfIt, []label{l}, false})
}

// syncOf syncs inodes of any type, one by one.
func syncOf(ls ...label) step {
	return send(fop.OpRelease, fmt.Sprint("sync ", ls), xlator.Xlator.Release,
		fop.SyncOf(fop.Req{}, mapped(ls, gfid)...)).promising(promise{allOfIt, ls, false})
}

func syncfs() step {
	return send(fop.OpRelease, "sync all", xlator.Xlator.Release, &fop.ReleaseReq{Sync: true}).
		promising(promise{parts: allOfIt})
}

// What the daemon does.

func takeSnapshot(id fop.SnapshotID) step {
	return step{about: fmt.Sprint("take snapshot ", id), snapshot: id, do: func(ctx context.Context, b *brick) error {
		q := snap.Step{ID: id, Keep: true}
		_, surveyed := snap.Survey.Ask(ctx, b.admin, q)
		_, frozen := snap.Freeze.Ask(ctx, b.admin, q)
		_, resumed := snap.Resume.Ask(ctx, b.admin, q)
		_, synced := snap.Sync.Ask(ctx, b.admin, q)
		return errors.Join(surveyed, frozen, resumed, synced)
	}}
}

// deleteSnapshot starts the brick with a volfile that lacks a snapshot, and waits until its layer has gone.
func deleteSnapshot(id fop.SnapshotID) step {
	return step{about: fmt.Sprint("delete snapshot ", id), do: func(ctx context.Context, b *brick) error {
		b.volume.LastSnapshot = id
		b.volume.Snapshots = slices.DeleteFunc(slices.Clone(b.volume.Snapshots),
			func(s volgen.Snapshot) bool { return s.ID == id })
		if err := kill().do(ctx, b); err != nil {
			return err
		}
		return gofsd.Eventually(patience, func() error {
			layers := path.Join(b.path(), fop.HiddenDir, "gofs-snapshots")
			if _, err := os.Stat(fmt.Sprint(layers, "/", id)); err == nil {
				return errors.New("its layer stays")
			}
			_, err := os.Stat(layers)
			return err
		})
	}}
}

// kill kills the process and starts another one. The kernel keeps what the first one has written.
func kill() step {
	return step{about: "kill and start", kills: true, do: func(ctx context.Context, b *brick) error {
		b.stop(syscall.SIGKILL)
		return b.start(ctx)
	}}
}

func restart() step {
	return step{about: "stop and start", stops: true, do: func(ctx context.Context, b *brick) error {
		if err := b.stop(syscall.SIGTERM); err != nil {
			return err
		}
		return b.start(ctx)
	}}.promising(promise{parts: allOfIt})
}
