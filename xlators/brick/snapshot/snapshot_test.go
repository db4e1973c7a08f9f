package snapshot

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestConformance(t *testing.T) {
	mnt := mkfs(t, "xfs")
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator {
		s := open(t, mnt+"/"+fop.NewGFID().String())
		check(s.Take(1))
		return s
	})
}

// Every snapshot keeps its tree through changes, restarts, and deletions and restores that are interrupted.
func TestModel(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, mnt string) {
		s, w, h := open(t, mnt+"/b"), newWorkload(1), history{}
		for id := range tier.Size[fop.SnapshotID](25, 400) {
			check(posix.SetChecksums(s.disk, true)) // restored data must not be taken for rot
			w.run(s, 1+w.IntN(80))
			h.take(s, id+1)
			w.run(s, w.IntN(80))
			ids := s.IDs()
			some := ids[w.IntN(len(ids))]
			expectDifferences(t, s, h, some, id+1)
			b := &Builder{Source: s, ID: some, Target: s, Top: s}
			switch n := w.IntN(8); {
			case n < 2 || len(ids) > 5:
				check(s.Delete(some))
				w.run(s, 20)
				s.Sweep(&interrupted{t.Context(), w.IntN(100)})
			case n == 2:
				s = reopen(t, s)
			case n == 3:
				b.Target = openWithChecksums(t, fmt.Sprint(mnt, "/", id))
				b.Top = b.Target
				check(b.Clone(t.Context()))
				h[some].expect(t, "clone", b.Top)
			case n == 4:
				check(b.Empty(t.Context()))
				fallthrough
			default:
				check(b.CheckRestore(t.Context(), false))
				b.Restore(&interrupted{t.Context(), w.IntN(150)})
				check(b.Restore(t.Context()))
				h[some].expect(t, "restored brick", s)
			}
			if h.expect(t, s); len(ids) > 5 {
				check(s.Delete(s.IDs()[w.IntN(5)]))
			}
		}
		for _, id := range s.IDs() {
			check(s.Delete(id))
		}
		if check(s.Sweep(t.Context())); len(must(filepath.Glob(s.dir+"/*/*"))) > 0 {
			t.Error("deleted snapshots have left files behind")
		}
	})
}

// expectDifferences checks that nothing differs between two snapshots beyond what the Store reports.
func expectDifferences(t *testing.T, s *Store, h history, from, to fop.SnapshotID) {
	old, changed := map[fop.GFID]node{}, must(s.ChangedInodes(from, to))
	for _, n := range h[from] {
		old[n.GFID] = n
	}
	for path, n := range h[to] {
		if n != old[n.GFID] && !slices.Contains(changed, n.GFID) {
			t.Fatalf("%q is not reported as changed", path)
		}
		patched := make([]byte, len(n.data))
		copy(patched, old[n.GFID].data)
		for r := range must(s.ChangedRanges(t.Context(), from, to, n.GFID)).Within(fop.Span{End: int64(n.Size)}) {
			copy(patched[r.Off:], n.data[r.Off:r.End])
		}
		if n.Type == fop.TypeReg && string(patched) != n.data {
			t.Fatalf("%q differs outside the reported ranges", path)
		}
	}
}

func TestSnapshotsAreStableUnderLoad(t *testing.T) {
	s, h := open(t, mkfs(t, "xfs")+"/b"), history{}
	for id := range tier.Size[fop.SnapshotID](6, 60) {
		h.take(s, id+1)
		func() {
			var wg sync.WaitGroup
			defer wg.Wait()
			for k := range uint64(3) {
				wg.Go(func() { newWorkload(3*id+k).run(s, 150) })
			}
			if ids := s.IDs(); len(ids) > 3 {
				check(s.Delete(ids[id%4]))
				wg.Go(func() { check(s.Sweep(t.Context())) })
			}
			h.expect(t, s)
		}()
		h.expect(t, s)
	}
}

