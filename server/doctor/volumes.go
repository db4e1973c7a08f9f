package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// volume examines a started volume.
func (e *exam) volume(v *mgmt.VolumeHealth) {
	for i := range v.Sets {
		set := &v.Sets[i]
		e.setQuorum(v, set)
		e.redundancy(v, set)
		e.sameNode(v, set)
		for k := range set.Bricks {
			e.brick(v, &set.Bricks[k])
		}
	}
	e.healing(v)
	e.quotas(v)
	e.conflicts(v)
	e.rot(v)
	at := about{volume: v.Name}
	if percent, severity := fullness(v.Used, v.Size); severity != "" {
		e.find(severity, "volume-full", at, fmt.Sprintf("Volume %s has used %d%% of its size.", v.Name, percent),
			remedy("Expand the volume", "gofs volume expand %s size %s", v.Name, fmt.Sprintf("%dM", v.Size>>19)))
	}
	if v.Replica == 2 && quorumOf(v, 2).Divides() {
		e.find(mgmt.Notice, "two-copies", at,
			fmt.Sprintf("Volume %s has two copies and no arbiter: a network partition can cause split-brain.", v.Name),
			remedy("Add an arbiter to each replica set",
				"gofs volume add-brick %s replica 3 arbiter 1 NEW-BRICK...", v.Name))
	}
}

func (e *exam) setQuorum(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	if set.Quorum {
		return
	}
	var missing []string
	var remedies []mgmt.Remedy
	outcome := "are unavailable"
	for _, b := range set.Bricks {
		r := remedy("Start the bricks", "gofs volume start %s force", v.Name)
		switch b.State {
		case mgmt.BrickOnline, mgmt.BrickJoining:
			continue
		case mgmt.BrickUnknown:
			r, outcome = startDaemon(b.Host), "are probably unavailable" // bricks outlive their daemon
		}
		if b.Misaddressed {
			r = renameHost(b.Host)
		}
		missing = append(missing, b.Name())
		if !slices.Contains(remedies, r) {
			remedies = append(remedies, r)
		}
	}
	if remedies == nil {
		return // only an arbiter is known so far
	}
	e.find(mgmt.Critical, "set-quorum", about{volume: v.Name},
		fmt.Sprintf("Files of volume %s %s: set %d has no quorum without %s.", v.Name, outcome, set.Number,
			some(missing)), remedies...)
}

// redundancy reports a dispersed set with as many bricks offline as it can lose. Unlike a replica set, it then cannot
// serve a file that one of the remaining bricks has not caught up with.
func (e *exam) redundancy(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	if v.Redundancy > 0 && set.Missing == v.Redundancy {
		e.find(mgmt.Warning, "no-redundancy", about{volume: v.Name},
			fmt.Sprintf("Set %d of volume %s has no redundancy left: files that still need healing on an "+
				"online brick are unavailable until an offline brick returns.", set.Number, v.Name),
			remedy("Bring the offline bricks back before you stop another; to list them",
				"gofs volume status %s", v.Name))
	}
}

func (e *exam) sameNode(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	onNode := map[string]int{}
	for _, b := range set.Bricks {
		if onNode[b.NodeID]++; onNode[b.NodeID] > max(v.Redundancy, 1) {
			e.find(mgmt.Notice, "same-node", about{v.Name, b.Host},
				fmt.Sprintf("Set %d of volume %s has several copies on %s, which is a single point of failure.",
					set.Number, v.Name,
					b.Host),
				replaceBrick("Move one to another node", v.Name, b.Name()))
			return
		}
	}
}

func renameHost(host string) mgmt.Remedy {
	return remedy("If the server has a new address", "gofs peer rename %s NEW-ADDRESS", host)
}

// losesData belongs with any advice to give up a brick that cannot be asked what it has.
const losesData = " (data that no other brick has will be lost)"

func replaceBrick(when, volume, brick string) mgmt.Remedy {
	return remedy(when, "gofs volume replace-brick %s %s NEW-BRICK commit force", volume, brick)
}

func (e *exam) brick(v *mgmt.VolumeHealth, b *mgmt.BrickHealth) {
	var remedies []mgmt.Remedy
	switch b.State {
	case mgmt.BrickReset:
		remedies = append(remedies, remedy("When its disk is ready",
			"gofs volume reset-brick %s %s %s commit force", v.Name, b.Name(), b.Name()))
	case mgmt.BrickOffline:
		if b.Misaddressed {
			remedies = append(remedies, renameHost(b.Host))
			break
		}
		remedies = append(remedies, remedy("Once its disk is working", "gofs volume start %s force", v.Name))
		if v.Replica > 1 {
			remedies = append(remedies, replaceBrick("If its disk is lost"+losesData, v.Name, b.Name()))
		}
	default:
		return
	}
	reason := strings.TrimSuffix(cmp.Or(b.Reason, "it is not running"), ".")
	e.find(mgmt.Warning, "brick-down", about{v.Name, b.Host},
		fmt.Sprintf("Brick %s of volume %s is offline: %s.", b.Name(), v.Name, reason), remedies...)
}

