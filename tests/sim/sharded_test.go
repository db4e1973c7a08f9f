package sim

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/xlators/client/shard"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A shardScene has two caching clients, and a sharded file /f that the first has created.
type shardScene struct {
	*sim
	a, b *client
	g    fop.GFID
	f    xlator.File
}

func shardScript(t *testing.T, run func(s *shardScene)) {
	script(t, kind("distributed replica 3"), func(base *sim) {
		base.sharded, base.keeps, base.buffered = true, true, true
		s := &shardScene{sim: base, a: base.connect(0), b: base.connect(1)}
		defer s.a.Close()
		defer s.b.Close()
		time.Sleep(11 * time.Second) // until then, bricks take every file for open
		r, err := createSharded(s.a, "f")
		s.ok(r, err)
		s.g, s.f = r.Iatt.GFID, r.File
		run(s)
	})
}

func (s *shardScene) ok(_ any, err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shardScene) open(c *client, flags uint32) xlator.File {
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: s.g, Flags: flags})
	s.ok(r, err)
	return r.File
}

func (s *shardScene) stat(c *client) fop.Iatt {
	r, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: s.g})
	s.ok(r, err)
	return r.Iatt
}

func (s *shardScene) read(f xlator.File) string {
	data, err := readOpen(f)
	s.ok(data, err)
	return string(data)
}

func (s *shardScene) put(f xlator.File, off int64, data string) (*fop.WritevReply, error) {
	return f.Writev(ctx, &fop.WritevReq{Req: req(), Off: off, Data: []byte(data)})
}

func (s *shardScene) resize(c *client, size uint64) (*fop.InodeReply, error) {
	return c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: s.g, Size: size})
}

func (s *shardScene) unlink(name string) {
	s.ok(s.a.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: name}))
}

// purge runs a server's pass, and checks how many shards it leaves.
func (s *shardScene) purge(want int) {
	s.t.Helper()
	server := s.connect(2)
	defer server.Close()
	time.Sleep(time.Second)
	s.ok(shard.Purge(ctx, server.sharder))
	if names := shardNames(server); len(names) != want {
		s.t.Fatalf("/.shard has %v, want %d shards", names, want)
	}
}

// count returns how many requests of a kind client a sends during do.
func (s *shardScene) count(kind fop.Fop, do func()) int64 {
	var n atomic.Int64
	for _, l := range s.a.links {
		l.misbehave(func(op fop.Fop, _ any) faults.Action {
			if op == kind {
				n.Add(1)
			}
			return faults.Action{}
		})
	}
	do()
	return n.Load()
}

var tenShards = strings.Repeat("0123456789abcdef", 10)

// /.shard has a fixed GFID, so a second client could use it before its mkdir has reached every replica. It would then
// blame the slow one, and nobody would use that for shards until it is healed.
func TestShardDirectoryIsNotUsedHalfMade(t *testing.T) {
	for _, name := range []string{fop.ShardDirName, fop.ShardQueueName} {
		shardScript(t, func(s *shardScene) {
			other, err := createSharded(s.b, "other")
			s.ok(other, err)
			for i := 0; i < len(s.a.links); i += 3 {
				s.a.links[i].misbehave(func(_ fop.Fop, q any) faults.Action {
					if mkdir, ok := q.(*fop.MkdirReq); ok && mkdir.Name == name {
						return faults.Action{Wait: after(time.Second)}
					}
					return faults.Action{}
				})
			}
			var wg sync.WaitGroup
			wg.Go(func() { s.ok(s.put(s.f, 0, tenShards)) })
			time.Sleep(500 * time.Millisecond)
			s.ok(s.put(other.File, 0, tenShards))
			s.ok(s.resize(s.b, 0))
			wg.Wait()
			time.Sleep(5 * time.Second)
			for i := range s.a.links {
				if s.blamed(i) {
					t.Errorf("after a slow mkdir of %s, brick %d is blamed", name, i)
				}
			}
		})
	}
}

