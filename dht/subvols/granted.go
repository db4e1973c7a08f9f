package subvols

import (
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// A change that has been acknowledged must not fail for lack of space. So it stays with the subvolumes that have
// granted space for it, or, below a directory that was not placed yet, with those that are far from full.

// LastSpace is Space without asking, however old the numbers are.
func (v *Volume) LastSpace() []*fop.StatfsReply {
	v.disks.mu.Lock()
	defer v.disks.mu.Unlock()
	return v.disks.stats
}

// AsGranted returns the subvolume for the file that q creates, which would otherwise go to target.
func AsGranted(q *fop.Req, hashed, target int) int {
	if on := q.Caller.GrantedOn; on.Has(hashed) && !on.Has(target) {
		return hashed
	}
	return target
}

// This much free space stands in for a grant where cluster.min-free-disk is less. Bricks grant none of it.
const (
	ampleBytes  = 256 << 20
	ampleInodes = 4096
)

// farFromFull reports whether a subvolume can take changes for which it has granted nothing.
func (v *Volume) farFromFull(s *fop.StatfsReply) bool {
	if s == nil || s.Blocks == 0 {
		return true
	}
	return !v.Full(s) && Available(s) >= ampleBytes && (s.Files == 0 || s.Favail >= ampleInodes)
}

// WithRoom returns which of the able subvolumes may get a hash range in the directory that q creates. Those that are
// nearly full and have granted nothing are left out, unless no other stays.
func (v *Volume) WithRoom(q *fop.Req, stats []*fop.StatfsReply, able []bool) []bool {
	with := slices.Clone(able)
	for i, s := range stats {
		with[i] = able[i] && v.Stays[i] && (q.Caller.GrantedOn.Has(i) || v.farFromFull(s))
	}
	if q.Caller.GrantedOn == fop.AllSets || !slices.Contains(with, true) {
		return able
	}
	return with
}