// A brick that has missed snapshots gets them from another, without harm to those that it has.
func TestImport(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, mnt string) {
		ctx, a, b, h := t.Context(), open(t, mnt+"/a"), openWithChecksums(t, mnt+"/b"), history{}
		wa, wb := newWorkload(2), newWorkload(2)
		for _, s := range []*Store{a, b} {
			must(s.Setattr(ctx, &fop.SetattrReq{GFID: fop.RootGFID, Valid: fop.SetAtime | fop.SetCtime}))
		}
		const last = 13
		for id := fop.SnapshotID(1); id <= last; id++ {
			wa.run(a, 60)
			wb.run(b, 60)
			if h.take(a, id); id%3 == 1 {
				check(b.Take(id))
			}
		}
		for id := fop.SnapshotID(last - 1); id > 1; id-- {
			if id%3 == 1 {
				continue
			}
			var all []fop.Import
			for _, g := range must(a.ChangedInodes(id, id+1)) {
				q := fop.Import{State: *must(a.Inode(ctx, id, g)), First: true, Last: true,
					Names: must(a.ChangedNames(ctx, id, id+1, g))}
				size := q.State.Length(fop.DataStream)
				for r := range must(a.ChangedRanges(ctx, id, id+1, g)).Within(fop.Span{End: size}) {
					p := fop.Piece{Off: r.Off, Data: make([]byte, r.End-r.Off)}
					must(a.readAt(id, &q.State, fop.DataStream, p.Data, p.Off))
					q.Pieces = append(q.Pieces, p)
				}
				q.Rewritten = q.Pieces != nil || size > must(a.Inode(ctx, id+1, g)).Length(fop.DataStream)
				all = append(all, q)
			}
			m := Importer{b, id, id + 1}
			check(cmp.Or(m.Begin(ctx), m.Add(ctx, all[:len(all)/2]), m.Begin(ctx), m.Add(ctx, all)))
			h.expect(t, b)
		}
		for id := fop.SnapshotID(last); id > 1; id-- {
			check(cmp.Or(b.Delete(id), b.Sweep(ctx)))
			wb.run(b, 30)
			h.expect(t, b)
		}
	})
}

// Data reaches the disk ahead of the filesystem's journal, which is the order that could spoil a snapshot.
func TestPowerFailure(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, mnt string) {
		s, w, h := open(t, mnt+"/b"), newWorkload(3), history{}
		for id := range tier.Size[fop.SnapshotID](4, 16) {
			check(posix.SetChecksums(s.disk, id%4 > 1))
			w.run(s, 200)
			h.take(s, id+1)
			check(xlator.SyncFS(t.Context(), s, user()))
			w.run(s, 40)
			for _, handle := range must(filepath.Glob(s.brick + "/.glusterfs/07/00/*08??")) {
				f := must(os.Open(handle))
				check(cmp.Or(unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT), f.Close()))
			}
			sh("xfs_io -x -c 'shutdown %s' %s", []string{"", "-f"}[id%2], mnt)
			s.Close()
			sh("umount %s; mount -o loop %[1]s.img %[1]s", mnt)
			if s = open(t, s.brick); len(s.IDs()) != len(h) {
				t.Fatalf("only the snapshots %v are left", s.IDs())
			}
			h.expect(t, s)
		}
	})
}

func TestCrashWhileDeletingAFile(t *testing.T) {
	tier.Root(t)
	s, h := open(t, t.TempDir()), history{}
	g, f := newFile(s, "f", 5000)
	f.Close()
	h.take(s, 1)
	unlink(s, "f")
	check(os.Rename(must(s.Locate(t.Context(), 1, g, fop.DataStream)), s.brick+unlinkedDir+g.String()))
	h.expect(t, reopen(t, s))
}

func TestFullDisk(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, mnt string) {
		s, h := open(t, mnt+"/b"), history{}
		_, f := newFile(s, "f", 4<<20)
		defer f.Close()
		h.take(s, 1)
		sh("sync -f %s; fallocate -l $(($(stat -f -c '%%a*%%S' %[1]s) - 3000000)) %[1]s/filler", mnt)
		if err := write(f, 0, "new"); err != syscall.ENOSPC {
			t.Fatalf("an overwrite returned %v", err)
		}
		h.expect(t, s)
		h[1].expect(t, "live brick", s)
		check(cmp.Or(s.Delete(1), s.Sweep(t.Context()), write(f, 0, "new")))
	})
}

