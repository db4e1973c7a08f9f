// Package posix keeps a brick on a local directory, in GlusterFS's on-disk format.
//
// Beneath the brick's directory the users' tree lies as it is. Each inode carries its GFID (trusted.gfid) and has a
// handle, .glusterfs/xx/yy/<gfid>. That is a hard link, or for a directory a symlink to ../../PX/PY/<parent
// gfid>/<name>. Non-directories also carry one trusted.gfid2path.<hash> per name. All carry trusted.glusterfs.mdata,
// the times that clients gave.
//
// # Reaching inodes
//
// A table in memory knows recently used inodes by GFID, and by inode number and birth time. So a warm lookup is one
// statx.
//
// A directory in the table has an open descriptor and is only ever used through it. Another directory is found by
// reading its handle's target, its parent's, and so on up to one that is known. From there each name is opened in turn,
// and its GFID checked. The kernel never walks a handle's symlink and never follows a user's. Non-directories are
// reached by their handle, which is a hard link and therefore no user's path either.
//
// This process is the only writer of the brick while it runs; nothing that the table holds outlives it.
//
// What fops cost, in system calls, when what they need is known:
//
//   - create with a mark: 8 (openat, four fsetxattr, linkat, two statx);
//   - unlink: 5;
//   - write: 2;
//   - read, lookup: 1.
//
// The first inode of each of the 65536 handle directories costs a mkdir more.
//
// # Crash points
//
// A name never appears without its GFID. What else a crash leaves is put right by the next named lookup, the next
// creation with the same GFID, or the next start:
//
//   - create, mknod, symlink: the object is made at its handle, given its xattrs, and then linked to its name. Stopped
//     before the link: a handle with one link. It answers ESTALE and is reused or replaced when the creation is
//     repeated.
//   - mkdir: made in .glusterfs/staging, given its xattrs and handle, then renamed into place. Stopped before: the
//     start removes it and the handle.
//   - link: gfid2path, then the name. Stopped between: a gfid2path too many. The name that it tells is not there, and
//     is skipped.
//   - unlink of one of several names: the reverse, with the same result.
//   - unlink of the last name: the handle, then the name. Stopped between: a name without a handle; its next lookup
//     makes the handle anew.
//   - rmdir: the directory, then its handle. Stopped between: a handle to nothing, which answers ESTALE.
//   - rename of a directory: the new handle is made in .glusterfs/staging, then the rename, then the handle is
//     replaced. Stopped before that: the start replaces it, if the directory has its new name.
//   - rename over a last name: the replaced file's handle is parked in .glusterfs/unlink, then the rename. Stopped
//     between: the start puts that handle back.
//
// A power failure leaves the same, because a sync never overtakes earlier namespace operations (durable.Order).
// tests/crashes tries each of these points.
//
// Times in trusted.glusterfs.mdata reach the disk with the creation of an object. Later changes do so within a second,
// and before a Release with Sync or an Fsync without Datasync is answered. A killed brick forgets at most a second of
// timestamps, as a filesystem does.
//
// Each fop calls the checksums and the space accounting itself. An overwrite is admitted on a full disk and an append
// is not, and checksums are updated around the system call. A common hook would have to tell the fops apart again, and
// would hide the order of steps on which crash safety rests.
//
// # Locks
//
//	name stripe(s), ascending | checksums.gate, then a range of a checksum.File
//	  gfid stripe(s), ascending
//	    inode.mu | dirty.mu | the quota book | the mutex of a checksum.File
//	      table.mu
//
// A holder of a gfid stripe never resolves another GFID.
//
// Volfile:
//
//	volume v-posix
//	    type storage/posix
//	    option directory /bricks/b1
//	    option volume-id 3bc3bed0-d02d-4ad2-a877-13068e2904ac
//	    option brick-id v-client-0
//	    option glusterd-uuid 6c7d4c04-1a95-4e1c-a0e9-3a1c1fd5bc33
//	end-volume
package posix
