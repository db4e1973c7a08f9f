package xlatortest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Client is one client's instance of the subvolume under test, with control over its connections.
type Client struct {
	xlator.Subvolume
	// Bricks is the number of bricks. Those that store data come first.
	Bricks int
	// SetDown cuts or restores the connection to a brick.
	SetDown func(brick int, down bool)
	// Intercept has rule called before each fop is sent to a brick. The rule may block. If it returns an errno, the fop
	// fails with that instead of being sent. A nil rule ends the interception.
	Intercept func(rule func(brick int, op fop.Fop) syscall.Errno)
}

// RunSubvolume checks the guarantees of xlator.Subvolume that its method signatures cannot express. For each subtest,
// setup creates empty bricks and two clients inside a synctest bubble, calls test, and closes the clients.
func RunSubvolume(t *testing.T, setup func(t *testing.T, test func(t *testing.T, a, b Client))) {
	for name, test := range map[string]func(a, b *user){
		"a batch answers each file":       testBatches,
		"grants":                          testGrants,
		"open directories are in use":     testInUse,
		"locks migrate":                   testLockMigration,
		"no write goes untracked":         testTracking,
		"a lost lock stops its changes":   testLostLock,
		"conditional unlinks":             testConditionalUnlinks,
		"a GFID can be used again":        testUsedGFID,
		"names are decided for good":      testDecideNames,
		"attributes are decided for good": testDecideAttributes,
		"a plain refusal has no effect":   testRefusals,
		"frozen names do not change":      testFrozen,
		"cached inodes are recalled":      testRecall,
		"buffered changes come first":     testRecallWrite,
	} {
		t.Run(name, func(t *testing.T) {
			setup(t, func(t *testing.T, a, b Client) {
				test(&user{&fs{T: t, x: a, clock: time.Now()}, a}, &user{&fs{T: t, x: b, clock: time.Now()}, b})
			})
		})
	}
}

// A user is a subtest's view of one Client.
type user struct {
	*fs
	sub Client
}

// own is the header of a request that distribution makes for itself.
func own() fop.Req { return fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: fop.Unnoticed}} }

// idle lets leases and grace periods expire.
func idle() { time.Sleep(2 * time.Minute) }

// bounce drops and restores each connection in turn, so that a set of three never loses its quorum.
func (u *user) bounce() {
	for i := range u.sub.Bricks {
		u.sub.SetDown(i, true)
		u.sub.SetDown(i, false)
	}
}

// interrupt runs do as a client that dies when op has reached only the first n bricks.
func (u *user) interrupt(op fop.Fop, n int, do func()) {
	var sent atomic.Bool
	u.sub.Intercept(func(brick int, o fop.Fop) syscall.Errno {
		if o == op {
			sent.Store(true)
		}
		if sent.Load() && (o != op || brick >= n) {
			return syscall.ENOTCONN
		}
		return 0
	})
	do()
	u.bounce()
	idle()
	u.sub.Intercept(nil)
}

func (u *user) decide(g fop.GFID, what fop.Decision) {
	u.Helper()
	_, err := u.sub.Decide(u.ctx(), &fop.DecideReq{Req: own(), GFID: g, What: what})
	u.ok(err, "Decide")
}

// stable returns what read returns, which must be the same whichever brick of a set is offline.
func stable[T comparable](u *user, read func() T) T {
	u.Helper()
	first := read()
	for i := 0; i < u.sub.Bricks && u.sub.Bricks > 1; i++ {
		idle()
		u.sub.SetDown(i, true)
		if got := read(); got != first {
			u.Errorf("without brick %d: %v, but before: %v", i, got, first)
		}
		u.sub.SetDown(i, false)
	}
	return first
}

// promised waits until the subvolume delivers recalls. Only a single brick may decline to.
func (u *user) promised() (term uint64, now bool) {
	for range 100 {
		u.lookupErr(root, "anything")
		if term, now = u.sub.DelegationTerm(); now {
			return term, true
		}
		time.Sleep(10 * time.Millisecond)
	}
	if u.sub.Bricks > 1 {
		u.Error("a healthy set makes no promise")
	}
	return 0, false
}

func testBatches(a, b *user) {
	a.file(root, "taken", "old")
	var makes []*fop.MknodReq
	for _, name := range []string{"first", "taken", "last"} {
		makes = append(makes, &fop.MknodReq{Req: a.req(), Parent: root, Name: name, GFID: fop.NewGFID(),
			Type: fop.TypeReg, Mode: 0o644, Copy: &fop.Copy{Content: []byte(name)}})
	}
	made := a.sub.MakeFiles(a.ctx(), makes)
	a.ok(errors.Join(made[0].Err, made[2].Err), "MakeFiles")
	a.fails(made[1].Err, syscall.EEXIST, "MakeFiles of an existing name")
	if got := b.content(makes[2].GFID); got != "last" {
		a.Errorf("the last file has %q", got)
	}
	removed := a.sub.RemoveFiles(a.ctx(), []*fop.UnlinkReq{
		{Req: a.req(), Parent: root, Name: "taken", GFID: makes[1].GFID},
		{Req: a.req(), Parent: root, Name: "last", GFID: makes[2].GFID},
	})
	a.ok(removed[1].Err, "RemoveFiles")
	b.lookup(root, "taken")
	b.fails(b.lookupErr(root, "last"), syscall.ENOENT, "Lookup of the removed file")
}

