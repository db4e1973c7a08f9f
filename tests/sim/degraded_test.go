package sim

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// These tests are about caching and write-back while a brick is offline, or is back and has yet to be healed.

// A bill is what a workload has cost: how long the program took, and the messages until the bricks had everything.
type bill struct {
	took     time.Duration
	messages int
}

func (p *writeBackProgram) bill(work func()) bill {
	sent := func() (n int) {
		for _, l := range p.c.links {
			n += l.sent()
		}
		return n
	}
	entriesOf(p.t, p.c, fop.RootGFID) // a client that was idle renews its watches
	time.Sleep(100 * time.Millisecond)
	began, before := time.Now(), sent()
	work()
	took := time.Since(began)
	for p.unsent.Load() > 0 {
		time.Sleep(time.Millisecond)
	}
	return bill{took, sent() - before}
}

// copyTree does what cp -r does for a directory with four others, of 40 small files each.
func (p *writeBackProgram) copyTree(name string) {
	top := fop.NewGFID()
	p.mkdir(fop.RootGFID, name, top)
	for d := range 4 {
		dir := fop.NewGFID()
		p.mkdir(top, fmt.Sprint("d", d), dir)
		for k := range 40 {
			f := p.create(dir, fmt.Sprint("f", k), fop.NewGFID())
			p.append(f)
			f.Close()
		}
	}
}

// walk looks up every name in and below a directory, as du does. If remove is set, it is rm -r instead.
func (p *writeBackProgram) walk(parent fop.GFID, name string, remove bool) {
	r, err := p.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: parent, Name: name})
	if p.check(r, err); r.Iatt.IsDir() {
		for _, e := range entriesOf(p.t, p.c, r.Iatt.GFID) {
			p.walk(r.Iatt.GFID, e.Name, remove)
		}
	}
	if remove && r.Iatt.IsDir() {
		p.check(p.c.Rmdir(ctx, &fop.RmdirReq{Req: p.req(), Parent: parent, Name: name}))
	} else if remove {
		p.check(p.c.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: parent, Name: name}))
	}
}

var workloadNames = []string{"cp -r", "du", "du again", "rm -r"}

// bills runs the workloads of workloadNames. Brick 0 is "online" throughout, or has missed the creation of a tree and
// is "offline" or "stale".
func bills(t *testing.T, conf config, brick0 string) (all []bill) {
	script(t, conf, func(s *sim) {
		s.buffered, s.keeps, s.latency = true, true, 2*time.Millisecond
		other, c := s.connect(0), s.connect(1)
		defer c.Close()
		time.Sleep(10 * time.Second)
		if brick0 != "online" {
			s.cutOff(0, nil)
		}
		(&writeBackProgram{t: t, c: other}).copyTree("old")
		time.Sleep(time.Minute)
		other.crash() // its read delegations would keep c from buffering
		if other.Close(); brick0 == "stale" {
			s.reconnect()
		}
		p := &writeBackProgram{t: t, c: c}
		all = append(all, p.bill(func() { p.copyTree("new") }))
		time.Sleep(time.Minute)
		for _, remove := range []bool{false, false, true} {
			all = append(all, p.bill(func() { p.walk(fop.RootGFID, "old", remove) }))
		}
	})
	return all
}

// A brick that is offline or stale costs a few messages for each directory that changes, and none for a file.
func TestCostOfMissingBrick(t *testing.T) {
	for _, conf := range []config{kind("replica 3"), kind("arbiter"), {name: "disperse 2+1", bricks: 3, redundancy: 1},
		{name: "three sets", bricks: 9, sets: 3}} {
		t.Run(conf.name, func(t *testing.T) {
			healthy := bills(t, conf, "online")
			for _, brick0 := range []string{"offline", "stale"} {
				for k, got := range bills(t, conf, brick0) {
					report := t.Logf
					if got.messages > healthy[k].messages+5*20 { // a tree has 5 directories and 160 files
						report = t.Errorf
					}
					report("%s: %v with brick 0 %s, and %v with all", workloadNames[k], got, brick0, healthy[k])
				}
			}
		})
	}
}

