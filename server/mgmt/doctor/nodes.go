package doctor

import (
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// mostSkew is how far clocks may differ. The times of files come from them.
	mostSkew = 10 * time.Second
	// renewal is how long before its end a certificate is warned of.
	renewal = 14 * 24 * time.Hour
)

func startDaemon(host string) mgmt.Remedy { return remedy("On "+host, "systemctl restart gofsd") }

// wrongRelease is the remedy if two daemons refuse each other. Both are alive, so neither is to be given up.
var wrongRelease = remedy("On each server, compare the releases; then install the pool's one where it is missing",
	"gofs --version")

// reach returns the remedy for a node that does not answer.
func (e *exam) reach(host string) mgmt.Remedy {
	if slices.ContainsFunc(e.Nodes, func(n mgmt.NodeHealth) bool { return n.Host == host && n.Incompatible != "" }) {
		return wrongRelease
	}
	return startDaemon(host)
}

func (e *exam) quorum() {
	if e.Quorum {
		return
	}
	var unreachable []string
	for _, n := range e.Nodes {
		if n.Voter && !n.Answers {
			unreachable = append(unreachable, n.Host)
		}
	}
	remedies := []mgmt.Remedy{remedy("An election takes a few seconds; wait and check again", "gofs doctor")}
	if slices.ContainsFunc(e.Nodes, func(n mgmt.NodeHealth) bool { return n.Voter && n.Incompatible != "" }) {
		remedies = []mgmt.Remedy{wrongRelease}
	} else if unreachable != nil {
		remedies = []mgmt.Remedy{startDaemon(some(unreachable)),
			remedy("Only if they are switched off or lost, never during a network partition "+
				"(configuration changes that only they have will be lost)", "gofs cluster recover")}
	}
	also := ""
	if len(e.Addresses) > 0 {
		also = " No node has the floating addresses, so their clients wait."
	}
	if slices.ContainsFunc(e.Volumes, func(v mgmt.VolumeHealth) bool {
		return slices.ContainsFunc(v.Sets, func(set mgmt.SetHealth) bool { return set.Witnessed })
	}) {
		also += " A set of two copies stops if it loses a brick, since the pool cannot let the other go on alone."
	}
	e.find(mgmt.Critical, "pool-quorum", about{},
		"The pool has no majority: its configuration cannot be changed. Bricks and mounts keep running."+also,
		remedies...)
}

func (e *exam) nodes() {
	bricks := map[string]int{}
	uncounted := map[string][]string{} // by node: volumes of which it does not know what is to be healed
	for v, b := range e.Bricks {
		bricks[b.NodeID]++
		if v.SelfHeal && b.State == mgmt.BrickOnline && b.Heal == nil {
			uncounted[b.NodeID] = append(uncounted[b.NodeID], v.Name)
		}
	}
	for i := range e.Nodes {
		n := &e.Nodes[i]
		e.maintenance(n)
		if !n.Answers {
			e.unreachable(n, bricks[n.UUID])
			continue
		}
		e.healer(n, slices.Compact(uncounted[n.UUID]))
		if n.Withheld != "" {
			e.find(mgmt.Warning, "node-unconfirmed", about{node: n.Host},
				"Root on "+n.Host+" has not confirmed this pool, so that server "+n.Withheld+".",
				remedy("On "+n.Host+", if gofs pool list shows only your servers", "gofs peer confirm"))
		}
		if len(n.Importable) > 0 {
			e.find(mgmt.Warning, "pool-importable", about{node: n.Host},
				fmt.Sprintf("Node %s has data disks of a pool that has not been imported: %s.", n.Host,
					some(n.Importable)),
				remedy("When all servers with such disks have joined, see what they hold", "gofs pool import"))
		}
		if n.GatewayDown {
			e.find(mgmt.Warning, "gateway-down", about{node: n.Host},
				"The gateway on "+n.Host+" is not running, so GlusterFS clients cannot use that server.",
				remedy("On "+n.Host+", see why", "tail /var/log/gofs/gofs.gateway.log"))
		}
		if n.NFSDown {
			e.find(mgmt.Warning, "nfs-down", about{node: n.Host},
				"The NFS server on "+n.Host+" does not answer, so the clients of that server wait.",
				remedy("On "+n.Host+", see why", "tail /var/log/gofs/gofs.nfs.log"))
		} else if n.NFSCutOff != "" {
			e.find(mgmt.Warning, "nfs-cut-off", about{node: n.Host},
				"The NFS server on "+n.Host+" cannot reach the bricks of volume "+n.NFSCutOff+", although they are "+
					"online, so its clients wait. A firewall may be closing the ports from 49152.",
				remedy("On "+n.Host+", see which bricks", "tail /var/log/gofs/gofs.nfs.log"))
		}
		e.s3Server(n)
		e.certificate(n)
		e.configuration(n)
		if n.Skew.Abs() > mostSkew {
			e.find(mgmt.Warning, "clock", about{node: n.Host},
				fmt.Sprintf("The clock of %s differs from this node's by %v.", n.Host, n.Skew.Abs().Round(time.Second)),
				remedy("On both nodes", "timedatectl set-ntp true"))
		}
	}
}

