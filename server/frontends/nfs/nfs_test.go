package nfs

import (
	"fmt"
	"io"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
)

func plain(export uint64, g fop.GFID) []byte {
	return handle{Format: plainFormat, Export: export, GFID: g}.bytes()
}

// Clients keep handles and cookies across upgrades.
func TestHandleFormat(t *testing.T) {
	e := &Export{Name: "vol", VolumeID: "id", Timeline: 2, SnapshotID: "s"}
	e.identify()
	got := fmt.Sprintf("%x %x %x", plain(e.id, fop.RootGFID), cookieOf(fop.RootGFID, "name"),
		handle{versionFormat, 3, fop.GFID{4}, 5, fop.GFID{6}}.bytes())
	const want = "00000001954ad33f8f6afafd00000000000000000000000000000001 4f395d9e47688ba6 " +
		"00000002000000000000000304000000000000000000000000000000000000000000000506000000000000000000000000000000"
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestHandlesHoldOnAnotherServer(t *testing.T) {
	s := newServer(t)
	c := s.mounted()
	dir := c.mkdir(c.top, "d", 0o755)
	f := c.create(dir, "not \xff UTF-8", 0o644)
	c.write(f, "text")
	c.do(rename, c.top, "d", c.top, "e")
	other := s.another().dial()
	other.wantContent(f, "text")
	var parent []byte
	if other.do(lookup, dir, "..")(&parent); string(parent) != string(c.top) {
		t.Error("the parent has another handle")
	}
	c.do(remove, dir, "not \xff UTF-8")
	other.fails(syscall.ESTALE, getattr, f)
	other.fails(syscall.ESTALE, write, writing(f, "late"))
	other.fails(syscall.ESTALE, link, f, dir, "back")
}

func TestForgedHandles(t *testing.T) {
	c := newServer(t).mounted()
	good, _ := parseHandle(c.top)
	for _, bad := range [][]byte{nil, c.top[1:], append(c.top, 0),
		handle{Format: 3, Export: good.Export, GFID: good.GFID}.bytes(), plain(good.Export, fop.GFID{})} {
		c.fails(errBadHandle, getattr, bad)
	}
	for _, stale := range [][]byte{plain(1, good.GFID), plain(good.Export, fop.NewGFID()),
		handle{versionFormat, good.Export, good.GFID, 1, good.GFID}.bytes()} {
		c.fails(syscall.ESTALE, getattr, stale)
	}
	_, other := c.mount("/snaps/s/v")
	c.fails(syscall.EXDEV, link, c.create(c.top, "f", 0o644), other, "g")
}

func TestConfinedClient(t *testing.T) {
	s := newServer(t)
	c := s.mounted()
	own, foreign := c.mkdir(c.top, "own", 0o777), c.mkdir(c.top, "foreign", 0o777)
	secret := c.create(foreign, "secret", 0o666)
	c.write(secret, "which keeps it open")
	s.export("auth.allow", "/own(127.0.0.1)")
	for path, want := range map[string]error{"/v/own": nil, "v/own/": nil, "/v": syscall.EACCES,
		"/v/own/../foreign": syscall.EACCES, "/v/own/none": syscall.ENOENT, "/unknown": syscall.EACCES,
		"/snaps/s/v/own": syscall.EACCES} {
		if got, _ := c.mount(path); got != statusOf(want) {
			t.Errorf("mount %s: got %v, want %v", path, got, want)
		}
	}
	c.write(c.create(own, "f", 0o644), "allowed")
	c.fails(syscall.EACCES, lookup, c.top, "foreign")
	c.fails(syscall.EACCES, readdir, c.top, uint64(0), uint64(0), uint32(4096))
	c.fails(syscall.EACCES, read, reading(secret))
	c.fails(syscall.EACCES, write, writing(secret, "x"))
	c.fails(syscall.EACCES, setattr, secret, withMode(0), false)
	c.fails(syscall.EACCES, link, secret, own, "stolen")
	c.fails(syscall.EACCES, rename, own, "f", foreign, "planted")
	version, _ := parseHandle(own)
	version.Format, version.Under = versionFormat, version.GFID // own/.snaps
	c.fails(syscall.EACCES, getattr, version.bytes())
	s.export("auth.allow", "10.0.0.1")
	c.fails(syscall.EACCES, getattr, own)
}

func TestUnprivilegedPort(t *testing.T) {
	s := newServer(t)
	c := s.mounted()
	e := s.exported()
	e.AnyPort = false
	s.Export([]Export{e})
	c.fails(syscall.EACCES, getattr, c.top)
}

// A call that waits for a volume ends when that is restored to a snapshot, and its handle is stale from then on.
func TestReplacedContents(t *testing.T) {
	s := newServer(t)
	c, e := s.mounted(), s.exported()
	old := s.connected()
	defer s.link.Cut()()
	c.send(c.record(nfsProgram, mkdir, c.top, "d", change{}))
	time.Sleep(100 * time.Millisecond) // it should also work if the call has not begun
	e.Timeline++
	s.Export([]Export{e})
	if st, _ := c.receive(); st != errLater && st != statusOf(syscall.ESTALE) {
		t.Errorf("the waiting call: %v", st)
	}
	c.fails(syscall.ESTALE, getattr, c.top)
	users := func() int { s.mu.Lock(); defer s.mu.Unlock(); return old.users }
	for end := time.Now().Add(time.Minute); users() > 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the connection keeps the old graph open")
		}
	}
}