// degradedScript runs f for each kind of set with a quorum. Its clients cache and buffer, and the file g has the name
// f, mode 0644 and no lease.
func degradedScript(t *testing.T, f func(s *sim, a, b *client, g fop.GFID)) {
	for _, conf := range []config{kind("replica 3"), {name: "disperse 2+1", bricks: 3, redundancy: 1}} {
		for last := range byte(3) { // the GFID decides which brick is read
			t.Run(fmt.Sprint(conf.name, "/", last), func(t *testing.T) {
				script(t, conf, func(s *sim) {
					s.buffered, s.keeps, s.latency = true, true, 2*time.Millisecond
					a, b, g := s.connect(0), s.connect(1), fop.GFID{0: 1, 15: last}
					defer a.Close()
					defer b.Close()
					(&writeBackProgram{t: t, c: b}).create(fop.RootGFID, "f", g).Close()
					time.Sleep(time.Minute)
					f(s, a, b, g)
				})
			})
		}
	}
}

// wantMode has c stat a file. It returns whether that was answered from the cache.
func (s *sim) wantMode(c *client, g fop.GFID, want uint32) (cached bool) {
	s.t.Helper()
	return waits(s.t, func() error {
		r, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
		if err == nil && r.Iatt.Mode != want {
			s.t.Errorf("client %d sees mode %o, want %o", c.id, r.Iatt.Mode, want)
		}
		return err
	}) == 0
}

// cacheMode has c stat a file until it has that cached.
func (s *sim) cacheMode(c *client, g fop.GFID, want uint32) {
	s.t.Helper()
	for tries := 0; !s.wantMode(c, g, want); tries++ {
		if time.Sleep(100 * time.Millisecond); tries == 200 {
			s.t.Fatalf("client %d does not cache the file", c.id)
		}
	}
}

func (s *sim) chmod(c *client, g fop.GFID, mode uint32) {
	s.t.Helper()
	if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: mode}); err != nil {
		s.t.Fatal(err)
	}
}

// The reader cannot reach brick 2, and the writer cannot reach brick 0, which may have granted the delegation.
func TestCacheBesideOtherQuorum(t *testing.T) {
	degradedScript(t, func(s *sim, reader, writer *client, g fop.GFID) {
		reader.links[2].hold()
		writer.links[0].hold()
		s.cacheMode(reader, g, 0o644)
		s.chmod(writer, g, 0o600)
		s.wantMode(reader, g, 0o600)
	})
}

// Changes of other files blame the offline brick, and leave the cache alone. That holds also if the reader is told of
// the blame, because it has just opened such a file.
func TestCacheOutlastsBlameForOfflineBrick(t *testing.T) {
	degradedScript(t, func(s *sim, reader, writer *client, g fop.GFID) {
		s.cutOff(2, nil)
		other := s.create(writer, "other", "x")
		time.Sleep(time.Minute)
		s.cacheMode(reader, g, 0o644)
		p := &writeBackProgram{t: t, c: reader}
		opened, err := reader.Open(ctx, &fop.OpenReq{Req: req(), GFID: other, Flags: syscall.O_RDWR})
		p.check(opened, err)
		defer opened.File.Close()
		s.chmod(writer, other, 0o600)
		s.chmod(reader, other, 0o640)
		for range 10 {
			if time.Sleep(200 * time.Millisecond); !s.wantMode(reader, g, 0o644) {
				s.t.Fatal("the cache was dropped")
			}
		}
		s.chmod(writer, g, 0o600)
		s.wantMode(reader, g, 0o600)
	})
}

