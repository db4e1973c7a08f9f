package pool

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// These tests hold what docs/manual/security.md says of strangers, and of clients whose code was changed.

// dial connects from the client's machine to a port of the first node. With me it begins TLS, which daemons and bricks
// are asked for in the same way.
func (p *pool) dial(port int, me *identity.Self) (nc net.Conn, err error) {
	err = inside(p.name+"-100", func() (err error) {
		nc, err = net.Dial("tcp", fmt.Sprint(p.nodes[0].Addr, ":", port))
		return err
	})
	if err == nil && me != nil {
		nc, _, err = me.Begin(p.T.Context(), nc)
	}
	return nc, err
}

// exchange sends something to a port, and returns all that comes back until the other end closes.
func (p *pool) exchange(port int, me *identity.Self, send func(net.Conn)) string {
	p.T.Helper()
	nc, err := p.dial(port, me)
	if err != nil {
		p.T.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(30 * time.Second))
	send(nc)
	answer, err := io.ReadAll(nc)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		p.T.Errorf("port %d keeps a stranger's connection", port)
	}
	return string(answer)
}

// invited returns what a machine shows that was invited under a name of its own.
func (p *pool) invited(name string, grant ...string) *identity.Self {
	p.T.Helper()
	line := p.nodes[0].Must(append([]string{"client", "invite", name}, grant...)...)
	c, _ := identity.NewGuest()
	if err := inside(p.name+"-100", func() error {
		token := regexp.MustCompile(`invite=(\S+)`).FindStringSubmatch(line)[1]
		return c.Accept(p.T.Context(), p.nodes[0].Addr+":24007", token)
	}); err != nil {
		p.T.Fatal(err)
	}
	me, _ := c.Self()
	return me
}

// methods returns the names of all management methods, from their declarations.
func methods(t *testing.T) (names []string) {
	files, _ := filepath.Glob("../../protocol/mgmt/*.go")
	for _, f := range files {
		text, _ := os.ReadFile(f)
		for _, m := range regexp.MustCompile(`= Method\[.*\]\{"([^"]+)"`).FindAllSubmatch(text, -1) {
			names = append(names, string(m[1]))
		}
	}
	if len(names) < 80 {
		t.Fatalf("only %d methods were found", len(names))
	}
	return names
}

// tryMethods calls each method about each name. It returns those that were answered, and all that was said.
func (p *pool) tryMethods(me *identity.Self, names ...string) (answered, said string) {
	p.T.Helper()
	nc, err := p.dial(24007, me)
	if err != nil {
		p.T.Fatal(err)
	}
	c, _ := mgmt.NewClient(nc)
	defer c.Close()
	var all []string
	for _, method := range methods(p.T) {
		for _, name := range names {
			answer, err := c.Ask(p.T.Context(), method, fmt.Appendf(nil, `{"name":%q,"volume":%[1]q}`, name))
			if said += fmt.Sprintln(string(answer), err); err == nil {
				all = append(all, method)
			} else if mgmt.ErrorCode(err) == 0 {
				p.T.Fatalf("%s: %v", method, err)
			}
		}
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), ", "), said
}

// tryFops sends a Hello to the first brick, and each fop behind it without waiting.
func (p *pool) tryFops(me *identity.Self, hello *wire.Hello) (said string) {
	var pool xlator.Pool
	said = p.exchange(49152, me, func(nc net.Conn) {
		var frames closingBuffer
		w, head := wire.NewWriter(&frames), pool.Get(wire.HeaderSize)
		head.B = wire.Hellos.Append(head.B, hello)
		w.SendNow(wire.Header{Kind: wire.KindHello}, head)
		for op := range wire.OpEnd {
			w.SendNow(wire.Header{Kind: wire.KindRequest, Op: op, ID: 1}, pool.Get(wire.HeaderSize))
		}
		w.Close()
		io.WriteString(nc, wire.Preamble+frames.String())
	})
	r := wire.NewReader(strings.NewReader(said), &pool)
	if h, _, err := r.Next(); err != nil || h.Errno != syscall.EACCES {
		p.T.Errorf("the brick answers a stranger's Hello with %+v, %v", h, err)
	}
	if h, _, err := r.Next(); err == nil {
		p.T.Errorf("the brick answers a stranger's fop: %+v", h)
	}
	return said
}

type closingBuffer struct{ bytes.Buffer }

func (*closingBuffer) Close() error { return nil }