func TestPermissions(t *testing.T) {
	s := newServer(t)
	root := s.mounted()
	owner, other, dir := root.as(1000), root.as(1001), root.mkdir(root.top, "d", 0o777)
	f := owner.create(dir, "f", 0) // as open(2) can, for a descriptor that writes
	owner.write(f, "text")
	owner.do(setattr, f, change{Size: new(uint64(2))}, false)
	owner.wantContent(f, "te")
	other.fails(syscall.EACCES, read, reading(f))
	other.fails(syscall.EACCES, write, writing(f, "x"))
	other.fails(syscall.EACCES, setattr, f, change{Size: new(uint64)}, false)
	other.fails(syscall.EPERM, setattr, f, withMode(0o777), false)
	owner.fails(syscall.EPERM, create, dir, "gift", uint32(guarded), change{UID: new(uint32)})
	owner.fails(errNotInSync, setattr, f, withMode(0o777), true, timestamp{})

	owner.do(setattr, f, withMode(0o6755), false)
	var granted uint32
	if other.do(access, f, uint32(63))(new(optional), &granted); granted != mayRead|mayExecute {
		t.Errorf("another user is granted %#x", granted)
	}
	if owner.write(f, "changed"); owner.stat(f).Mode != 0o755 {
		t.Errorf("after a write, the mode is %o", owner.stat(f).Mode)
	}

	s.export("root-squash", "on")
	root.fails(syscall.EACCES, write, writing(f, "x"))
	if uid := root.stat(root.create(dir, "squashed", 0o644)).UID; uid != 65534 {
		t.Errorf("root's file belongs to %d", uid)
	}
	s.export("read-only", "on")
	owner.fails(syscall.EROFS, write, writing(f, "x"))
}

func TestCreate(t *testing.T) {
	s := newServer(t)
	c := s.mounted()
	f := c.create(c.top, "f", 0o644)
	c.write(f, "text")
	c.fails(syscall.EEXIST, create, c.top, "f", uint32(guarded), change{})
	c.do(create, c.top, "f", uint32(unchecked), change{Mode: new(uint32), Size: new(uint64)})
	if a := c.stat(f); a.Size != 0 || a.Mode != 0o644 {
		t.Errorf("the existing file has become %+v", a)
	}
	c.do(create, c.top, "x", uint32(exclusive), uint64(1<<64-1))
	other := s.another().dial()
	other.do(create, c.top, "x", uint32(exclusive), uint64(1<<64-1))
	other.fails(syscall.EEXIST, create, c.top, "x", uint32(exclusive), uint64(1<<64-2))
	for name, want := range map[string]error{"..": syscall.EEXIST, "a/b": syscall.EINVAL, "": syscall.EINVAL,
		strings.Repeat("n", 256): syscall.ENAMETOOLONG} {
		c.fails(want, create, c.top, name, uint32(guarded), change{})
	}
}

