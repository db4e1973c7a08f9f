package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// contenders are clients that all append to the file log, and work in the directories tmp and new.
type contenders struct {
	*sim
	clients       []*client
	files         []xlator.File
	log, tmp, new fop.GFID
	names         atomic.Int64 // that were used

	countMu sync.Mutex
	counts  map[string]int // guarded by countMu: the requests by fop, with "sync" for those that wait for a disk
}

func (s *sim) contend(n int) *contenders {
	c := &contenders{sim: s, counts: map[string]int{}}
	s.watch = c.count
	for id := range n {
		c.clients = append(c.clients, s.connect(id))
	}
	first := c.clients[0]
	s.do(first, "mkdir tmp", "mkdir new", "touch log")
	c.log, c.tmp, c.new = s.path(first, "log"), s.path(first, "tmp"), s.path(first, "new")
	for _, m := range c.clients {
		r, err := m.Open(ctx, &fop.OpenReq{Req: req(), GFID: c.log, Flags: syscall.O_WRONLY | syscall.O_APPEND})
		if err != nil {
			s.t.Fatal(err)
		}
		c.files = append(c.files, r.File)
	}
	s.rest()
	return c
}

func (c *contenders) close() {
	for k, m := range c.clients {
		c.files[k].Close()
		m.Close()
	}
}

func (c *contenders) count(m sent) {
	c.countMu.Lock()
	defer c.countMu.Unlock()
	switch q := m.q.(type) {
	case *fop.PendingReq: // sent twice a second, whatever the client does
	case *fop.ReleaseReq:
		c.counts[map[bool]string{true: "sync", false: m.op.String()}[q.Sync]]++
	default:
		c.counts[m.op.String()]++
	}
}

// cost returns the requests that work causes, including those in the background.
func (c *contenders) cost(work func()) map[string]int {
	take := func() map[string]int {
		time.Sleep(50 * time.Millisecond)
		c.countMu.Lock()
		defer c.countMu.Unlock()
		defer clear(c.counts)
		return maps.Clone(c.counts)
	}
	take()
	work()
	return take()
}

// all has every client perform op so many times, concurrently with the others.
func (c *contenders) all(times int, op func(*contenders, int) error) {
	xlator.Each(len(c.clients), func(k int) (any, error) {
		for range times {
			if err := op(c, k); err != nil {
				c.t.Errorf("client %d: %v", k, err)
			}
		}
		return nil, nil
	})
}

// append has client k append its number to the log.
func (c *contenders) append(k int) error {
	_, err := c.files[k].Writev(ctx, &fop.WritevReq{Req: req(), Data: fmt.Append(nil, k)})
	return err
}

// deliver has client k create a file in tmp and rename it to new.
func (c *contenders) deliver(k int) error {
	name := fmt.Sprint(c.names.Add(1))
	_, err := c.clients[k].Mknod(ctx, &fop.MknodReq{Req: req(), Parent: c.tmp, Name: name, GFID: fop.NewGFID(),
		Type: fop.TypeReg, Mode: 0o644})
	if err == nil {
		_, err = c.clients[k].Rename(ctx, &fop.RenameReq{Req: req(), OldParent: c.tmp, OldName: name, NewParent: c.new,
			NewName: name})
	}
	return err
}

// logOn returns brick i's copy of the log.
func (c *contenders) logOn(i int) string {
	text, err := readFile(&client{Xlator: c.bricks[i]}, c.log)
	if err != nil {
		c.t.Fatal(err)
	}
	return text
}

// An operation costs the same messages for 2 and for 8 contending clients, and neither the beginning of the contention
// nor a change of hands waits for a disk.
func TestCostOfContention(t *testing.T) {
	for _, w := range []struct {
		op   func(*contenders, int) error
		want string
	}{
		{(*contenders).append, "map[INODELK:1 RELEASE:1 WRITE:2]"},
		{(*contenders).deliver, "map[ENTRYLK:3 LOOKUP:1 MKNOD:3 RELEASE:3 RENAME:3]"},
	} {
		for _, n := range []int{2, 8} {
			script(t, kind("arbiter"), func(s *sim) {
				c := s.contend(n)
				defer c.close()
				if first := c.cost(func() { c.all(5, w.op) }); first["sync"] != 0 {
					t.Errorf("%d clients begin to share with %v", n, first)
				}
				each := map[string]float64{}
				for op, total := range c.cost(func() { c.all(20, w.op) }) {
					each[op] = float64(total) / float64(20*n)
				}
				if fmt.Sprint(each) != w.want {
					t.Errorf("with %d clients an operation costs %v, want %s", n, each, w.want)
				}
			})
		}
	}
}