// Brick 2 returns, is stale, and is healed. The reader caches in each phase, and sees changes that miss that brick.
func TestCacheWhileBrickReturns(t *testing.T) {
	degradedScript(t, func(s *sim, reader, writer *client, g fop.GFID) {
		writer.links[2].hold()
		reader.links[2].hold()
		mode := uint32(0o644)
		for _, phase := range []func(){func() {}, reader.links[2].release, func() { s.healSet(0) }} {
			time.Sleep(time.Minute)
			phase()
			s.cacheMode(reader, g, mode)
			mode++
			s.chmod(writer, g, mode)
			s.wantMode(reader, g, mode)
		}
	})
}

// A stale brick may have to answer for a file of which it has a good copy, as when the others' disks fail. The reader
// would not hear of a change that misses that brick, and must not cache the answer.
func TestStaleBrickGrantsNoDelegation(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		s.keeps = true
		reader, writer := s.connect(0), s.connect(1)
		defer reader.Close()
		defer writer.Close()
		g := s.create(writer, "f", "x")
		time.Sleep(time.Minute)
		writer.links[2].hold()
		s.cacheMode(reader, s.create(writer, "missed", "x"), 0o644)
		for _, asked := range []int{0, 2} {
			r, err := reader.links[asked].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: req().Caller,
				ReadDelegation: true}, GFID: g})
			if err != nil || (r.Iatt.Flags&fop.IattReadDelegated != 0) != (asked == 0) {
				t.Errorf("brick %d answers %+v, %v", asked, r, err)
			}
		}
	})
}

// The writer cannot reach brick 2, and buffers all the same. The reader, for which the set was clean or brick 0 is
// offline, sees every write. So it does once brick 2 is back.
func TestBufferedChangesBesideOtherQuorum(t *testing.T) {
	for _, readerHasAll := range []bool{true, false} {
		degradedScript(t, func(s *sim, reader, writer *client, g fop.GFID) {
			if writer.links[2].hold(); !readerHasAll {
				reader.links[0].hold()
			}
			p := &writeBackProgram{t: t, c: writer}
			opened, err := writer.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
			p.check(opened, err)
			f := &delegatedFile{t: t, c: writer, gfid: g, file: opened.File}
			defer f.file.Close()
			for _, phase := range []func(){func() {}, writer.links[2].release} {
				phase()
				for tries := 0; f.buffered.Load() == f.done.Load(); tries++ {
					entriesOf(t, reader, fop.RootGFID)
					time.Sleep(time.Second)
					if f.write("x"); tries == 20 {
						s.t.Fatal("no write is buffered")
					}
				}
				r, err := reader.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
				if p.check(r, err); int(r.Iatt.Size) != len(f.text) {
					s.t.Errorf("the reader sees %d of %d bytes", r.Iatt.Size, len(f.text))
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
}

// A write is buffered while brick 2 is stale, and then brick 0 dies. The lease has to be given up for healing, which
// lets other clients in. The write must not land on top of theirs. It fails instead, so that a mount replays it as
// after an outage, and finds the conflict.
func TestBufferedWriteLosesGoodCopy(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, other *client) {
		early := newDelegatedFile(s.t, writer, "f")
		defer early.file.Close()
		time.Sleep(time.Minute)
		s.doWithout(writer, 2, "write f missed")
		time.Sleep(time.Minute)
		late, err := other.Open(ctx, &fop.OpenReq{Req: req(), GFID: early.gfid, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		defer late.File.Close()
		time.Sleep(time.Minute)
		for range 4 {
			early.write("-")
			time.Sleep(200 * time.Millisecond)
		}
		for _, l := range writer.links { // the other client wins the race for the lock
			l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpInodelk {
					a.Wait = after(time.Second)
				}
				return a
			})
		}
		early.text = ""
		early.write("early write")
		if s.cutOff(0, nil); early.buffered.Load() == early.done.Load() {
			t.Fatal("the write was not buffered")
		}
		s.overwrite(late.File, "later write")
		time.Sleep(time.Minute)
		if s.wantText(late.File, "later write"); early.lost.Load() != 1 {
			t.Errorf("%d writes were reported as failed, want 1", early.lost.Load())
		}
		s.reconnect()
		s.healSet(0)
	})
}

// A change that is not buffered gets past such a lease, by healing the stale copy.
func TestDelegatedLeaseLosesGoodCopy(t *testing.T) {
	writeBackScriptOn(t, "replica 3", func(s *sim, writer, _ *client) {
		s.doWithout(writer, 2, "touch missed")
		time.Sleep(time.Minute)
		p := &writeBackProgram{t: t, c: writer}
		p.mkdir(fop.RootGFID, "before", fop.NewGFID())
		s.cutOff(0, nil)
		p.mkdir(fop.RootGFID, "after", fop.NewGFID())
		time.Sleep(time.Minute)
		s.reconnect()
		s.healSet(0)
	})
}

// A client that holds a directory on several sets may buffer a name for a set on which it has changed nothing. A brick
// of that set that it cannot reach must not answer other clients for the set.
func TestDelegateBlamesAbsentBrick(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		c.links[2].hold()
		entriesOf(t, c, fop.RootGFID)
		time.Sleep(time.Second)
		q := &fop.DelegateReq{Req: reqLater(neverLost(t)), GFID: fop.RootGFID}
		for _, blaming := range []syscall.Errno{syscall.ENOSPC, 0} {
			c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpXattrop {
					a.Err = blaming
				}
				return a
			})
			a, err := c.volume.(xlator.Delegator).Delegate(ctx, q)
			if err != nil || a.Yes != (blaming == 0) {
				t.Errorf("if brick 0 answers the blame with %d, the answer is %v, %v", blaming, a, err)
			}
		}
		if !s.blamed(2) {
			t.Error("brick 2 is not blamed")
		}
		time.Sleep(time.Minute)
		s.healSet(0)
	})
}

