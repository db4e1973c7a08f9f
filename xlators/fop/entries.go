package fop

import (
	"errors"
	"syscall"
)

// LookupReq resolves a name in a directory, or a GFID alone (Name == "").
//
// Errors: ENOENT no such name; ESTALE no such GFID (or parent GFID);
// ENAMETOOLONG; ENOTDIR; EIO the name has no valid GFID.
type LookupReq struct {
	Req
	Parent GFID   // when Name is not empty
	Name   string // a base name; never "", ".", ".." with a Parent
	GFID   GFID   // when Name is empty
	// Want names xattrs to return if they exist. Internal names (trusted.afr.*,
	// trusted.glusterfs.dht*) are allowed here and nowhere else but in Getxattr.
	Want []string
	// WatchMarks says that the client will rely on the marks among Want for timeouts.MarkWatch. During that time the
	// brick sends it xlator.Invalidate before acknowledging another client's blame.
	WatchMarks bool
	// Content asks for all data of a regular file, if it has at most this many bytes.
	Content uint32
}

// LookupReply answers Lookup.
type LookupReply struct {
	Iatt   Iatt
	Parent Iatt // of the parent directory; unknown for a lookup by GFID
	Xattrs []Xattr
	// Content is what the request asked for, if HasContent. It is not given if the file is larger, or the brick keeps
	// no data.
	Content    []byte
	HasContent bool
	// NameCacheable says that the name may be cached for timeouts.NameGuarantee, unless its inode is recalled sooner.
	NameCacheable bool
}

// CreateReq creates a regular file and opens it (O_CREAT; with O_EXCL semantics always: an existing name is EEXIST, and
// the layers above open that instead).
type CreateReq struct {
	Req
	Parent GFID
	Name   string
	GFID   GFID   // of the new inode
	Mode   uint32 // permission bits, before umask
	Umask  uint32 // ignored where the parent has a default ACL
	Flags  uint32 // open(2) flags
	Xattrs []Xattr
	// Lock and Mark spare the creator two requests after the creation. Before the name can be seen, the creator holds
	// the new inode's exclusive lock, and Mark (XattropAdd32 deltas) is set on it.
	Lock *Lock
	Mark []Xattr
	// NameFree: the client knows for sure that there is no such name. It is not sent.
	NameFree bool
	// Beside, unless it is zero, is a file whose data is about to be copied into the new one. They should be on the
	// same set, whose bricks can then do the copying. It is not sent.
	Beside GFID
}

// MkdirReq creates a directory. EEXIST if the name exists.
type MkdirReq struct {
	Req
	Parent GFID
	Name   string
	GFID   GFID
	Mode   uint32
	Umask  uint32
	Xattrs []Xattr // e.g. trusted.glusterfs.dht
	Mark   []Xattr
	// NameFree as in CreateReq.
	NameFree bool
	// SpaceElsewhere says that another set has space, so this one's size limit is not to refuse the directory. Unlike a
	// file, it cannot be put elsewhere.
	SpaceElsewhere bool
}

// MknodReq creates a regular file, fifo, socket or device. If an inode with this GFID exists on the brick already, the
// name becomes another link of it (but see Exclusive).
type MknodReq struct {
	Req
	Parent GFID
	Name   string
	GFID   GFID
	Type   FileType
	Mode   uint32
	Umask  uint32
	Rdev   uint64
	Xattrs []Xattr
	Mark   []Xattr
	// Copy makes the new inode an exact copy of another brick's, before its name can be seen. The directory's group and
	// default ACL do not change the caller's UID, GID and Mode. Content and times are those of Copy. EEXIST if the
	// inode exists.
	Copy *Copy
	// Lock is as in CreateReq. It requires Copy, which guarantees that the inode is new.
	Lock *Lock
	// Existing only links the inode, and fails with ESTALE unless it has a name and the generation given in Xattrs.
	Existing bool
}

// Copy is what a healer knows of a regular file besides its attributes.
type Copy struct {
	Content             []byte // all of it
	Atime, Mtime, Ctime Time
	Writer              WriterStamp
}

// SymlinkReq creates a symbolic link to Target.
type SymlinkReq struct {
	Req
	Parent GFID
	Name   string
	GFID   GFID
	Target string
	Xattrs []Xattr
	Mark   []Xattr
}

