package posix

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func asRoot() fop.Req { return fop.Req{Caller: &fop.Caller{}} }

func command(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v %s", args, err, out)
	}
}

func sure[R any](r R, err error) R {
	if err != nil {
		panic(err)
	}
	return r
}

// loopDisk mounts a filesystem whose image lies in a tmpfs of its own.
func loopDisk(t *testing.T, fs string, mkfsFlags ...string) (img, mnt string) {
	tier.Root(t)
	dir := t.TempDir()
	back, mnt := dir+"/back", dir+"/mnt"
	img = back + "/img"
	command(t, "mkdir", back, mnt)
	command(t, "mount", "-t", "tmpfs", "-o", "size=310M", "none", back)
	t.Cleanup(func() { exec.Command("umount", "-l", back).Run() })
	command(t, "truncate", "-s", "304M", img)
	if fs == "ext4" {
		mkfsFlags = append(mkfsFlags, "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0")
	}
	command(t, append([]string{"mkfs." + fs}, append(mkfsFlags, "-q", img)...)...)
	command(t, "mount", "-o", "loop", img, mnt)
	t.Cleanup(func() { exec.Command("umount", "-l", mnt).Run() })
	return img, mnt
}

// powerLoss stops the filesystem without writing its log, and mounts it again.
func powerLoss(t *testing.T, b *brick, img, mnt string, opts ...string) *brick {
	cutPower(t, b)
	return restorePower(t, b, img, mnt, opts...)
}

func cutPower(t *testing.T, b *brick) {
	const shutdown, noLogFlush = 0x8004587d, 2
	if err := unix.IoctlSetPointerInt(b.dot, shutdown, noLogFlush); err != nil {
		t.Fatal(err)
	}
}

func restorePower(t *testing.T, b *brick, img, mnt string, opts ...string) *brick {
	b.Close()
	command(t, "umount", mnt)
	command(t, "mount", "-o", "loop", img, mnt)
	return serve(t, b.dir, opts...)
}

func syncOf(t *testing.T, b *brick, gs ...fop.GFID) error {
	q := &fop.ReleaseReq{Req: asRoot(), Sync: true}
	for _, g := range gs {
		q.Items = append(q.Items, fop.ReleaseItem{GFID: g, NoUnlock: true}) // as lease.makeDurable, heal's lock.sync
	}
	_, err := b.Release(t.Context(), q)
	return err
}

// TestReleaseSyncsAttributes: a new owner survives a loss of power after a Release with Sync.
func TestReleaseSyncsAttributes(t *testing.T) {
	ctx := t.Context()
	for _, fs := range []string{"ext4", "xfs"} {
		for _, kind := range []string{"file", "symlink"} {
			t.Run(fs+"-"+kind, func(t *testing.T) {
				img, mnt := loopDisk(t, fs)
				b, g := serve(t, mnt+"/b"), fop.NewGFID()
				if kind == "file" {
					sure(b.Mknod(ctx, &fop.MknodReq{Req: asRoot(), Parent: fop.RootGFID, Name: "f", GFID: g,
						Type: fop.TypeReg, Mode: 0o644}))
				} else {
					sure(b.Symlink(ctx, &fop.SymlinkReq{Req: asRoot(), Parent: fop.RootGFID, Name: "f",
						GFID: g, Target: "x"}))
				}
				sure(0, syncOf(t, b))
				sure(b.Xattrop(ctx, &fop.XattropReq{Req: asRoot(), GFID: g, Op: fop.XattropAdd32,
					Deltas: []fop.Xattr{{Name: "trusted.afr.dirty", Value: []byte{7: 1, 11: 0}}}}))
				sure(b.Setattr(ctx, &fop.SetattrReq{Req: asRoot(), GFID: g, Valid: fop.SetUID, UID: 42}))
				sure(0, syncOf(t, b, g))
				b = powerLoss(t, b, img, mnt)
				r := sure(b.Lookup(ctx, &fop.LookupReq{Req: asRoot(), GFID: g}))
				if r.Iatt.UID != 42 {
					t.Errorf("after Release with Sync and a loss of power: uid %d, want 42", r.Iatt.UID)
				}
			})
		}
	}
}

// The mtime of a write with O_SYNC survives a loss of power, whether the flag comes with the write or with the open.
func TestSyncedWriteKeepsItsTime(t *testing.T) {
	for name, flags := range map[string]struct{ open, write uint32 }{
		"open": {open: syscall.O_SYNC}, "write": {write: syscall.O_SYNC},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			at := func(sec int64) fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.Time{Sec: sec}}} }
			img, mnt := loopDisk(t, "xfs")
			b, g := serve(t, mnt+"/b"), fop.NewGFID()
			f := sure(b.Create(ctx, &fop.CreateReq{Req: at(1000), Parent: fop.RootGFID, Name: "f", GFID: g, Mode: 0o644,
				Flags: syscall.O_RDWR | flags.open})).File
			sure(f.Writev(ctx, &fop.WritevReq{Req: at(2000), Data: []byte("x"), Flags: flags.write}))
			cutPower(t, b)
			f.Close()
			b = restorePower(t, b, img, mnt)
			if mtime := sure(b.Lookup(ctx, &fop.LookupReq{Req: asRoot(), GFID: g})).Iatt.Mtime; mtime.Sec != 2000 {
				t.Errorf("the mtime is %d, want that of the write, 2000", mtime.Sec)
			}
		})
	}
}

