package adopt

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/volfile/volgen"
)

// This file turns GlusterFS's configuration into gofs's.

// statuses are in the order of GlusterFS's numbers.
var statuses = []store.Status{store.Created, store.Started, store.Stopped}

const writeBack = "performance.write-back"

func hasPrefix(key string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
}

// translate returns the first configuration of the pool that the nodes form.
func translate(nodes []*node, r *Report) *store.State {
	levels := feature.Supported() // all nodes have the same version
	s := &store.State{Level: levels.Newest, Handover: string(mgmt.Gathering), Nodes: map[string]store.Node{},
		Volumes: map[string]*store.Volume{}}
	var names []string
	addresses := []string{"127.0.0.1", "::1"}
	for _, n := range nodes {
		checkAgreement(nodes[0], n, r)
		checkNode(n, r)
		member := store.Node{UUID: n.uuid, Version: n.Version, Levels: levels, Hosts: hostsOf(n.uuid, nodes)}
		if n.ip != "" {
			member.Addr, addresses = net.JoinHostPort(n.ip, daemonPort), append(addresses, n.ip)
		} else {
			addresses = append(addresses, member.Hosts...)
		}
		s.Nodes[n.uuid], names = member, append(names, n.name)
	}
	r.add(Carries, "The servers %s, with their UUIDs", list(names))
	old := nodes[0].State
	if parse.IsOn(old.Options["cluster.brick-multiplex"]) {
		r.add(Differs, "Each brick gets a process of its own: cluster.brick-multiplex applies only to volumes by size")
	}
	for _, key := range sortedKeys(old.Options) {
		if _, value, err := volgen.CheckGlobal(old.Options, key, old.Options[key]); err == nil {
			s.Options = append(s.Options, store.Option{Key: key, Value: value})
		} else {
			r.add(Differs, "The pool's option %s is left behind, since gofs has no use for it", key)
		}
	}
	for _, name := range sortedKeys(old.Volumes) {
		v := translateVolume(name, old.Volumes[name], s, r)
		v.Level = s.Level
		translateOptions(v, old.Volumes[name], addresses, r)
		s.Volumes[name] = v
	}
	r.add(Differs, "Volumes get %s on, client.ssl on (for gofs's own connections) and %s never (close waits, as it "+
		"does now)", volgen.GlusterClients, writeBack)
	return s
}