func (e *exam) healing(v *mgmt.VolumeHealth) {
	at := about{volume: v.Name}
	if v.Split > 0 {
		e.find(mgmt.Critical, "split-brain", at,
			fmt.Sprintf("Volume %s has %s in split-brain: applications get I/O errors on access.", v.Name,
				count(v.Split, "entry", "entries")),
			remedy("List them", "gofs volume heal %s info split-brain", v.Name),
			remedy("Choose a version, and keep the other beside it",
				"gofs volume heal %s split-brain keep-both BRICK FILE", v.Name))
	}
	if v.Pending == 0 {
		return
	}
	problem := fmt.Sprintf("Volume %s has %s to heal", v.Name, count(v.Pending, "entry", "entries"))
	if v.SelfHeal {
		e.find(mgmt.Notice, "heal-pending", at, problem+".",
			remedy("Healing is automatic while the bricks are online; to watch its progress",
				"gofs volume heal %s watch", v.Name))
	} else {
		e.find(mgmt.Warning, "heal-off", at, problem+", and self-heal is disabled.",
			remedy("Enable it", "gofs volume heal %s enable", v.Name))
	}
}

// otherJob examines a job that moves no files. called is how a sentence about it begins.
func (e *exam) otherJob(j *mgmt.Job, called string) {
	at, status := about{volume: j.Volume}, remedy("See the details", "gofs job list %s", j.Volume)
	switch {
	case j.Kind == mgmt.JobGeo: // see sessions
	case j.State == mgmt.RebalanceFailed:
		e.find(mgmt.Warning, "job-failed", at, called+" did not complete: "+j.Total.Error+".", status)
	case j.State == mgmt.RebalanceWaits && j.Waiting != "":
		e.find(mgmt.Notice, "job-waits", at, called+" is waiting: "+j.Waiting+".", status)
	case j.State == mgmt.RebalancePaused:
		e.find(mgmt.Notice, "job-waits", at, called+" is paused.",
			remedy("Resume it", "gofs job resume %s %s", j.Volume, j.Title()))
	}
}

func (e *exam) jobs() {
	for _, j := range e.Jobs {
		at, job := about{volume: j.Volume}, fmt.Sprintf("The %s of volume %s", j.Title(), j.Volume)
		if !j.Moves() {
			e.otherJob(&j, job)
			continue
		}
		command, words := "gofs volume rebalance %s", []string{j.Volume}
		if j.Kind == string(mgmt.Drain) {
			command = "gofs volume remove-brick %s" + strings.Repeat(" %s", len(j.Bricks))
			words = append(words, j.Bricks...)
		}
		status := remedy("See the details", command+" status", words...)
		if j.Kind == string(mgmt.FixLayout) {
			command += " fix-layout"
		}
		switch {
		case j.State == mgmt.RebalanceFailed, j.State == mgmt.RebalanceCompleted && j.Total.Failed > 0:
			e.find(mgmt.Warning, "job-failed", at, job+" did not complete.", status,
				remedy("Restart it", command+" start", words...))
		case j.State == mgmt.RebalanceWaits:
			e.find(mgmt.Notice, "job-waits", at, job+" is waiting: "+j.Waiting+".", status)
		case j.State == mgmt.RebalancePaused:
			e.find(mgmt.Notice, "job-waits", at, job+" is paused.",
				remedy("Resume it", "gofs volume rebalance %s resume", j.Volume))
		case j.State == mgmt.RebalanceCompleted && j.Kind == string(mgmt.Drain):
			commit := remedy("Remove the bricks", command+" commit", words...)
			if away := e.hostsAway(j.Volume, j.Bricks); away != nil {
				commit.When = "Then remove the bricks"
				e.find(mgmt.Notice, "job-waits", at,
					job+" is complete, but files may be left on "+some(away)+", which cannot be reached.",
					startDaemon(some(away)), commit,
					remedy("Only if permanently lost (files that no other brick has will be lost)",
						command+" force", words...))
			} else {
				e.find(mgmt.Notice, "job-waits", at, job+" is complete.", commit)
			}
		}
	}
}

// hostsAway lists the nodes that have some of these bricks of a volume, and do not answer. Advice to commit a drain
// would lead to a refusal while one is away. A brick's state does not tell that: in a stopped volume all are stopped.
func (e *exam) hostsAway(volume string, bricks []string) (hosts []string) {
	for _, n := range e.Nodes {
		if n.Answers {
			continue
		}
		for v, b := range e.bricks {
			if v.Name == volume && b.NodeID == n.UUID && slices.Contains(bricks, b.Name()) {
				hosts = append(hosts, n.Host)
				break
			}
		}
	}
	return hosts
}
