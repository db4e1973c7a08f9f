package sim

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A rival is a client with recovery on top, whose clock may be wrong.
type rival struct {
	*client
	t    *testing.T
	skew time.Duration
}

func (s *sim) newRival(id int, skew time.Duration) *rival {
	r := &rival{s.connect(id), s.t, skew}
	r.Xlator = recovery.NewTranslator(r.Xlator, recovery.Options{OutageTimeout: time.Hour})
	return r
}

func (r *rival) ok(_ any, err error) {
	if r.t.Helper(); err != nil {
		r.t.Errorf("client %d: %v", r.id, err)
	}
}

func (r *rival) req() fop.Req {
	q := req()
	q.Caller.Time = fop.TimeOf(time.Now().Add(r.skew))
	return q
}

// put opens a file, writes text and closes it.
func (r *rival) put(g fop.GFID, flags uint32, text string) {
	o, err := r.Open(ctx, &fop.OpenReq{Req: r.req(), GFID: g, Flags: syscall.O_WRONLY | flags})
	if r.ok(o, err); err == nil {
		r.ok(o.File.Writev(ctx, &fop.WritevReq{Req: r.req(), Data: []byte(text)}))
		o.File.Close()
	}
}

// cutAt cuts the client off at the first request of work for which is returns true. That request reaches some bricks
// of its set, but no reply comes back. cutAt returns when the client has reconnected and sent everything.
// With write-behind, work has to be acknowledged from memory.
func (r *rival) cutAt(is func(q any) bool, reached quorum.Set, work, meanwhile func()) {
	var cut atomic.Bool
	for i, l := range r.links {
		l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if is(q) {
				cut.Store(true)
				a.After = reached.Has(i % l.sim.conf.replicas())
			}
			if cut.Load() {
				a.Err = syscall.ENOTCONN
			}
			return a
		})
	}
	done := make(chan struct{}, 1)
	go func() { work(); done <- struct{}{} }()
	if time.Sleep(time.Second); !cut.Load() || r.links[0].sim.buffered && len(done) == 0 {
		r.t.Errorf("the request was sent: %v, and acknowledged: %v", cut.Load(), len(done) > 0)
	}
	for _, l := range r.links {
		l.hold()
		l.misbehave(nil)
	}
	meanwhile()
	for _, l := range r.links {
		l.release()
	}
	<-done
	xlator.SyncFS(ctx, r, r.req()) // it fails after a conflict
}

// commitsAppend reports whether q makes an append part of its file.
func commitsAppend(q any) bool {
	switch q := q.(type) {
	case *fop.WritevReq:
		return q.Append != nil
	case *fop.SetxattrReq:
		return q.Append != nil
	case *fop.MknodReq:
		return q.Append != nil
	}
	return false
}

// eachOutage runs test on each kind of volume, with each of the things that can happen to a file of the first set
// while a client is offline. after does that thing.
func eachOutage(t *testing.T, variant string, test func(s *sim, after func(name string))) {
	for _, volume := range []string{"", " arbiter", " replica 3", " disperse 2+1", " arbiter, sharded"} {
		for _, then := range []string{"nothing", "heal", "migration"} {
			t.Run(variant+volume+", "+then, func(t *testing.T) {
				volume, sharded := strings.CutSuffix(volume, ", sharded")
				script(t, kind("rebalanced"+volume), func(s *sim) {
					s.sharded = sharded
					test(s, func(name string) {
						if time.Sleep(3 * time.Second); then == "migration" {
							s.drain(0, name)
						} else if then == "heal" && volume != "" {
							s.healAll()
						}
					})
				})
			})
		}
	}
}

// An append reaches some bricks, and another client appends the same bytes before the first can ask for the outcome.
func TestInterruptedAppendTakesEffectOnce(t *testing.T) {
	for _, reached := range byTier([]quorum.Set{2}, []quorum.Set{0, 2, 5}, []quorum.Set{0, 1, 2, 3, 4, 5, 6, 7}) {
		for _, buffered := range []bool{false, true} {
			eachOutage(t, fmt.Sprintf("bricks %03b buffered %v", reached, buffered), func(s *sim, after func(string)) {
				s.buffered, s.keeps = buffered && s.quorum(), buffered // single bricks grant no delegations
				a, b := s.newRival(0, 0), s.newRival(1, -10*time.Minute)
				defer a.Close()
				defer b.Close()
				time.Sleep(15 * time.Second) // for delegations
				name, g := s.createOnFirstSet(a.client, "rec;")
				a.put(g, syscall.O_APPEND, "rec;")
				time.Sleep(300 * time.Millisecond)
				a.cutAt(commitsAppend, reached, func() { a.put(g, syscall.O_APPEND, "rec;") }, func() {
					b.put(g, syscall.O_APPEND, "rec;")
					after(name)
				})
				if got, err := s.read(b.client, g); got != strings.Repeat("rec;", 4) {
					s.t.Errorf("the file has %q, want 4 records: %v", got, err)
				}
			})
		}
	}
}

// Write-behind sends a small new file in one request with its appends, and the reply is lost.
func TestAppendToNewFileTakesEffectOnce(t *testing.T) {
	for _, reached := range []quorum.Set{0, 1, 3, 5, 6, 7} {
		for _, sharded := range []bool{false, true} {
			script(t, kind("arbiter"), func(s *sim) {
				s.buffered, s.keeps, s.sharded = true, true, sharded
				a, dir, g := s.newRival(0, 0), fop.NewGFID(), fop.GFID{}
				defer a.Close()
				create := func() {
					g = fop.NewGFID()
					a.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: g.String()})
					r, err := a.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: g.String(), GFID: g,
						Mode: 0o644, Flags: syscall.O_WRONLY | syscall.O_APPEND})
					a.ok(r, err)
					for range 2 {
						a.ok(r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("x")}))
					}
					r.File.Close()
				}
				time.Sleep(15 * time.Second)
				a.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "d"})
				time.Sleep(time.Second)
				a.ok(a.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: dir, Mode: 0o755}))
				for range 5 {
					create()
					time.Sleep(200 * time.Millisecond)
				}
				a.cutAt(isRequest[fop.MknodReq], reached, create, s.healAll)
				if got, err := s.read(a.client, g); got != "xx" {
					t.Errorf("bricks %03b, sharded %v: the file has %q: %v", reached, sharded, got, err)
				}
			})
		}
	}
}
