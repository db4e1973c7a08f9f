package fop

import (
	"encoding/binary"
	"syscall"
	"time"
)

// FileType is the kind of an inode, numbered as in a directory entry (DT_*).
type FileType uint8

const (
	TypeUnknown FileType = 0
	TypeFifo    FileType = syscall.DT_FIFO
	TypeChr     FileType = syscall.DT_CHR
	TypeDir     FileType = syscall.DT_DIR
	TypeBlk     FileType = syscall.DT_BLK
	TypeReg     FileType = syscall.DT_REG
	TypeLink    FileType = syscall.DT_LNK
	TypeSock    FileType = syscall.DT_SOCK
)

// TypeOfMode returns the type in the S_IFMT bits of a stat mode.
func TypeOfMode(mode uint32) FileType { return FileType(mode >> 12 & 0xf) }

// ModeBits returns the S_IFMT bits of t.
func (t FileType) ModeBits() uint32 { return uint32(t) << 12 }

// Time is a point in time as a brick stores it.
type Time struct {
	Sec  int64
	Nsec uint32
}

// Unnoticed is the time of a request that applications should not notice, such as a migration, after which backup
// programs must not see new timestamps. Times never move back (MtimeAfter), so this one changes none.
var Unnoticed = Time{Nsec: 1}

// TimeOf converts t.
func TimeOf(t time.Time) Time { return Time{t.Unix(), uint32(t.Nanosecond())} }

// Before reports whether t lies before u.
func (t Time) Before(u Time) bool {
	return t.Sec < u.Sec || t.Sec == u.Sec && t.Nsec < u.Nsec
}

// Add returns the time d after t.
func (t Time) Add(d time.Duration) Time { return TimeOf(time.Unix(t.Sec, int64(t.Nsec)).Add(d)) }

// Later returns the later of t and u.
func (t Time) Later(u Time) Time {
	if t.Before(u) {
		return u
	}
	return t
}

// IsZero reports whether t was never set.
func (t Time) IsZero() bool { return t == Time{} }

// ParseTimes returns the ctime, mtime and atime in a TimesXattr. A value that is too short, of another version or with
// impossible nanoseconds is as good as none.
func ParseTimes(b []byte) (times [3]Time, ok bool) {
	if len(b) < 9+16*len(times) || b[0] != 1 {
		return times, false
	}
	for i := range times {
		nsec := binary.BigEndian.Uint64(b[17+16*i:])
		if nsec >= uint64(time.Second) {
			return times, false
		}
		times[i] = Time{Sec: int64(binary.BigEndian.Uint64(b[9+16*i:])), Nsec: uint32(nsec)}
	}
	return times, true
}

// IattFlags says more about an inode than stat(2) does.
type IattFlags uint8

const (
	// IattNoXattrs: when the reply was made the inode had no xattr that a client may
	// see (user.*, security.*, system.posix_acl_*, foreign trusted.*). It lets the
	// mount answer getxattr without asking.
	IattNoXattrs IattFlags = 1 << iota
	// IattReadDelegated grants a read delegation: the client may cache the inode, and gets xlator.Recall before another
	// client changes it. See Req.ReadDelegation.
	IattReadDelegated
	// IattWriteDelegated grants a write delegation: the client may buffer changes (Req.Later) to the file, or to the
	// directory's entries, until it gets xlator.RecallWrite for this inode or for all. Other clients wait for that
	// recall before they see the inode. A replica set passes the flag on only if all its bricks grant it.
	IattWriteDelegated
	// IattPartial marks the result of Iatt.Partial. It is never sent.
	IattPartial
	// IattAssembled says that Size and Blocks of a sharded file cover all its shards. Bricks never set it.
	IattAssembled
	// IattNamesDelegated stands for IattReadDelegated if only the copies of a directory on Iatt.Sets have granted that.
	// The client may cache the names that those answer for, but not the attributes. It is never sent.
	IattNamesDelegated
)