// configuration checks that a node can store configuration changes, and that it has them all.
func (e *exam) configuration(n *mgmt.NodeHealth) {
	const minBytes, minInodes = 32 << 20, 100
	const slowCommit = 150 * time.Millisecond // a hard disk needs about 30
	at := about{node: n.Host}
	if r := n.StateDisk.Room; r.Total > 0 && r.Free < minBytes || r.Inodes > 0 && r.FreeInodes < minInodes {
		e.find(mgmt.Critical, "state-disk-full", at,
			"The disk that holds the configuration on "+n.Host+" is full or nearly full. "+
				"Without space, the daemon cannot store changes, and can restart only a few times.",
			remedy("On "+n.Host+", find the disk to clean up", "df -h --output %s", n.StateDisk.Dir))
	}
	if took := n.StateDisk.CommitTime; took > slowCommit {
		e.find(mgmt.Notice, "state-disk-slow", at, fmt.Sprintf("The disk that holds the configuration on %s is slow: "+
			"it needs %v or more for a change. Commands and failover take longer.", n.Host,
			took.Round(10*time.Millisecond)),
			remedy("On "+n.Host+", move this directory to a faster disk, with gofsd stopped", "df %s", n.StateDisk.Dir))
	}
	if n.Behind {
		e.find(mgmt.Warning, "node-behind", at,
			"Node "+n.Host+" lacks recent configuration changes, so it may still accept revoked clients and logins.",
			remedy("On "+n.Host+", look for disk or network errors", "tail /var/log/gofs/gofsd.log"))
	}
}

func (e *exam) unreachable(n *mgmt.NodeHealth, bricks int) {
	if n.Incompatible != "" {
		e.find(mgmt.Warning, "node-away", about{node: n.Host},
			"Node "+n.Host+" is running, but "+n.Incompatible+".", wrongRelease)
		return
	}
	if n.Silent { // too early to advise giving it up
		e.find(mgmt.Warning, "node-away", about{node: n.Host},
			"Node "+n.Host+" is not responding: it is silent, and may be frozen, cut off or overloaded.",
			remedy("In a few seconds, check again", "gofs doctor"), startDaemon(n.Host))
		return
	}
	problem := "Node " + n.Host + " is not responding"
	if since, err := time.Parse(time.RFC3339, n.Since); err == nil && !n.Connected {
		problem = "Node " + n.Host + " has been offline since " + since.Format(time.DateTime+" MST")
	}
	remedies := []mgmt.Remedy{startDaemon(n.Host)}
	const listed = 10
	gone := "If it is permanently lost"
	if bricks > 0 {
		problem += "; it has " + mgmt.FormatCount(bricks, "brick", "bricks")
		for v, b := range e.Bricks {
			if b.NodeID != n.UUID || len(remedies) > listed {
				continue
			}
			if r := e.giveUp(v, b, gone); r != nil && !slices.Contains(remedies, r[0]) {
				remedies = append(remedies, r...)
			}
		}
		gone += ", once it has no bricks left"
	}
	remedies = append(remedies, remedy(gone, "gofs peer detach %s force", n.Host))
	e.find(mgmt.Warning, "node-away", about{node: n.Host}, problem+".", remedies...)
}

// healer explains why a node does not know what is to be healed in volumes.
func (e *exam) healer(n *mgmt.NodeHealth, volumes []string) {
	switch at := (about{node: n.Host}); {
	case len(volumes) == 0:
	case !n.Healer:
		e.find(mgmt.Warning, "healer-down", at, "The heal daemon on "+n.Host+" is not running.", startDaemon(n.Host))
	default:
		e.find(mgmt.Notice, "heal-unknown", at,
			fmt.Sprintf("%s timed out counting the pending heals of %s.", n.Host, some(volumes)),
			remedy("Wait for the count", "gofs volume heal %s info summary", volumes[0]))
	}
}

func (e *exam) certificate(n *mgmt.NodeHealth) {
	c := n.Certificate
	if c == nil || c.Ends.Sub(e.Time) > renewal {
		return
	}
	severity, ends := mgmt.Warning, "expires"
	if c.Ends.Before(e.Time) {
		severity, ends = mgmt.Critical, "expired"
	}
	e.find(severity, "certificate", about{node: n.Host},
		fmt.Sprintf("The web certificate of %s %s on %s.", n.Host, ends, c.Ends.Format(time.DateOnly)),
		remedy("On "+n.Host+"; no restart is needed", "cp NEW-CERTIFICATE %s", c.File))
}

