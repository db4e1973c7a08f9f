package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// An image is a file of many stripes on a dispersed set, with its model.
type image struct {
	*sim
	rng  *rand.Rand
	c    *client
	g    fop.GFID
	f    xlator.File
	want []byte
}

// withImage runs test with a file of that size, which is at rest on 4+2 bricks.
func withImage(t *testing.T, seed uint64, size int, test func(m *image)) {
	script(t, kind("disperse 4+2"), func(s *sim) {
		m := &image{sim: s, rng: rand.New(rand.NewPCG(seed, 0)), c: s.connect(0)}
		defer func() { m.f.Close(); m.c.Close() }()
		m.g = s.create(m.c, "image", "")
		m.open()
		m.must(m.put(0, size))
		m.rest()
		test(m)
	})
}

func (m *image) must(err error) {
	if m.t.Helper(); err != nil {
		m.t.Fatal(err)
	}
}

// rest lets the leases end.
func (m *image) rest() { time.Sleep(3 * time.Second) }

func (m *image) open() {
	o, err := m.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: m.g, Flags: syscall.O_RDWR})
	m.must(err)
	m.f = o.File
}

// remount replaces a client that has crashed.
func (m *image) remount() {
	m.f.Close()
	m.c.Close()
	m.c = m.connect(m.c.id + 1)
	m.open()
}

func (m *image) resize(size int) {
	m.want = append(slices.Clone(m.want), make([]byte, max(size-len(m.want), 0))...)[:size]
}

// piece enters n random bytes into the model.
func (m *image) piece(off, n int) fop.Piece {
	m.resize(max(len(m.want), off+n))
	rand.NewChaCha8([32]byte{byte(m.rng.Uint32()), byte(m.rng.Uint32())}).Read(m.want[off : off+n])
	return fop.Piece{Off: int64(off), Data: m.want[off : off+n]}
}

func (m *image) put(off, n int) error {
	_, err := m.f.Writev(ctx, &fop.WritevReq{Req: req(), Off: int64(off), Data: m.piece(off, n).Data})
	return err
}

// edit makes a random change to the file and the model.
func (m *image) edit() (err error) {
	number := func(most int) int { n := m.rng.IntN(most); return n - n%2048*m.rng.IntN(2) } // often whole stripes
	off, n := number(14000), 1+number(6000)
	switch m.rng.IntN(6) {
	case 0:
		m.resize(off)
		_, err = m.c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: m.g, Size: uint64(off)})
	case 1:
		const keep, zero = unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_ZERO_RANGE
		mode := []uint32{0, keep, zero, zero | keep, unix.FALLOC_FL_PUNCH_HOLE | keep}[m.rng.IntN(5)]
		if m.resize(len(m.want)); mode&keep == 0 {
			m.resize(max(len(m.want), off+n))
		}
		if mode > keep {
			clear(m.want[min(off, len(m.want)):min(off+n, len(m.want))])
		}
		_, err = m.f.Fallocate(ctx, &fop.FallocateReq{Req: req(), Mode: mode, Off: int64(off), Len: int64(n)})
	case 2:
		_, err = xlator.WriteAll(ctx, m.f, &fop.WritevReq{Req: req(), Off: int64(off), Data: m.piece(off, n).Data,
			More: []fop.Piece{m.piece(number(14000), 2048), m.piece(number(14000), 10)}})
	case 3:
		err = m.put(len(m.want), n)
	default:
		err = m.put(off, n)
	}
	return err
}

func (m *image) contents(size int) ([]byte, error) {
	buf := make([]byte, size)
	a, err := m.f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return nil, err
	}
	return buf[:a.N], nil
}

// check reads the file, which has to be like the model or one of the earlier ones. That becomes the model.
func (m *image) check(earlier ...[]byte) {
	m.t.Helper()
	got, err := m.contents(len(m.want) + 1<<16)
	if m.must(err); !slices.ContainsFunc(append(earlier, m.want), func(b []byte) bool { return bytes.Equal(b, got) }) {
		m.t.Fatalf("the file has %d bytes that it never had together; the model has %d", len(got), len(m.want))
	}
	m.want = got
}

// checkHealed heals the set, and then reads the file with every brick among the four that it needs.
func (m *image) checkHealed() {
	m.t.Helper()
	m.rest()
	m.healSet(0)
	for i := 0; i < 6; i += 2 {
		m.without(0b11<<i, func() { m.check() })
	}
}

func (m *image) without(bricks quorum.Set, f func()) {
	for i := range bricks.Each {
		m.c.links[i].hold()
		defer m.c.links[i].release()
	}
	f()
}

