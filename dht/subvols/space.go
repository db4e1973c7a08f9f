package subvols

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/dht/placement"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// disks remembers how full the subvolumes are.
type disks struct {
	mu    sync.Mutex
	at    time.Time          // guarded by mu
	stats []*fop.StatfsReply // guarded by mu; nil: not known
	// checked is guarded by mu. It says when SpaceFor has last asked a subvolume.
	checked map[int]time.Time
}

// statfsEvery is the maximum age of the numbers that new files are placed by.
const statfsEvery = 5 * time.Second

// Space returns a recent statfs reply for each subvolume, or nil where there is none.
func (v *Volume) Space(ctx context.Context, q *fop.Req) []*fop.StatfsReply {
	v.disks.mu.Lock()
	if time.Since(v.disks.at) < statfsEvery {
		defer v.disks.mu.Unlock()
		return v.disks.stats
	}
	v.disks.at = time.Now() // concurrent callers use the old numbers
	v.disks.mu.Unlock()
	return v.AskSpace(ctx, q)
}

// othersEvery is the maximum age of the numbers of subvolumes that a client does not use.
const othersEvery = time.Hour

// SpaceFor is Space for a client that adds to subvolume sub alone, or to any if sub is negative. While the numbers of
// that one stay much the same, it asks no other and returns the old ones. So they are only good for a decision to stay.
func (v *Volume) SpaceFor(ctx context.Context, q *fop.Req, sub int) []*fop.StatfsReply {
	d := &v.disks
	d.mu.Lock()
	stats, age := d.stats, time.Since(d.at)
	usable := sub >= 0 && sub < len(stats) && v.isAtEase(stats[sub]) && age >= statfsEvery && age < othersEvery
	due := usable && time.Since(d.checked[sub]) >= statfsEvery
	if due {
		d.checked[sub] = time.Now()
	}
	d.mu.Unlock()
	if due {
		now, _ := v.statfs(ctx, q, sub)
		usable = v.isAtEase(now) && placement.IsMuchTheSame(setOf(stats[sub]), setOf(now))
	}
	if !usable {
		return v.Space(ctx, q)
	}
	return stats
}

// isAtEase reports whether a subvolume is known to be far from full.
func (v *Volume) isAtEase(s *fop.StatfsReply) bool { return s != nil && v.farFromFull(s) }

func (v *Volume) statfs(ctx context.Context, q *fop.Req, sub int) (*fop.StatfsReply, error) {
	return v.Subs[sub].Statfs(ctx, &fop.StatfsReq{Req: fop.Req{Caller: q.Caller}, GFID: fop.RootGFID})
}

// AskSpace asks all subvolumes for their statfs numbers.
func (v *Volume) AskSpace(ctx context.Context, q *fop.Req) []*fop.StatfsReply {
	stats := make([]*fop.StatfsReply, len(v.Subs))
	for i, a := range xlator.Each(len(v.Subs), func(i int) (*fop.StatfsReply, error) { return v.statfs(ctx, q, i) }) {
		if a.Err == nil {
			stats[i] = a.Reply
		}
	}
	v.disks.mu.Lock()
	defer v.disks.mu.Unlock()
	v.disks.stats = stats
	return stats
}

// Sets describes the subvolumes for package placement.
func (v *Volume) Sets(stats []*fop.StatfsReply) placement.Sets {
	sets := make(placement.Sets, len(v.Subs))
	for i := range sets {
		full := false
		if i < len(stats) && stats[i] != nil {
			sets[i], full = setOf(stats[i]), v.Full(stats[i])
		}
		sets[i].Open = v.Stays[i] && v.IsUp(i) && !full
	}
	return sets
}

// setOf returns a subvolume's size, free space and load. A replica set has the load of its busiest brick.
func setOf(s *fop.StatfsReply) placement.Set {
	set := placement.Set{Size: s.Blocks * max(s.Frsize, 1), Free: Available(s)}
	for _, brick := range s.Bricks() {
		set.Load = max(set.Load, float64(brick.Load)/100)
	}
	return set
}

// TakeTurn returns the next number of a count that all clients share, or 0 if there is none. The first brick that is
// online keeps it.
func (v *Volume) TakeTurn(ctx context.Context) uint64 {
	online, _ := v.Online()
	if len(online) == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, HealPatience) // the new directory may not need that subvolume
	defer cancel()
	r, err := v.Subs[online[0]].Statfs(ctx, &fop.StatfsReq{Req: Unnoticed(), GFID: fop.RootGFID, TakeTurn: true})
	if err != nil {
		return 0
	}
	return r.Bricks()[0].Turn
}

// NoteStored takes n bytes off the free space that is remembered for a subvolume. A mover stores so much within
// statfsEvery that it could not go by the old numbers.
func (v *Volume) NoteStored(sub int, n uint64) {
	v.disks.mu.Lock()
	defer v.disks.mu.Unlock()
	if sub < len(v.disks.stats) && v.disks.stats[sub] != nil {
		s := *v.disks.stats[sub]
		s.Bavail -= min(s.Bavail, (n+max(s.Frsize, 1)-1)/max(s.Frsize, 1))
		v.disks.stats = slices.Clone(v.disks.stats)
		v.disks.stats[sub] = &s
	}
}

