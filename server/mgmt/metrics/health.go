package metrics

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gofs/gofs/protocol/mgmt"
)

// What a node shows of the whole pool. Several nodes show the same, so that it is known while some are offline.
var (
	poolQuorum   = desc("pool_quorum", "Whether the pool's configuration can be changed from this node.")
	poolNodes    = desc("pool_nodes", "Number of nodes in the pool.")
	nodesOffline = desc("pool_nodes_away", "Number of nodes that this node cannot reach.")
	findings     = desc("findings", "Number of problems reported by gofs doctor.", "severity", "check")
	certEnd      = desc("certificate_end_time_seconds", "Expiry of the operator-supplied certificate, as Unix time.",
		"file")
	deviceSpace = desc("device_bytes", "Capacity of a device on this node for provisioning volumes, in bytes.",
		"device", "state")

	healPending = desc("volume_heal_entries", "Entries waiting to be healed, not counting split-brains.", "volume")
	splitBrain  = desc("volume_split_brain_entries", "Entries in split-brain.", "volume")
	snapCount   = desc("volume_snapshots", "Snapshots of a volume.", "volume")
	snapLacking = desc("volume_snapshots_degraded", "Snapshots that some brick lacks.", "volume")
	snapNewest  = desc("volume_last_snapshot_timestamp_seconds", "When the newest snapshot was taken.", "volume")
	volumeBytes = desc("volume_bytes", "Capacity of a volume in bytes: its size limit, or the capacity of its disks.",
		"volume", "state")
	setQuorum = desc("set_quorum",
		"Whether enough bricks of a replica set are online for its files to be available.", "volume", "set")
	setMissing = desc("set_copies_missing", "Bricks of a replica set that are offline or in an unknown state.",
		"volume", "set")

	rotFiles = desc("brick_corrupt_files", "Files with corrupt blocks that await repair (pending) or have none (lost).",
		"volume", "brick", "state")
	rotFound    = desc("brick_corrupt_blocks_total", "Blocks that failed their checksum.", "volume", "brick")
	rotRepaired = desc("brick_repaired_blocks_total", "Corrupt blocks that were repaired.", "volume", "brick")
	scrubbed    = desc("volume_scrub_time_seconds", "End of the last complete scrub, as Unix time.", "volume")

	quotaBytes  = desc("quota_bytes", "Limits and usage of a directory, in bytes.", "volume", "path", "state")
	quotaInodes = desc("quota_inodes", "Limits and usage of a directory, in inodes.", "volume", "path", "state")

	geoLag  = desc("geo_lag_seconds", "Age of the last complete round of geo-replication.", "volume", "peer", "role")
	geoLate = desc("geo_late", "Whether that age exceeds the session's max-lag.", "volume", "peer", "role")
	geoSent = desc("geo_sent_bytes_total", "Bytes that rounds have sent to the other site.", "volume", "peer")

	jobState    = desc("job_state", "1 for the current state of a job or of healing.", "volume", "kind", "state")
	jobTimeLeft = desc("job_left_seconds", "Estimated time remaining for a job, if known.", "volume", "kind")
)

// health shows the pool as the node with UUID self sees it.
func (s sink) health(h *mgmt.Health, self string, showsPaths bool) {
	s.gauge(poolQuorum, truth(h.Quorum))
	unreachable := 0.0
	for _, n := range h.Nodes {
		unreachable += truth(!n.Answers)
		if n.UUID == self && n.Certificate != nil {
			s.gauge(certEnd, float64(n.Certificate.Ends.Unix()), n.Certificate.File)
		}
	}
	s.gauge(poolNodes, float64(len(h.Nodes)))
	s.gauge(nodesOffline, unreachable)
	counts := map[[2]string]float64{}
	for _, f := range h.Findings {
		counts[[2]string{string(f.Severity), f.Check}]++
	}
	for labels, n := range counts {
		s.gauge(findings, n, labels[:]...)
	}
	for _, d := range h.Devices {
		if d.NodeID == self {
			s.gauge(deviceSpace, float64(d.Size), d.Host+":"+d.Path, "total")
			s.gauge(deviceSpace, float64(d.Free), d.Host+":"+d.Path, "free")
		}
	}
	for i := range h.Volumes {
		s.sessions(&h.Volumes[i])
		if h.Volumes[i].Status == "Started" {
			s.volumeHealth(&h.Volumes[i], self, showsPaths)
		}
	}
	for _, j := range h.Jobs {
		s.gauge(jobState, 1, j.Volume, j.Title(), string(j.State))
		if j.Total.Left > 0 {
			s.gauge(jobTimeLeft, j.Total.Left.Seconds(), j.Volume, j.Title())
		}
	}
}