func TestVerifierChangesWithPowerLoss(t *testing.T) {
	s := newServer(t)
	c := s.mounted()
	f := c.create(c.top, "f", 0o644)
	if c.write(f, "kept") != c.commit(f) {
		t.Error("the verifier has changed without a reason")
	}
	written := c.write(f, "lost")
	s.volume.LosePower()
	if c.commit(f) == written {
		t.Error("the verifier has outlived a power loss")
	}
	if c.write(f, "anew") != c.commit(f) {
		t.Error("the verifier keeps changing")
	}
}

// The first connection ends while its call is paused. The retransmission gets that call's reply, even after another
// file has taken the name.
func TestRetransmission(t *testing.T) {
	s := newServer(t)
	c, again := s.mounted(), s.mounted()
	c.create(c.top, "f", 0o644)
	call := c.record(nfsProgram, remove, c.top, "f")
	restore := s.link.Cut()
	c.send(call)
	c.send(c.record(nfsProgram, 0))
	_, err := oncrpc.ReadReply(c.nc, smallRecord) // so the server has read both
	check(t, err)
	c.nc.Close()
	again.send(call)
	restore()
	if st, _ := again.receive(); st != 0 {
		t.Fatalf("during the original: %v", st)
	}
	f := again.create(c.top, "f", 0o644)
	again.send(call)
	if st, _ := again.receive(); st != 0 {
		t.Fatalf("after the original: %v", st)
	}
	again.stat(f)

	old := again.record(nfsProgram, write, writing(f, "old"))
	again.send(old)
	again.receive()
	again.write(f, "new")
	again.send(old)
	again.receive()
	again.wantContent(f, "new")
}

// The server dies after each call has taken effect, and another client is quick to use the names again.
func TestRetransmissionToAnotherServer(t *testing.T) {
	s := newServer(t)
	c, other := s.mounted(), s.another().mounted()
	old := c.create(c.top, "old", 0o644)
	c.mkdir(c.top, "empty", 0o755)
	for _, step := range []struct {
		procedure uint32
		args      []any
		between   func()
		want      error
	}{
		{mkdir, []any{"d", change{}}, func() {}, nil},
		{create, []any{"f", uint32(guarded), change{}}, func() {}, nil},
		{symlink, []any{"s", change{}, "f"}, func() {}, nil},
		{create, []any{"job", uint32(guarded), change{}}, func() { other.do(remove, c.top, "job") }, syscall.EIO},
		{remove, []any{"f"}, func() { other.create(c.top, "f", 0o644) }, nil},
		{rmdir, []any{"empty"}, func() {}, nil},
		{rename, []any{"old", c.top, "new"}, func() { other.create(c.top, "old", 0o644) }, nil},
	} {
		call := c.record(nfsProgram, step.procedure, c.top, step.args)
		if c.send(call); first(c.receive()) != 0 {
			t.Fatalf("the original of procedure %d has failed", step.procedure)
		}
		step.between()
		c = s.successor().mounted()
		if c.send(call); first(c.receive()) != statusOf(step.want) {
			t.Errorf("procedure %d with %v: want %v", step.procedure, step.args, step.want)
		}
	}
	call := c.record(nfsProgram, link, old, c.top, "linked")
	for range 2 {
		c = s.successor().mounted()
		if c.send(call); first(c.receive()) != 0 {
			t.Error("the link has failed")
		}
	}
	c.do(lookup, c.top, "f")
	c.do(lookup, c.top, "old")
	c.stat(old)
	c.fails(syscall.ENOENT, lookup, c.top, "job")
	c.fails(syscall.EEXIST, mkdir, c.top, "d", change{}) // with another XID
	c.fails(syscall.ENOENT, rmdir, c.top, "empty")
}

func TestTruncationIsNotRepeated(t *testing.T) {
	s := newServer(t)
	c, other := s.mounted(), s.another().mounted()
	f := c.create(c.top, "f", 0o644)
	answers := func(call oncrpc.Record, want error) {
		t.Helper()
		c = s.successor().mounted()
		if c.send(call); first(c.receive()) != statusOf(want) {
			t.Errorf("want %v", want)
		}
	}
	empty := change{Size: new(uint64)}
	for _, call := range []oncrpc.Record{c.record(nfsProgram, setattr, f, empty, false),
		c.record(nfsProgram, create, c.top, "f", uint32(unchecked), empty)} {
		other.write(f, "old")
		answers(call, nil)
		answers(call, nil)
		other.wantContent(f, "")
		other.write(f, "new")
		answers(call, syscall.EIO)
		other.wantContent(f, "new")
	}

	// The first server gets no further than to announce the truncation.
	call := c.record(nfsProgram, setattr, f, empty, false)
	s.refusesTruncations.Store(true)
	answers(call, syscall.EPERM)
	s.refusesTruncations.Store(false)
	answers(call, nil)
	other.wantContent(f, "")
}