// parseMinFree reads option min-free-disk: "10%" or "20GB".
func parseMinFree(s string) (share float64, size uint64, err error) {
	percent, size, err := parse.PercentOrSize(s)
	if err != nil || percent > 100 {
		return 0, 0, fmt.Errorf("option min-free-disk: %q is neither a percentage nor a size", s)
	}
	return percent / 100, size, nil
}

// parsePercent reads a percentage, with or without %, as a share of 1.
func parsePercent(option, s string) (float64, error) {
	f, err := parse.Percent(s)
	if err != nil || f > 100 {
		return 0, fmt.Errorf("option %s: %q is not a percentage", option, s)
	}
	return f / 100, nil
}

// Full reports whether a subvolume should get no new files.
func (v *Volume) Full(s *fop.StatfsReply) bool {
	if s == nil || s.Blocks == 0 {
		return false
	}
	if v.minFreeSize > 0 && s.Bavail*s.Frsize < v.minFreeSize {
		return true
	}
	if v.minFree > 0 && float64(s.Bavail) < v.minFree*float64(s.Blocks) {
		return true
	}
	return v.lacksInodes(s)
}

// Spare returns how many bytes a subvolume can take before it is full.
func (v *Volume) Spare(s *fop.StatfsReply) uint64 {
	kept := max(v.minFreeSize, uint64(v.minFree*float64(s.Blocks*max(s.Frsize, 1))))
	return Available(s) - min(kept, Available(s))
}

// HasSpace reports whether some subvolume that stays is known to have free space.
func (v *Volume) HasSpace(stats []*fop.StatfsReply) bool {
	const ample = 1 << 20 // a set that is full for its writers may have a few blocks left
	for i, s := range stats {
		if s != nil && v.Stays[i] && Available(s) >= ample {
			return true
		}
	}
	return false
}

func (v *Volume) lacksInodes(s *fop.StatfsReply) bool {
	return s != nil && s.Files > 0 && float64(s.Favail) < v.minInodes*float64(s.Files)
}

// WithInodes returns which of the able subvolumes should get a hash range. Every name in a range takes an inode there,
// if only for a linkto file. So those that are short of inodes are left out, unless all of them are.
func (v *Volume) WithInodes(stats []*fop.StatfsReply, able []bool) []bool {
	with := slices.Clone(able)
	for i, s := range stats {
		with[i] = able[i] && v.Stays[i] && !v.lacksInodes(s)
	}
	if !slices.Contains(with, true) {
		return able
	}
	return with
}

// FullWith reports whether a subvolume would be full after storing n more bytes.
func (v *Volume) FullWith(s *fop.StatfsReply, n uint64) bool {
	if s == nil || s.Blocks == 0 {
		return false
	}
	if Available(s) < n {
		return true
	}
	with := *s
	with.Bavail -= min(with.Bavail, n/max(s.Frsize, 1))
	return v.Full(&with)
}

// Place returns where the data of a new file goes: to its hashed subvolume, or to the one with the most free space if
// that is full.
func (v *Volume) Place(hashed int, stats []*fop.StatfsReply) int {
	if hashed >= len(stats) || !v.Full(stats[hashed]) {
		return hashed
	}
	best := hashed
	for i, s := range stats {
		if s != nil && v.Stays[i] && v.IsUp(i) && !v.Full(s) && (best == hashed ||
			s.Bavail*s.Frsize > stats[best].Bavail*stats[best].Frsize) {
			best = i
		}
	}
	return best
}

// Takes reports whether a subvolume should get n more bytes that could also go elsewhere.
func (v *Volume) Takes(sub int, stats []*fop.StatfsReply, n uint64) bool {
	return v.Stays[sub] && v.IsUp(sub) && (sub >= len(stats) || !v.FullWith(stats[sub], n))
}

// Available returns a subvolume's free space in bytes.
func Available(s *fop.StatfsReply) uint64 { return s.Bavail * max(s.Frsize, 1) }

// Occupied returns the bytes that a file uses, not counting holes.
func Occupied(a *fop.Iatt) uint64 { return min(a.Size, a.Blocks*512) }

// MostFree returns the subvolume other than from with the most free space, or -1 if none has n bytes.
func (v *Volume) MostFree(stats []*fop.StatfsReply, from int, n uint64) int {
	best := -1
	for i := range v.Except(from) {
		s := stats[i]
		if s == nil || !v.Stays[i] || !v.IsUp(i) || s.Files > 0 && s.Favail == 0 || Available(s) < n {
			continue
		}
		if best < 0 || Available(s) > Available(stats[best]) {
			best = i
		}
	}
	return best
}

// SpaceToGrow returns a subvolume on which a file can grow by need bytes, preferably its own, or -1 if there is none.
// Another one must also have an eighth of the file's size to spare, so that a growing log does not move all the time.
func (v *Volume) SpaceToGrow(ctx context.Context, own int, a *fop.Iatt, need uint64) int {
	stats := v.AskSpace(ctx, new(Unnoticed()))
	if stats[own] != nil && Available(stats[own]) > need {
		return own
	}
	return v.MostFree(stats, own, Occupied(a)+Occupied(a)/8+min(need, math.MaxInt64))
}
