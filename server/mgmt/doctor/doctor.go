// Package doctor says what is wrong with a pool, and which command fixes it. It is pure: facts in, findings out. The
// command gofs doctor, the web page and the metrics all show what Examine has found; server/mgmt/health gathers the
// facts.
//
// One cause gives one finding. Example: a node that is offline is named once, and not again for each of its bricks.
package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/safety"
)

// checks orders the findings of one severity by their Check. Those that are not listed come first.
var checks = []string{"set-quorum", "set-unfilled", "only-copy", "split-brain", "rot-lost", "pool-quorum",
	"address-unserved", "node-away", "brick-down", "disk-hung", "unused-consent", "disk-full",
	"volume-full", "brick-unfit",
	"device-unusable", "healer-down", "gateway-down", "nfs-down", "nfs-cut-off",
	"s3-missing", "s3-down", "s3-not-listening", "s3-unreachable", "s3-volume-stopped", "heal-off",
	"job-failed",
	"address-alone", "certificate", "clock",
	"heal-stuck", "heal-pending", "heal-unknown", "state-disk-full", "node-behind", "brick-exposed", "job-waits",
	"device-strays", "same-node", "two-copies", "versions", "conflict-files", "lost-shards", "no-redundancy",
	"state-disk-slow",
	"rot-unchecked", "rot-pending", "rot-snapshot", "rot-repaired", "no-checksums",
	"snapshot-space", "snapshot-restore", "snapshot-degraded", "snapshot-schedule", "snapshot-limit",
	"quota-reached", "quota-count-failed", "quota-default-orphaned", "quota-soft-limit", "quota-orphaned",
	"repair-blocked", "repair-stalled", "repair-running", "repair-planned", "maintenance", "webhook-failing"}

// Examine completes h, which has what the nodes have reported. It sums bricks up to sets and volumes, and sets the
// findings, worst first.
func Examine(h *mgmt.Health) {
	e := &exam{Health: h}
	h.Findings = []mgmt.Finding{}
	if h.Handover != mgmt.InService { // which explains why bricks are down
		e.find(mgmt.Critical, "handover", about{}, "The pool is being moved between GlusterFS and gofs (stage: "+
			string(h.Handover)+"). Clients may be waiting for that to finish.",
			remedy("If the adoption was interrupted", "gofs adopt"), remedy("To go back", "gofs adopt --undo"))
		return
	}
	for i := range h.Volumes {
		if v := &h.Volumes[i]; v.Status == "Started" {
			sumUp(v)
			mergeConflicts(v)
			e.volume(v)
		}
		e.snapshots(&h.Volumes[i])
		e.sessions(&h.Volumes[i])
		e.stoppedBuckets(&h.Volumes[i])
	}
	e.quorum()
	e.nodes()
	e.addresses()
	e.versions()
	e.disks()
	e.unfit()
	e.exposed()
	e.devices()
	e.jobs()
	e.moves()
	e.webhooks()
	severities := []mgmt.Severity{mgmt.Critical, mgmt.Warning, mgmt.Notice}
	slices.SortStableFunc(h.Findings, func(a, b mgmt.Finding) int {
		return cmp.Or(slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity),
			slices.Index(checks, a.Check)-slices.Index(checks, b.Check))
	})
}

// sumUp derives the state of a started volume and its sets from that of the bricks.
func sumUp(v *mgmt.VolumeHealth) {
	v.Total = v.Size
	counted := map[disk]bool{} // sets may share a disk
	scale := uint64(1)         // bytes of files for each byte on a brick
	if v.Redundancy > 0 {
		scale = uint64(v.Replica - v.Redundancy)
	}
	for i := range v.Sets {
		set := &v.Sets[i]
		judgeQuorum(v, set)
		var pending, split, stuck int
		var used uint64
		for _, b := range set.Bricks {
			if b.State == mgmt.BrickOnline || !set.Quorum { // an offline brick may have missed deletions
				used = max(used, b.Used)
			}
			if b.Heal != nil { // each good copy lists the same entries
				pending, split = max(pending, b.Heal.Total-b.Heal.Split), max(split, b.Heal.Split)
				stuck = max(stuck, b.Heal.Stuck)
			}
		}
		v.Pending, v.Split, v.Stuck = v.Pending+pending, v.Split+split, v.Stuck+stuck
		if v.Size > 0 {
			v.Used, v.Growth = v.Used+scale*used, v.Growth+int64(scale)*growthOf(set)
		} else if b := fullest(set); !counted[diskOf(&b)] {
			counted[diskOf(&b)] = true
			v.Used, v.Total = v.Used+scale*(b.Room.Total-b.Room.Free), v.Total+scale*b.Room.Total
			v.Growth += int64(scale) * growthOf(set)
		}
	}
}

