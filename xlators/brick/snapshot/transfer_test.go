package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A transfer connects a Sender with a Receiver.
type transfer struct {
	t        *testing.T
	from, to *Store
	sender   *Sender
	receiver *Receiver
	created  []fop.GFID
	bytes    int // of data so far
}

func newTransfer(t *testing.T, from, to *Store, skip ...fop.SnapshotID) *transfer {
	x := &transfer{t: t, from: from, to: to, sender: must(NewSender(t.Context(), from, skip)),
		receiver: NewReceiver(to, to)}
	t.Cleanup(x.sender.Close)
	return x
}

func (x *transfer) step() *fop.Batch {
	b := must(x.sender.Next(x.created))
	check(x.receiver.Apply(x.t.Context(), b))
	if x.created = nil; b.NeedsAnswer() {
		x.created = x.receiver.Created()
	}
	for _, u := range b.Updates {
		for _, e := range u.Extents {
			x.bytes += len(e.Data)
		}
	}
	return b
}

// catchUp returns how many bytes of data that has taken.
func (x *transfer) catchUp() (*fop.Final, int) {
	for x.bytes = 0; ; {
		if b := x.step(); b.Final != nil {
			return b.Final, x.bytes
		}
	}
}

// finish ends the transfer, and checks that the copy has the same tree and internal xattrs.
func (x *transfer) finish() {
	x.t.Helper()
	final, _ := x.catchUp()
	unlinked := must(x.receiver.Finish(x.t.Context(), final))
	posix.BeginStop(x.to.disk)
	for _, f := range unlinked {
		f.Close()
	}
	x.sender.Close()
	want := readTree(x.from)
	want.expect(x.t, "the copy", x.to)
	if a, b := must(x.from.liveNames(x.t.Context(), fop.RootGFID)),
		must(x.to.liveNames(x.t.Context(), fop.RootGFID)); len(a) != len(b) {
		x.t.Fatalf("the copy's root has %q, want %q", b, a)
	}
	for path, n := range want {
		a, b := must(x.from.liveInode(x.t.Context(), n.GFID)), must(x.to.liveInode(x.t.Context(), n.GFID))
		if !reflect.DeepEqual(a.Xattrs, b.Xattrs) {
			x.t.Fatalf("%q has %v, want %v", path, b.Xattrs, a.Xattrs)
		}
		for _, at := range b.Links { // on ext4 either brick may lack the space to record them all
			if must(x.from.liveName(x.t.Context(), at)).GFID != n.GFID {
				x.t.Fatalf("%q is recorded as %v", path, at)
			}
		}
	}
}

// mark changes the blame on some inode, as a client does.
func (w *workload) mark(s *Store) {
	blame := fop.Xattr{Name: fop.MarkPrefix + "v-client-1", Value: []byte{3: byte(w.IntN(2)), 11: 0}}
	s.Xattrop(context.Background(), &fop.XattropReq{Req: own(), GFID: w.inode(fop.TypeReg), Op: fop.XattropSet,
		Deltas: []fop.Xattr{blame}})
}

// Between any two batches the brick changes, and snapshots come and go. The copy has all of it in the end.
func TestTransfer(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, mnt string) {
		for seed := range tier.Size[uint64](12, 300) {
			from, to := openWithChecksums(t, mnt+"/from"), openWithChecksums(t, mnt+"/to")
			w, h, last := newWorkload(seed), history{}, fop.SnapshotID(0)
			must(from.Setattr(t.Context(), &fop.SetattrReq{GFID: fop.RootGFID, Valid: fop.SetAtime | fop.SetCtime}))
			live := func(steps int) {
				w.run(from, steps)
				w.mark(from)
				if ids := from.IDs(); seed%4 > 0 && w.IntN(12) == 0 {
					last++
					h.take(from, last)
				} else if len(ids) > 0 && w.IntN(20) == 0 {
					check(cmp.Or(from.Delete(ids[w.IntN(len(ids))]), from.Sweep(t.Context())))
				}
			}
			for range 30 {
				live(10)
			}
			x := newTransfer(t, from, to)
			for range 1 + w.IntN(150) {
				x.step()
				live(w.IntN(30))
			}
			t.Log("seed", seed)
			x.finish()
			if h.expect(t, to); !slices.Equal(to.IDs(), from.IDs()) {
				t.Fatalf("the copy has the snapshots %v, want %v", to.IDs(), from.IDs())
			}
			check(cmp.Or(from.Close(), to.Close(), os.RemoveAll(from.brick), os.RemoveAll(to.brick)))
		}
	})
}

