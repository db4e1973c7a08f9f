package adopt

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/mgmt/store"
)

// pair returns two nodes with a replicated volume "v" that has these options (KEY=VALUE).
func pair(options ...string) (nodes []*node) {
	for i, name := range []string{"a", "b"} {
		other := "ba"[i : i+1]
		v := redefine(&glusterd.Volume{Header: glusterd.Fields{"volume-id": "id"}, Options: glusterd.Fields{}},
			&store.Volume{Status: store.Started, Replica: 2, Bricks: []store.Brick{
				{Node: "a", Host: "a", Path: "/v", ID: "v-client-3"},
				{Node: "b", Host: "b", Path: "/v", ID: "v-client-1"}}})
		for _, o := range options {
			key, value, _ := strings.Cut(o, "=")
			v.Options[key] = value
		}
		nodes = append(nodes, &node{uuid: name, name: name, ip: fmt.Sprint("192.0.2.", i+1), facts: &facts{
			Installed: true, Glusterd: []int{9},
			State: &glusterd.State{UUID: name, Volumes: map[string]*glusterd.Volume{"v": v},
				Peers: map[string]glusterd.Peer{other: {Hosts: []string{other}, Member: true}}}}})
	}
	return nodes
}

func expect(t *testing.T, r Report, kind Kind, text string) {
	t.Helper()
	if !slices.ContainsFunc(r, func(f Finding) bool { return f.Kind == kind && strings.Contains(f.Text, text) }) {
		t.Errorf("no finding %q of the kind %s in %v", text, kind, r)
	}
}

func TestOptions(t *testing.T) {
	for option, kind := range map[string]Kind{"features.retention-mode=strict": Blocks, "auth.reject=192.0.2.*": Blocks,
		"nfs.disable=off": Risk, "no.such=thing": Risk, "nfs.port=1": Differs,
		"performance.cache-size=1GB": Differs, "auth.allow=10.*": Differs, "features.selinux=off": Differs,
		"storage.max-hardlinks=0": Differs, "storage.max-hardlinks=5": Risk, "client.bind-insecure=on": Differs} {
		var r Report
		translate(pair(option), &r)
		expect(t, r, kind, strings.Split(option, "=")[0])
		if (r.obstacles(false) == nil) != (kind == Differs) || (r.obstacles(true) == nil) != (kind != Blocks) {
			t.Errorf("%s: %v", option, r)
		}
	}
}

func TestNFSOptions(t *testing.T) {
	var r Report
	nodes := pair("nfs.disable=off", "nfs.rpc-auth-allow=10.0.0.*", "nfs.volume-access=read-only")
	v := translate(nodes, &r).Volumes["v"]
	expect(t, r, Risk, "nfs.rpc-auth-allow (10.0.0.*)")
	if access, _ := v.Option("nfs.volume-access"); access != "read-only" {
		t.Errorf("the options are %v", v.Options)
	}
	translate(pair("nfs.disable=off", "nfs.export-volumes=off"), &r)
	expect(t, r, Blocks, "nfs.export-volumes")
}

func TestBlockers(t *testing.T) {
	for want, change := range map[string]func(*node, *glusterd.Volume){
		"whether it exists":  func(n *node, _ *glusterd.Volume) { clear(n.State.Volumes) },
		"who is in the pool": func(n *node, _ *glusterd.Volume) { clear(n.State.Peers) },
		"LVM snapshots":      func(n *node, _ *glusterd.Volume) { n.Snapshots = []string{"s"} },
		"already in use":     func(n *node, _ *glusterd.Volume) { n.GofsInUse = true },
		"(its bricks)":       func(_ *node, v *glusterd.Volume) { slices.Reverse(v.Bricks) },
		"under way":          func(_ *node, v *glusterd.Volume) { v.Rebalancing = true },
		"remove-brick":       func(_ *node, v *glusterd.Volume) { v.Bricks[0].Leaving = true },
		"geo-replication":    func(_ *node, v *glusterd.Volume) { v.Header["secondary1"] = "x" },
	} {
		var r Report
		nodes := pair()
		change(nodes[0], nodes[0].State.Volumes["v"])
		translate(nodes, &r)
		expect(t, r, Blocks, want)
	}
}

