package main

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func peerCommands() []command {
	return []command{
		{pattern: "peer accept",
			help:  "let this server be probed during the next hour",
			group: groupPool, run: (*cli).peerAccept,
			examples: []string{"peer accept"}},
		{pattern: "peer confirm",
			help:  "let the pool use this server's existing files, disks and hooks",
			group: groupPool, run: (*cli).peerConfirm,
			examples: []string{"peer confirm"}},
		{pattern: "peer detach { <HOSTNAME> | <IP-address> } [force]",
			help:  "detach peer specified by <HOSTNAME>",
			about: "remove a server from the pool",
			group: groupPool, run: (*cli).peerDetach,
			examples: []string{"peer detach s3"}},
		{pattern: "peer fingerprint",
			help:  "show the fingerprint of the key that identifies this node",
			group: groupPool, run: (*cli).peerFingerprint,
			examples: []string{"peer fingerprint"}},
		{pattern: "peer help",
			help:  "display help for peer commands",
			group: groupShell, local: true, run: (*cli).peerHelp,
			examples: []string{"peer help"}},
		{pattern: "peer invite",
			help:  "create a token that lets a new server join over an untrusted network",
			group: groupPool, run: (*cli).peerInvite,
			examples: []string{"peer invite"}},
		{pattern: "peer join { <HOSTNAME> | <IP-address> } <TOKEN>",
			help:  "join a pool with a token from 'peer invite'",
			group: groupPool, run: (*cli).peerJoin,
			examples: []string{"peer join s1 TOKEN"}},
		{pattern: "peer probe { <HOSTNAME> | <IP-address> }",
			help:  "probe peer specified by <HOSTNAME>",
			about: "add servers to the pool",
			more:  []form{{"peer probe <HOSTNAME> <HOSTNAME>...", "add several servers"}},
			group: groupPool, featured: true, run: (*cli).peerProbe,
			examples: []string{"peer probe s2", "peer probe s2 s3"}},
		{pattern: "peer label <HOSTNAME> [zone <ZONE>] [tag <TAG>]... [untag <TAG>]... [enabled|disabled]",
			help:  "set a node's zone and tags, and whether its devices get new bricks",
			group: groupDevices, run: (*cli).peerSet,
			examples: []string{"peer label s2 zone rack2"}},
		{pattern: "peer maintenance <HOSTNAME> {on [force]|off|check}",
			help:  "check that a server can be stopped, and hold back its repairs",
			group: groupPool, noXML: true, run: (*cli).peerMaintenance,
			examples: []string{"peer maintenance s2 on", "peer maintenance s2 off"}},
		{pattern: "peer rename {<HOSTNAME> <NEW-HOSTNAME>}...",
			help:  "change the address or host name of one or more servers and their bricks",
			group: groupPool, run: (*cli).peerRename,
			examples: []string{"peer rename 10.0.0.3 s3", "peer rename 10.0.0.1 10.1.0.1 10.0.0.2 10.1.0.2"}},
		{pattern: "peer status",
			help:  "list status of peers",
			about: "show the state of the other servers",
			group: groupPool, run: (*cli).peerStatus,
			examples: []string{"peer status"}},
		{pattern: "pool list",
			help:  "list all the nodes in the pool (including localhost)",
			group: groupPool, run: (*cli).poolList,
			examples: []string{"pool list"}},
		{pattern: "pool plan",
			help:  "show which bricks are being rebuilt or moved, and what others wait for",
			group: groupDevices, noXML: true, run: (*cli).poolPlan,
			examples: []string{"pool plan"}},
		{pattern: "pool restart [force]",
			help:  "restart the servers' processes in turn, waiting for clients and healing",
			group: groupPool, long: true, run: (*cli).poolRestart,
			examples: []string{"pool restart"}},
		{pattern: "pool level",
			help: "show the pool's feature level, and what is left to upgrade",
			more: []form{{"pool level raise [force]",
				"finish an upgrade; the previous release cannot be used afterwards"}},
			group: groupPool, noXML: true, moreInUsage: true, yields: true, run: (*cli).poolLevel,
			examples: []string{"pool level", "pool level raise"}},
		{pattern: "cluster recover",
			help:  "make this node the only voter of a pool that has permanently lost quorum",
			group: groupPool, run: (*cli).clusterRecover,
			examples: []string{"cluster recover"}},
		{pattern: "cluster rekey",
			help:  "rotate the pool's secret and CA without interrupting mounts",
			group: groupAccess, run: (*cli).clusterRekey,
			examples: []string{"cluster rekey"}},
	}
}

func (c *cli) peerHelp(context.Context, grammar.Args) error {
	c.helpOf("gofs peer commands", peerCommands())
	return nil
}

// validHost tells whether host can be a name or an address.
func validHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	bad := func(r rune) bool {
		return r != '-' && r != '.' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	return host != "" && len(host) <= 255 && !strings.HasPrefix(host, "-") && !strings.HasPrefix(host, ".") &&
		!strings.ContainsFunc(host, bad)
}

