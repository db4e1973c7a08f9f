package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
)

// s3Server checks the S3 server of a node that answers.
func (e *exam) s3Server(n *mgmt.NodeHealth) {
	at, look := about{node: n.Host}, remedy("On "+n.Host+", see why", "tail /var/log/gofs/gofs.s3.log")
	switch s := n.S3; {
	case s == nil:
	case s.Missing != "":
		e.find(mgmt.Warning, "s3-missing", at,
			"The S3 server is not installed on "+n.Host+", so the daemon there cannot start it.",
			remedy("On "+n.Host+", install the gofs package again, or this release's binary", "install gofs-s3 %s",
				s.Missing))
	case s.Status == nil:
		e.find(mgmt.Warning, "s3-down", at,
			"The S3 server on "+n.Host+" is down, so requests to that node fail ("+s.Problem+").", look)
	case !s.Online:
		e.find(mgmt.Warning, "s3-not-listening", at,
			"The S3 server on "+n.Host+" cannot listen, so requests to that node fail ("+s.Problem+").",
			remedy("On "+n.Host+", see what has the port", "ss -ltnp"),
			remedy("To use another port on all nodes", "gofs volume set all s3.port PORT"))
	default:
		e.unreachableBuckets(n, look)
	}
}

// unreachableBuckets leaves out those whose volume is stopped or lacks quorum, which has a finding of its own.
func (e *exam) unreachableBuckets(n *mgmt.NodeHealth, look mgmt.Remedy) {
	why := n.S3.Status.Unreachable
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(why)), func(name string) bool {
		i := slices.IndexFunc(e.Buckets, func(b mgmt.S3Bucket) bool { return b.Name == name })
		return i < 0 || !e.isAvailable(e.Buckets[i].Volume)
	})
	for i, name := range names {
		names[i] = name + " (" + why[name] + ")"
	}
	if len(names) > 0 {
		e.find(mgmt.Warning, "s3-unreachable", about{node: n.Host},
			fmt.Sprintf("The S3 server on %s cannot reach some buckets, although their volumes are online: %s.",
				n.Host, some(names)), look)
	}
}

func (e *exam) isAvailable(volume string) bool {
	return slices.ContainsFunc(e.Volumes, func(v mgmt.VolumeHealth) bool {
		return v.Name == volume && v.Status == "Started" &&
			!slices.ContainsFunc(v.Sets, func(set mgmt.SetHealth) bool { return !set.Quorum })
	})
}

// stoppedBuckets finds the buckets of a volume that is not started.
func (e *exam) stoppedBuckets(v *mgmt.VolumeHealth) {
	var names []string
	for _, b := range e.Buckets {
		if b.Volume == v.Name && v.Status != "Started" {
			names = append(names, b.Name)
		}
	}
	if names != nil {
		e.find(mgmt.Warning, "s3-volume-stopped", about{volume: v.Name},
			"Volume "+v.Name+" is not started, so requests to its S3 buckets fail: "+some(names)+".",
			remedy("To serve them", "gofs volume start %s", v.Name),
			remedy("If a bucket is no longer needed; its files stay", "gofs s3 bucket delete %s", names[0]))
	}
}