// TestStrangers tries every method of every protocol on every port, with each kind of proof that is none.
func TestStrangers(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	p.create("hidden")
	p.create("other")
	first := p.nodes[0]
	brick := first.Path("bricks/hidden")
	info, _ := os.ReadFile(p.nodes[1].Path("work/gofsd.info"))
	foreign, _ := identity.Issue(strings.TrimPrefix(strings.Fields(string(info))[0], "UUID="), make([]byte, 32))
	namesake, _ := foreign.Self()
	revoked, elsewhere := p.invited("old", "other"), p.invited("guest", "other")
	first.Must("client", "revoke", "old")
	before := first.Must("volume", "info")
	for name, me := range map[string]*identity.Self{"in clear": nil, "without a certificate": {},
		"of another pool, with a node's name": namesake, "revoked": revoked, "of another volume": elsewhere} {
		want := "greeting, node"
		if me == elsewhere {
			want = "client trust, " + want
		}
		volfile := "hidden." + first.Addr + "." + strings.ReplaceAll(brick[1:], "/", "-")
		answered, said := p.tryMethods(me, "hidden", brick, volfile, "gofs/heald", "all", "")
		if answered != want {
			t.Errorf("%s: answered are %s", name, answered)
		}
		if _, none := p.tryMethods(me, "a", "/b", "c.d", "e/f", "all", ""); none != said {
			t.Errorf("%s: the answers tell which volumes exist", name)
		}
		said += p.tryFops(me, &wire.Hello{Version: wire.Version, Confirms: true})
		said += p.tryFops(me, &wire.Hello{Version: wire.Version, Volume: "guess", Brick: "/guess"})
		for _, kind := range []byte{mgmt.KindPeer, mgmt.KindRaft} {
			p.exchange(24007, me, func(nc net.Conn) {
				standing := mgmt.Standing{Boot: 9 << 32, Level: feature.Newest, Levels: feature.Supported()}
				if mgmt.Greet(t.Context(), nc, kind, standing, "",
					func(string, uint64) error { return nil }) == nil {
					t.Errorf("%s: let in to a stream of kind %c", name, kind)
				}
			})
		}
		if strings.Contains(said, "hidden") {
			t.Errorf("%s: hears the volume's name in\n%s", name, said)
		}
	}
	const mounting = "client trust, greeting, node, portmap, subscribe, volfile"
	if answered, _ := p.tryMethods(elsewhere, "other", first.Path("bricks/other")); answered != mounting {
		t.Errorf("an invited machine may use %s", answered)
	}
	metrics := func(nc net.Conn) { io.WriteString(nc, "GET /metrics HTTP/1.0\r\n\r\n") }
	gossip := func(nc net.Conn) { io.WriteString(nc, "gofsg\x06\x80") } // asks for the list of nodes, in clear
	if said := p.exchange(24009, nil, metrics) + p.exchange(24007, nil, gossip); strings.Contains(said, "hidden") ||
		strings.Contains(said, "Nodes") {
		t.Errorf("a stranger reads %q", said)
	}
	p.exchange(24010, nil, func(nc net.Conn) {
		web := tls.Client(nc, &tls.Config{InsecureSkipVerify: true})
		io.WriteString(web, "GET /v1/volumes HTTP/1.1\r\nHost: x\r\n\r\n")
		if said, _ := io.ReadAll(web); !bytes.HasPrefix(said, []byte("HTTP/1.1 401")) {
			t.Errorf("REST tells a stranger %q", said)
		}
	})
	if after := first.Must("volume", "info"); after != before {
		t.Errorf("strangers have changed the volumes:\n%s", after)
	}
	if audited := first.Must("audit", "list"); !regexp.MustCompile(`mount +10.99.0.100 .*refused`).MatchString(audited) {
		t.Errorf("the audit log lacks the refusals:\n%s", audited)
	}
	first.KillDaemon()
	first.Flags = []string{"--metrics-allow", "10.99.0.0/24"}
	first.Start()
	if said := p.exchange(24009, nil, metrics); !strings.Contains(said, "hidden") {
		t.Errorf("with --metrics-allow: %.200q", said)
	}
}

// One address leaves as many handshakes half done as it can. A server mounts and works meanwhile, and they are ended.
func TestHalfHandshakes(t *testing.T) {
	t.Parallel()
	p := withVolume(t, "true")
	var held []net.Conn
	for i := range 2 * (strangers.Most + 20) {
		nc, err := p.dial([]int{24007, 49152}[i%2], nil)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		io.WriteString(nc, wire.SecurePreamble+"\x16\x03\x01")
		held = append(held, nc)
	}
	n := p.nodes[1]
	if out, err := gofsd.In(t.Context(), n.Namespace, gofs, "--gofsd-sock="+n.Socket(),
		"--remote-host="+p.nodes[0].Addr, "volume", "info", "v").CombinedOutput(); err != nil {
		t.Errorf("another server is not answered: %v, %s", err, out)
	}
	p.onServer(everyday)
	for _, nc := range held {
		nc.SetDeadline(time.Now().Add(time.Minute))
		if _, err := io.ReadAll(nc); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("half a handshake is kept for ever")
		}
	}
}