func testGrants(a, _ *user) {
	q := &fop.GrantReq{Req: own(), Want: fop.Space{Bytes: 4096, Inodes: 2}}
	if got, err := a.sub.Grant(a.ctx(), q); err != nil || *got != q.Want {
		a.Errorf("empty bricks grant %v, %v; want %v", got, err, q.Want)
	}
	for i := range a.sub.Bricks {
		a.sub.SetDown(i, true)
	}
	if got, err := a.sub.Grant(a.ctx(), q); err == nil && *got != (fop.Space{}) {
		a.Errorf("offline bricks grant %v", got)
	}
}

func testInUse(a, b *user) {
	q := &fop.InodeReq{Req: own(), GFID: a.mkdir(root, "d")}
	idle()
	if r, err := b.sub.InUse(b.ctx(), q); err != nil || r.Yes {
		b.Errorf("before Opendir: %v, %v", r, err)
	}
	d, err := a.sub.Opendir(a.ctx(), &fop.OpendirReq{Req: a.req(), GFID: q.GFID})
	a.ok(err, "Opendir")
	defer d.Dir.Close()
	_, err = d.Dir.Readdirp(a.ctx(), &fop.ReaddirpReq{Req: a.req(), Size: 4096})
	a.ok(err, "Readdirp")
	if !stable(b, func() bool { r, err := b.sub.InUse(b.ctx(), q); return err == nil && r.Yes }) {
		b.Error("a directory that is being listed is not in use")
	}
}

func testLockMigration(a, b *user) {
	g, f := a.create(root, "f")
	_, err := f.Lk(a.ctx(), &fop.LkReq{Req: a.req(), Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 7, End: 9})
	a.ok(err, "Lk")
	var told atomic.Bool
	a.sub.Watch(func(e xlator.Event) {
		if e.Kind == xlator.Contention && e.Domain == fop.MigratingLocks && e.GFID == g {
			told.Store(true)
		}
	})
	for _, migrate := range []bool{false, true} {
		r, err := b.sub.ProgramLocks(b.ctx(), &fop.ProgramLocksReq{Req: own(), GFID: g, Migrate: migrate})
		b.ok(err, "ProgramLocks")
		if idle(); !r.Any || len(r.Locks) != 1 || r.Locks[0].Owner != 7 || told.Load() != migrate {
			b.Errorf("with Migrate %v: %+v; the holder was told: %v", migrate, r, told.Load())
		}
	}
}

func testTracking(a, b *user) {
	g := a.file(root, "f", "0123456789")
	a.open(g, syscall.O_RDONLY)
	start, err := a.sub.TrackWrites(a.ctx(), &fop.TrackReq{Req: own(), GFID: g, Do: fop.StartTracking})
	a.ok(err, "StartTracking")
	take := &fop.TrackReq{Req: own(), GFID: g, Do: fop.TakeWrites, Token: start.Token}
	f := b.open(g, syscall.O_RDWR)
	const block = 4096 // a dispersed set tracks whole stripes
	for i, disturbed := range []bool{false, false, true} {
		off := int64(i) * block
		if b.write(f, off, strings.Repeat("x", block)); disturbed {
			a.bounce()
		}
		r, err := a.sub.TrackWrites(a.ctx(), take)
		if disturbed && fop.Errno(err) == syscall.ENODATA {
			continue
		}
		a.ok(err, "TakeWrites")
		if got := r.Spans.All(); !slices.Equal(got, []fop.Span{{Off: off, End: off + block}}) {
			a.Errorf("after a write at %d: %v", off, got)
		}
	}
}

