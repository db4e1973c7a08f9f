// Package trash keeps deleted files in the volume, and lists, restores and purges them (docs/manual/trash.md).
//
// Before a file loses a name, the client gives it another one in the trash. The unlink or rename then goes ahead
// unchanged. So the trash is part of the ordinary tree, and is replicated, healed and rebalanced like the rest.
//
// GlusterFS's bricks each rename the file instead, into directories that neither replication nor distribution knows of.
// A link costs a second request, and a modified client can leave it out.
//
// For example, when user 1000 deletes /home/ann/notes, the file stays as
//
//	/.trashcan/user-1000/home/ann/notes_2027-01-04_221352.123456
//
// /.trashcan is a can, user-1000 is a bin, and home and ann are mirrors of the directories on the path. What cannot be
// kept by a hard link is described by a note, a small file in the mirror (format.go): a directory, or a name whose file
// has others, and would show a wrong link count if we kept it.
//
// Who has deleted a file, and where, is in its note or in an xattr (deleter.go). Users can list and restore a part of
// the trash themselves (user.go).
//
// NFS does not say which process deletes a file, and GlusterFS's protocol names only a thread, so there one deletion of
// a tree goes by the user. Taking each thread for a process would leave out most of what a program with several threads
// has deleted.
//
// # Invariants
//
//  1. A file has its name in the trash before it loses the other. A crash in between leaves both (TestInterrupted).
//  2. Only a purge, or a deletion inside the trash, takes a file's last name. The exceptions are files that the options
//     exclude, and those for whose new name there is no space.
//  3. A bin admits only its user, and has only files that this user could reach (TestWhoFindsAFile).
//  4. A restore replaces nothing, and removes an entry only by putting it back (TestRestoreReplacesNothing).
//  5. A restore gives no user the files of another's directory (TestRestoreMixesNoUsers).
//  6. A restored directory has nothing that was deleted before it, unless asked (TestRestoreLeavesOlderEntries).
//  7. A purge takes from a bin only while no other is larger (TestPurgeIsFair).
//  8. A User finds nothing that they could not read before, and restores only where they may write (user_test.go).
//
// Intercepts: Unlink, Rmdir and Rename, and the fops by which a program could put something into the trash itself.
//
// Volfile:
//
//	volume v-trash
//	    type features/trash
//	    option trash on
//	    option deleters on
//	    option trash-eliminate-path /tmp,*.o
//	    option trash-max-filesize 1GB
//	    subvolumes v-dht
//	end-volume
//
// It also takes the options of protocol/server that squash users.
package trash