// GlusterFS adds up what each writer believes it has added, and doubles the size.
func TestShardedSizeWithTwoWriters(t *testing.T) {
	shardScript(t, func(s *shardScene) {
		var wg sync.WaitGroup
		for _, f := range []xlator.File{s.f, s.open(s.b, syscall.O_RDWR)} {
			wg.Go(func() {
				for off := 0; off < len(tenShards); off += 10 {
					s.ok(s.put(f, int64(off), tenShards[off:off+10]))
				}
			})
		}
		if wg.Wait(); s.read(s.f) != tenShards || s.stat(s.b).Size != 160 {
			s.t.Errorf("the file has %q and size %d", s.read(s.f), s.stat(s.b).Size)
		}
	})
}

// A client dies after each request of an append or a truncation. The file is as before or after, and stays so when it
// is extended over whatever the client has left.
func TestShardedCrash(t *testing.T) {
	before := tenShards[:40]
	for name, after := range map[string]string{"append": before + before, "truncate": before[:5]} {
		for step, finished := int64(1), false; !finished; step += byTier[int64](17, 5, 1) {
			finished = true
			t.Run(fmt.Sprint(name, step), func(t *testing.T) {
				shardScript(t, func(s *shardScene) {
					s.ok(s.put(s.f, 0, before))
					var sent atomic.Int64
					dead := make(chan struct{})
					for _, l := range s.a.links {
						l.misbehave(func(fop.Fop, any) (a faults.Action) {
							n := sent.Add(1)
							if n == step {
								go func() { s.crashAfterDelivery(s.a); close(dead) }()
							}
							if n >= step {
								a.Wait = dead
							}
							return a
						})
					}
					if name == "append" {
						s.put(s.f, 40, before)
					} else {
						s.resize(s.a, 5)
					}
					finished = sent.Load() < step
					time.Sleep(time.Second)
					f := s.open(s.b, syscall.O_RDWR)
					r, err := s.resize(s.b, 100)
					s.ok(r, err)
					got, size := s.read(f), r.Pre.Size
					if got[:size] != before && got[:size] != after || strings.Trim(got[size:], "\x00") != "" {
						s.t.Errorf("the file had size %d, and now has %q", size, got)
					}
				})
			})
		}
	}
}

// A client dies just before it commits an append: within the base file, within the last shard, and beyond that.
func TestRemoveStrays(t *testing.T) {
	for _, size := range []struct{ before, more int }{{5, 5}, {20, 5}, {32, 40}} {
		shardScript(t, func(s *shardScene) {
			s.ok(s.put(s.f, 0, tenShards[:size.before]))
			dead := make(chan struct{})
			crash := sync.OnceFunc(func() { go func() { s.crashAfterDelivery(s.a); close(dead) }() })
			for _, l := range s.a.links {
				l.misbehave(func(op fop.Fop, q any) (a faults.Action) {
					if set, ok := q.(*fop.SetxattrReq); ok && set.Modifies {
						crash()
						a.Wait = dead
					}
					return a
				})
			}
			s.put(s.f, int64(size.before), tenShards[:size.more])
			server := s.connect(2)
			defer server.Close()
			time.Sleep(time.Minute)
			stored := func() int {
				base, err := server.volume.Stat(ctx, &fop.StatReq{Req: req(), GFID: s.g})
				s.ok(base, err)
				for _, name := range shardNames(server) {
					r, err := server.volume.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.ShardDir, Name: name})
					s.ok(r, err)
					base.Iatt.Size += r.Iatt.Size
				}
				return int(base.Iatt.Size)
			}
			was, mtime := stored(), s.stat(s.b).Mtime
			s.ok(nil, shard.RemoveStrays(ctx, server.sharder))
			if now := stored(); was != size.before+size.more || now != size.before {
				s.t.Errorf("a file of %d bytes had %d in its shards, and now has %d", size.before, was, now)
			}
			got := s.read(s.open(s.b, syscall.O_RDONLY))
			if got != tenShards[:size.before] || s.stat(s.b).Mtime != mtime {
				s.t.Errorf("the file has %q, and the mtime %v instead of %v", got, s.stat(s.b).Mtime, mtime)
			}
		})
	}
}

func TestShardedFileOutlivesUnlink(t *testing.T) {
	shardScript(t, func(s *shardScene) {
		s.ok(s.put(s.f, 0, tenShards))
		s.f.Close()
		s.ok(s.a.Link(ctx, &fop.LinkReq{Req: req(), GFID: s.g, Parent: fop.RootGFID, Name: "link"}))
		s.unlink("f")
		s.purge(9)
		time.Sleep(10 * time.Second)
		reader := s.open(s.b, syscall.O_RDONLY)
		s.unlink("link")
		s.purge(9)
		if got := s.read(reader); got != tenShards {
			s.t.Errorf("after the unlink the file has %q", got)
		}
		reader.Close()
		s.purge(0)
	})
}