// disks names each filesystem that is nearly full once, however many bricks it has.
func (e *exam) disks() {
	seen := map[disk]bool{}
	for v, b := range e.Bricks {
		r, what := b.Room, "space"
		percent, severity := fullness(r.Total-r.Free, r.Total)
		if p, s := fullness(r.Inodes-r.FreeInodes, r.Inodes); p > percent {
			percent, severity, what = p, s, "inodes"
		}
		if severity == "" || seen[diskOf(b)] {
			continue
		}
		seen[diskOf(b)] = true
		remedies := []mgmt.Remedy{
			remedy("Add bricks", "gofs volume add-brick %s NEW-BRICK...", v.Name).
				With(mgmt.ActionGrowVolume, v.Name, ""),
			remedy("Then rebalance", "gofs volume rebalance %s start", v.Name)}
		enlarge := remedy("On "+b.Host+", find the disk to enlarge or clean up", "df -h %s", b.Path)
		if v.Size > 0 {
			remedies = []mgmt.Remedy{enlarge}
		} else if b.Arbiter { // a further set would need data bricks too
			remedies = []mgmt.Remedy{enlarge, replaceBrick("Or move the arbiter to a larger disk", v.Name, b.Name())}
		}
		e.find(severity, "disk-full", aboutBrick(v, b),
			fmt.Sprintf("The disk of %s has used %d%% of its %s.", b.Name(), percent, what), remedies...)
	}
}

// unfit reports the bricks whose filesystems lack something.
func (e *exam) unfit() {
	for v, b := range e.Bricks {
		if b.Unfit != "" {
			e.find(mgmt.Critical, "brick-unfit", aboutBrick(v, b),
				fmt.Sprintf("Some changes fail on brick %s: %s.", b.Name(), b.Unfit),
				remedy("On "+b.Host+", find the filesystem", "findmnt --target %s", b.Path),
				remedy("Afterwards, have the bricks check again", "gofs pool restart"))
		}
	}
}

// exposed reports, once per node, the bricks on which a client could plant a setuid file for a local user.
func (e *exam) exposed() {
	paths, remedies := map[string][]string{}, map[string][]mgmt.Remedy{}
	for _, b := range e.Bricks {
		if !b.Exposed {
			continue
		}
		paths[b.NodeID] = append(paths[b.NodeID], b.Path)
		if r := protect(b); !slices.Contains(remedies[b.NodeID], r) {
			remedies[b.NodeID] = append(remedies[b.NodeID], r)
		}
	}
	for _, n := range e.Nodes {
		if list := paths[n.UUID]; list != nil {
			e.find(mgmt.Warning, "brick-exposed", about{node: n.Host},
				fmt.Sprintf("Local users of %s can become root through setuid files that clients create in %s.",
					n.Host, some(list)), remedies[n.UUID]...)
		}
	}
}

// protect returns the command that keeps local users from running a brick's setuid files.
func protect(b *mgmt.BrickHealth) mgmt.Remedy {
	on, parent, mountPoint := "On "+b.Host, path.Dir(b.Path), b.Filesystem.MountPoint
	switch {
	case mountPoint != "/" && mountPoint != "":
		return remedy(on+", and also in /etc/fstab", "mount -o remount,nosuid,nodev %s", mountPoint)
	case parent != "/":
		return remedy(on+", if that directory holds only bricks", "chown root %s && chmod 700 %s", parent, parent)
	}
	return remedy(on+", and also in /etc/fstab; then restart the brick", "mount -o bind,nosuid,nodev %s %s", b.Path,
		b.Path)
}

func (e *exam) devices() {
	answers := map[string]bool{}
	for _, n := range e.Nodes {
		answers[n.UUID] = n.Answers
	}
	for _, d := range e.Devices {
		name := d.Host + ":" + d.Path
		at := about{node: d.Host, subject: name}
		if d.Problem != "" && answers[d.NodeID] {
			e.find(mgmt.Warning, "device-unusable", at, fmt.Sprintf("Device %s cannot be used: %s.", name, d.Problem),
				remedy("On "+d.Host+", if its disk is not mounted", "mount -a"),
				drainDevice("If its disk is lost"+losesData, &d),
				remedy("Then", "gofs device remove %s force", name).With(mgmt.ActionRemoveDevice, "", d.ID))
		}
		if len(d.Strays) > 0 {
			e.find(mgmt.Notice, "device-strays", at,
				fmt.Sprintf("Device %s holds bricks that are unknown to the pool: %s.", name, some(d.Strays)),
				remedy("If the disk comes from another server, see whether the pool needs them", "gofs pool import"),
				remedy("On "+d.Host+", inspect each one before you remove it", "ls -lR %s", d.Strays[0]))
		}
	}
}