// The changes, and the snapshots, also happen while the Sender reads.
func TestTransferUnderLoad(t *testing.T) {
	mnt := mkfs(t, "xfs")
	for seed := range tier.Size[uint64](4, 100) {
		from, to, h := openWithChecksums(t, mnt+"/from"), openWithChecksums(t, mnt+"/to"), history{}
		must(from.Setattr(t.Context(), &fop.SetattrReq{GFID: fop.RootGFID, Valid: fop.SetAtime | fop.SetCtime}))
		x, done := newTransfer(t, from, to), make(chan struct{})
		go func() {
			defer close(done)
			for id := range uint64(6) {
				var wg sync.WaitGroup
				for k := range uint64(3) {
					wg.Go(func() { newWorkload(100*seed+3*id+k).run(from, 300) })
				}
				if wg.Wait(); seed%2 == 1 {
					h.take(from, id+1)
					check(cmp.Or(from.Delete(id-id%2), from.Sweep(t.Context())))
				}
			}
		}()
		for running := true; running; x.step() {
			select {
			case <-done:
				running = false
			default:
			}
		}
		x.finish()
		h.expect(t, to)
		check(cmp.Or(from.Close(), to.Close(), os.RemoveAll(from.brick), os.RemoveAll(to.brick)))
	}
}

func rename(s *Store, fromDir fop.GFID, from string, toDir fop.GFID, to string) {
	must(s.Rename(context.Background(), &fop.RenameReq{Req: user(), OldParent: fromDir, OldName: from,
		NewParent: toDir, NewName: to}))
}

func mkdir(s *Store, parent fop.GFID, name string) fop.GFID {
	q := &fop.MkdirReq{Req: user(), Parent: parent, Name: name, GFID: fop.NewGFID()}
	return must(s.Mkdir(context.Background(), q)).Iatt.GFID
}

func twoBricks(t *testing.T) (from, to *Store) {
	mnt := mkfs(t, "xfs")
	return openWithChecksums(t, mnt+"/from"), openWithChecksums(t, mnt+"/to")
}

func TestTransferSendsOnlyWhatHasChanged(t *testing.T) {
	from, to := twoBricks(t)
	root, a := fop.RootGFID, mkdir(from, fop.RootGFID, "a")
	b := mkdir(from, a, "b")
	g, f := newFile(from, "image", 3<<20)
	defer f.Close()
	must(from.Truncate(t.Context(), &fop.TruncateReq{Req: user(), GFID: g, Size: 1 << 40}))
	x := newTransfer(t, from, to)
	for i, c := range []struct {
		change func()
		want   int
	}{
		{func() {}, 3 << 20},
		{func() { rename(from, root, "image", b, "image") }, 0},
		{func() { must(from.Link(t.Context(), &fop.LinkReq{Req: user(), Parent: a, Name: "link", GFID: g})) }, 0},
		{func() { rename(from, a, "b", root, "b"); rename(from, root, "a", b, "a") }, 0},
		{func() { rename(from, b, "a", root, "a"); rename(from, root, "b", a, "b") }, 0},
		{func() { check(write(f, 1<<20+5, "new")) }, grain},
		{func() { // more places than fop.Spans has
			for k := range int64(fop.MostSpans + 10) {
				check(write(f, (k+16)<<18, "new"))
			}
			sh("sync -f %s", from.brick) // until then XFS reserves several blocks for each
		}, (fop.MostSpans + 10) * blockSize},
	} {
		c.change()
		if _, got := x.catchUp(); got != c.want {
			t.Errorf("change %d takes %d bytes, want %d", i, got, c.want)
		}
	}
	must(from.Truncate(t.Context(), &fop.TruncateReq{Req: user(), GFID: g, Size: 2 << 20}))
	x.finish()
}

func TestTransferKeepsHolesAndAllocations(t *testing.T) {
	from, to := twoBricks(t)
	sparse, f := newFile(from, "sparse", 10)
	check(cmp.Or(write(f, 8<<20, "end"), f.Close()))
	allocated, f := newFile(from, "allocated", 10)
	must(f.Fallocate(t.Context(), &fop.FallocateReq{Req: user(), Len: 8 << 20}))
	f.Close()
	newTransfer(t, from, to).finish()
	takes := func(g fop.GFID) uint64 { return must(to.liveInode(t.Context(), g)).Blocks * 512 }
	if a, b := takes(sparse), takes(allocated); a > 1<<20 || b < 8<<20 {
		t.Errorf("the sparse file takes %d bytes, and the allocated one %d", a, b)
	}
}