func TestShardedFileGrowsAfterUnlink(t *testing.T) {
	shardScript(t, func(s *shardScene) {
		s.unlink("f")
		s.ok(s.put(s.f, 0, tenShards))
		s.purge(9)
		s.f.Close()
		s.purge(0)
	})
}

func TestServerFinishesShardedTruncation(t *testing.T) {
	shardScript(t, func(s *shardScene) {
		s.ok(s.put(s.f, 0, tenShards))
		for _, l := range s.a.links {
			l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpUnlink {
					a.Err = syscall.EROFS
				}
				return a
			})
		}
		if _, err := s.resize(s.a, 20); err == nil {
			s.t.Fatal("the shards were removed")
		}
		if s.purge(1); s.read(s.f) != tenShards[:20] {
			s.t.Errorf("the file has %q", s.read(s.f))
		}
	})
}

// A volume has no /.shard until its first shard is written.
func TestSyncOfImageWithoutShards(t *testing.T) {
	script(t, kind("replica 3"), func(base *sim) {
		base.sharded = true
		s := &shardScene{sim: base, a: base.connect(0), b: base.connect(1)}
		defer s.a.Close()
		defer s.b.Close()
		r, err := createSharded(s.a, "f")
		s.ok(r, err)
		defer r.File.Close()
		s.g = r.Iatt.GFID
		s.ok(s.resize(s.a, 100))
		f := s.open(s.b, syscall.O_RDWR)
		defer f.Close()
		s.ok(f.Fsync(ctx, &fop.FsyncReq{Req: req()}))
	})
}

// With shards of 16 bytes, none of this would ever end if it looked at each possible shard.
func TestShardedSparseFile(t *testing.T) {
	shardScript(t, func(s *shardScene) {
		const size = 100 << 40
		s.ok(s.resize(s.a, size))
		for _, off := range []int64{size / 4, size / 2, size - 16} {
			s.ok(s.put(s.f, off, tenShards[:16]))
		}
		f := s.open(s.b, syscall.O_RDWR)
		for _, c := range [][3]int64{{unix.SEEK_DATA, 0, size / 4}, {unix.SEEK_HOLE, size / 4, size/4 + 16},
			{unix.SEEK_DATA, size/4 + 16, size / 2}, {unix.SEEK_HOLE, 99, 99}, {unix.SEEK_HOLE, size - 1, size}} {
			r, err := f.Seek(ctx, &fop.SeekReq{Req: req(), Whence: int(c[0]), Off: c[1]})
			if s.ok(r, err); r.Off != c[2] {
				s.t.Errorf("seek %d from %d finds %d, want %d", c[0], c[1], r.Off, c[2])
			}
		}
		s.ok(f.Fallocate(ctx, &fop.FallocateReq{Req: req(), Len: size / 2,
			Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE}))
		s.ok(f.Fsync(ctx, &fop.FsyncReq{Req: req()}))
		s.ok(s.resize(s.b, size/2))
		s.purge(1)
		f.Close()
		s.f.Close()
		s.unlink("f")
		s.purge(0)
	})
}

func TestOfflineShardsAreNotHoles(t *testing.T) {
	for set := range 2 {
		shardScript(t, func(s *shardScene) {
			s.ok(s.put(s.f, 0, tenShards))
			s.ok(s.resize(s.a, 1<<40))
			f := s.open(s.b, syscall.O_RDWR)
			for _, l := range s.b.links[3*set:][:3] {
				l.hold()
			}
			_, read := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 160)})
			_, seek := f.Seek(ctx, &fop.SeekReq{Req: req(), Off: 200, Whence: unix.SEEK_DATA})
			_, truncate := s.resize(s.b, 0)
			if !fop.IsDown(read) || !fop.IsDown(seek) || !fop.IsDown(truncate) || s.stat(s.a).Size != 1<<40 {
				s.t.Errorf("without set %d: read %v, seek %v, truncate %v", set, read, seek, truncate)
			}
		})
	}
}