// refuseFirstBlock keeps the disk from writing a file's first block, until filler is removed.
func refuseFirstBlock(t *testing.T, img string, f *file) (filler string) {
	const fibmap = 1
	return refuseBlock(t, img, int64(sure(unix.IoctlGetUint32(f.fd, fibmap))))
}

// refuseBlock keeps the disk from writing one block of 4096 bytes, until filler is removed.
func refuseBlock(t *testing.T, img string, block int64) (filler string) {
	command(t, "fallocate", "-l", "304M", img)
	command(t, "fallocate", "-p", "-o", fmt.Sprint(block*4096), "-l", "4096", img)
	filler = filepath.Dir(img) + "/filler"
	exec.Command("dd", "if=/dev/zero", "of="+filler, "bs=4096").Run()
	return filler
}

// TestFailedFsyncIsRemembered: a program's own Fsync, or its write with O_SYNC, hears of a block that cannot be
// written. No later sync calls the file durable, and the healer reads what the disk has.
func TestFailedFsyncIsRemembered(t *testing.T) {
	ctx := t.Context()
	for name, flags := range map[string]uint32{"Fsync": 0, "O_SYNC": syscall.O_SYNC} {
		t.Run(name, func(t *testing.T) {
			img, mnt := loopDisk(t, "ext4")
			b := serve(t, mnt+"/b")
			g := mkfile(t, b, fop.RootGFID, "f", string(bytes.Repeat([]byte("o"), 4096)))
			sure(0, syncOf(t, b))
			f := sure(b.Open(ctx, &fop.OpenReq{GFID: g, Flags: syscall.O_RDWR})).File
			defer f.Close()
			filler := refuseFirstBlock(t, img, f.(*file))
			data := bytes.Repeat([]byte("n"), 4096)
			_, err := f.Writev(ctx, &fop.WritevReq{Req: asRoot(), Data: data, Flags: flags})
			if err == nil {
				_, err = f.Fsync(ctx, &fop.FsyncReq{Req: asRoot()})
			}
			os.Remove(filler)
			if err == nil {
				t.Fatal("the write did not fail")
			}
			if syncOf(t, b, g) == nil {
				t.Errorf("the file is called durable after %v", err)
			}
			if sure(f.Rchecksum(ctx, &fop.RchecksumReq{Req: asRoot(), Len: 4096})).SHA256 == sha256.Sum256(data) {
				t.Error("the brick reads what its disk does not have")
			}
		})
	}
}

// TestFailedSyncIsToldToItsOwner: a block cannot be written, and another client's sync hears of that first. The
// writer's sync fails, too, and the healer would read what the disk has.
func TestFailedSyncIsToldToItsOwner(t *testing.T) {
	ctx := t.Context()
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			img, mnt := loopDisk(t, fs)
			b, g := serve(t, mnt+"/b"), fop.NewGFID()
			f := sure(b.Create(ctx, &fop.CreateReq{Req: asRoot(), Parent: fop.RootGFID, Name: "f", GFID: g,
				Mode: 0o644, Flags: syscall.O_RDWR})).File
			sure(f.Writev(ctx, &fop.WritevReq{Req: asRoot(), Data: bytes.Repeat([]byte("o"), 4096)}))
			sure(0, syncOf(t, b))
			filler := refuseFirstBlock(t, img, f.(*file))

			data := bytes.Repeat([]byte("n"), 4096)
			sure(f.Writev(ctx, &fop.WritevReq{Req: asRoot(), Data: data})) // client A
			f.Close()
			other := syncOf(t, b) // client B, or a healer
			os.Remove(filler)
			if other == nil {
				t.Fatal("the write did not fail")
			}
			own := syncOf(t, b, g, fop.RootGFID, fop.NewGFID()) // client A gives three leases up
			if own == nil {
				t.Errorf("another client was told %v, and the writer that all is durable", other)
			}
			for inode, fails := range map[fop.GFID]bool{g: true, fop.RootGFID: false} {
				if _, err := b.Release(ctx, &fop.ReleaseReq{Req: asRoot(), Sync: true, Alone: true,
					Items: []fop.ReleaseItem{{GFID: inode}}}); (err != nil) != fails {
					t.Errorf("a sync of %v alone: %v", inode, err)
				}
			}
			healed := sure(b.Open(ctx, &fop.OpenReq{Req: asRoot(), GFID: g})).File
			defer healed.Close()
			if sure(healed.Rchecksum(ctx, &fop.RchecksumReq{Req: asRoot(), Len: 4096})).SHA256 == sha256.Sum256(data) {
				t.Error("the brick reads what its disk does not have")
			}
		})
	}
}

