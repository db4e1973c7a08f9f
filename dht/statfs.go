package dht

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Statfs adds up the space of the subvolumes that are online.
func (d *distribute) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	if d.vol.Single() {
		return d.vol.Subs[0].Statfs(ctx, q)
	}
	qq := *q
	qq.GFID = fop.RootGFID
	var stats []*fop.StatfsReply
	err := error(syscall.ENOTCONN)
	for _, a := range xlator.Each(len(d.vol.Subs), func(i int) (*fop.StatfsReply, error) {
		return d.vol.Subs[i].Statfs(ctx, &qq)
	}) {
		if a.Err != nil {
			err = a.Err
		} else {
			stats = append(stats, a.Reply)
		}
	}
	if len(stats) == 0 {
		return nil, err
	}
	return sumStatfs(stats), nil
}

// Quota adds up the usage of the subvolumes that answer, so that one outage does not stop writes to the others.
func (d *distribute) Quota(ctx context.Context, q *fop.QuotaReq) (_ *fop.QuotaReply, err error) {
	var replies []*fop.QuotaReply
	for _, a := range xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.Quota, q) {
		if a.Err != nil {
			err = a.Err
		} else {
			replies = append(replies, a.Reply)
		}
	}
	sum := fop.QuotaOfSubvolumes(replies)
	if sum.Partial = err != nil; sum.Partial && (len(replies) == 0 || !q.Of.IsZero() && !sum.Found) {
		return nil, err
	}
	return sum, nil
}

// sumStatfs adds up the space of subvolumes. Bricks that share a disk each count an equal part of it, and a replica set
// counts its smallest brick.
func sumStatfs(stats []*fop.StatfsReply) *fop.StatfsReply {
	bricksOn := map[uint64]uint64{}
	for _, s := range stats {
		for _, brick := range s.Bricks() {
			if brick.Disk != 0 {
				bricksOn[brick.Disk]++
			}
		}
	}
	var sum *fop.StatfsReply
	for _, s := range stats {
		var parts []*fop.StatfsReply
		for _, brick := range s.Bricks() {
			parts = append(parts, partOf(brick, max(bricksOn[brick.Disk], 1)))
		}
		if least := fop.LeastFree(parts); sum == nil {
			sum = least
		} else {
			addStatfs(sum, least)
		}
	}
	return sum
}

// partOf returns one of n equal parts of a disk.
func partOf(s *fop.StatfsReply, n uint64) *fop.StatfsReply {
	return &fop.StatfsReply{Bsize: s.Bsize, Frsize: s.Frsize, Namemax: s.Namemax,
		Blocks: s.Blocks / n, Bfree: s.Bfree / n, Bavail: s.Bavail / n,
		Files: s.Files / n, Ffree: s.Ffree / n, Favail: s.Favail / n}
}

// addStatfs adds b to a, in units of the larger Frsize.
func addStatfs(a, b *fop.StatfsReply) {
	frsize := max(a.Frsize, b.Frsize, 1)
	scale := func(blocks, size uint64) uint64 { return blocks * max(size, 1) / frsize }
	a.Blocks = scale(a.Blocks, a.Frsize) + scale(b.Blocks, b.Frsize)
	a.Bfree = scale(a.Bfree, a.Frsize) + scale(b.Bfree, b.Frsize)
	a.Bavail = scale(a.Bavail, a.Frsize) + scale(b.Bavail, b.Frsize)
	a.Files, a.Ffree, a.Favail = a.Files+b.Files, a.Ffree+b.Ffree, a.Favail+b.Favail
	a.Frsize, a.Bsize, a.Namemax = frsize, max(a.Bsize, b.Bsize), min(a.Namemax, b.Namemax)
}