// xfs_repair or an administrator can remove a file from one brick without leaving a mark.
func TestShardThatOneBrickLostIsNoHole(t *testing.T) {
	for lost := range 6 {
		shardScript(t, func(s *shardScene) {
			s.ok(s.put(s.f, 0, tenShards))
			time.Sleep(5 * time.Second)
			for n := range 10 {
				s.bricks[lost].fsJournal.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.ShardDir,
					Name: fmt.Sprint(s.g, ".", n)})
			}
			if got := s.read(s.open(s.b, syscall.O_RDONLY)); got != tenShards {
				s.t.Errorf("without the shards of brick %d the file reads %q", lost, got)
			}
		})
	}
}

// Nor does such a brick keep a truncation from removing the shard on the others.
func TestShardThatOneBrickLostIsTruncated(t *testing.T) {
	for lost := range 6 {
		shardScript(t, func(s *shardScene) {
			s.ok(s.put(s.f, 0, tenShards))
			time.Sleep(5 * time.Second)
			(&nemesis{s: s.sim}).loseShards(lost)
			for _, size := range []int{0, len(tenShards)} {
				s.ok(s.b.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: s.g, Size: uint64(size)}))
			}
			if got := s.read(s.open(s.b, syscall.O_RDONLY)); got != string(make([]byte, len(tenShards))) {
				s.t.Errorf("without the shards of brick %d the file reads %q, want zeros", lost, got)
			}
		})
	}
}

// Overwrites leave the base file alone, yet another client sees their mtime. An fsync covers only what has changed.
func TestShardedOverwriteCost(t *testing.T) {
	shardScript(t, func(s *shardScene) {
		fsync := func() { s.ok(s.f.Fsync(ctx, &fop.FsyncReq{Req: req(), Datasync: true})) }
		s.ok(s.put(s.f, 0, tenShards))
		if n := s.count(fop.OpFsync, fsync); n != 30 {
			s.t.Errorf("%d fsyncs for ten shards on three bricks", n)
		}
		var last fop.Time
		if n := s.count(fop.OpSetxattr, func() {
			for range 20 {
				last = fop.TimeOf(time.Now())
				s.ok(s.put(s.f, 100, "x"))
			}
		}); n > 0 {
			s.t.Errorf("%d commits", n)
		}
		if n := s.count(fop.OpFsync, fsync); n != 3 {
			s.t.Errorf("%d fsyncs for one shard on three bricks", n)
		}
		if got := s.stat(s.b).Mtime; got != last {
			s.t.Errorf("the other client sees the mtime %v, want %v", got, last)
		}
	})
}

// The lock stays exclusive while the base file and the shards migrate back and forth.
func TestShardedAppendsDuringMigration(t *testing.T) {
	shardScript(t, func(s *shardScene) {
		var wg sync.WaitGroup
		for _, c := range []*client{s.a, s.b} {
			f := s.open(c, syscall.O_WRONLY|syscall.O_APPEND)
			wg.Go(func() {
				for range 60 {
					s.ok(s.put(f, 0, fmt.Sprint(c.id)))
					time.Sleep(5 * time.Millisecond)
				}
			})
		}
		for pass := range 4 {
			mover := s.connectWith(firstMover+pass, xlator.Options{dht.MoverOption: "on",
				"decommissioned-bricks": setName(&s.conf, pass%2)})
			s.rebalance(mover, nil)
			mover.Close()
		}
		wg.Wait()
		if got := []byte(s.read(s.f)); len(got) != 120 || bytes.Count(got, []byte("0")) != 60 {
			s.t.Errorf("the file has %q", got)
		}
	})
}

// Until the rebalance, a new set lacks /.shard, like any other directory.
func TestFsyncOfDirectoryThatASetLacks(t *testing.T) {
	script(t, kind("distributed replica 3"), func(base *sim) {
		s, c, g := &shardScene{sim: base}, base.connect(0), fop.NewGFID()
		defer c.Close()
		s.ok(c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: g, Mode: 0o755}))
		o, err := c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: g, SyncOnly: true})
		s.ok(o, err)
		defer o.Dir.Close()
		for _, b := range s.bricks[:3] {
			s.ok(b.fsJournal.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d"}))
		}
		s.ok(o.Dir.Fsync(ctx, &fop.FsyncReq{Req: req()}))
	})
}