// growthOf is the lowest rate among the data bricks of a set, since one that is being healed or rebuilt grows faster
// than the files do.
func growthOf(set *mgmt.SetHealth) int64 {
	var rates []int64
	for _, b := range set.Bricks {
		if b.Growth != nil && !b.Arbiter {
			rates = append(rates, *b.Growth)
		}
	}
	if rates == nil {
		return 0
	}
	return slices.Min(rates)
}

// judgeQuorum applies the clients' rule to the bricks that clients know.
func judgeQuorum(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	r := safety.Observed(v, set)
	set.Quorum, set.Missing = r.Serves(r.Online), (r.Known() &^ r.Online).Len()
	running := where(set, mayRun)
	set.QuorumUnknown = !set.Quorum && running != r.Online && r.CouldServe(running)
	set.Unfilled = set.Quorum && set.Missing > 0 && set.Filling() > 0 && !r.CouldServe(r.Online&^r.Filling)
}

// mayRun is true also for a brick whose daemon is silent, since bricks outlive their daemon.
func mayRun(b mgmt.BrickHealth) bool {
	return b.State == mgmt.BrickOnline || b.State == mgmt.BrickUnknown
}

// where returns the bricks of a set for which f is true.
func where(set *mgmt.SetHealth, f func(mgmt.BrickHealth) bool) (s quorum.Set) {
	for i, b := range set.Bricks {
		if f(b) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// fullest is the brick that limits what a set can take. It is zero if no disk is known.
func fullest(set *mgmt.SetHealth) (found mgmt.BrickHealth) {
	for _, b := range set.Bricks {
		if !b.Arbiter && b.Room.Total > 0 && (found.Room.Total == 0 || b.Room.Free < found.Room.Free) {
			found = b
		}
	}
	return found
}

// A disk is a filesystem of a node.
type disk struct {
	node       string
	filesystem uint64
}

func diskOf(b *mgmt.BrickHealth) disk { return disk{b.NodeID, b.Room.Filesystem} }

// An exam collects the findings of a Health.
type exam struct{ *mgmt.Health }

// about is what a finding concerns. Together with the check, it identifies the finding from one look to the next.
type about struct{ volume, node, subject string }

func aboutBrick(v *mgmt.VolumeHealth, b *mgmt.BrickHealth) about {
	return about{v.Name, b.Host, b.Name()}
}

func aboutSet(v *mgmt.VolumeHealth, set *mgmt.SetHealth) about {
	return about{volume: v.Name, subject: fmt.Sprint("set ", set.Number)}
}

func (e *exam) find(severity mgmt.Severity, check string, at about, problem string, remedies ...mgmt.Remedy) {
	e.Findings = append(e.Findings, mgmt.Finding{Severity: severity, Check: check, Volume: at.volume, Node: at.node,
		Subject: at.subject, Problem: problem, Remedies: remedies})
}

// remedy puts words into a command. Commands are pasted into root's shell, so each word is quoted if it needs that.
func remedy(when, command string, words ...string) mgmt.Remedy {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:/"
	quoted := make([]any, len(words))
	for i, w := range words {
		if strings.Trim(w, plain) != "" {
			w = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
		quoted[i] = w
	}
	return mgmt.Remedy{When: when, Command: fmt.Sprintf(command, quoted...)}
}

// some lists the first of names.
func some(names []string) string {
	const shown = 5
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// fullness returns how many percent of total are used, and how bad that is; "": not at all.
func fullness(used, total uint64) (int, mgmt.Severity) {
	if total == 0 {
		return 0, ""
	}
	switch percent := int(100 * float64(used) / float64(total)); {
	case percent >= 97:
		return percent, mgmt.Critical
	case percent >= 90:
		return percent, mgmt.Warning
	default:
		return percent, ""
	}
}