func first(s status, _ oncrpc.Values) status { return s }

func TestGroupsOfTheServer(t *testing.T) {
	s := newServer(t)
	root := s.mounted()
	f := root.create(root.top, "f", 0o640)
	root.do(setattr, f, change{GID: new(uint32(77))}, false)
	root.as(1000).fails(syscall.EACCES, read, reading(f))
	e := s.exported()
	e.OwnGroups = true
	s.Export([]Export{e})
	root.as(1000).wantContent(f, "")
	root.as(1001).fails(syscall.EACCES, read, reading(f))
}

func TestSystemGroups(t *testing.T) {
	if groups, err := SystemGroups(t.Context(), 0); err != nil || !slices.Contains(groups, 0) {
		t.Errorf("root: %v, %v", groups, err)
	}
	if groups, err := SystemGroups(t.Context(), 1234567890); err != nil || groups != nil {
		t.Errorf("an unknown user: %v, %v", groups, err)
	}
}

func TestACL(t *testing.T) {
	root := newServer(t).mounted()
	f := root.create(root.top, "f", 0o640) // bricks in memory do not take the mode from the ACL
	set := func(c *client, acl netACL) status {
		c.send(c.record(aclProgram, 2, f, uint32(wantsAccess), acl, netACL{}))
		return first(c.receive())
	}
	acl := netACL{5, []netACLEntry{{fop.ACLUserObj, 0, 6}, {fop.ACLUser, 1000, 4}, {fop.ACLGroupObj, 0, 0},
		{fop.ACLMask, 0, 4}, {fop.ACLOther, 0, 0}}}
	if st := set(root.as(1000), acl); st != statusOf(syscall.EPERM) {
		t.Errorf("another user's setfacl: %v", st)
	} else if st := set(root, acl); st != 0 {
		t.Fatal(st)
	}
	root.as(1000).wantContent(f, "")
	root.as(1001).fails(syscall.EACCES, read, reading(f))
	var got netACL
	root.send(root.record(aclProgram, 1, f, uint32(wantsAccess)))
	if _, results := root.receive(); results.Decode(new(optional), new(uint32), &got) != nil ||
		!slices.Equal(got.Entries, acl.Entries) {
		t.Errorf("getfacl: %v", got)
	}
}

// The listing changes servers every few pages, and takes several windows, while other names come and go.
func TestListingAcrossServers(t *testing.T) {
	for _, procedure := range []uint32{readdir, readdirplus} {
		one := newServer(t)
		second := one.another()
		clients, listed := []*client{one.mounted(), second.mounted()}, map[string]int{}
		one.connected().listings.size, second.connected().listings.size = 20, 20
		c := clients[0]
		for i := range 100 {
			c.create(c.top, fmt.Sprint("stays", i), 0o644)
		}
		var at position
		for page := 0; !at.atEnd; page++ {
			c.create(c.top, fmt.Sprint("passes", page), 0o644)
			for _, name := range clients[page/3%2].list(procedure, &at) {
				listed[name]++
			}
			c.do(remove, c.top, fmt.Sprint("passes", page))
		}
		for i := range 100 {
			if n := listed[fmt.Sprint("stays", i)]; n != 1 || listed["."] != 1 || listed[".."] != 1 {
				t.Fatalf("procedure %d has listed name %d %d times: %v", procedure, i, n, listed)
			}
		}
		c.fails(errTooSmall, readdir, c.top, uint64(0), uint64(0), uint32(110))
	}
}

type position struct {
	cookie, verifier uint64
	atEnd            bool
}