// dieDuring crashes the client when its change has reached only some bricks.
func (m *image) dieDuring(reached quorum.Set, change func() error) {
	dead := make(chan struct{})
	for i, l := range m.c.links {
		l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpWritev || op == fop.OpMknod {
				if a.Late = dead; !reached.Has(i) {
					a = faults.Action{Wait: dead, Err: syscall.ENOTCONN}
				}
			}
			return a
		})
	}
	var wg sync.WaitGroup
	wg.Go(func() { change() })
	time.Sleep(50 * time.Millisecond)
	m.c.crash()
	close(dead)
	wg.Wait()
}

// losePower restarts some bricks with a part of what they had not synced. The client must have crashed.
func (m *image) losePower(bricks quorum.Set) {
	for i := range bricks.Each {
		m.clinks[i].hold()
		j, err := m.bricks[i].fsJournal.afterLoss(m.rng, false)
		m.must(err)
		m.must(m.bricks[i].start(j, true))
		m.clinks[i].release()
	}
	if bricks != 0 {
		_, err := m.confirmer.Confirm(ctx, bricks.Lowest())
		m.must(err)
	}
}

// In GlusterFS this experiment destroys the rest of the stripe whenever 1 to 5 fragments are written.
func TestNoWriteHole(t *testing.T) {
	for written := range 7 {
		for _, dark := range []quorum.Set{0, 0b000011, 0b011100, 0b111111} {
			t.Run(fmt.Sprintf("%d written, power lost on %06b", written, uint(dark)), func(t *testing.T) {
				withImage(t, uint64(written), 8192, func(m *image) {
					before := m.want
					m.dieDuring(quorum.All(written), func() error { return m.put(2048, 512) })
					after := m.want
					m.losePower(dark)
					m.remount()
					m.check(before)
					if dark == 0 { // the interrupted write has not even cost redundancy
						m.without(0b000101, func() { m.check(before, after) })
						m.check(before, after)
					}
					m.checkHealed()
				})
			})
		}
	}
}

// Clients crash and bricks lose power again and again, also in the middle of a commit, with or without healing in
// between. The file always goes back to one of its states since the last sync.
func TestDispersedCrashes(t *testing.T) {
	eachSeed(t, byTier(3, 40, 1000), func(t *testing.T, seed uint64) {
		withImage(t, seed, 9000, func(m *image) {
			unsynced := [][]byte{m.want}
			for range 6 {
				for range m.rng.IntN(5) {
					m.must(m.edit())
					m.check()
					if unsynced = append(unsynced, m.want); m.rng.IntN(4) == 0 {
						_, err := m.f.Fsync(ctx, &fop.FsyncReq{Req: req()})
						m.must(err)
						unsynced = [][]byte{m.want}
					}
				}
				acknowledged, dark := m.want, quorum.Set(m.rng.IntN(64)|63*m.rng.IntN(2))*quorum.Set(m.rng.IntN(2))
				if m.rng.IntN(3) == 0 {
					m.interruptCommit(dark)
				} else {
					m.dieDuring(quorum.Set(m.rng.IntN(64)), m.edit)
				}
				m.losePower(dark)
				m.remount()
				m.show(m.g)
				if unsynced = append(unsynced, m.want); dark == 0 {
					m.check(acknowledged)
				}
				if m.check(unsynced...); m.rng.IntN(2) == 0 {
					m.checkHealed()
					unsynced = [][]byte{m.want}
				}
			}
			m.checkHealed()
		})
	})
}

// interruptCommit lets the lease end, while each of some disks stops after a random number of requests.
func (m *image) interruptCommit(disks quorum.Set) {
	for i := range disks.Each {
		left := m.rng.IntN(16)
		m.bricks[i].disk.Load().SetRule(func(fop.Fop, any) (a faults.Action) {
			if left--; left < 0 {
				a.Err = syscall.EIO
			}
			return a
		})
	}
	m.rest()
	m.c.crash()
}

func TestAppendsAreWrittenOnce(t *testing.T) {
	withImage(t, 0, 1<<20, func(m *image) {
		if m.must(m.put(1<<20, 1<<20)); m.bricks[0].fsJournal.logs.written > 512 {
			m.t.Errorf("%d bytes went into the log", m.bricks[0].fsJournal.logs.written)
		}
	})
}