// Iatt is what is known about an inode: stat(2) plus GFID.
// The zero Iatt (Type TypeUnknown) means "not known".
type Iatt struct {
	GFID    GFID
	Type    FileType
	Flags   IattFlags
	Mode    uint32 // permission bits, 07777
	Nlink   uint32 // as the user sees it: without the handle's link
	UID     uint32
	GID     uint32
	Rdev    uint64 // as in struct stat
	Size    uint64
	Blksize uint32
	Blocks  uint64 // of 512 bytes
	Atime   Time
	Mtime   Time
	Ctime   Time
	Writer  WriterStamp // healed and migrated with the times
	// Sharding is empty unless the file is sharded (ShardingOf). Replica sets treat it as metadata, like the mode.
	Sharding string
	// Sets are those that have answered for the inode, and so have granted the delegations in Flags. It is not sent.
	Sets Sets
}

// HasHoles reports whether a file has fewer blocks than its size requires, so that even an overwrite may need space.
func (a *Iatt) HasHoles() bool { return a.Blocks*512 < a.Size }

// IsPlaceholder reports whether a is an empty file with the mode of a linkto file, which is meant to have no data.
func (a *Iatt) IsPlaceholder() bool { return a.Type == TypeReg && a.Mode == 0o1000 && a.Size == 0 }

// Known reports whether a holds anything.
func (a *Iatt) Known() bool { return a.Type != TypeUnknown }

// IsDir reports whether a is a directory.
func (a *Iatt) IsDir() bool { return a.Type == TypeDir }

// Partial marks the attributes of one copy of a distributed directory, for the reply to a change that has involved only
// that copy. The result is not Known, since other copies may have later times. Its only use is Advance.
func (a *Iatt) Partial() Iatt {
	if !a.Known() {
		return Iatt{}
	}
	p := *a
	p.Type, p.Flags = TypeUnknown, a.Flags&IattNoXattrs|IattPartial
	return p
}

// Advance updates a directory's cached attributes with the Partial ones from a change, which saves asking every copy
// again. It does nothing and returns false if post is not such a value, or differs in more than times and size.
func (a *Iatt) Advance(post *Iatt) bool {
	if post.Flags&IattPartial == 0 || !a.IsDir() || a.GFID != post.GFID || a.Nlink != post.Nlink ||
		a.Mode != post.Mode || a.UID != post.UID || a.GID != post.GID {
		return false
	}
	a.MergeTimes(post)
	a.Flags &^= IattNoXattrs &^ post.Flags
	return true
}

// MergeTimes moves a's times forward to those of b, another copy of the same inode. Each copy may have seen changes
// that the other did not. An mtime later than the copy's ctime was set into the future by a program. The next change
// ends that, and the other copy may have seen it.
func (a *Iatt) MergeTimes(b *Iatt) {
	ahead := func(i *Iatt) bool { return i.Ctime.Before(i.Mtime) }
	mtime := a.Mtime.Later(b.Mtime)
	switch {
	case ahead(a) && !ahead(b) && !b.Ctime.Before(a.Ctime):
		mtime = b.Mtime
	case ahead(b) && !ahead(a) && !a.Ctime.Before(b.Ctime):
		mtime = a.Mtime
	}
	a.Atime, a.Mtime, a.Ctime = a.Atime.Later(b.Atime), mtime, a.Ctime.Later(b.Ctime)
}

// MtimeAfter is the mtime of an inode with these times after its data, or names, changed at t. Replicas may see changes
// in different orders and must agree. So an older change does not move it back. But an mtime that a program has set
// into the future ends with the next change.
func MtimeAfter(ctime, mtime, t Time) Time {
	if t == Unnoticed { // it is later than an mtime of 0
		return mtime
	}
	if t.Before(ctime) {
		return mtime.Later(t)
	}
	return t
}

// StMode returns the mode as in struct stat: type and permission bits.
func (a *Iatt) StMode() uint32 { return a.Type.ModeBits() | a.Mode&07777 }
