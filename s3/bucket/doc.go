// Package bucket keeps S3's objects as the plain files of a directory. It knows no HTTP, and uses only the public API
// of client/gofs. docs/design/s3.md has the stored formats.
//
// The object a/b is the file a/b. An upload writes a draft beside that name, syncs it, renames it over the name, and
// syncs the directory. What S3 knows of the object beyond its bytes, such as the ETag, is in one xattr of the file: its
// record.
//
// # Invariants
//
//  1. A key names a whole object or none, because only a draft that is on the disks gets that name.
//  2. A change is on the disks before it is confirmed, and so are the directories that lead to it.
//  3. A change that depends on what a key names is a compare-and-swap in the bricks. The servers share no memory and
//     no lock on a key, so one that stalls or dies holds up no other, and a mount is just another writer. Only the
//     parts of one multipart upload, and the changes of one retention, wait for each other.
//  4. A record's digests are believed only while the file has the size, mtime and last writer for which they were
//     made. Any other file has an opaque ETag, which changes with its ctime.
//  5. No path leads through a symbolic link, and no key has a reserved name in it.
//  6. The user's permissions decide. Only the bucket's own state is changed as root, and only once they have.
//
// # Example
//
// Two servers get "PUT k, If-Match: E". Each writes its draft, finds the inode X under k, and sees that X has the ETag
// E. Each then asks the bricks to rename its draft over X. One succeeds. The other is told that k names another inode,
// looks again, finds another ETag, and answers 412.
//
// # Complications
//
// Directories come and go with their objects (directories.go). A bucket with versioning links a file into its history
// before that loses its name (history.go). The parts of a multipart upload are written into one draft at their final
// offsets (parts.go). Bricks keep no order, so a listing sorts each directory, and remembers the large ones between
// its pages (names.go). A locked version has a copy that WORM protects (lock.go). A daily sweep applies the lifecycle
// rules, and removes what dead servers have left (sweep.go).
//
// # Errors
//
// What S3 has an error for is returned as an s3err.S3Error. Any other error is that of client/gofs.
package bucket