func testLostLock(a, b *user) {
	lock := &fop.InodelkReq{Req: own(), GFID: root, Domain: "test", Owner: 1, Cmd: fop.LockTry, Type: fop.LkWrite}
	held, err := a.sub.Inodelk(a.ctx(), lock)
	a.ok(err, "Inodelk")
	mkdir := func(name string) error {
		q := &fop.MkdirReq{Req: own(), Parent: root, Name: name, GFID: fop.NewGFID(), Mode: 0o755}
		q.Session, q.Guards = held.Session, fop.Guards{{Lost: held.Lost, Err: syscall.ENOTCONN}}
		_, err := a.sub.Mkdir(a.ctx(), q)
		return err
	}
	a.ok(mkdir("held"), "Mkdir under the lock")
	a.bounce()
	_, err = b.sub.Inodelk(b.ctx(), lock)
	b.ok(err, "Inodelk after its holder has reconnected")
	if mkdir("lost") == nil {
		a.Error("Mkdir succeeded under a lost lock")
	}
	b.fails(b.lookupErr(root, "lost"), syscall.ENOENT, "Lookup after the refused Mkdir")

	// A lock on another subvolume is lost while the set is taking its own locks.
	idle()
	held = &fop.LockReply{Lost: &fop.Breaker{}}
	a.sub.Intercept(func(int, fop.Fop) syscall.Errno { held.Lost.Trip(); return 0 })
	if mkdir("late") == nil && a.sub.Bricks > 1 {
		a.Error("the guards were not checked just before sending")
	}
}

func testConditionalUnlinks(a, _ *user) {
	unlink := func(q fop.UnlinkReq) error {
		q.Req, q.Parent = own(), root
		_, err := a.sub.Unlink(a.ctx(), &q)
		return err
	}
	g := a.file(root, "f", "data")
	_, err := a.link(g, root, "second")
	a.ok(err, "Link")
	a.ok(unlink(fop.UnlinkReq{Name: "second", GFID: g, NotLast: true}), "NotLast of one of two names")
	a.fails(unlink(fop.UnlinkReq{Name: "f", GFID: g, NotLast: true}), syscall.EBUSY, "NotLast of the last name")
	a.fails(unlink(fop.UnlinkReq{Name: "f", GFID: g, OnlyLinkto: true}), syscall.EBUSY, "OnlyLinkto of a data file")
	a.ok(stable(a, func() error { return a.lookupErr(root, "f") }), "Lookup after the refusals")

	g = fop.NewGFID()
	_, err = a.sub.Mknod(a.ctx(), &fop.MknodReq{Req: own(), Parent: root, Name: "linkto", GFID: g, Type: fop.TypeReg,
		Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{{Name: fop.LinktoXattr, Value: []byte("other\x00")}}})
	a.ok(err, "Mknod")
	a.ok(unlink(fop.UnlinkReq{Name: "linkto", GFID: g, OnlyLinkto: true}), "OnlyLinkto of a linkto file")
}

// A file that migrates away and back keeps its GFID.
func testUsedGFID(a, b *user) {
	g := a.file(root, "f", "old content")
	again := &fop.MknodReq{Req: own(), Parent: root, Name: "again", GFID: g, Type: fop.TypeReg, Mode: 0o644,
		Copy: &fop.Copy{Content: []byte("new")}}
	_, err := a.sub.Mknod(a.ctx(), again)
	a.fails(err, syscall.EEXIST, "a copy of an inode that exists")
	_, err = a.unlink(root, "f")
	a.ok(err, "Unlink")
	_, err = a.sub.Mknod(a.ctx(), again)
	a.ok(err, "Mknod with the GFID of a removed file")
	if got := stable(b, func() string { return b.content(g) }); got != "new" {
		b.Errorf("it has %q", got)
	}
}

// Only an ENOENT that is fop.Undecided may turn out to be wrong.
func testDecideNames(a, b *user) {
	for n := 1; n <= a.sub.Bricks; n++ {
		dir := a.mkdir(root, fmt.Sprint(n))
		a.interrupt(fop.OpMkdir, n, func() {
			a.sub.Mkdir(a.ctx(), &fop.MkdirReq{Req: a.req(), Parent: dir, Name: "d", GFID: fop.NewGFID(), Mode: 0o755})
		})
		before := b.lookupErr(dir, "d")
		b.decide(dir, fop.DecideNames)
		found := b.lookupErr(dir, "d") == nil
		listed := stable(b, func() bool { return len(b.names(dir, 4096)) > 0 })
		if found != listed || found && fop.IsGone(before) && !fop.IsUndecided(before) {
			b.Errorf("made on %d bricks: first %v, then found: %v, listed: %v", n, before, found, listed)
		}
	}
}

func testDecideAttributes(a, b *user) {
	for _, what := range []fop.Decision{fop.DecideAttributes, fop.DecideMetadata} {
		g := a.file(root, fmt.Sprint(what), "data")
		a.interrupt(fop.OpSetattr, 1, func() {
			a.sub.Setattr(a.ctx(), &fop.SetattrReq{Req: a.req(), GFID: g, Valid: fop.SetMode, Mode: 0o600})
		})
		b.decide(g, what)
		stable(b, func() uint32 { return b.stat(g).Mode })
	}
}