func TestHandback(t *testing.T) {
	var r Report
	nodes := pair("auth.allow=10.*", "nfs.port=1", "features.shard=enable")
	rec, now := &record{Original: nodes[0].State, Adopted: translate(nodes, &r)}, translate(nodes, &r)
	if h := translateBack(rec, now, &r); len(h.Volumes) > 0 || r.obstacles(false) != nil {
		t.Fatalf("an unchanged pool is not given back as it was: %+v, %v", h.Volumes["v"], r)
	}
	now.Volumes["v"].SetOptions([]store.Option{{Key: "features.shard", Value: "off"}, {Key: writeBack, Value: "auto"},
		{Key: "features.read-only", Value: "on"}, {Key: "features.bitrot", Value: "on"},
		{Key: "server.ssl", Value: "on"}})
	now.Nodes["c"], now.Volumes["v"].Timeline = store.Node{UUID: "c"}, 1
	got := fmt.Sprint(translateBack(rec, now, &r).Volumes["v"].Options)
	if got != "map[auth.allow:10.* features.bitrot:off features.read-only:on features.scrub:Inactive "+
		"features.shard:on nfs.port:1]" {
		t.Errorf("GlusterFS gets %s", got)
	}
	expect(t, r, Blocks, "server.ssl has changed")
	expect(t, r, Blocks, "has been restored to a snapshot")
	expect(t, r, Blocks, "was not in GlusterFS's pool")
}

func TestMissingClients(t *testing.T) {
	type clients = []gluster.Client
	client := func(host string, graph int) gluster.Client {
		return gluster.Client{Process: host, Host: host, Graph: graph}
	}
	for name, c := range map[string]struct {
		named, arrived clients
		links          []byte // the last byte of each address
		want           int
	}{
		"not yet":                    {clients{client("a", 0)}, nil, []byte{1}, 1},
		"arrived":                    {clients{client("a", 0)}, clients{client("a", 2)}, []byte{1}, 0},
		"unnamed":                    {clients{client("a", 0)}, clients{client("a", 2)}, []byte{1, 1}, 1},
		"unnamed has arrived":        {nil, clients{client("a", 2)}, []byte{1}, 0},
		"a new mount is no stand-in": {nil, clients{client("b", 0)}, []byte{1}, 1},
		"older graph, or frozen":     {clients{client("a", 2)}, clients{client("a", 4)}, []byte{1, 1}, 1},
		"on another machine":         {clients{client("a", 2)}, clients{client("a", 4)}, []byte{1, 2}, 1},
	} {
		s := glusterd.Server{Clients: map[string]clients{"/v": c.named}, FirstSlot: "/v"}
		for _, b := range c.links {
			s.Links = append(s.Links, glusterd.Link{From: netip.AddrPortFrom(netip.AddrFrom4([4]byte{3: b}), 1)})
		}
		u := usage{bricks: map[string][]brickUsage{"v": {usageOf(s)["/v"]}}}
		if got := u.missing("v", c.arrived); len(got) != c.want {
			t.Errorf("%s: missing %q", name, got)
		}
	}
}

// Neither a silent stranger nor one with another token gets an agent, or keeps the real command from it.
func TestToken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, _ := acceptOne(t.Context(), l, "right", io.Discard)
		accepted <- conn
	}()
	dial := func() net.Conn {
		nc, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { nc.Close() })
		return nc
	}
	dial()
	if _, err := secure(t.Context(), dial(), "wrong", (*identity.Self).Encrypt); !errors.Is(err, errToken) {
		t.Errorf("with the wrong token: %v", err)
	}
	near, err := secure(t.Context(), dial(), "right", (*identity.Self).Encrypt)
	if err != nil {
		t.Fatal(err)
	}
	far := <-accepted
	defer far.Close()
	if far.RemoteAddr().String() != near.LocalAddr().String() {
		t.Error("the agent obeys a stranger")
	}
}

func TestEachBrickMustCountNoHeals(t *testing.T) {
	for counts, healed := range map[string]bool{"0 0": true, "0 2": false, "- 0": false, "0 -": false, "": false} {
		var out string
		for n := range strings.FieldsSeq(counts) {
			out += fmt.Sprintf("Brick a:/v\nTotal Number of entries: %s\n\n", n)
		}
		var r Report
		if judgeHeals("v", out, &r); (r.obstacles(false) == nil) != healed {
			t.Errorf("the counts %q give %+v", counts, r)
		}
	}
}
