package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
)

// volume examines a started volume.
func (e *exam) volume(v *mgmt.VolumeHealth) {
	e.lostShards(v)
	for i := range v.Sets {
		set := &v.Sets[i]
		e.setQuorum(v, set)
		e.unfilled(v, set)
		e.onlyCopy(v, set)
		e.unusedConsent(v, set)
		e.redundancy(v, set)
		e.sameNode(v, set)
		for k := range set.Bricks {
			e.brick(v, &set.Bricks[k])
			e.hungDisk(v, &set.Bricks[k])
		}
	}
	e.healing(v)
	e.quotas(v)
	e.trash(v)
	e.worm(v)
	e.conflicts(v)
	e.rot(v)
	at := about{volume: v.Name}
	if percent, severity := fullness(v.Used, v.Size); severity != "" {
		e.find(severity, "volume-full", at, fmt.Sprintf("Volume %s has used %d%% of its size.", v.Name, percent),
			remedy("Expand the volume, by less or after adding a device if the pool lacks the space",
				"gofs volume expand %s size %s", v.Name, fmt.Sprintf("%dM", v.Size>>19)).
				With(mgmt.ActionGrowVolume, v.Name, ""))
	}
	e.twoCopies(v)
}

func (e *exam) setQuorum(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	if set.Quorum {
		return
	}
	var missing []string
	var remedies []mgmt.Remedy
	for _, b := range set.Bricks {
		r := startBricks("Once the disks are working and mounted", v.Name)
		switch b.State {
		case mgmt.BrickOnline, mgmt.BrickJoining:
			continue
		case mgmt.BrickUnknown:
			r = e.reach(b.Host)
		}
		if b.Misaddressed {
			r = renameHost(b.Host)
		} else if e.isHandingOver(&b) {
			r = remedy("Wait for the last step of its move; to see the progress", "gofs pool plan")
		}
		missing = append(missing, b.Name())
		if !slices.Contains(remedies, r) {
			remedies = append(remedies, r)
		}
	}
	if remedies == nil {
		return // only an arbiter is known so far
	}
	problem := "Files of volume %s are unavailable: set %d has no quorum without %s."
	if set.QuorumUnknown {
		problem = "Files of volume %s may be unavailable: set %d has no quorum without %s. " +
			"A brick goes on serving its mounts if only its server's daemon is down."
	}
	why, lastResort := whyNotAlone(v, set)
	severity := mgmt.Critical
	if set.QuorumUnknown && slices.ContainsFunc(e.Nodes, func(n mgmt.NodeHealth) bool {
		isOn := func(b mgmt.BrickHealth) bool { return b.NodeID == n.UUID }
		return n.Silent && slices.ContainsFunc(set.Bricks, isOn)
	}) {
		severity = mgmt.Warning // until gossip agrees, it may be a moment of overload
	}
	e.find(severity, "set-quorum", aboutSet(v, set), fmt.Sprintf(problem, v.Name, set.Number, some(missing))+why,
		append(remedies, lastResort...)...)
}