// connect connects gofs's own protocol/client to the first brick, without anything above it.
func (p *pool) connect(me *identity.Self, mount string) (xlator.Xlator, error) {
	x, err := client.NewDialer(func(context.Context, string, string) (net.Conn, error) { return p.dial(49152, me) })(
		xlator.Env{Log: slog.New(slog.DiscardHandler)},
		xlator.Options{"mount": mount, feature.Option: feature.Oldest.String()}, nil)
	if err != nil {
		return nil, err
	}
	p.T.Cleanup(func() { x.Close() })
	for end := time.Now().Add(3 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		_, err = x.Statfs(p.T.Context(), &fop.StatfsReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: fop.RootGFID})
		if err == nil || time.Now().After(end) {
			return x, err
		}
	}
}

// An attacker is a changed client that has got hold of all GFIDs.
type attacker struct {
	p *pool
	x xlator.Xlator
	q fop.Req
}

func (a *attacker) gfid(path string) (g fop.GFID) {
	if _, err := unix.Lgetxattr(a.p.nodes[0].Path("bricks/v/"+path), "trusted.gfid", g[:]); err != nil {
		a.p.T.Fatalf("%s: %v", path, err)
	}
	return g
}

func worked[R any](_ R, err error) bool { return err == nil }

// reads tries each way to a file's content or xattrs.
func (a *attacker) reads(path string) (got bool) {
	ctx, g, want := a.p.T.Context(), a.gfid(path), []string{"user.x"}
	for flags := range uint32(4) {
		if r, err := a.x.Open(ctx, &fop.OpenReq{Req: a.q, GFID: g, Flags: flags, Content: 9, Want: want}); err == nil {
			got = got || r.Content != nil || len(r.Xattrs) > 0 ||
				worked(r.File.Readv(ctx, &fop.ReadvReq{Req: a.q, Buf: make([]byte, 9)})) ||
				worked(r.File.Rchecksum(ctx, &fop.RchecksumReq{Req: a.q, Len: 1}))
			r.File.Close()
		}
	}
	if r, err := a.x.Getxattr(ctx, &fop.GetxattrReq{Req: a.q, GFID: g, Internal: true}); err == nil {
		_, has := fop.XattrOf(r.Xattrs, "user.x")
		got = got || has
	}
	r, err := a.x.Lookup(ctx, &fop.LookupReq{Req: a.q, GFID: g, Content: 9, Want: want})
	return got || err == nil && (r.HasContent || len(r.Xattrs) > 0)
}

// changes tries each way to change a file, or its marks, or to give it a name in a directory that is open to all.
func (a *attacker) changes(path string) (done bool) {
	ctx, g, tmp := a.p.T.Context(), a.gfid(path), a.gfid("part/tmp")
	for flags := range uint32(4) {
		if r, err := a.x.Open(ctx, &fop.OpenReq{Req: a.q, GFID: g, Flags: flags}); err == nil {
			done = done || worked(r.File.Writev(ctx, &fop.WritevReq{Req: a.q, Data: []byte("x")})) ||
				worked(r.File.Fallocate(ctx, &fop.FallocateReq{Req: a.q, Len: 1}))
			r.File.Close()
		}
	}
	mark := []fop.Xattr{{Name: "trusted.afr.dirty", Value: make([]byte, 12)}}
	dir, name := a.gfid(filepath.Dir(path)), filepath.Base(path)
	return done || worked(a.x.Truncate(ctx, &fop.TruncateReq{Req: a.q, GFID: g, Size: 1})) ||
		worked(a.x.Setattr(ctx, &fop.SetattrReq{Req: a.q, GFID: g, Valid: fop.SetMode, Mode: 0o777})) ||
		worked(a.x.Xattrop(ctx, &fop.XattropReq{Req: a.q, GFID: g, Op: fop.XattropAdd32, Deltas: mark})) ||
		worked(a.x.Setxattr(ctx, &fop.SetxattrReq{Req: a.q, GFID: g, Xattrs: mark, Internal: true})) ||
		worked(a.x.Removexattr(ctx, &fop.RemovexattrReq{Req: a.q, GFID: g, Names: []string{"user.x"}})) ||
		worked(a.x.Inodelk(ctx, &fop.InodelkReq{Req: a.q, GFID: g, Domain: "d", Cmd: fop.LockTry, Type: fop.LkRead,
			Mark: mark})) ||
		worked(a.x.Link(ctx, &fop.LinkReq{Req: a.q, GFID: g, Parent: tmp, Name: "l"})) ||
		worked(a.x.Mknod(ctx, &fop.MknodReq{Req: a.q, GFID: g, Parent: tmp, Name: "m", Type: fop.TypeReg})) ||
		worked(a.x.Rename(ctx, &fop.RenameReq{Req: a.q, OldParent: dir, OldName: name, NewParent: tmp,
			NewName: "r"})) ||
		worked(a.x.Unlink(ctx, &fop.UnlinkReq{Req: a.q, Parent: dir, Name: name}))
}

