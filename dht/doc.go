// Package dht distributes names over subvolumes: the distribute translator. A subvolume is one brick, or one replica
// set.
//
// # What is where
//
// A directory is on every subvolume, with one GFID: each has a copy. The names in it are divided by their hash. Each
// copy has a range of hashes in its xattr trusted.glusterfs.dht; all ranges together are the directory's layout. The
// subvolume whose range has the hash of a name is the name's hashed subvolume.
//
// A file is on one subvolume, its cached one, with its data and all its names. Usually that is the hashed subvolume of
// its name. It is another one after a rename, for a second hard link, and if the hashed subvolume was full. Then the
// hashed subvolume has a linkto file under the name: mode 01000, size 0, the file's GFID, and xattr
// trusted.glusterfs.dht.linkto with the name of the cached subvolume.
//
// With one subvolume fops pass through. Layouts are written all the same, for the day when a second one is added.
//
// # Invariants
//
//   - A name is made on its hashed subvolume first: that decides between two clients.
//   - A file's data is not removed before no name leads to it.
//   - A name over which a file is renamed is the old file or the new one at each moment, also if the client dies.
//   - ENOENT is not answered for a name whose hashed subvolume could not be asked, unless the name was just looked for
//     everywhere.
//   - A file that migrates is on its old subvolume, or on the new one: one request decides. Programs never use both.
//   - A client that goes on with an old layout, or looks for a file where it was, is refused by the brick (package
//     guard).
//
// # Creating a file
//
//  1. Its hashed subvolume is found in the directory's layout.
//  2. If that is full, the data goes to the subvolume with the most room. The name is locked, and the linkto file made.
//  3. The file is created where its data goes.
//
// If a copy of the directory is missing there (ESTALE), it is made, and the creation tried again. If a linkto file
// without a file has the name (EEXIST), it is removed, and the creation tried again.
//
// # Renaming a file
//
//  1. Both names are locked, and looked up.
//  2. A file that is replaced, and whose data would keep the new name on a subvolume of its own, gets a hidden name
//     there.
//  3. The new name becomes the file's in one step, on one subvolume: the one with the data, or the new name's hashed
//     one.
//  4. Linkto files are made for the new name, and removed for the old one.
//  5. The data of the replaced file is removed.
//
// See move for the cases of step 3. The data stays where it is, until a rebalance moves it.
//
// # Renaming a directory
//
//  1. Both names are locked, and looked up. A directory that is replaced must be empty on all subvolumes.
//  2. The copy on the new name's hashed subvolume is renamed: this decides.
//  3. The other copies are renamed. If one cannot be, all are renamed back.
//
// # When the volume changes
//
// A rebalance (server/rebalance) gives each subvolume its range of a directory, moves the files to their hashed
// subvolumes, and then has a linkto file for each name that is still elsewhere. The steps, their crash points, and what
// clients do meanwhile are in dht/directory/relayout.go and package handover.
// A file that outgrows its subvolume migrates in the same steps (outgrow.go). A new
// subvolume gets nothing, not even directories, while some clients do not know it (dht/subvols/arriving.go).
//
// # Crash points
//
// A client may die between any two of its requests. What it leaves is put right by the next client that looks the name
// up. TestRenameCutShort and TestCutShort stop each operation before each of its requests.
//
//   - create, link: a linkto file without a file. A lookup removes it.
//   - mkdir: copies are missing. A lookup makes them, and gives them ranges.
//   - unlink: a linkto file without a file. A lookup removes it.
//   - rmdir: copies are missing. A lookup makes them again, since the hashed copy goes last.
//   - rename of a file, before step 3: nothing has happened for programs. A hidden name may be left. A linkto file may
//     say that it was made for a rename (layout.MovingXattr): a lookup of the new name then finishes that.
//   - rename of a file, after step 3: the old name, or its linkto file, may be left.
//   - rename of a directory: copies have different names. A lookup of either name moves them to one place.
//
// A loss of power leads to these, too: steps on different subvolumes are made durable in their order
// (dht/subvols/durable.go).
//
// # Locks
//
// Between clients: entrylk (directory, name) in domain dht.entry.sync on the name's hashed subvolume. These hold it:
//
//   - mkdir, rmdir, rename, and the healing of a directory;
//   - create, link and unlink, if the data is on another subvolume.
//
// The locks of a migration are in package handover. A directory's layout is locked on the first subvolume while it is
// changed. A lock dies with its connection: dht/subvols/held_lock.go says what keeps its client from going on.
//
// Two names are locked in the order of (subvolume, directory, name). Healing may need one lock more, out of that order,
// and so waits for it for a second at most. An operation that needs the healing tries a few times
// (dht/subvols/retry.go).
//
// In memory: inodeShard.mu and the other mutexes are held alone, and not across calls to a subvolume.
//
// Volfile:
//
//	volume v-dht
//	    type cluster/distribute
//	    subvolumes v-replicate-0 v-replicate-1
//	end-volume
package dht