func TestOnlyMissedStripesAreRebuilt(t *testing.T) {
	for name, miss := range map[string]func(m *image){
		"offline": func(m *image) { m.without(0b110000, func() { m.must(m.put(70000, 10)); m.rest() }) },
		"crash":   func(m *image) { m.dieDuring(0b001111, func() error { return m.put(70000, 10) }); m.remount() },
	} {
		withImage(t, 0, 1<<20, func(m *image) {
			miss(m)
			if o, err := m.confirmer.Inode(ctx, m.g); err != nil || o.BytesWritten != 2*fop.ChunkSize {
				m.t.Errorf("%s: %+v, %v; want one stripe rebuilt on two bricks", name, o, err)
			}
			m.checkHealed()
		})
	}
}

// cut truncates fragments behind their bricks' backs.
func (m *image) cut(bricks quorum.Set) {
	for i := range bricks.Each {
		_, err := m.bricks[i].fsJournal.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: m.g, Size: 700})
		m.must(err)
	}
}

func TestRebuildFollowsWriter(t *testing.T) {
	eachSeed(t, byTier(1, 5, 100), func(t *testing.T, seed uint64) {
		withImage(t, seed, 20000, func(m *image) {
			m.cut(0b010010)
			m.must(m.put(30000, 100)) // this must not fill the cut with zeros
			done := make(chan healing.Outcome, 1)
			go func() { o, _ := m.confirmer.Inode(ctx, m.g); done <- o }()
			for len(done) == 0 {
				m.must(m.edit())
			}
			if o := <-done; o.Kind != healing.Healed {
				m.t.Errorf("healing beside a writer: %+v", o)
			}
			m.checkHealed()
		})
	})
}

func TestTooManyFragmentsLost(t *testing.T) {
	withImage(t, 0, 20000, func(m *image) {
		expect := func(errno syscall.Errno) {
			if _, err := m.contents(20000); fop.Errno(err) != errno || fop.Errno(m.put(5000, 10)) != errno {
				m.t.Errorf("the read gives %v; want it and a write to give %v", err, errno)
			}
		}
		m.without(0b000111, func() { expect(syscall.ENOTCONN) })
		m.cut(0b000111)
		expect(syscall.EIO)
		m.rest()
		kept := m.copyOf(5, m.g).fragment
		if o, _ := m.confirmer.Inode(ctx, m.g); o.Kind != healing.Failed || m.copyOf(5, m.g).fragment != kept {
			m.t.Errorf("healing: %+v; want a failure that leaves the fragments alone", o)
		}
	})
}

// Four bricks sync a write, and one of them loses its fragment before the commit. The other five could still decode the
// earlier version, but nobody may be given that without asking for it.
func TestLostVersionIsNotReplacedSilently(t *testing.T) {
	withImage(t, 0, 20000, func(m *image) {
		before := m.want
		m.without(0b110000, func() {
			m.must(m.put(100, 10))
			_, err := m.f.Fsync(ctx, &fop.FsyncReq{Req: req()})
			m.must(err)
			m.c.crash()
		})
		m.cut(0b000001)
		m.remount()
		if o, _ := m.confirmer.Inode(ctx, m.g); o.Kind != healing.Failed {
			m.t.Errorf("healing: %+v; want a failure", o)
		}
		if _, err := m.contents(20000); fop.Errno(err) != syscall.EIO {
			m.t.Errorf("reading: %v, want EIO", err)
		}
		m.must(m.confirmer.Resolve(ctx, m.g, heal.Resolution{How: heal.LatestMtime}))
		m.want = before
		m.checkHealed()
	})
}

func TestFullBricksInMidStripe(t *testing.T) {
	for full := 1; full <= 6; full++ {
		withImage(t, 0, 3000, func(m *image) {
			for _, b := range m.bricks[:full] {
				b.disk.Load().SetRule(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpWritev {
						a.Err, a.After = syscall.ENOSPC, true
					}
					return a
				})
			}
			before := m.want
			if err := m.put(2500, 5000); full <= 2 {
				m.must(err)
			} else if m.want = before; !fop.IsFull(err) || fop.IsHalfDone(err) {
				m.t.Errorf("with %d full bricks: %v, want ENOSPC", full, err)
			}
			m.check()
			for _, b := range m.bricks {
				b.disk.Load().SetRule(nil)
			}
			m.checkHealed()
		})
	}
}

func TestSlowBrickIsReadAround(t *testing.T) {
	withImage(t, 0, 9000, func(m *image) {
		for _, l := range m.c.links {
			l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpReadv {
					a.Wait = after(time.Hour)
				}
				return a
			})
			began := time.Now() // virtual
			if m.check(); time.Since(began) > time.Second {
				m.t.Errorf("the read has waited for %s", l.name)
			}
			l.misbehave(nil)
		}
	})
}