// list reads a page of the top directory.
func (c *client) list(procedure uint32, at *position) (names []string) {
	const size = uint32(700)
	c.send(c.record(nfsProgram, procedure, c.top, at.cookie, at.verifier, size, size))
	st, results := c.receive()
	if st != 0 || len(results.Rest())+4 > int(size) {
		c.t.Fatalf("%v, with %d bytes", st, len(results.Rest()))
	}
	var more bool
	for results.Decode(new(optional), &at.verifier, &more); more; check(c.t, results.Decode(&more)) {
		var name string
		if results.Decode(new(uint64), &name, &at.cookie); procedure == readdirplus {
			results.Decode(new(optional), new(struct{ Handle *[]byte }))
		}
		names = append(names, name)
	}
	check(c.t, results.Decode(&at.atEnd))
	return names
}

func TestBadRecordsEndOnlyTheirConnection(t *testing.T) {
	s := newServer(t)
	silent, c := s.dial(), s.mounted()
	silent.nc.Write([]byte{0x80, 0x10, 0, 0, 1})
	for _, bad := range []string{"\xff\xff\xff\xff", "\x00\x00\x00\x00", "\x80\x00\x00\x04four"} {
		nc := s.dial().nc
		nc.SetDeadline(time.Now().Add(time.Minute))
		nc.Write([]byte(bad))
		if _, err := nc.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("after %q: %v", bad, err)
		}
	}
	whole := c.record(nfsProgram, getattr, c.top).Datagram()
	c.send(oncrpc.Record{{0, 0, 0, 7}, whole[:7], {0x80, 0, 0, byte(len(whole) - 7)}, whole[7:]})
	if st, _ := c.receive(); st != 0 {
		t.Errorf("a call in two fragments: %v", st)
	}
}

// Any arguments get a reply.
func FuzzArguments(f *testing.F) {
	c := newServer(f).mounted()
	targets := [][]byte{c.mkdir(c.top, "d", 0o777), c.create(c.top, "f", 0o666)}
	header := len(c.record(nfsProgram, 0).Datagram())
	for procedure := range uint8(commit + 2) {
		for _, args := range [][]any{{}, {"name", uint32(1), withMode(0o644), "target"},
			{"name", withMode(0o7777), "t"},
			{"name", uint32(4), change{}, device{1, 2}}, {uint64(1<<64 - 1), uint32(1<<32 - 1), uint32(2), "data"},
			{uint64(1), uint32(2), uint32(1), "data", "more"}, {"name", targets[0], "other"}} {
			f.Add(uint8(0), procedure, c.record(nfsProgram, 0, targets[0], args).Datagram()[header:])
			f.Add(uint8(0), procedure, c.record(nfsProgram, 0, targets[1], args).Datagram()[header:])
		}
	}
	lock := netLock{Handle: targets[1], Offset: 1<<64 - 1, Length: 2}
	for procedure := range uint8(nlmFreeAll + 2) {
		for program := range uint8(len(versions())) {
			for _, args := range [][]any{{"", lock}, {"", true, lock}, {"", true, true, lock, true, int32(1)},
				{targets[0], uint32(15), netACL{1, []netACLEntry{{}}}, netACL{}}} {
				f.Add(program, procedure, c.record(nfsProgram, 0, args).Datagram()[header:])
			}
		}
	}
	f.Fuzz(func(t *testing.T, program, procedure uint8, args []byte) {
		c.t = t
		p := versions()[int(program)%len(versions())]
		call := oncrpc.NewCall(rand.Uint32(), oncrpc.Procedure{Program: p.Number, Version: p.Version,
			Number: uint32(procedure)}, c.user).Datagram()
		call = append(call, args[:min(len(args), 4096)]...)
		c.send(oncrpc.Record{{0x80, 0, byte(len(call) >> 8), byte(len(call))}, call})
		mark, err := oncrpc.ReadMark(c.nc)
		check(t, err)
		_, err = io.CopyN(io.Discard, c.nc, int64(mark.Size))
		check(t, err)
	})
}

// A history that overflows would make the outcome of every interrupted removal unknown.
func TestBusyClientFillsNoHistory(t *testing.T) {
	now := time.Now()
	for _, order := range []func(uint32) uint32{bits.ReverseBytes32, func(xid uint32) uint32 { return xid }} {
		calls := map[fop.GFID]int{}
		for xid := range uint32(100_000) {
			client := (&callID{xid: order(xid)}).identity(now).Client
			if calls[client]++; calls[client] > fop.MaxRecords {
				t.Fatalf("call %d is one too many for its history", xid)
			}
		}
	}
}