func TestTransferKeepsDeletedFilesThatAreOpen(t *testing.T) {
	from, to := twoBricks(t)
	var inodes []fop.GFID
	var closeLast func() error
	var x *transfer
	for i := range 3 { // one is deleted before the transfer begins
		g, f := newFile(from, "f", 5000)
		if inodes, closeLast = append(inodes, g), f.Close; i > 0 {
			x.catchUp()
		}
		if unlink(from, "f"); i == 0 {
			x = newTransfer(t, from, to)
		}
		check(write(f, 0, fmt.Sprint(i)))
	}
	x.catchUp()
	check(closeLast())
	x.finish()
	for i, want := range []string{"0ooo", "1ooo", ""} {
		if got, _ := os.ReadFile(to.brick + unlinkedDir + inodes[i].String()); string(got[:min(len(got), 4)]) != want {
			t.Errorf("file %d has %.10q, want %q", i, got, want)
		}
	}
}

// A corrupt block must neither stop a move, nor get a valid checksum by it.
func TestTransferKeepsRotRecognizable(t *testing.T) {
	from, to := twoBricks(t)
	g, f := newFile(from, "f", 100*blockSize)
	defer f.Close()
	sh("printf x | dd of=%s/f bs=4096 seek=70 conv=notrunc", from.brick)
	check(from.Take(1))
	must(from.Brick().Rot(t.Context(), &fop.RotReq{Req: own(), GFID: g, Step: fop.RotCondemn,
		Span: fop.Span{Off: 3 * blockSize, End: 4 * blockSize}}))
	x := newTransfer(t, from, to)
	x.catchUp()
	query := &fop.RotReq{Req: own(), GFID: g, Step: fop.RotQuery}
	if got := must(to.Brick().Rot(t.Context(), query)).Rotten.All(); len(got) != 2 {
		t.Errorf("the copy's damage list has %v", got)
	}
	if live, old := rottenBlocks(t, to, g), rottenBlocks(t, NewView(to, 1, nil), g); !slices.Equal(live,
		[]int64{3, 70}) || !slices.Equal(old, []int64{70}) {
		t.Errorf("the blocks %v are corrupt, and in the snapshot %v", live, old)
	}
	// Only the original checksum makes it accept this from a copy that may be stale.
	must(to.Brick().Rot(t.Context(), &fop.RotReq{Req: own(), GFID: g, Step: fop.RotRepair,
		Span: fop.Span{Off: 70 * blockSize, End: 71 * blockSize}, Data: []byte(strings.Repeat("o", blockSize))}))
}

// A block that should have data is a hole, in a version that a snapshot has saved.
func TestTransferKeepsLostBlocksRecognizable(t *testing.T) {
	for _, blocks := range []int{20, 3000} { // with checksums in the xattr, and in a table
		from, to := twoBricks(t)
		g, f := newFile(from, "f", blocks*blockSize)
		lost := int64(blocks - 10)
		sh("fallocate -p -o %d -l 4096 %s/f", lost*blockSize, from.brick)
		check(cmp.Or(from.Take(1), write(f, 0, "x"), f.Close()))
		newTransfer(t, from, to).catchUp()
		for _, x := range []xlator.Xlator{to, NewView(to, 1, nil)} {
			o := must(x.Open(t.Context(), &fop.OpenReq{Req: user(), GFID: g}))
			_, err := o.File.Readv(t.Context(), &fop.ReadvReq{Req: user(), Off: lost * blockSize, Buf: make([]byte, 1)})
			if o.File.Close(); err == nil {
				t.Errorf("%T serves block %d", x, lost)
			}
		}
	}
}

func TestTransferFollowsRepairWhileItSendsSnapshot(t *testing.T) {
	from, to := twoBricks(t)
	g, f := newFile(from, "f", 100*blockSize)
	sh("printf x | dd of=%s/f bs=4096 seek=70 conv=notrunc", from.brick)
	check(cmp.Or(f.Close(), from.Take(1)))
	x := newTransfer(t, from, to)
	for !x.step().RoundEnds {
	}
	must(from.Brick().Rot(t.Context(), &fop.RotReq{Req: own(), GFID: g, Step: fop.RotRepair,
		Span: fop.Span{Off: 70 * blockSize, End: 71 * blockSize}, Data: []byte(strings.Repeat("o", blockSize))}))
	x.finish()
}