func TestSparseFileLeavesSpaceForARestore(t *testing.T) {
	mnt := mkfs(t, "xfs")
	s := open(t, mnt+"/b")
	check(s.Take(1))
	g, f := newFile(s, "f", 10)
	defer f.Close()
	must(s.Truncate(t.Context(), &fop.TruncateReq{Req: user(), GFID: g, Size: 1 << 30}))
	sh("sync -f %s; fallocate -l $(($(stat -f -c '%%a*%%S' %[1]s) - 20000000)) %[1]s/filler", mnt)
	for off, data := int64(0), strings.Repeat("x", 1<<18); write(f, off, data) == nil; {
		off += int64(len(data))
	}
	check(cmp.Or((&Builder{Target: s, ID: 1}).CheckRestore(t.Context(), false), write(f, 0, "takes no space")))
}

func TestCostFollowsTheChanges(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, mnt string) {
		s := open(t, mnt+"/b")
		g, f := newFile(s, "image", 1<<20)
		defer f.Close()
		check(cmp.Or(s.Take(1), write(f, 1<<20, "appended")))
		_, temporary := newFile(s, "temporary", 10)
		temporary.Close()
		unlink(s, "temporary")
		if inodes, used, err := s.Usage(1); inodes != 2 || used != 0 || err != nil {
			t.Errorf("an append and a temporary file cost %d inodes and %d bytes (%v)", inodes, used, err)
		}
		check(cmp.Or(s.Take(2), write(f, 40960, "changed"), s.Take(3)))
		got := must(s.ChangedRanges(t.Context(), 2, 3, g)).All()
		if !slices.Equal(got, []fop.Span{{Off: 40960, End: 45056}}) {
			t.Errorf("one changed block is reported as %v", got)
		}
		if s.Copies() != strings.HasSuffix(t.Name(), "ext4") {
			t.Errorf("Copies returns %v", s.Copies())
		}
	})
}

func TestLargeAndDamagedRecords(t *testing.T) {
	s, h := open(t, mkfs(t, "xfs")+"/b"), history{}
	g, f := newFile(s, "f", 10)
	must(s.Setxattr(t.Context(),
		&fop.SetxattrReq{GFID: g, Xattrs: []fop.Xattr{{Name: "user.x", Value: make([]byte, 60000)}}}))
	h.take(s, 1)
	check(cmp.Or(write(f, 0, "new"), f.Close()))
	h.expect(t, s)
	check(os.Truncate(s.dir+"/1"+inodeKey(g), 50000))
	s = reopen(t, s)
	if _, err := s.Inode(t.Context(), 1, g); fop.Errno(err) != syscall.EIO {
		t.Errorf("reading a damaged record returned %v", err)
	}
	unlink(s, "f")
}

func TestRotInAnUnchangedFileIsNotServed(t *testing.T) {
	tier.Root(t)
	s := open(t, t.TempDir())
	check(posix.SetChecksums(s.disk, true))
	g, f := newFile(s, "f", 10)
	check(cmp.Or(f.Close(), s.Take(1), os.WriteFile(s.brick+"/f", []byte("0123456789"), 0)))
	in := must(s.Inode(t.Context(), 1, g))
	if _, err := s.readAt(1, in, fop.DataStream, make([]byte, 10), 0); !fop.IsRotten(err) {
		t.Errorf("the read returned %v", err)
	}
}

func TestBrickServedByGlusterFSHasNoSnapshots(t *testing.T) {
	tier.Root(t)
	s := open(t, t.TempDir())
	check(cmp.Or(s.Take(1), os.RemoveAll(s.brick+unlinkedDir)))
	if ids := reopen(t, s).IDs(); ids != nil {
		t.Errorf("it has %v", ids)
	}
}

func FuzzRecord(f *testing.F) {
	c := codec{}
	c.inode(&fop.InodeState{Iatt: fop.Iatt{Type: fop.TypeReg}, Links: []fop.Link{{Name: "a"}},
		Xattrs: []fop.Xattr{{Name: "user.x"}}})
	f.Add(c.b)
	f.Fuzz(func(t *testing.T, b []byte) {
		b = binary.BigEndian.AppendUint32(slices.Clip(b), crc32.ChecksumIEEE(b))
		in, err := decodeInode(fop.RootGFID, base64.RawURLEncoding.EncodeToString(b))
		if err == nil && !reflect.DeepEqual(in, must(decodeInode(fop.RootGFID, encodeInode(in)))) {
			t.Errorf("%+v does not survive encoding", in)
		}
	})
}