func TestFullHealFindsRottenFragments(t *testing.T) {
	for rotten, want := range map[quorum.Set]healing.Kind{0b000100: healing.Healed, 0b000111: healing.SplitBrain} {
		withImage(t, 0, 9000, func(m *image) {
			for i := range rotten.Each {
				m.corrupt(i)
			}
			if o, err := m.confirmer.Compare(ctx, m.g); err != nil || o.Kind != want || o.Finding == "" {
				m.t.Fatalf("%+v, %v; want %v with a finding", o, err, want)
			}
			if want == healing.SplitBrain {
				if o, _ := m.confirmer.Inode(ctx, m.g); o.Kind != want {
					m.t.Errorf("the next heal forgets the damage: %+v", o)
				}
				m.wantUnreadable()
				m.restore()
			}
			m.checkHealed()
		})
	}
}

// An outvoted fragment is neither read nor rebuilt while its brick cannot keep the old bytes, even if it becomes stale.
func TestOutvotedFragmentWaitsForEvidence(t *testing.T) {
	for _, stale := range []bool{false, true} {
		withImage(t, 0, 9000, func(m *image) {
			m.corrupt(2)
			m.bricks[2].disk.Load().SetRule(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpRot {
					a.Err = syscall.ENOSPC
				}
				return a
			})
			m.confirmer.Compare(ctx, m.g)
			m.without(0b11, func() {
				if got, err := m.contents(9000); err == nil && !bytes.Equal(got, m.want) {
					m.t.Error("the outvoted fragment is served")
				}
			})
			if m.check(); stale {
				m.without(0b100, func() { m.must(m.put(8500, 10)) })
			}
			m.rest()
			if o, _ := m.confirmer.Inode(ctx, m.g); o.Kind != healing.Failed || o.BytesWritten != 0 {
				m.t.Errorf("a heal without evidence: %+v", o)
			}
			m.check()
			m.bricks[2].disk.Load().SetRule(nil)
			m.checkHealed()
		})
	}
}

// corrupt changes some bytes of a brick's fragment behind its back.
func (m *image) corrupt(brick int) {
	o, err := m.bricks[brick].fsJournal.Open(ctx, &fop.OpenReq{Req: req(), GFID: m.g, Flags: syscall.O_RDWR})
	m.must(err)
	o.File.Writev(ctx, &fop.WritevReq{Req: req(), Off: 600, Data: []byte("rot")})
	o.File.Close()
}

func (m *image) wantUnreadable() {
	m.t.Helper()
	if _, err := m.f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 9000)}); fop.Errno(err) != syscall.EIO {
		m.t.Errorf("reading fragments that contradict each other: %v, want EIO", err)
	}
}

// restore overwrites the file as cp does, with writes that have to read their stripes.
func (m *image) restore() {
	m.resize(0)
	_, err := m.c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: m.g})
	m.must(err)
	m.must(m.put(0, 1000))
	m.rest()
	m.must(m.put(1000, 8000))
}

func TestInterruptedCreationWithContent(t *testing.T) {
	for reached := range 7 {
		withImage(t, 0, 1, func(m *image) {
			g := fop.NewGFID()
			m.dieDuring(quorum.All(reached), func() error {
				_, err := m.c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "new", GFID: g,
					Type: fop.TypeReg, Mode: 0o644, Copy: &fop.Copy{Content: []byte("text")}})
				return err
			})
			m.remount()
			m.checkHealed()
			got, err := m.read(m.c, g)
			if got != "text" && (reached >= 4 || got != "" || err != nil && !fop.IsGone(err)) {
				m.t.Errorf("created on %d bricks, the file reads %q, %v", reached, got, err)
			}
		})
	}
}

// Aborting this rename would bring back a file of which only three fragments are left.
func TestRenameOverFragmentsThatHalfRefuse(t *testing.T) {
	withImage(t, 0, 5, func(m *image) {
		m.create(m.c, "old", "old")
		m.create(m.c, "new", "new")
		m.rest()
		for _, b := range m.bricks[:3] {
			b.disk.Load().SetRule(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpRename {
					a.Err = syscall.ENOSPC
				}
				return a
			})
		}
		m.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "new", NewParent: fop.RootGFID,
			NewName: "old"})
		for _, b := range m.bricks {
			b.disk.Load().SetRule(nil)
		}
		m.checkHealed()
		if got, err := m.read(m.c, m.path(m.c, "old")); got != "new" && got != "old" {
			m.t.Errorf("the target reads %q, %v", got, err)
		}
	})
}