func TestTransferKeepsOpenFileWhoseNameIsInSnapshot(t *testing.T) {
	from, to := twoBricks(t)
	g, f := newFile(from, "f", 5000)
	defer f.Close()
	check(from.Take(1))
	unlink(from, "f")
	if newTransfer(t, from, to).finish(); !exists(to.brick + unlinkedDir + g.String()) {
		t.Error("the copy lacks it")
	}
}

// A brick closes its clients' files when it stops, and the last round comes after that.
func TestTransferKeepsOpenFileThatWasWrittenLast(t *testing.T) {
	from, to := twoBricks(t)
	g, f := newFile(from, "f", 10)
	unlink(from, "f")
	x := newTransfer(t, from, to)
	x.catchUp()
	check(write(f, 0, "last"))
	posix.BeginStop(from.disk)
	f.Close()
	x.finish()
	if got, err := os.ReadFile(to.brick + unlinkedDir + g.String()); string(got) != "lastoooooo" {
		t.Errorf("the copy has %q, %v", got, err)
	}
}

func TestTransferOfManyDeletionsTakesSeveralBatches(t *testing.T) {
	from, to := twoBricks(t)
	x := newTransfer(t, from, to)
	x.catchUp()
	for range 20000 {
		from.changed(fop.NewGFID())
	}
	if x.step().RoundEnds {
		t.Error("one batch has all of them")
	}
}

func TestTransferKeepsWhatSnapshotsMustNotServe(t *testing.T) {
	from, to := twoBricks(t)
	g, f := newFile(from, "f", 10)
	check(cmp.Or(f.Close(), from.Take(1, g), from.Take(2), from.Take(3)))
	x := newTransfer(t, from, to, 2)
	x.catchUp()
	check(from.markSuspect(g))
	check(Importer{from, 3, fop.Present}.Begin(t.Context())) // what the copy has of that one was incomplete
	x.finish()
	if l := (*to.chain.Load())[0]; !slices.Equal(to.IDs(), []fop.SnapshotID{1}) || !l.keepsBlame(g) ||
		!exists(l.dir+suspectDir+g.String()) {
		t.Errorf("the copy has the snapshots %v, and blame: %v", to.IDs(), l.keepsBlame(g))
	}
}

func TestTransferOfRedoLogs(t *testing.T) {
	from, to := twoBricks(t)
	from.logDir, to.logDir = from.brick+"/.glusterfs/logs", to.brick+"/.glusterfs/logs"
	check(os.Mkdir(from.logDir, 0o700))
	g, f := newFile(from, "f", 10)
	f.Close()
	x := newTransfer(t, from, to)
	for _, want := range []string{strings.Repeat("long", batchSize), "short", ""} {
		check(os.WriteFile(from.livePath(g, fop.LogStream), []byte(want), 0o600))
		from.AfterLogChange(g)
		x.catchUp()
		if got, _ := os.ReadFile(to.livePath(g, fop.LogStream)); string(got) != want {
			t.Errorf("the log has %d bytes, want %d", len(got), len(want))
		}
	}
}

// A migration replaces a symlink by a linkto file with its GFID.
func TestTransferOfInodeThatChangesItsType(t *testing.T) {
	from, to := twoBricks(t)
	g := fop.NewGFID()
	must(from.Symlink(t.Context(), &fop.SymlinkReq{Req: user(), Parent: fop.RootGFID, Name: "a", GFID: g, Target: "x"}))
	x := newTransfer(t, from, to)
	x.catchUp()
	unlink(from, "a")
	must(from.Mknod(t.Context(), &fop.MknodReq{Req: user(), Parent: fop.RootGFID, Name: "a", GFID: g,
		Type: fop.TypeReg}))
	x.finish()
}

func TestTransferNamesWhatItCannotCopy(t *testing.T) {
	from, to := open(t, mkfs(t, "xfs")+"/b"), open(t, mkfs(t, "ext4")+"/b")
	g, f := newFile(from, "f", 10)
	f.Close()
	must(from.Setxattr(t.Context(),
		&fop.SetxattrReq{GFID: g, Xattrs: []fop.Xattr{{Name: "user.x", Value: make([]byte, 60000)}}}))
	x := newTransfer(t, from, to)
	defer func() {
		if err, _ := recover().(error); fop.Errno(err) != syscall.ENOSPC || !strings.Contains(err.Error(), `"/f"`) {
			t.Errorf("an xattr that ext4 cannot store: %v", err)
		}
	}()
	x.catchUp()
}