// No client starves, and all copies get the appends in the same order.
func TestSharersTakeTurns(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.contend(8)
		defer c.close()
		c.all(3, (*contenders).append)
		c.all(9, (*contenders).append)
		log := c.logOn(0)
		if len(log) != 8*12 || log != c.logOn(1) || log != c.logOn(2) {
			t.Fatalf("the copies are\n%s\n%s\n%s", log, c.logOn(1), c.logOn(2))
		}
		for k := range c.clients {
			for wait := range strings.SplitSeq(log[8*3:], fmt.Sprint(k)) {
				if len(wait) > 16 {
					t.Errorf("client %d waited for %s", k, wait)
				}
			}
		}
	})
}

func TestLeaseBecomesExclusiveAgain(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.contend(2)
		defer c.close()
		c.all(5, (*contenders).append)
		var last map[string]int
		for range 40 {
			last = c.cost(func() { c.append(0) })
		}
		if fmt.Sprint(last) != "map[WRITE:2]" {
			t.Errorf("the remaining client's append costs %v", last)
		}
	})
}

func TestSharingWithOfflineBrick(t *testing.T) {
	for offline := range 3 {
		script(t, kind("replica 3"), func(s *sim) {
			c := s.contend(4)
			defer c.close()
			c.all(3, (*contenders).append)
			s.cutOff(offline, nil)
			c.all(10, (*contenders).append)
			if cost := c.cost(func() { c.all(5, (*contenders).append) }); cost["sync"] != 0 {
				t.Errorf("without brick %d, 20 appends cost %v", offline, cost)
			}
			s.reconnect()
			s.rest()
			s.healAll()
			if s.checkEqual(0); len(c.logOn(offline)) != 4*18 {
				t.Errorf("brick %d has %s", offline, c.logOn(offline))
			}
		})
	}
}

// A client loses the sequencer, and with it its turn, while its append has reached only one of the other bricks. The
// next append must not overtake it on the third (invariant S2 in cluster/lease).
func TestTurnLostDuringChange(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.contend(2)
		defer c.close()
		c.all(3, (*contenders).append)
		arrives := after(500 * time.Millisecond)
		c.clients[0].links[2].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpWritev {
				a.Wait = arrives
			}
			return a
		})
		c.all(1, func(c *contenders, k int) error {
			if k == 1 {
				time.Sleep(100 * time.Millisecond)
				c.clients[0].links[0].hold()
			}
			return c.append(k)
		})
		if c.logOn(1) != c.logOn(2) {
			t.Errorf("the copies are %s and %s", c.logOn(1), c.logOn(2))
		}
	})
}

// Each of two sharers loses another data brick. Whether they go on writing (invariant S2) or just release their leases
// (S3), they must not blame both.
func TestSharersLoseDifferentBricks(t *testing.T) {
	for _, write := range []bool{false, true} {
		script(t, kind("arbiter"), func(s *sim) {
			c := s.contend(2)
			defer c.close()
			c.all(3, (*contenders).append)
			time.Sleep(50 * time.Millisecond)
			want := 6
			for k, m := range c.clients {
				m.links[1-k].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
					r, _ := q.(*fop.ReleaseReq)
					if _, isWrite := q.(*fop.WritevReq); isWrite || r != nil && r.Sync {
						a.Err = syscall.EIO
					}
					return a
				})
				if write && c.append(k) == nil {
					want++
				}
			}
			s.rest()
			s.healAll()
			if s.checkEqual(0); len(c.logOn(0)) < want {
				t.Errorf("the log is %s after %d appends", c.logOn(0), want)
			}
		})
	}
}