// plants tries to make a device, or a file of root's.
func (a *attacker) plants() bool {
	ctx, q := a.p.T.Context(), &fop.MknodReq{Req: a.q, GFID: fop.NewGFID(), Parent: a.gfid("part/tmp"), Mode: 0o6755}
	if q.Name, q.Type, q.Rdev = q.GFID.String(), fop.TypeBlk, 1; worked(a.x.Mknod(ctx, q)) {
		return true
	}
	q.Type, q.Copy = fop.TypeReg, &fop.Copy{}
	r, err := a.x.Mknod(ctx, q)
	return err == nil && (r.Iatt.UID == 0 || r.Iatt.GID == 0 ||
		worked(a.x.Setattr(ctx, &fop.SetattrReq{Req: a.q, GFID: q.GFID, Valid: fop.SetUID})))
}

// serves tries what is for servers only.
func (a *attacker) serves() bool {
	ctx, g := a.p.T.Context(), a.gfid("part/tmp")
	own := []fop.Xattr{{Name: "trusted.gfid2path.0", Value: make([]byte, 16)}}
	return worked(a.x.Opendir(ctx, &fop.OpendirReq{Req: a.q, GFID: fop.IndexPending})) ||
		worked(a.x.Opendir(ctx, &fop.OpendirReq{Req: a.q, GFID: fop.IndexDirty})) ||
		worked(a.x.Brick().Quarantine(ctx, &fop.QuarantineReq{Req: a.q, Do: fop.EndQuarantine})) ||
		worked(a.x.Setxattr(ctx, &fop.SetxattrReq{Req: a.q, GFID: g, Xattrs: own, Internal: true})) ||
		worked(a.x.Xattrop(ctx, &fop.XattropReq{Req: a.q, GFID: g, Op: fop.XattropSet, Deltas: own})) ||
		worked(a.x.Removexattr(ctx, &fop.RemovexattrReq{Req: a.q, GFID: fop.RootGFID, Internal: true,
			Names: []string{"trusted.glusterfs.volume-id"}}))
}

// can tells whether the attack works for any user that the client names, in any role.
func (a *attacker) can(attack func() bool) string {
	for _, as := range []fop.Caller{{Role: fop.Translator}, {PID: 1}, {}, {Role: fop.Healer}, {Role: fop.Mover}} {
		for _, id := range []uint32{0, 7, 65534, 1<<32 - 1} {
			for _, check := range []bool{false, true} {
				a.q.Caller = &fop.Caller{UID: id, GID: id, Groups: []uint32{0, 7}, PID: as.PID, Role: as.Role,
					Check: check}
				if attack() {
					return "yes"
				}
			}
		}
	}
	return "no"
}

// TestChangedClient fills in the table of docs/manual/security.md by trying, and compares.
func TestChangedClient(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	p.create("v")
	p.onServer("mkdir -p part/tmp; chmod 1777 part/tmp; for f in outside part/roots part/annas; do echo x >$f; " +
		"setfattr -n user.x -v y $f; done; chmod 660 part/roots part/annas; chmod 666 outside; chown 7:7 part/annas")
	page, err := os.ReadFile("../../docs/manual/security.md")
	if err != nil {
		t.Fatal(err)
	}
	for i, row := range []struct{ limit, grant, option string }{
		{"none", "v", ""}, {"`ro`", "v ro", ""}, {"`:/DIR`", "v:/part", ""},
		{"`server.root-squash`", "v", "server.root-squash"}, {"`server.all-squash`", "v", "server.all-squash"},
	} {
		if row.option != "" { // the brick knows that when it knows the invitation that follows
			p.nodes[0].Must("volume", "set", "v", row.option, "on")
		}
		name := fmt.Sprint("c", i)
		a := &attacker{p: p}
		if a.x, err = p.connect(p.invited(name, strings.Fields(row.grant)...), name); err != nil {
			t.Fatal(err)
		}
		line := "| " + row.limit
		for _, file := range []string{"outside", "part/annas", "part/roots"} {
			line += " | " + a.can(func() bool { return a.reads(file) }) + ", " +
				a.can(func() bool { return a.changes(file) })
		}
		line += " | " + a.can(a.plants) + " | " + a.can(a.serves) + " |\n"
		if !strings.Contains(string(page), line) {
			t.Errorf("docs/manual/security.md does not say\n%s", line)
		}
	}
	if _, err := p.connect(p.invited("thief"), "c0"); err == nil {
		t.Error("a machine is let in as another one's mount, whose locks it would have")
	}
}