// volumeHealth shows the sets that have a brick on this node: all sets on all nodes would be too many series. A set
// without quorum is shown by all, as its own nodes may be offline.
func (s sink) volumeHealth(v *mgmt.VolumeHealth, self string, showsPaths bool) {
	concerned, counted := false, false
	for _, set := range v.Sets {
		here := slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.NodeID == self })
		concerned = concerned || here
		counted = counted || slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.Heal != nil })
		for _, b := range set.Bricks {
			if b.NodeID == self && b.Rot != nil {
				s.rot(v.Name, b.Path, b.Rot)
			}
		}
		if here || !set.Quorum {
			s.gauge(setQuorum, truth(set.Quorum), v.Name, strconv.Itoa(set.Number))
			s.gauge(setMissing, float64(set.Missing), v.Name, strconv.Itoa(set.Number))
		}
	}
	if concerned && showsPaths && v.Quotas != nil {
		s.quotas(v)
	}
	if concerned && counted { // a count that is not known is not 0
		s.gauge(healPending, float64(v.Pending), v.Name)
		s.gauge(splitBrain, float64(v.Split), v.Name)
	}
	if concerned && v.Bitrot.Enabled && !v.Scrubbed.IsZero() {
		s.gauge(scrubbed, float64(v.Scrubbed.Unix()), v.Name)
	}
	if n := &v.Snapshots; concerned && n.Count > 0 {
		s.gauge(snapCount, float64(n.Count), v.Name)
		s.gauge(snapLacking, float64(n.Degraded), v.Name)
		s.gauge(snapNewest, float64(n.Newest.Unix()), v.Name)
	}
	if concerned {
		s.gauge(volumeBytes, float64(v.Total), v.Name, "total")
		s.gauge(volumeBytes, float64(v.Total-min(v.Used, v.Total)), v.Name, "free")
	}
}

func (s sink) rot(volume, brick string, r *mgmt.Rot) {
	s.gauge(rotFiles, float64(r.Corrupt-r.Lost), volume, brick, "pending")
	s.gauge(rotFiles, float64(r.Lost), volume, brick, "lost")
	s.counter(rotFound, float64(r.FoundBlocks), volume, brick)
	s.counter(rotRepaired, float64(r.RepairedBlocks), volume, brick)
}

// quotas shows the limits of a volume's directories.
func (s sink) quotas(v *mgmt.VolumeHealth) {
	seen := map[string]bool{} // stale bricks can report one path for two directories
	for _, q := range v.Quotas.Limits {
		if q.Missing || seen[q.Path] {
			continue
		}
		seen[q.Path] = true
		for d, l := range map[*prometheus.Desc]mgmt.QuotaLimit{quotaBytes: q.Bytes, quotaInodes: q.Inodes} {
			if s.gauge(d, float64(l.Used), v.Name, q.Path, "used"); l.Hard > 0 {
				s.gauge(d, float64(l.Soft), v.Name, q.Path, "soft")
				s.gauge(d, float64(l.Hard), v.Name, q.Path, "hard")
			}
		}
	}
}

// sessions shows the geo-replication of a volume, even if that is stopped.
func (s sink) sessions(v *mgmt.VolumeHealth) {
	for _, e := range v.Sessions {
		role := "secondary"
		if e.Primary {
			role = "primary"
			s.counter(geoSent, float64(e.Sent), v.Name, e.Peer)
		}
		if e.Round != "" {
			s.gauge(geoLag, e.Lag.Seconds(), v.Name, e.Peer, role)
			s.gauge(geoLate, truth(e.Late), v.Name, e.Peer, role)
		}
	}
}