// An unlink that is aborted must have destroyed nothing that the other bricks cannot restore (N3). So with a brick
// missing, a batch is prepared like a single unlink, and a file with other names is not part of one.
func TestBatchOfUnlinksBesideOfflineBrick(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		c.links[2].hold()
		s.do(c, "touch a", "touch b", "touch c", "touch d", "ln d e")
		var sent []string
		c.links[0].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if q, ok := q.(*fop.UnlinkReq); ok {
				sent = append(sent, fmt.Sprint(q.Name, map[bool]string{true: "?"}[q.Stamp.Prepare],
					map[bool]string{true: "!"}[q.NotLast]))
			}
			return a
		})
		for _, names := range []string{"ab", "cd"} {
			entriesOf(t, c, fop.RootGFID)
			time.Sleep(time.Second)
			for _, r := range c.volume.(xlator.FileMaker).RemoveFiles(ctx, []*fop.UnlinkReq{
				{Req: req(), Parent: fop.RootGFID, Name: names[:1]},
				{Req: req(), Parent: fop.RootGFID, Name: names[1:]},
			}) {
				if r.Err != nil {
					t.Error(r.Err)
				}
			}
		}
		if got := strings.Join(sent, " "); !strings.HasPrefix(got, "a? b? a b ") || !slices.Contains(sent, "d!") {
			t.Errorf("a brick got the unlinks %s, where ? is prepared and ! must leave another name", got)
		}
	})
}

// Without a quorum, the other brick may be serving another client alone. Nothing is cached or buffered.
func TestOneBrickOfTwoDelegatesNothing(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		s.buffered, s.keeps = true, true
		c := s.connect(0)
		defer c.Close()
		c.links[1].hold()
		f := newDelegatedFile(t, c, "f")
		defer f.file.Close()
		for range 10 {
			time.Sleep(time.Second)
			if f.write("x"); s.wantMode(c, f.gfid, 0o644) || f.buffered.Load() > 0 {
				t.Fatal("a stat was cached, or a write buffered")
			}
		}
	})
}
