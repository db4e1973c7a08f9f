package fop

import (
	"cmp"
	"slices"
)

// StatReq asks for the attributes of an inode, open-but-unlinked ones included.
type StatReq struct {
	Req
	GFID GFID
}

// StatReply answers Stat.
type StatReply struct{ Iatt Iatt }

// SetattrValid says which fields of SetattrReq count.
type SetattrValid uint32

const (
	SetMode SetattrValid = 1 << iota
	SetUID
	SetGID
	SetAtime
	SetMtime
	SetCtime // heal only
	// Accessed comes with SetAtime: the inode was read, which is no change, so that its ctime stays.
	Accessed
	// OnlyLater comes with SetMtime: an mtime that is later stays.
	OnlyLater
)

// SetattrReq changes mode, owner or times. Atime and Mtime are explicit values; "now"
// was resolved by the client. (Size: Truncate.)
type SetattrReq struct {
	Req
	GFID   GFID
	Valid  SetattrValid
	Mode   uint32
	UID    uint32
	GID    uint32
	Atime  Time
	Mtime  Time
	Ctime  Time
	Writer WriterStamp // see CopiesTimes
}

// CopiesTimes reports whether the request gives an inode the times of another copy, and with them its Writer.
func (q *SetattrReq) CopiesTimes() bool { return q.Valid&(SetMtime|SetCtime) == SetMtime|SetCtime }

// Apply gives a the attributes that the request sets, but for the change time: that moves with each change.
func (q *SetattrReq) Apply(a *Iatt) {
	if q.Valid&SetMode != 0 {
		a.Mode = q.Mode & 0o7777
	}
	if q.Valid&SetUID != 0 {
		a.UID = q.UID
	}
	if q.Valid&SetGID != 0 {
		a.GID = q.GID
	}
	if q.Valid&SetAtime != 0 {
		a.Atime = q.Atime
	}
	a.Mtime = q.NewMtime(a.Mtime)
}

// NewMtime returns the mtime that the request leaves an inode with, whose mtime is was.
func (q *SetattrReq) NewMtime(was Time) Time {
	switch {
	case q.Valid&SetMtime == 0:
		return was
	case q.Valid&OnlyLater != 0:
		return was.Later(q.Mtime)
	}
	return q.Mtime
}

// TruncateReq sets the size of a regular file.
type TruncateReq struct {
	Req
	GFID GFID
	Size uint64
}

// InodeReply answers the fops that change one inode: Setattr, Truncate, Setxattr,
// Removexattr, Writev, Fallocate, Fsync.
type InodeReply struct {
	Pre  Iatt
	Post Iatt
}

// ReadlinkReq reads a symbolic link.
type ReadlinkReq struct {
	Req
	GFID GFID
}

// ReadlinkReply answers Readlink.
type ReadlinkReply struct {
	Target string
	Iatt   Iatt
}

// FindReq asks which inodes have a GFID that begins with the 8 bytes of Head. File handles that programs and NFS
// clients keep hold no more of it.
type FindReq struct {
	Req
	Head uint64 // as GFID.Head
	// Short compares only the first 4 bytes.
	Short bool
}

// Matches reports whether the request asks for g.
func (q *FindReq) Matches(g GFID) bool {
	return g.Head() == q.Head || q.Short && g.Head()>>32 == q.Head>>32
}

// FindReply answers Find. Two inodes of a volume hardly ever share 8 bytes, but may.
type FindReply struct{ GFIDs []GFID }

// StatfsReq asks for the size and free space of the filesystem.
type StatfsReq struct {
	Req
	GFID GFID
	// TakeTurn asks for StatfsReply.Turn.
	TakeTurn bool
}

// StatfsReply is struct statvfs. Blocks are in units of Frsize.
type StatfsReply struct {
	Bsize, Frsize         uint64
	Blocks, Bfree, Bavail uint64
	Files, Ffree, Favail  uint64
	Namemax               uint64
	// Disk is the same number for all bricks that share their free space. It is 0 if the brick shares none, or that is
	// unknown.
	Disk uint64
	// Load is how many clients have lately been waiting for the brick, on average and in hundredths.
	Load uint32
	// Turn counts the requests with TakeTurn since the brick started, including this one. It is 0 for any other, and
	// from a brick of an earlier release.
	Turn uint64
	// Copies are, from a replica set, the replies of its bricks that store data. They are not sent.
	Copies []*StatfsReply
}

// Bricks returns the replies of a subvolume's individual bricks.
func (s *StatfsReply) Bricks() []*StatfsReply {
	if len(s.Copies) > 0 {
		return s.Copies
	}
	return []*StatfsReply{s}
}

// LeastFree returns the first reply with the fewest bytes available. stats must not be empty.
func LeastFree(stats []*StatfsReply) *StatfsReply {
	return slices.MinFunc(stats, func(a, b *StatfsReply) int {
		return cmp.Compare(a.Bavail*a.Frsize, b.Bavail*b.Frsize)
	})
}

// GetxattrReq reads one xattr, or all with their values (Name == "").
// Errors: ENODATA; ERANGE never (the bridge checks sizes).
type GetxattrReq struct {
	Req
	GFID GFID
	Name string
	// Internal allows names that are hidden from programs: see xlators/brick/posix/visible.go.
	Internal bool
}

// GetxattrReply answers Getxattr.
type GetxattrReply struct{ Xattrs []Xattr }

// SetxattrReq sets xattrs. Flags: 0, XATTR_CREATE or XATTR_REPLACE.
type SetxattrReq struct {
	Req
	GFID     GFID
	Xattrs   []Xattr
	Flags    uint32
	Internal bool
	// Modifies says that the xattrs describe the file's content, so the mtime advances as it does with a write.
	Modifies bool
	// Frozen are the names that bricks refuse to create or remove either before or after this change. A Link without a
	// Name stands for a whole directory. The replica set blocks operations on them meanwhile, because replicas that
	// already have the change would answer differently from the others, and be blamed. It is not sent.
	Frozen []Link
}

// RemovexattrReq removes xattrs by name. A missing one gives ENODATA, except with Internal, where replicas with
// different histories might otherwise fail to reach a quorum on the result.
type RemovexattrReq struct {
	Req
	GFID     GFID
	Names    []string
	Internal bool
}