// redundancy reports a dispersed set with as many bricks offline as it can lose. Unlike a replica set, it then cannot
// serve a file that one of the remaining bricks has not caught up with.
func (e *exam) redundancy(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	switch {
	case v.Redundancy == 0:
	case set.Missing < v.Redundancy && set.Missing+set.Filling() >= v.Redundancy:
		e.find(mgmt.Warning, "no-redundancy", aboutSet(v, set),
			fmt.Sprintf("Set %d of volume %s has no redundancy until its new brick is rebuilt.", set.Number, v.Name),
			remedy("Stop none of its bricks before that; to see the progress", "gofs volume heal %s watch", v.Name))
	case set.Missing == v.Redundancy:
		e.find(mgmt.Warning, "no-redundancy", aboutSet(v, set),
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
			e.find(mgmt.Notice, "same-node", aboutBrick(v, &b),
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

func startBricks(when, volume string) mgmt.Remedy {
	return remedy(when, "gofs volume start %s force", volume).With(mgmt.ActionStartBricks, volume, "")
}

func replaceBrick(when, volume, brick string) mgmt.Remedy {
	return remedy(when, "gofs volume replace-brick %s %s NEW-BRICK commit force", volume, brick).
		With(mgmt.ActionReplaceBrick, volume, brick)
}

func drainDevice(when string, d *mgmt.Device) mgmt.Remedy {
	return remedy(when, "gofs device drain %s", d.Host+":"+d.Path).With(mgmt.ActionDrainDevice, "", d.ID)
}

// isHandingOver reports whether a brick has stopped to send its last changes to its copy. Starting it would make its
// move begin anew.
func (e *exam) isHandingOver(b *mgmt.BrickHealth) bool {
	return b.State == mgmt.BrickOffline && b.Held && slices.ContainsFunc(e.Plan, func(m mgmt.PlanItem) bool {
		return m.Live && m.State == mgmt.ItemRunning && m.Brick == b.Name()
	})
}

// brick reports a brick that is offline although its node responds.
func (e *exam) brick(v *mgmt.VolumeHealth, b *mgmt.BrickHealth) {
	if b.State != mgmt.BrickReset && b.State != mgmt.BrickOffline || e.isHandingOver(b) {
		return
	}
	reason := strings.TrimSuffix(cmp.Or(b.Reason, "it is not running"), ".")
	if when, waits := strings.CutPrefix(reason, mgmt.Unstarted); waits {
		e.find(mgmt.Warning, "brick-down", aboutBrick(v, b),
			fmt.Sprintf("The new brick %s of volume %s will start %s.", b.Name(), v.Name, when),
			remedy("To find those clients", "gofs volume status %s clients", v.Name))
		return
	} else if b.State == mgmt.BrickOffline && b.Directory == mgmt.DirectoryEmpty {
		reason = "its directory is empty or missing, so its disk is new or not mounted"
	}
	e.find(mgmt.Warning, "brick-down", aboutBrick(v, b),
		fmt.Sprintf("Brick %s of volume %s is offline: %s.", b.Name(), v.Name, reason), e.revive(v, b)...)
}

// hungDisk reports a brick that says that its disk hangs, until it takes itself offline for that.
func (e *exam) hungDisk(v *mgmt.VolumeHealth, b *mgmt.BrickHealth) {
	if b.State != mgmt.BrickOnline || b.Hang == nil || b.Hang.Over {
		return
	}
	e.find(mgmt.Warning, "disk-hung", aboutBrick(v, b),
		fmt.Sprintf("The disk of brick %s of volume %s hangs. It has written nothing for %v, so clients eject the "+
			"brick if its set can do without it.", b.Name(), v.Name, b.Hang.Lasted),
		remedy("On "+b.Host+", look for errors of the disk; the brick comes back by itself when that writes again",
			"dmesg --level=err,warn"))
}

// revive returns the commands that bring an offline brick back. They depend on what is at its path.
func (e *exam) revive(v *mgmt.VolumeHealth, b *mgmt.BrickHealth) []mgmt.Remedy {
	const reset = "gofs volume reset-brick %s %s "
	begin := func(when string) mgmt.Remedy { return remedy(when+losesData, reset+"start", v.Name, b.Name()) }
	commit := func(when string) mgmt.Remedy {
		return remedy(when, reset+"%s commit force", v.Name, b.Name(), b.Name())
	}
	start := startBricks("Once its disk is working", v.Name)
	mount := remedy("On "+b.Host+", if its disk is not mounted; the brick then starts by itself", "mount -a")
	ownDisk := b.Filesystem.MountPoint != "/" && b.Filesystem.MountPoint != ""
	switch {
	case b.State == mgmt.BrickReset && b.Directory == mgmt.DirectoryOutdated:
		return []mgmt.Remedy{discardOldCopy(v, b), commit("Then")}
	case b.State == mgmt.BrickReset:
		return []mgmt.Remedy{commit("When its disk is ready").With(mgmt.ActionResetBrick, v.Name, b.Name())}
	case b.Misaddressed:
		return []mgmt.Remedy{renameHost(b.Host)}
	case b.Directory == mgmt.DirectoryFailed && ownDisk:
		return append([]mgmt.Remedy{remedy("On "+b.Host+", unmount its disk. Repair or swap it, mount it again, "+
			"and run gofs doctor", "umount %s", b.Filesystem.MountPoint)}, e.giveUp(v, b, "If its disk is lost")...)
	case b.Directory == mgmt.DirectoryEmpty && (v.Replica == 1 || v.Size > 0 && !b.Named):
		return append([]mgmt.Remedy{mount}, e.giveUp(v, b, "If its disk is lost")...)
	case b.Directory == mgmt.DirectoryEmpty && ownDisk:
		return []mgmt.Remedy{begin("If "+b.Filesystem.MountPoint+" is its new disk, rebuild it").
			With(mgmt.ActionResetBrick, v.Name, b.Name()), commit("Then")}
	case b.Directory == mgmt.DirectoryEmpty:
		return append([]mgmt.Remedy{mount, begin("Only to rebuild it on the root filesystem"), commit("Then")},
			e.giveUp(v, b, "If its disk is lost")...)
	case b.Directory == mgmt.DirectoryOutdated && v.Replica > 1:
		return []mgmt.Remedy{discardOldCopy(v, b), commit("Then")}
	}
	return append([]mgmt.Remedy{start}, e.giveUp(v, b, "If its disk is lost")...)
}

// discardOldCopy returns the command that empties an outdated brick for a rebuild. It is one line, so that nothing is
// touched if reset-brick refuses because the other bricks lack a good copy.
func discardOldCopy(v *mgmt.VolumeHealth, b *mgmt.BrickHealth) mgmt.Remedy {
	const begin = "gofs volume reset-brick %s %s start && "
	if b.Filesystem.MountPoint == b.Path {
		return remedy("On "+b.Host+", delete the old copy to rebuild it"+losesData,
			begin+"find %s -xdev -mindepth 1 -delete", v.Name, b.Name(), b.Path)
	}
	return remedy("On "+b.Host+", set the old copy aside to rebuild it"+losesData,
		begin+`mv -T %s %s."$(date +%%s)"`, v.Name, b.Name(), b.Path, b.Path)
}

// giveUp returns the command that rebuilds a brick elsewhere. If there is no other copy, it returns the one that lets
// the other bricks go on without it, if any.
func (e *exam) giveUp(v *mgmt.VolumeHealth, b *mgmt.BrickHealth, when string) []mgmt.Remedy {
	mayBeLost := b.Directory == mgmt.DirectoryEmpty || b.Directory == mgmt.DirectoryFailed
	if v.Replica == 1 && len(v.Sets) > 1 && (v.Size == 0 || v.Named) && mayBeLost {
		return []mgmt.Remedy{remedy(when+", give up all files on it, and restore them from a backup",
			"gofs volume remove-brick %s %s force", v.Name, b.Name())}
	} else if v.Replica == 1 {
		return nil
	}
	for _, d := range e.Devices {
		if b.Device != "" && d.ID == b.Device {
			return []mgmt.Remedy{drainDevice(when+losesData, &d)}
		}
	}
	return []mgmt.Remedy{replaceBrick(when+losesData, v.Name, b.Name())}
}

// blockedByOffline reports whether a set has entries to heal while one of its bricks is offline.
func blockedByOffline(set mgmt.SetHealth) bool {
	return set.Missing > 0 &&
		slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.Heal != nil && b.Heal.Total > 0 })
}

// examples names some entries that are in split-brain, or else some that are stuck, as the end of a sentence.
func examples(v *mgmt.VolumeHealth, split bool) string {
	var list, seen []string
	for _, set := range v.Sets {
		for _, b := range set.Bricks {
			for _, p := range cmp.Or(b.Heal, &mgmt.HealInfo{}).Problems {
				if p.Split != split || slices.Contains(seen, p.GFID) {
					continue
				}
				text := quoted(p)
				if !split {
					text += " (" + p.Why + ")"
				}
				list, seen = append(list, text), append(seen, p.GFID)
			}
		}
	}
	if list == nil {
		return ""
	}
	return ", including " + strings.Join(list[:min(len(list), mgmt.MaxProblems)], ", ")
}

// splitBrain reports files whose copies contradict each other. Which version to give up is not doctor's choice, so the
// commands have placeholders.
func (e *exam) splitBrain(v *mgmt.VolumeHealth) {
	remedies := []mgmt.Remedy{remedy("List them", "gofs volume heal %s info split-brain", v.Name)}
	if slices.ContainsFunc(v.Sets, hasLostFiles) {
		remedies = append(remedies, settleLost(v)...)
	} else if v.Redundancy > 0 {
		remedies = append(remedies, remedy("On a mount, restore each from a backup", "cp BACKUP FILE"),
			remedy("Or make it readable again, although some of its bytes may be wrong",
				"gofs volume heal %s split-brain latest-mtime FILE", v.Name))
	} else {
		remedies = append(remedies, chooseVersion(v)...)
	}
	e.find(mgmt.Critical, "split-brain", about{volume: v.Name},
		fmt.Sprintf("Volume %s has %s in split-brain%s: applications get I/O errors on access.", v.Name,
			mgmt.FormatCount(v.Split, "entry", "entries"), examples(v, true)), remedies...)
}

// chooseVersion returns the commands that resolve a replicated volume's examples of split-brain. keep-both applies
// neither to directories, nor to shards and their files.
func chooseVersion(v *mgmt.VolumeHealth) (remedies []mgmt.Remedy) {
	const command = "gofs volume heal %s split-brain "
	var dirs, files, sharded []string
	for _, set := range v.Sets {
		for _, b := range set.Bricks {
			for _, p := range cmp.Or(b.Heal, &mgmt.HealInfo{}).Problems {
				switch {
				case !p.Split:
				case p.Directory != "":
					dirs = append(dirs, fmt.Sprintf("%.200q", p.Directory))
				case p.ShardOf != "":
					sharded = append(sharded, p.ShardOf)
				default:
					files = append(files, p.Path)
				}
			}
		}
	}
	if slices.Sort(dirs); dirs != nil {
		remedies = append(remedies, remedy("Choose a brick for each directory ("+some(slices.Compact(dirs))+
			"). Where a name is in conflict, this deletes the other brick's file or tree, so first copy that from "+
			"its disk", command+"source-brick BRICK DIRECTORY", v.Name))
	}
	if sharded != nil {
		remedies = append(remedies, remedy("Choose a version of a file and of each of its listed shards, all from "+
			"the same side; the other is discarded", command+"source-brick BRICK FILE", v.Name))
	}
	when := "Choose a version, and keep the other beside it"
	if remedies != nil || v.Split > mgmt.MaxProblems { // the examples may not show every kind
		when = "If neither a file's directory nor any of its shards is listed, choose a version and keep the other"
	}
	if remedies == nil || slices.ContainsFunc(files, func(f string) bool { return !slices.Contains(sharded, f) }) {
		remedies = append(remedies, remedy(when, command+"keep-both BRICK FILE", v.Name))
	}
	return remedies
}

func (e *exam) healing(v *mgmt.VolumeHealth) {
	at := about{volume: v.Name}
	if v.Split > 0 {
		e.splitBrain(v)
	}
	if v.Stuck > 0 {
		e.find(mgmt.Warning, "heal-stuck", at, fmt.Sprintf("Volume %s has %s that cannot be healed%s.", v.Name,
			mgmt.FormatCount(v.Stuck, "entry", "entries"), examples(v, false)),
			remedy("Remove the cause, or restore the files from a backup. For a file that is deleted but still open, "+
				"restart its program instead. Then try again",
				"gofs volume heal %s", v.Name).With(mgmt.ActionHeal, v.Name, ""),
			remedy("To list all entries", "gofs volume heal %s info", v.Name))
	}
	if v.Pending <= v.Stuck {
		return
	}
	problem := fmt.Sprintf("Volume %s has %s to heal", v.Name, mgmt.FormatCount(v.Pending-v.Stuck, "entry", "entries"))
	switch {
	case !v.SelfHeal:
		e.find(mgmt.Warning, "heal-off", at, problem+", and self-heal is disabled.",
			remedy("Enable it", "gofs volume heal %s enable", v.Name).
				With(mgmt.ActionEnableHealing, v.Name, v.HealOption))
	case slices.ContainsFunc(v.Sets, blockedByOffline):
		e.find(mgmt.Notice, "heal-pending", at, problem+", which has to wait for its offline bricks.",
			remedy("Bring them back as described above; to list the entries", "gofs volume heal %s info", v.Name))
	default:
		e.find(mgmt.Notice, "heal-pending", at, problem+".",
			remedy("Healing is automatic; to watch its progress", "gofs volume heal %s watch", v.Name))
	}
}

// otherJob examines a job that moves no files. called is how a sentence about it begins.
func (e *exam) otherJob(j *mgmt.Job, called string) {
	at := about{volume: j.Volume, subject: j.Title()}
	status := remedy("See the details", "gofs job list %s", j.Volume)
	switch kind := jobkind.Of(j.Kind); {
	case kind.OwnFindings, kind.Awaited && j.State == mgmt.JobFailed:
	case j.State == mgmt.JobFailed:
		e.find(mgmt.Warning, "job-failed", at, called+" did not complete: "+j.Total.Error+".", status)
	case j.State == mgmt.JobWaits && j.Waiting != "":
		e.find(mgmt.Notice, "job-waits", at, called+" is waiting: "+j.Waiting+".", status)
	case j.State == mgmt.JobPaused:
		e.find(mgmt.Notice, "job-waits", at, called+" is paused.",
			remedy("Resume it", "gofs job resume %s %s", j.Volume, j.Title()).
				With(mgmt.ActionResumeJob, j.Volume, j.ID))
	}
}

func (e *exam) jobs() {
	for _, j := range e.Jobs {
		at, job := about{volume: j.Volume}, fmt.Sprintf("The %s of volume %s", j.Title(), j.Volume)
		if !j.MovesFiles() {
			e.otherJob(&j, job)
			continue
		}
		kind, words := jobkind.Of(j.Kind), append([]string{j.Volume}, j.Bricks...)
		command := "gofs volume " + kind.Command + strings.Repeat(" %s", len(words))
		status := remedy("See the details", command+" status", words...)
		switch {
		case j.State == mgmt.JobFailed, j.State == mgmt.JobCompleted && j.Total.Failed > 0:
			e.find(mgmt.Warning, "job-failed", at, job+" did not complete.", status,
				remedy("Restart it", command+" "+kind.Start, words...))
		case j.State == mgmt.JobWaits:
			e.find(mgmt.Notice, "job-waits", at, job+" is waiting: "+j.Waiting+".", status)
		case j.State == mgmt.JobPaused:
			e.find(mgmt.Notice, "job-waits", at, job+" is paused.",
				remedy("Resume it", "gofs volume rebalance %s resume", j.Volume).
					With(mgmt.ActionResumeJob, j.Volume, j.ID))
		case j.State == mgmt.JobCompleted && kind.RemovesBricks:
			commit := remedy("Remove the bricks", command+" commit", words...)
			if unreachable := e.offlineHosts(j.Volume, j.Bricks); unreachable != nil {
				commit.When = "Then remove the bricks"
				e.find(mgmt.Notice, "job-waits", at,
					job+" is complete, but files may be left on "+some(unreachable)+", which cannot be reached.",
					startDaemon(some(unreachable)), commit,
					remedy("Only if permanently lost (files that no other brick has will be lost)",
						command+" force", words...))
			} else {
				e.find(mgmt.Notice, "job-waits", at, job+" is complete.", commit)
			}
		}
	}
}

// offlineHosts lists the nodes that have some of these bricks of a volume, and do not answer. Advice to commit a drain
// would lead to a refusal while one is offline. A brick's state does not tell that: in a stopped volume all are
// stopped.
func (e *exam) offlineHosts(volume string, bricks []string) (hosts []string) {
	for _, n := range e.Nodes {
		if n.Answers {
			continue
		}
		for v, b := range e.Bricks {
			if v.Name == volume && b.NodeID == n.UUID && slices.Contains(bricks, b.Name()) {
				hosts = append(hosts, n.Host)
				break
			}
		}
	}
	return hosts
}