func TestFileWithTooManyXattrs(t *testing.T) {
	s := open(t, mkfs(t, "xfs")+"/b")
	g, f := newFile(s, "f", 10)
	f.Close()
	set := func(i int, internal bool) error {
		_, err := s.Setxattr(t.Context(), &fop.SetxattrReq{Req: user(), GFID: g, Internal: internal,
			Xattrs: []fop.Xattr{{Name: fmt.Sprintf("user.%0245d", i)}}})
		return err
	}
	for i := range 130 {
		check(set(i, false))
	}
	if err := set(130, false); err != syscall.E2BIG {
		t.Errorf("an xattr beyond 32 KiB of names: %v, want E2BIG", err)
	}
	for i := range 300 { // as GlusterFS would have allowed
		check(set(i, true))
	}
	check(s.Take(1))
	refuses := func(x xlator.Xlator, where string) {
		for name, want := range map[string]error{"": syscall.E2BIG, fmt.Sprintf("user.%0245d", 1): syscall.E2BIG,
			fop.ACLAccess: syscall.ENODATA} {
			if _, err := x.Getxattr(t.Context(), &fop.GetxattrReq{Req: user(), GFID: g, Name: name}); err != want {
				t.Errorf("reading the xattr %.20q %s: %v, want %v", name, where, err, want)
			}
		}
	}
	refuses(NewView(s, 1, nil), "in the snapshot")
	unlink(s, "f")
	check((&Builder{Source: s, ID: 1, Target: s, Top: s}).Restore(t.Context()))
	if a := must(s.liveName(t.Context(), fop.Link{Parent: fop.RootGFID, Name: "f"})); a.GFID != g || a.Size != 10 {
		t.Errorf("the file is restored as %+v", a)
	}
	refuses(s, "after the restore")
	must(s.Removexattr(t.Context(), &fop.RemovexattrReq{Req: user(), GFID: g, Names: []string{fop.UnlistedXattr}}))
	must(s.Getxattr(t.Context(), &fop.GetxattrReq{Req: user(), GFID: g}))
}

// Without reflinks, truncating a log takes a copy of it if a newer snapshot has the longer version.
func TestRestoreThatWouldNotFitIsRefused(t *testing.T) {
	mnt := mkfs(t, "ext4")
	s := open(t, mnt+"/b")
	_, log := newFile(s, "log", 10)
	g, unchanged := newFile(s, "unchanged", 8<<20)
	check(cmp.Or(s.Take(1), write(log, 10, strings.Repeat("x", 8<<20)), log.Close(), unchanged.Close()))
	must(s.Setattr(t.Context(), &fop.SetattrReq{Req: user(), GFID: g, Valid: fop.SetMode, Mode: 0o600}))
	sh("sync -f %s; fallocate -l $(($(stat -f -c '%%a*%%S' %[1]s) - 6000000)) %[1]s/filler", mnt)
	b := &Builder{Target: s, ID: 1}
	if err := b.CheckRestore(t.Context(), false); err != nil {
		t.Errorf("a restore that only frees space: %v", err)
	}
	if err := b.CheckRestore(t.Context(), true); !fop.IsFull(err) {
		t.Errorf("the same with a way back: %v, want ENOSPC", err)
	}
	check(s.Take(2))
	if err := b.CheckRestore(t.Context(), false); !fop.IsFull(err) {
		t.Errorf("the same with a newer snapshot: %v, want ENOSPC", err)
	}
}

func TestSnapshotKeepsBlameOnRequest(t *testing.T) {
	s := open(t, mkfs(t, "xfs")+"/b")
	g, f := newFile(s, "f", 10)
	f.Close()
	blame := fop.Xattr{Name: fop.MarkPrefix + "v-client-1", Value: []byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0}}
	must(s.Xattrop(t.Context(), &fop.XattropReq{Req: own(), GFID: g, Op: fop.XattropAdd32, Deltas: []fop.Xattr{blame}}))
	check(cmp.Or(s.Take(1), s.Take(2, g), s.Take(3, EveryInode())))
	must(s.Setattr(t.Context(), &fop.SetattrReq{Req: user(), GFID: g, Valid: fop.SetMode}))
	for id, want := range map[fop.SnapshotID]bool{1: false, 3: true, 2: true} {
		b := &Builder{Source: s, ID: id, Target: s, Top: s}
		check(b.Restore(t.Context()))
		if _, got := fop.XattrOf(must(s.Inode(t.Context(), fop.Present, g)).Xattrs, blame.Name); got != want {
			t.Errorf("restored to snapshot %d, the file has its blame: %v", id, got)
		}
	}
}