// badHost is the usage error for a host that cannot be one.
func (c *cli) badHost(host string) error {
	fmt.Fprintf(c.stdout, "%s is an invalid address\n", host)
	return usage{"use an IP address without a port, or a host name of letters, digits, '-' and '.'"}
}

func (c *cli) peerProbe(ctx context.Context, args grammar.Args) error {
	hosts := args.All("<HOSTNAME>")
	if i := slices.IndexFunc(hosts, func(host string) bool { return !validHost(host) }); i >= 0 {
		return c.badHost(hosts[i])
	}
	probe := func(host string) (*mgmt.ProbeReply, error) {
		r, err := mgmt.PeerProbe.Call(ctx, c.conn, &mgmt.NameReq{Name: host})
		if err == nil && r.Message == "" && !c.json && !c.xml {
			fmt.Fprintf(c.stderr, "%s has the key %s ('gofs peer fingerprint' there must show the same)\n", host, r.Key)
		}
		return r, err
	}
	if len(hosts) > 1 {
		defer c.mentionEmptyDisks(ctx)
		return forEach(c, "peer probe", hosts, probe)
	}
	r, err := probe(hosts[0])
	if done, err := c.report(r, err, func() error {
		x := newXMLCode(0, r.Code, "")
		x.leaf("output", r.Message)
		return x.print(c.stdout)
	}); done {
		return err
	}
	switch {
	case err != nil:
		return fmt.Errorf("peer probe: failed: %w", err)
	case r.Message != "":
		fmt.Fprintf(c.stdout, "peer probe: %s\n", r.Message)
		return nil
	}
	fmt.Fprintln(c.stdout, "peer probe: success")
	return nil
}

func (c *cli) peerAccept(ctx context.Context, _ grammar.Args) error {
	return c.plainly(nil, "peer accept: success: run 'gofs peer probe' on a server of the pool within an hour",
		"peer accept: failed: ", mgmt.PeerAccept.Do(ctx, c.conn, nil))
}

func (c *cli) peerConfirm(ctx context.Context, _ grammar.Args) error {
	return c.plainly(nil, "peer confirm: success", "peer confirm: failed: ", mgmt.PeerConfirm.Do(ctx, c.conn, nil))
}

func (c *cli) peerInvite(ctx context.Context, _ grammar.Args) error {
	r, err := mgmt.PeerInvite.Call(ctx, c.conn, nil)
	switch {
	case err != nil:
		return fmt.Errorf("peer invite: failed: %w", err)
	case c.json:
		return c.printJSON(r, nil)
	}
	fmt.Fprintln(c.stdout, r.Token)
	fmt.Fprintln(c.stderr, "The token is valid for one machine, for an hour. On that machine, run: gofs peer join "+
		"HOST TOKEN, where HOST is this server")
	return nil
}

func (c *cli) peerJoin(ctx context.Context, args grammar.Args) error {
	host := args.Get("<HOSTNAME>")
	if !validHost(host) {
		return c.badHost(host)
	}
	err := mgmt.PeerUseInvitation.Do(ctx, c.conn, &mgmt.UseInvitationReq{Host: host, Token: args.Get("<TOKEN>")})
	return c.plainly(nil, "peer join: success", "peer join: failed: ", err)
}

func (c *cli) peerRename(ctx context.Context, args grammar.Args) error {
	q := &mgmt.RenameReq{}
	for pair := range slices.Chunk(args, 2) {
		if !validHost(pair[1].Value) {
			return c.badHost(pair[1].Value)
		}
		q.Renames = append(q.Renames, mgmt.Rename{Old: pair[0].Value, New: pair[1].Value})
	}
	return c.plainly(nil, "peer rename: success", "peer rename: failed: ", mgmt.PeerRename.Do(ctx, c.conn, q))
}

func (c *cli) peerFingerprint(ctx context.Context, _ grammar.Args) error {
	n, err := mgmt.NodeInfo.Call(ctx, c.conn, nil)
	switch {
	case err != nil:
		return err
	case c.json:
		return c.printJSON(n, nil)
	}
	fmt.Fprintln(c.stdout, n.Key)
	return nil
}

const detachQuestion = "All clients mounted through the peer which is getting detached need to be remounted using " +
	"one of the other active peers in the trusted storage pool to ensure client gets notification on any changes " +
	"done on the gluster configuration and if the same has been done do you want to proceed?"

