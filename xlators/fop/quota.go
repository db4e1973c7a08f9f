package fop

import (
	"cmp"
	"slices"
)

const (
	// MaxQuotas is how many directories of a volume can have limits of their own.
	MaxQuotas = 10000
	// QuotaPrefix begins the names of the xattrs in which GlusterFS stores limits and counts.
	QuotaPrefix = "trusted.glusterfs.quota."
	// TotalXattr is a virtual xattr of directories, with the JSON of client/gofs.Total. It exists only while the bricks
	// have an exact count.
	TotalXattr = "glusterfs.gofs.total"
)

// QuotaBytes returns what a regular file of this size counts for: whole blocks of 4 KiB, holes included. No file counts
// for more than 1 PiB, which keeps sums from overflowing.
func QuotaBytes(size uint64) int64 { return int64(min(size, 1<<50)+4095) &^ 4095 }

// QuotaXattrBytes returns what an inode's xattrs count for, given the sum of their names and values. Ordinary ACLs and
// labels are free.
func QuotaXattrBytes(size int) int64 {
	if size <= QuotaInodeBytes {
		return 0
	}
	return QuotaBytes(uint64(size))
}

// QuotaInodeBytes is about what an inode takes on a brick without counting for any bytes. A limit on bytes therefore
// also allows only one inode for so many of them.
const QuotaInodeBytes = 1024

// Usage is what an inode, or a directory with everything below it, counts for.
type Usage struct {
	Bytes int64 // the sum of QuotaBytes and QuotaXattrBytes
	Files int64 // inodes other than directories
	Dirs  int64
	// Sole is how many of the directories no other subvolume has (SoleXattr).
	Sole int64
	// Migrating is how many of the files are migrating to another subvolume, which may count them as well.
	Migrating int64
	// Unlinked is how many of the files have been deleted, and count only until they are closed.
	Unlinked int64
	// Size and Allocated are the bytes in the files, with and without their holes. No limit applies to them.
	Size, Allocated int64
}

// Plus returns the sum of two usages.
func (u Usage) Plus(v Usage) Usage {
	return Usage{u.Bytes + v.Bytes, u.Files + v.Files, u.Dirs + v.Dirs, u.Sole + v.Sole, u.Migrating + v.Migrating,
		u.Unlinked + v.Unlinked, u.Size + v.Size, u.Allocated + v.Allocated}
}

// Negated returns the usage that cancels u.
func (u Usage) Negated() Usage {
	return Usage{-u.Bytes, -u.Files, -u.Dirs, -u.Sole, -u.Migrating, -u.Unlinked, -u.Size, -u.Allocated}
}

// Max returns the larger value of each field.
func (u Usage) Max(v Usage) Usage {
	return Usage{max(u.Bytes, v.Bytes), max(u.Files, v.Files), max(u.Dirs, v.Dirs), max(u.Sole, v.Sole),
		max(u.Migrating, v.Migrating), max(u.Unlinked, v.Unlinked), max(u.Size, v.Size), max(u.Allocated, v.Allocated)}
}

// Space returns the usage in the terms of a limit.
func (u Usage) Space() Space { return Space{Bytes: u.Bytes, Inodes: u.Files + u.Dirs} }

// QuotaReq either asks about one inode, or renews the client's reservations. xlators/client/quota describes the
// protocol.
type QuotaReq struct {
	Req
	// Of is the inode to ask about. If it is zero, the request is a renewal.
	Of GFID
	// Measure also asks for the usage of Of.
	Measure bool
	// Exact, with Measure, asks for what a walk would find. The reply is Estimated if it may differ from that.
	Exact bool
	// Reservations replace all that the connection had before. They end with it. There are at most MaxQuotas.
	Reservations []Reservation
	// Flush has write-behind send all buffered changes first. It is not sent.
	Flush bool
}

// OverDefault returns the limit of a directory that has s as its own, and whose parent has this default.
func (s Space) OverDefault(d Space) Space {
	return Space{Bytes: cmp.Or(s.Bytes, d.Bytes), Inodes: cmp.Or(s.Inodes, d.Inodes)}
}

// ShareOf returns how much of a limit s takes, by the resource that is nearer to its end.
func (s Space) ShareOf(limit Space) (share float64) {
	if limit.Bytes > 0 {
		share = float64(s.Bytes) / float64(limit.Bytes)
	}
	if limit.Inodes > 0 {
		share = max(share, float64(s.Inodes)/float64(limit.Inodes))
	}
	return share
}