// A client that may use one directory gets out of it neither by a symbolic link nor by a name with slashes. Landlock
// would not keep the brick from changing modes, owners and xattrs anywhere on its machine.
func TestNoWayOut(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	p.create("v")
	brick := p.nodes[0].Path("bricks/v")
	p.onServer("mkdir part other; echo secret >other/f; setfattr -n user.x -v y other/f; ln -s " + brick +
		"/other/f part/file; ln -s " + brick + "/other part/dir; mknod part/device c 1 5")
	x, err := p.connect(p.invited("c", "v:/part"), "c")
	if err != nil {
		t.Fatal(err)
	}
	look := func() string {
		out, _ := exec.Command("sh", "-c", "cd "+brick+"/other; stat -c '%n %a %u %s %h %Y' . *; getfattr -dm x . *").
			CombinedOutput()
		return string(out)
	}
	ctx, a, before := t.Context(), &attacker{p, x, fop.Req{Caller: &fop.Caller{Role: fop.Translator}}}, look()
	part, one := a.gfid("part"), []byte{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1}
	for _, name := range []string{"part/file", "part/dir", "part/device"} {
		g := a.gfid(name)
		if a.reads(name) || worked(x.Opendir(ctx, &fop.OpendirReq{Req: a.q, GFID: g})) ||
			worked(x.Lookup(ctx, &fop.LookupReq{Req: a.q, Parent: g, Name: "f"})) {
			t.Errorf("the brick reads through %s", name)
		}
		for _, valid := range []fop.SetattrValid{fop.SetMode, fop.SetUID, fop.SetMtime} {
			x.Setattr(ctx, &fop.SetattrReq{Req: a.q, GFID: g, Valid: valid, Mode: 0o777, UID: 7})
		}
		x.Truncate(ctx, &fop.TruncateReq{Req: a.q, GFID: g})
		x.Setxattr(ctx, &fop.SetxattrReq{Req: a.q, GFID: g, Xattrs: []fop.Xattr{{Name: "trusted.x", Value: one}}})
		x.Removexattr(ctx, &fop.RemovexattrReq{Req: a.q, GFID: g, Names: []string{"user.x"}})
		x.Link(ctx, &fop.LinkReq{Req: a.q, GFID: g, Parent: part, Name: g.String()})
		x.Unlink(ctx, &fop.UnlinkReq{Req: a.q, Parent: g, Name: "f"})
	}
	for _, way := range []string{"../other/", "dir/", "../../../../other/", brick + "/other/"} {
		if worked(x.Lookup(ctx, &fop.LookupReq{Req: a.q, Parent: part, Name: way + "f"})) {
			t.Errorf("the brick finds %sf", way)
		}
		x.Mkdir(ctx, &fop.MkdirReq{Req: a.q, Parent: part, Name: way + "new", GFID: fop.NewGFID()})
		x.Unlink(ctx, &fop.UnlinkReq{Req: a.q, Parent: part, Name: way + "f"})
		x.Rename(ctx, &fop.RenameReq{Req: a.q, OldParent: part, OldName: way + "f", NewParent: part, NewName: "f"})
		for _, names := range [][2][]string{{{"n"}}, {{way + "new"}}, {nil, {way + "f"}}} {
			x.Xattrop(ctx, &fop.XattropReq{Req: a.q, GFID: part, Op: fop.XattropAdd32, EntryCreate: names[0],
				EntryDelete: names[1], Deltas: []fop.Xattr{{Name: "trusted.afr.v-client-1", Value: one}}})
		}
	}
	if after := look(); after != before {
		t.Errorf("outside of its directory the client has made\n%sof\n%s", after, before)
	}
}