func (c *cli) peerDetach(ctx context.Context, args grammar.Args) error {
	host := args.Get("<HOSTNAME>")
	if !validHost(host) {
		return c.badHost(host)
	}
	if !c.ask(detachQuestion) {
		return errDeclined
	}
	r, err := mgmt.PeerDetach.Call(ctx, c.conn, &mgmt.DetachReq{Host: host, Force: args.Has("force")})
	if err == nil && r.Warning != "" {
		fmt.Fprintln(c.stderr, "peer detach: warning:", r.Warning)
	}
	switch {
	case err != nil && !refused(err):
		return err
	case c.json:
		return c.printJSON(nil, err)
	case c.xml && mgmt.ErrorCode(err) == mgmt.CodeHasBricks:
		return newXMLCode(1, mgmt.CodeHasBricks, err.Error()).print(c.stdout)
	case c.xml && err != nil:
		return c.printXMLError(err)
	case c.xml:
		x := newXML(nil)
		x.leaf("output", "success")
		return x.print(c.stdout)
	case mgmt.ErrorCode(err) == mgmt.CodeHasBricks:
		fmt.Fprintf(c.stderr, "peer detach: failed: %v\n", err)
		return failure{255}
	case err != nil:
		return fmt.Errorf("peer detach: failed: %w", err)
	}
	fmt.Fprintln(c.stdout, "peer detach: success")
	return nil
}

func (c *cli) peerStatus(ctx context.Context, _ grammar.Args) error {
	all, err := mgmt.PoolList.Call(ctx, c.conn, nil)
	if err != nil {
		return err
	}
	var peers []mgmt.Peer
	for _, p := range all {
		if !p.Self {
			peers = append(peers, p)
		}
	}
	switch {
	case c.json:
		return c.printJSON(peers, nil)
	case c.xml:
		return c.printPeersXML(peers)
	}
	fmt.Fprintf(c.stdout, "Number of Peers: %d\n", len(peers))
	for _, p := range peers {
		fmt.Fprintf(c.stdout, "\nHostname: %s\nUuid: %s\nState: %s (%s)\n", p.Host, p.UUID, p.State,
			connectedWord(p.Connected))
		if len(p.Others) > 0 {
			fmt.Fprintf(c.stdout, "Other names:\n%s\n", strings.Join(p.Others, "\n"))
		}
	}
	return nil
}

func connectedWord(up bool) string {
	if up {
		return "Connected"
	}
	return "Disconnected"
}

func (c *cli) poolList(ctx context.Context, _ grammar.Args) error {
	peers, err := mgmt.PoolList.Call(ctx, c.conn, nil)
	switch {
	case err != nil:
		return err
	case c.json:
		return c.printJSON(peers, nil)
	case c.xml:
		return c.printPeersXML(peers)
	}
	width := len("localhost")
	for _, p := range peers {
		if !p.Self {
			width = max(width, len(p.Host))
		}
	}
	fmt.Fprintf(c.stdout, "UUID\t\t\t\t\t%-*s\tState\n", width, "Hostname")
	for _, p := range peers {
		name := p.Host
		if p.Self {
			name = "localhost"
		}
		fmt.Fprintf(c.stdout, "%s\t%-*s\t%s \n", p.UUID, width, name, connectedWord(p.Connected))
	}
	return nil
}

func (c *cli) printPeersXML(peers []mgmt.Peer) error {
	x := newXML(nil)
	if len(peers) == 0 {
		x.leaf("peerStatus", "")
		return x.print(c.stdout)
	}
	x.open("peerStatus")
	for _, p := range peers {
		peerXML(x, &p)
	}
	x.close("peerStatus")
	return x.print(c.stdout)
}

func peerXML(x *xmlText, p *mgmt.Peer) {
	x.open("peer")
	x.leaf("uuid", p.UUID)
	if p.Self {
		x.leaf("hostname", "localhost")
		x.leaf("connected", 1)
		x.close("peer")
		return
	}
	x.leaf("hostname", p.Host)
	x.open("hostnames")
	for _, h := range append([]string{p.Host}, p.Others...) {
		x.leaf("hostname", h)
	}
	x.close("hostnames")
	connected, state := 0, 3
	if p.Connected {
		connected = 1
	}
	if p.State != "Peer in Cluster" {
		state = 1
	}
	x.leaf("connected", connected)
	x.leaf("state", state)
	x.leaf("stateStr", p.State)
	x.close("peer")
}

const recoverQuestion = "Disconnected nodes will lose their vote, and changes that only they have will be lost. Do " +
	"this only if they are switched off or lost, and not merely cut off. If one of them comes back, it will adopt " +
	"this node's configuration. Volumes with two copies may then be served from this node's copy, without what the " +
	"other has taken since the two lost contact. Do you want to proceed?"

func (c *cli) clusterRecover(ctx context.Context, _ grammar.Args) error {
	if !c.ask(recoverQuestion) {
		return errDeclined
	}
	err := mgmt.ClusterRecover.Do(ctx, c.conn, nil)
	if done, err := c.report(nil, err, func() error {
		x := newXML(nil)
		x.leaf("output", "success")
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("cluster recover: failed: %w", err)
	}
	fmt.Fprintln(c.stdout, "cluster recover: success: detach the lost nodes with 'peer detach HOST force'")
	return nil
}

func (c *cli) clusterRekey(ctx context.Context, _ grammar.Args) error {
	return c.plainly(nil, "cluster rekey: success", "cluster rekey: failed: ", mgmt.ClusterRekey.Do(ctx, c.conn, nil))
}