// LinkReq gives the inode GFID another name.
type LinkReq struct {
	Req
	GFID   GFID
	Parent GFID // of the new name
	Name   string
	// Was is the inode, and From a name that it has, if the client is certain of them. NameFree says that the new name
	// does not exist. They are not sent.
	Was      Iatt
	From     Link
	NameFree bool
	// Alternative, if set, returns another name that would do as well. The link gets the last one that was asked for.
	// It lets distribution choose a name that needs no linkto file, and is not sent.
	Alternative func() string
}

// EntryReply answers Create (embedded), Mkdir, Mknod, Symlink and Link.
type EntryReply struct {
	Iatt   Iatt
	PreDir Iatt // the parent before
	// PostDir is the parent after. As in the other replies, it is Iatt.Partial on a distributed volume, and may be
	// unknown if a buffered change of the parent has arrived meanwhile, or its delegation has ended.
	PostDir Iatt
	Session uint64
}

// UnlinkReq removes a name that is not a directory (EISDIR otherwise).
type UnlinkReq struct {
	Req
	Parent GFID
	Name   string
	// GFID, when not zero, is what the name must refer to; ESTALE otherwise.
	GFID GFID
	// OnlyLinkto: remove it only if it still is a DHT linkto file; EBUSY otherwise. If the request has a hash, also
	// only if the name does not belong on this subvolume; EREMCHG otherwise.
	OnlyLinkto bool
	// NotLast: remove it only if the inode has other names here; EBUSY otherwise.
	NotLast bool
	// Was is the inode that the name refers to, if the client is certain of that. It is not sent.
	Was Iatt
	// IfUnchanged, if it is set, describes the file that has the name. It is not sent.
	IfUnchanged *Unchanged
}

// TestsMetadata reports whether the outcome depends on the inode's mode or xattrs.
func (q *UnlinkReq) TestsMetadata() bool { return q.OnlyLinkto }

// RmdirReq removes an empty directory (ENOTEMPTY otherwise).
type RmdirReq struct {
	Req
	Parent GFID
	Name   string
	GFID   GFID
	// Was is the directory, if the client knows for sure that the name refers to it, and that it is empty. It is not
	// sent.
	Was Iatt
}

// RemoveReply answers Unlink and Rmdir.
type RemoveReply struct {
	Iatt    Iatt // of the removed object afterwards (Nlink 0: it is gone)
	PreDir  Iatt
	PostDir Iatt
}

// Rename flags, as in renameat2(2).
const (
	RenameNoReplace uint32 = 1
	RenameExchange  uint32 = 2
)

// RenameReq renames an entry; an existing target of the same kind is replaced.
type RenameReq struct {
	Req
	OldParent GFID
	OldName   string
	NewParent GFID
	NewName   string
	Flags     uint32 // 0, RenameNoReplace or RenameExchange
	// Replaces, unless it is zero, is the inode that has to have the new name. OnlyFile says that the old name must not
	// be a directory's. The error is ErrUnexpected. Bricks check both from feature.RenameConditions on.
	Replaces GFID
	OnlyFile bool
	// Was and Over are the inodes that the old and the new name refer to, if the client is certain of that. NameFree
	// says that the new name does not exist. They are not sent.
	Was, Over Iatt
	NameFree  bool
	// NotDir says that the old name is not a directory's, and that a lock or delegation keeps it so. It is not sent.
	NotDir bool
	// IfUnchanged, if it is set, describes the file that loses one of the two names. It is not sent.
	IfUnchanged *Unchanged
}

// ErrUnexpected refuses a rename whose conditions do not hold. It has had no effect.
const ErrUnexpected = syscall.EBUSY

// IsUnexpected reports whether err is ErrUnexpected, rather than ErrOtherWriter with the same errno.
func IsUnexpected(err error) bool {
	return Errno(err) == ErrUnexpected && !errors.Is(err, ErrOtherWriter)
}

// CheckConditions returns ErrUnexpected unless q may move an inode of this type over target, which is zero if the new
// name is free.
func (q *RenameReq) CheckConditions(moved FileType, target GFID) error {
	if q.OnlyFile && moved == TypeDir || !q.Replaces.IsZero() && q.Replaces != target {
		return ErrUnexpected
	}
	return nil
}

// RenameReply answers Rename.
type RenameReply struct {
	Iatt       Iatt // of the renamed object
	PreOldDir  Iatt
	PostOldDir Iatt
	PreNewDir  Iatt
	PostNewDir Iatt
	Replaced   Iatt // of the object that lost its name, if any (Nlink 0: it is gone)
}