// Eight clients sync one file on slow disks. They wait for the disks together, not one after another.
func TestSharersSyncTogether(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.contend(8)
		defer c.close()
		c.all(3, (*contenders).append)
		var waiting atomic.Int32
		commit := make(chan struct{})
		for _, m := range c.clients {
			m.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpFsync {
					waiting.Add(1)
					a.Wait = commit
				}
				return a
			})
		}
		time.AfterFunc(500*time.Millisecond, func() {
			if waiting.Load() != 8 {
				t.Errorf("%d syncs have reached the brick", waiting.Load())
			}
			close(commit)
		})
		c.all(1, func(c *contenders, k int) error {
			_, err := c.files[k].Fsync(ctx, &fop.FsyncReq{Req: req()})
			return err
		})
	})
}

// A reader keeps the other names of a directory while a writer changes some, and sees those changes at once, even if
// the writer would like to buffer them.
func TestReaderKeepsOtherNames(t *testing.T) {
	for _, conf := range []string{"arbiter", "distributed replica 3"} {
		script(t, kind(conf), func(s *sim) {
			s.keeps, s.buffered = true, true
			c := s.contend(2)
			defer c.close()
			writer, reader := c.clients[0], c.clients[1]
			find := func(m *client, name string) error {
				_, err := m.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: c.new, Name: name})
				return err
			}
			s.do(writer, "touch new/kept")
			for n := range 60 {
				s.do(writer, fmt.Sprint("touch new/", n))
			}
			s.rest()
			for range 2 { // the first look only finds that the set is clean
				c.cost(func() { s.tree(reader); s.tree(writer) })
			}
			lookups := 0
			for n := range 60 {
				time.Sleep(400 * time.Millisecond)
				q := &fop.UnlinkReq{Req: req(), Parent: c.new, Name: fmt.Sprint(n)}
				q.Later = func(fop.GFID) func(error) { return func(error) {} }
				if _, err := writer.Unlink(ctx, q); err != nil {
					t.Fatal(err)
				}
				if n%12 == 11 && fop.Errno(find(reader, q.Name)) != syscall.ENOENT {
					t.Errorf("%s: the reader still finds %s", conf, q.Name)
				}
				lookups += c.cost(func() { find(reader, "kept") })["LOOKUP"]
			}
			if lookups > 4 { // a binding lasts for 8 of these 30 seconds
				t.Errorf("%s: 60 changes of other names cost the reader %d lookups", conf, lookups)
			}
		})
	}
}

// An application that locks its file again and again does so without messages. Other owners, on that client or another,
// run into exactly the locks that it holds.
func TestWideLockIsInvisible(t *testing.T) {
	for rival := range 2 {
		script(t, kind("arbiter"), func(s *sim) {
			c := s.contend(2)
			defer c.close()
			lock := func(k int, owner fop.LkOwner, typ fop.LkType, at uint64) error {
				_, err := c.files[k].Lk(ctx, &fop.LkReq{Req: req(), Cmd: fop.LkSet, Type: typ, Owner: owner, Start: at,
					End: at})
				return err
			}
			commit := func() {
				q := &fop.WritevReq{Req: req(), Data: []byte("x")}
				q.Delegate = true
				_, err := c.files[0].Writev(ctx, q)
				if err = errors.Join(err, lock(0, 1, fop.LkWrite, 5), lock(0, 1, fop.LkUnlock, 5)); err != nil {
					t.Fatal(err)
				}
			}
			for range 50 {
				commit()
			}
			if cost := c.cost(func() {
				commit()
				lock(0, 1, fop.LkRead, 1)
				lock(0, 1, fop.LkWrite, 2)
			}); cost["LK"] != 0 {
				t.Errorf("locking costs %v", cost)
			}
			got := []error{lock(rival, 2, fop.LkWrite, 5), lock(rival, 2, fop.LkRead, 1),
				lock(rival, 2, fop.LkWrite, 1), lock(rival, 2, fop.LkRead, 2), lock(0, 1, fop.LkRead, 5)}
			if want := []error{nil, nil, syscall.EAGAIN, syscall.EAGAIN, syscall.EAGAIN}; !slices.Equal(got, want) {
				t.Errorf("with a rival on client %d: %v, want %v", rival, got, want)
			}
		})
	}
}