// A Reservation announces how much a client may add to a directory beyond what the bricks have counted.
type Reservation struct {
	Dir GFID
	Space
}

// QuotaReply answers a QuotaReq.
type QuotaReply struct {
	// Version rises with every change of the volume's limits. It is 0 if quota is off.
	Version uint64
	// ScopeVersion changes whenever the Scope of some inode may have changed.
	ScopeVersion uint64
	// Estimated says that the usages are not exact, because a brick has not finished counting.
	Estimated bool
	// Partial says that a subvolume is offline and missing from the usages. It is not sent.
	Partial bool

	// Found says that QuotaReq.Of exists.
	Found bool
	// Scope lists the directories with limits that contain that inode, or are that inode, in ascending order.
	Scope []GFID
	// Usage is that of the inode, if QuotaReq.Measure was set.
	Usage Usage
	// Limit is the one that has been set on that inode, and Default the one that it gives to each directory in it.
	Limit, Default Space

	// Accounts correspond to QuotaReq.Reservations. Any that are missing at the end are zero.
	Accounts []QuotaAccount
}

// A QuotaAccount is the state of a directory's quota.
type QuotaAccount struct {
	Limit  Space // 0 means no limit
	Used   Usage
	Others Space // reserved by other clients
}

// QuotaOfReplicas combines the replies of a set's bricks. Their counts differ while a change is in flight or a heal is
// pending, and then the largest applies. Estimates are used only if there is nothing better.
func QuotaOfReplicas(replies []*QuotaReply) *QuotaReply {
	exact := slices.DeleteFunc(slices.Clone(replies), func(r *QuotaReply) bool { return r.Estimated })
	if len(exact) == 0 {
		exact = replies
	}
	return combineQuota(replies, exact, Usage.Max)
}

// QuotaOfSubvolumes combines the replies of a volume's subvolumes. Each has its own files and sole directories, and all
// the other directories.
func QuotaOfSubvolumes(replies []*QuotaReply) *QuotaReply {
	return combineQuota(replies, replies, func(u, v Usage) Usage {
		sum := u.Plus(v)
		sum.Dirs = sum.Sole + max(u.Dirs-u.Sole, v.Dirs-v.Sole)
		return sum
	})
}

// combineQuota takes limits from the replies with the latest version, and usages from those that are counted.
func combineQuota(replies, counted []*QuotaReply, combine func(u, v Usage) Usage) *QuotaReply {
	all, accounts := &QuotaReply{}, 0
	for _, r := range replies {
		all.Version, accounts = max(all.Version, r.Version), max(accounts, len(r.Accounts))
		all.ScopeVersion += r.ScopeVersion
		all.Found = all.Found || r.Found
	}
	all.Accounts = make([]QuotaAccount, accounts)
	latest := latestVersion(replies, func(r *QuotaReply) bool { return r.Found })
	for _, r := range replies {
		if r.Version >= latest {
			all.Scope = append(all.Scope, r.Scope...)
			all.Limit, all.Default = all.Limit.Max(r.Limit), all.Default.Max(r.Default)
		}
	}
	for i := range all.Accounts {
		sum := &all.Accounts[i]
		latest := latestVersion(replies,
			func(r *QuotaReply) bool { return i < len(r.Accounts) && r.Accounts[i].Used.Dirs > 0 })
		for _, r := range replies {
			if i >= len(r.Accounts) {
				continue
			}
			if sum.Others = sum.Others.Max(r.Accounts[i].Others); r.Version >= latest {
				sum.Limit = sum.Limit.Max(r.Accounts[i].Limit)
			}
		}
	}
	all.Scope = SortedSet(all.Scope)
	for _, r := range counted {
		all.Estimated, all.Usage = all.Estimated || r.Estimated, combine(all.Usage, r.Usage)
		for i, a := range r.Accounts {
			all.Accounts[i].Used = combine(all.Accounts[i].Used, a.Used)
		}
	}
	return all
}

// latestVersion returns the latest version among the replies that have an inode, or among all if none has. Only those
// know which limits cover it.
func latestVersion(replies []*QuotaReply, has func(*QuotaReply) bool) uint64 {
	var ofAll, ofHolders uint64
	for _, r := range replies {
		if ofAll = max(ofAll, r.Version); has(r) {
			ofHolders = max(ofHolders, r.Version)
		}
	}
	return cmp.Or(ofHolders, ofAll)
}

// SortedSet sorts GFIDs in place and removes duplicates.
func SortedSet(gs []GFID) []GFID {
	slices.SortFunc(gs, GFID.Compare)
	return slices.Compact(gs)
}