// TestRefusedMkdir: a Mkdir with the GFID of a directory that is there leaves that as it is.
func TestRefusedMkdir(t *testing.T) {
	tier.Root(t)
	ctx := t.Context()
	b, d := serve(t, t.TempDir()), fop.NewGFID()
	at := func(sec int64) fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.Time{Sec: sec}}} }
	sure(b.Mkdir(ctx, &fop.MkdirReq{Req: at(1000), Parent: fop.RootGFID, Name: "a", GFID: d, Mode: 0o755}))
	sure(b.Mknod(ctx, &fop.MknodReq{Req: at(2000), Parent: d, Name: "f", GFID: fop.NewGFID(), Type: fop.TypeReg}))
	_, err := b.Mkdir(ctx, &fop.MkdirReq{Req: asRoot(), Parent: fop.RootGFID, Name: "b", GFID: d})
	if err != syscall.EEXIST {
		t.Fatal(err)
	}
	sure(b.Stat(ctx, &fop.StatReq{Req: asRoot(), GFID: d}))
	b.flush()
	if got := sure(b.Stat(ctx, &fop.StatReq{Req: asRoot(), GFID: d})).Iatt.Mtime.Sec; got != 2000 {
		t.Errorf("mtime %d, want 2000", got)
	}
}

// A filesystem without O_DIRECT refuses the open only after it has made the file.
func TestNewFileWithoutDirectIO(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	command(t, "mount", "-t", "ramfs", "none", dir)
	defer command(t, "umount", dir)
	fd, err := openNew(unix.AT_FDCWD, dir+"/f", unix.O_RDWR|unix.O_DIRECT, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	unix.Close(fd)
}

// A client that keeps an idle lease for ten minutes syncs only then, and must still hear of a failure.
func TestSyncFailureOutlastsIdleLease(t *testing.T) {
	b := &brick{}
	b.syncs.failed.Store(&failedSync{syscall.EIO, time.Now().Add(-10 * time.Minute)})
	if err := b.syncs.recentError(); err != nil {
		t.Errorf("by default, syncs still fail after ten minutes: %v", err)
	}
	if SetLeaseIdle(b, 10*time.Minute); b.syncs.recentError() == nil {
		t.Error("the failure is forgotten before the client syncs")
	}
}

// refuseJournalBlock keeps the disk of an ext4 from writing a block of its journal, until filler is removed.
func refuseJournalBlock(t *testing.T, img string, block int) (filler string) {
	where := sure(exec.Command("debugfs", "-R", fmt.Sprintf("bmap <8> %d", block), img).Output())
	return refuseBlock(t, img, sure(strconv.ParseInt(string(bytes.TrimSpace(where)), 10, 64)))
}

// Several programs write and sync new files until the disk refuses a block of ext4's journal. The kernel then tells
// some of them that their sync has succeeded. The brick must not.
func TestSyncOfAbortedJournal(t *testing.T) {
	ctx, content := t.Context(), bytes.Repeat([]byte("x"), 3000)
	for name, way := range map[string]struct {
		flags uint32
		sync  func(xlator.File) error
	}{
		"O_DSYNC": {syscall.O_DSYNC, func(xlator.File) error { return nil }},
		"Fsync": {0, func(f xlator.File) error {
			_, err := f.Fsync(ctx, &fop.FsyncReq{Req: asRoot()})
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			img, mnt := loopDisk(t, "ext4", "-I", "512")
			b := serve(t, mnt+"/b")
			save := func(g fop.GFID) error {
				r, err := b.Create(ctx, &fop.CreateReq{Req: asRoot(), Parent: fop.RootGFID, Name: g.String(), GFID: g,
					Mode: 0o644, Flags: syscall.O_RDWR})
				if err != nil {
					return err
				}
				defer r.File.Close()
				_, err = r.File.Writev(ctx, &fop.WritevReq{Req: asRoot(), Data: content, Flags: way.flags})
				if err != nil {
					return err
				}
				return way.sync(r.File)
			}
			for range 4 { // the kernel does not get it wrong every time
				filler := refuseJournalBlock(t, img, 200)
				synced := xlator.Each(16, func(int) (gs []fop.GFID, _ error) {
					for g := fop.NewGFID(); save(g) == nil; g = fop.NewGFID() {
						gs = append(gs, g)
					}
					return gs, nil
				})
				os.Remove(filler)
				b = powerLoss(t, b, img, mnt)
				for _, program := range synced {
					for _, g := range program.Reply {
						if got, err := os.ReadFile(b.dir + "/" + g.String()); !bytes.Equal(got, content) {
							t.Fatalf("a synced file has %d bytes: %v", len(got), err)
						}
					}
				}
			}
		})
	}
}