// hostsOf returns the names by which a node is known, which its own glusterd does not record.
func hostsOf(uuid string, nodes []*node) (hosts []string) {
	var all []string
	for _, name := range sortedKeys(nodes[0].State.Volumes) {
		for _, b := range nodes[0].State.Volumes[name].Bricks {
			if b.Node == uuid {
				all = append(all, b.Host)
			}
		}
	}
	for _, n := range nodes {
		all = append(all, n.State.Peers[uuid].Hosts...)
	}
	for _, host := range all {
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

func membersOf(s *glusterd.State) string { return list(append(sortedKeys(s.Peers), s.UUID)) }

func checkAgreement(a, b *node, r *Report) {
	if membersOf(a.State) != membersOf(b.State) {
		r.add(Blocks, "%s and %s disagree about who is in the pool. Compare 'gluster pool list' on both", a.name,
			b.name)
	}
	if !maps.Equal(a.State.Options, b.State.Options) {
		r.add(Blocks, "%s and %s disagree about the pool's options. Compare 'gluster volume get all all' on both",
			a.name, b.name)
	}
	for _, name := range sortedKeys(a.State.Volumes, b.State.Volumes) {
		if what := difference(a.State.Volumes[name], b.State.Volumes[name]); what != "" {
			r.add(Blocks, "%s and %s disagree about volume %s (%s). On the one that is wrong, stop glusterd, copy "+
				"vols/%[3]s from the other, and start it again", a.name, b.name, name, what)
		}
	}
}

// difference names what differs between two definitions, either of which may be nil.
func difference(a, b *glusterd.Volume) string {
	if a == nil || b == nil {
		return "whether it exists"
	}
	keys := slices.DeleteFunc(sortedKeys(a.Header, a.Options, b.Header, b.Options), func(key string) bool {
		return a.Header[key] == b.Header[key] && a.Options[key] == b.Options[key]
	})
	if !slices.Equal(a.Bricks, b.Bricks) {
		keys = append(keys, "its bricks")
	}
	return list(keys)
}

func checkNode(n *node, r *Report) {
	for _, p := range n.State.Peers {
		if !p.Member {
			r.add(Blocks, "For %s, %s is not a 'Peer in Cluster'. Repair or detach it with gluster", n.name, p.Hosts[0])
		}
	}
	for name, v := range n.State.Volumes {
		if v.Rebalancing {
			r.add(Blocks, "A rebalance of volume %s is under way. Wait for it, or run 'gluster volume rebalance %[1]s "+
				"stop'", name)
		}
	}
	if n.Rebalancing {
		r.add(Blocks, "A rebalance process is running on %s. Wait until it has exited", n.name)
	}
	if n.Snapshots != nil {
		r.add(Blocks, "gofs cannot serve the LVM snapshots %s. Copy what you need from them, and run 'gluster "+
			"snapshot delete all'", list(n.Snapshots))
	}
	if !n.Installed {
		r.add(Risk, "%s lacks glusterd or GlusterFS's own gluster command, which a rollback needs", n.name)
	}
	if n.GofsInUse {
		r.add(Blocks, "gofs is already in use on %s. Stop its daemon, and move its configuration aside", n.name)
	}
	if n.Glusterd == nil {
		r.add(Risk, "glusterd is not running on %s, so its bricks may be offline and behind. Start it", n.name)
	} else if n.Glusterd[0] == 1 {
		r.add(Blocks, "glusterd is the first process of a container on %s, which would end with it. Unmount the "+
			"clients, and start the container with another program", n.name)
	}
	if !n.Unit {
		r.add(Differs, "%s has no systemd unit gofsd. 'gofs daemon' will be started, but starting it at boot is up to "+
			"you", n.name)
	}
	if n.Hooks != nil {
		r.add(Carries, "The hook scripts on %s, which stay where they are: %s", n.name, list(n.Hooks))
	}
}

// thinArbiters is the key under which glusterd counts the thin arbiters of each set. They are not among the bricks.
const thinArbiters = "thin_arbiter_count"

func translateVolume(name string, old *glusterd.Volume, s *store.State, r *Report) *store.Volume {
	h := old.Header
	v := &store.Volume{Name: name, ID: h["volume-id"], Status: statuses[h.Int("status")], Replica: old.Width(),
		Arbiter: h.Int("arbiter_count"), Redundancy: h.Int("redundancy_count"), Transport: "tcp"}
	unfit := func(why any) {
		r.add(Blocks, "Volume %s cannot be adopted: %v. Copy its data to another volume, and delete it", name, why)
	}
	switch err := cmp.Or(volumes.CheckName(name), volumes.CheckDispersal(v.Replica, v.Arbiter, v.Redundancy)); {
	case err != nil:
		unfit(err)
	case !slices.Contains([]int{glusterd.Distribute, glusterd.Replicate, glusterd.Disperse}, h.Int("type")):
		unfit("it is striped or tiered")
	case h.Int("transport-type") != 0:
		r.add(Blocks, "Volume %s uses RDMA. Stop it, and set its config.transport to tcp", name)
	case slices.ContainsFunc(sortedKeys(h), func(key string) bool { return hasPrefix(key, "slave", "secondary") }):
		r.add(Blocks, "Volume %s has geo-replication sessions, which do not carry over. Stop and delete them", name)
	}
	for _, b := range old.Bricks {
		switch _, member := s.Nodes[b.Node]; {
		case !member:
			r.add(Blocks, "Brick %s:%s is on a server that has left the pool. Replace or remove it", b.Host, b.Path)
		case b.Leaving:
			r.add(Blocks, "Bricks are being removed from volume %s. Commit or stop the remove-brick", name)
		case hasPrefix(b.Path, "/run/gluster/snaps/", "/var/run/gluster/snaps/"):
			unfit("its bricks are LVM snapshots, which only glusterd mounts")
		}
		// The heal counters and linkto files on the bricks refer to these IDs.
		v.Bricks = append(v.Bricks, store.Brick{Node: b.Node, Host: b.Host, Path: b.Path, ID: b.ID})
	}
	if h.Int(thinArbiters) != 0 {
		r.add(Differs, "Volume %s does not use its thin arbiter any more. The pool breaks ties in its place, for "+
			"which it should have three servers; the thin arbiter's machine can be one, without a brick", name)
	} else if v.Replica == 2 && old.Options["cluster.quorum-type"] == "" {
		r.add(Differs, "Volume %s: one of two copies serves alone only if a majority of the pool's servers confirms "+
			"that it is up to date", name)
	}
	r.add(Carries, "Volume %s (%s, %s), with its ID and options", name, shape(v), strings.ToLower(string(v.Status)))
	return v
}

func shape(v *store.Volume) string {
	sets := len(v.Bricks) / v.Replica
	switch {
	case v.Redundancy > 0:
		return fmt.Sprintf("%d x disperse %d+%d", sets, v.DataBricks(), v.Redundancy)
	case v.Arbiter > 0:
		return fmt.Sprintf("%d x replica 2 arbiter 1", sets)
	case v.Replica > 1:
		return fmt.Sprintf("%d x replica %d", sets, v.Replica)
	}
	return fmt.Sprintf("distribute %d", sets)
}

// translateOptions sets the options of v. servers are the addresses of the pool's own machines.
func translateOptions(v *store.Volume, old *glusterd.Volume, servers []string, r *Report) {
	options := glusterd.Fields{"auth.allow": "*", "client.ssl": "on"}
	maps.Copy(options, old.Options)
	options[volgen.GlusterClients], options[writeBack] = "on", "never"
	if options["auth.allow"] != "*" {
		options["auth.allow"] = strings.TrimPrefix(options["auth.allow"]+","+strings.Join(servers, ","), "none,")
		r.add(Differs, "Volume %s: the servers are added to auth.allow, since GlusterFS admits them anyway", v.Name)
	} else if rejected := options["auth.reject"]; rejected != "" {
		r.add(Carries, "Volume %s goes on refusing %s (auth.reject), and no other address", v.Name, rejected)
	} else if !parse.IsOn(options["server.ssl"]) {
		r.add(Carries, "Volume %s stays open to every machine (auth.allow *)", v.Name)
	}
	if parse.IsOn(options["features.quota"]) {
		v.EnableQuota()
		v.Quota.Inherit = strconv.Itoa(old.Header.Int("quota-version"))
		delete(options, "features.quota")
		delete(options, "features.inode-quota")
		r.add(Differs, "Volume %s: its quota limits apply again once gofs has counted the files, in the background. "+
			"Sparse files then count with their full size", v.Name)
	}
	if parse.IsOn(options[volgen.Bitrot]) {
		r.add(Differs, "Volume %s: gofs ignores GlusterFS's bitrot signatures, and computes its own checksums", v.Name)
	} else {
		delete(options, volgen.Bitrot) // GlusterFS's signatures cost far more, so declining them says nothing of ours
		r.add(Differs, "Volume %s gets checksums, for which a scrub reads all files in the background", v.Name)
	}
	if parse.IsOn(options["server.root-squash"]) || parse.IsOn(options["server.all-squash"]) {
		r.add(Differs, "Volume %s: squashing also applies to mounts on the servers", v.Name)
	}
	if options[volgen.Trash] != "" { // GlusterFS has let nothing expire, and turning it off has left the files there
		options[volgen.TrashMaxAge] = "0"
	}
	if parse.IsOn(options[volgen.Trash]) {
		r.add(Differs, "Volume %s keeps its trash. It takes files of any size unless trash-max-filesize is set, but "+
			"no truncated contents. Files expire only if you set %s, or if the volume is nearly full", v.Name,
			volgen.TrashMaxAge)
	}
	if parse.IsOn(options[volgen.WORM]) || parse.IsOn(options[volgen.WORMFiles]) {
		r.add(Differs, "Volume %s keeps WORM. A file that GlusterFS has yet to find sealed is retained from the end "+
			"of its auto-commit period, not from the first attempt to change it", v.Name)
	}
	var idle []string
	for _, key := range sortedKeys(options) {
		switch full, value, err := volgen.Check(volfiles.Definition(v), key, options[key]); {
		case key == volgen.NFSDisable && volgen.ServesNFS(options[key]):
			v.SetOptions([]store.Option{{Key: key, Value: "off"}})
		case volgen.ServesNFS(options[volgen.NFSDisable]) && confinesNFS(key, options[key]):
			r.add(Blocks, "Volume %s: gofs lacks %s, so more would be open to NFS clients than now. Set nfs.disable "+
				"on with gluster; afterwards use nfs.rpc-auth-allow /DIR(ADDRESS)", v.Name, key)
		case err == nil:
			v.SetOptions([]store.Option{{Key: full, Value: value}})
			if volgen.Idle(full, value) != "" {
				idle = append(idle, full)
			}
		case volgen.IsAccess(key) || hasPrefix(key, "features.worm", "features.retention-mode", "features.auto-commit",
			"features.default-retention", "features.shard", "features.cloudsync",
			"features.encryption", "cluster.dht-xattr-name", "storage.gfid2path"):
			r.add(Blocks, "Volume %s: %v. Change %s with gluster if you can do without it", v.Name, err, key)
		case key != "nfs.disable" && hasPrefix(key, "nfs.", "diagnostics.", "cluster.granular-entry-heal",
			"storage.build-pgfid", "server.statedump-path", "ssl."), asksForNothing(key, options[key]):
			r.add(Differs, "Volume %s: the option %s is left behind, since gofs has no use for it", v.Name, key)
		default:
			r.add(Risk, "Volume %s would lose %s %s (%v). Reset it with gluster if you can do without it", v.Name, key,
				options[key], strings.SplitN(err.Error(), "\n", 2)[0])
		}
	}
	if note := volgen.NFSNote(volfiles.Definition(v)); note != "" {
		r.add(Risk, "Volume %s keeps nfs.disable off. %s. gofs does not know the file handles of its present NFS "+
			"clients; unmount them, and mount them again afterwards", v.Name, note)
	}
	if idle != nil {
		r.add(Differs, "Volume %s: these options are kept, but have no effect: %s", v.Name, list(idle))
	}
	if err := cmp.Or(volgen.CheckTogether(volfiles.Definition(v)), admitsServers(v, servers)); err != nil {
		r.add(Blocks, "Volume %s: %v. Change that with gluster", v.Name, err)
	}
}

// asksForNothing reports whether an option that gofs lacks only turns something off, or makes no difference to it.
func asksForNothing(key, value string) bool {
	return key == "features.selinux" && !parse.IsOn(value) || key == "storage.max-hardlinks" && value == "0" ||
		key == "client.bind-insecure"
}

// confinesNFS reports whether an option keeps NFS clients out in a way that gofs would not.
func confinesNFS(key, value string) bool {
	return key == "nfs.export-volumes" && !parse.IsOn(value) || key == "nfs.exports-auth-enable" && parse.IsOn(value)
}

// admitsServers checks auth.reject, from which GlusterFS exempts its servers and gofs does not.
func admitsServers(v *store.Volume, servers []string) error {
	rules, err := admission.Parse(volgen.Access(volfiles.Definition(v)))
	for _, ip := range servers {
		if err == nil {
			_, err = rules.Judge(admission.Client{Addr: &net.TCPAddr{IP: net.ParseIP(ip)}, Local: true},
				net.DefaultResolver.LookupNetIP)
		}
	}
	return err
}
