// Package gofs lets a Go program on Linux use a gofs volume without mounting it. It needs no root, cgo or /dev/fuse.
//
//	v, err := gofs.Dial(ctx, "gofs://s1,s2,s3/data", nil)
//	...
//	err = v.WriteFile("notes/today.txt", text, 0o644)
//	...
//	err = v.Close()
//
// A [Volume] has the methods of an [os.Root], and a [File] those of an [os.File]; only the differences are described
// here. [Volume.FS] returns an [io/fs.FS]. Sizes and offsets are in bytes.
//
// # Names and permissions
//
// A name is a slash-separated path from the Volume's top directory, which is "." or "/". A leading slash changes
// nothing. Symbolic links are followed, but one that is absolute or leads above the top fails with EXDEV, as does such
// a "..".
//
// The program acts with the effective user, groups and umask that its process had at Dial. Modes and ACLs are checked
// in the process, so they guard against mistakes only: as with NFS, the servers believe a client about its users. What
// confines a program is its invitation, and the volume's root squashing.
//
// Reading does not change an atime. Writing does not clear setuid or setgid bits; instead, such a program cannot be
// opened for writing by a user who would gain its rights.
//
// # Durability
//
// A write may be acknowledged from memory. After [File.Close] the servers have it, so it outlives the program. After
// [File.Sync], [Volume.Sync] or [Volume.Close] it is on their disks, and outlives a power failure too. All other
// changes have reached the servers when they return, unless [Options.WriteBack] is set. A new name is durable after a
// Sync of its directory or of the Volume.
//
// If an acknowledged write is lost, for example because all servers lose power, the file's next Write, Sync, Unlock or
// Close fails, usually with EIO, and so does the next Sync or Close of the Volume. Always check their errors.
//
// # Outages
//
// While the volume has a quorum, a failing server delays calls by a few seconds at most. Without one, calls pause, and
// take effect once when it is back. After [Options.OutageTimeout] they fail with ENOTCONN. The Volume and its files
// stay usable, and acknowledged writes are kept and sent later. If another client has changed the same file by then,
// they go to NAME.gofs-conflict-XXXXXXXX, and are reported as lost.
//
// # Contexts
//
// [Volume.WithContext] and [File.WithContext] attach a context to calls. When it ends, new calls fail with its error,
// and so do those that are paused or wait for a lock. A request that is already on its way is awaited, which takes a
// few seconds if a server has just fallen silent. Close and Unlock make one attempt even then.
//
// # Concurrency
//
// Volumes and Files are safe for concurrent use, and one Volume is enough for a whole program. As soon as a change is
// acknowledged, every other client sees it, except that the kernel of a mount caches names and attributes for a second.
// A [Lock] excludes other Files and the programs on mounts alike.
//
// # Errors
//
// Errors other than [io.EOF] are of the type [*io/fs.PathError], or [*os.LinkError] if there are two names. Test them
// with [errors.Is], for the usual values of package syscall and for these:
//
//	fs.ErrNotExist    there is no such file, or no such volume
//	fs.ErrPermission  the user may not do this, or the servers refuse the client
//	fs.ErrClosed      the File or its Volume has been closed
//	fs.ErrInvalid     a malformed URL, or an argument such as a negative offset
//	ErrUnreachable    too few servers have answered in time
//	ErrChanged        the condition of RenameOver or RemoveSame does not hold
//	ErrLocked         TryLock has met a conflicting lock
//	ErrLockLost       another program may have had the File's lock
//	syscall.ENOSPC    the volume is full
//	syscall.EDQUOT    a quota, or the volume's size, is used up
//
// For a volume that does not exist, a client to which the servers grant nothing gets fs.ErrPermission. So does a
// Volume that was dialled before "gofs snapshot restore"; dial again.
//
// After ErrUnreachable or a context's error, a change may or may not have taken effect.
//
// The package never exits or handles signals, logs only to [Options.Log], and has no goroutines after Volume.Close.
package gofs