// Distribution repeats a change elsewhere after EREMCHG or ENOSPC. If only some bricks refuse, the change must
// therefore succeed, leave no trace, or fail in a way that admits the doubt.
func testRefusals(a, b *user) {
	for _, errno := range []syscall.Errno{syscall.EREMCHG, syscall.ENOSPC} {
		for refusing := 1; refusing < 1<<a.sub.Bricks; refusing++ {
			g := a.file(root, fmt.Sprint(int(errno), "-", refusing), "old")
			f := a.open(g, syscall.O_WRONLY|syscall.O_APPEND)
			a.sub.Intercept(func(brick int, op fop.Fop) syscall.Errno {
				if op == fop.OpWritev && refusing>>brick&1 != 0 {
					return errno
				}
				return 0
			})
			_, err := f.Writev(a.ctx(), &fop.WritevReq{Req: a.req(), Data: []byte("+")})
			a.sub.Intercept(nil)
			b.decide(g, fop.DecideAttributes)
			refused := fop.Errno(err) == errno && !fop.IsHalfDone(err)
			if got := b.content(g); err == nil && got != "old+" || refused && got != "old" {
				a.Errorf("bricks %03b answer %v: the append returns %v, and the file has %q", refusing, errno, err, got)
			}
		}
	}
}

// Bricks that already have a new layout would refuse a name that the others accept.
func testFrozen(a, b *user) {
	var slow sync.WaitGroup
	defer slow.Wait()
	var arrived atomic.Int32
	a.sub.Intercept(func(brick int, op fop.Fop) syscall.Errno {
		if op == fop.OpSetxattr {
			time.Sleep(time.Duration(brick) * time.Second)
			arrived.Add(1)
		}
		return 0
	})
	slow.Go(func() {
		a.sub.Setxattr(a.ctx(), &fop.SetxattrReq{Req: own(), GFID: root, Frozen: []fop.Link{{Parent: root}},
			Xattrs: []fop.Xattr{{Name: "user.layout", Value: []byte("new")}}})
	})
	time.Sleep(time.Second / 2)
	if b.mkdir(root, "d"); int(arrived.Load()) != a.sub.Bricks {
		b.Errorf("a name was made when the change had reached %d bricks", arrived.Load())
	}
}

func testRecall(a, b *user) {
	g := b.file(root, "f", "data")
	idle()
	term, now := a.promised()
	if !now {
		return
	}
	var forgotten atomic.Bool
	a.sub.Watch(func(e xlator.Event) {
		if e.Kind == xlator.Recall && e.GFID == g {
			e.Before.Go(func() { time.Sleep(timeouts.MarkWatch / 10); forgotten.Store(true) })
		}
	})
	q := &fop.LookupReq{Req: a.req(), GFID: g}
	q.ReadDelegation = true
	if r, err := a.sub.Lookup(a.ctx(), q); err != nil || r.Iatt.Flags&fop.IattReadDelegated == 0 {
		a.Fatalf("an idle file may not be cached: %+v, %v", r, err)
	}
	if b.write(b.open(g, syscall.O_RDWR), 0, "x"); !forgotten.Load() {
		b.Error("a write returned while another client still had the file cached")
	}
	a.sub.SetDown(0, true)
	if _, now := a.sub.DelegationTerm(); now {
		a.Error("recalls are promised although a brick is offline")
	}
	a.sub.SetDown(0, false)
	if next, _ := a.promised(); next == term {
		a.Error("the term is the same after a reconnect")
	}
}

func testRecallWrite(a, b *user) {
	dir, other := a.mkdir(root, "d"), a.mkdir(root, "other")
	idle()
	_, now := a.promised()
	if r, err := a.sub.Delegate(a.ctx(), &fop.DelegateReq{Req: a.req(), GFID: dir}); err != nil || r.Yes != now {
		a.Fatalf("Delegate of an idle directory: %v, %v", r, err)
	}
	if !now {
		return
	}
	buffered := &fop.MkdirReq{Req: a.req(), Parent: dir, Name: "buffered", GFID: fop.NewGFID(), Mode: 0o755}
	var send sync.Once
	sent := make(chan struct{})
	a.sub.Watch(func(e xlator.Event) {
		if e.Kind != xlator.RecallWrite || e.GFID != dir {
			return
		}
		send.Do(func() {
			e.Before.Go(func() {
				defer close(sent)
				time.Sleep(timeouts.MarkWatch / 10)
				a.sub.Mkdir(xlator.Answered(), buffered)
			})
		})
		e.Before.Go(func() { <-sent })
	})
	b.lookup(dir, "buffered")
	a.sub.SetDown(a.sub.Bricks-1, true)
	if r, err := a.sub.Delegate(a.ctx(), &fop.DelegateReq{Req: a.req(), GFID: other}); err == nil && r.Yes {
		a.Error("a delegation is granted without one of the bricks")
	}
}
