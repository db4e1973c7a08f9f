// Package snapshot keeps a brick's earlier states by copy-on-write, on any filesystem that a brick can use. Package
// server/mgmt/snapshots explains how the bricks of a volume take a snapshot together.
//
// Think of a brick as a map with three kinds of keys: an inode's attributes, one name in a directory, and a file's
// data. A snapshot is a layer of old values, which is empty at first. Before a key changes, the brick saves its value
// in the newest layer, unless that has one already; "does not exist" is a value too. To read a key as of a snapshot,
// look in its layer, then in each newer one, and finally in the live brick. So taking a snapshot costs a few mkdirs, a
// change consults one layer however many there are, and a layer lists exactly what has changed until the next one.
//
// A diff therefore never looks at the other files, and reads only the blocks that two versions do not share.
//
// The same three kinds of keys serve to copy a running brick with its snapshots, when it moves (send.go).
//
// Invariants:
//
//  1. An old value reaches the disk no later than the change that replaces it (layers.go).
//  2. A key that no layer from some snapshot on has is unchanged since that snapshot, and stays so while the key's lock
//     is held. For data this covers only the length that the file had then, which is why an append saves no data.
//  3. A saved value is never modified. Deleting a snapshot moves its values to the next older layer, if that needs
//     them.
//
// # Locks
//
//	Store.upkeep | Sender.mu
//	  name locks, ascending; a namespace operation holds them across the call to the child
//	    one inode lock; opening, creating and removing the inode hold it across the call to the child
//
// Volfile:
//
//	volume v-snapshot
//	    type features/snapshot
//	    option directory /bricks/b1
//	    option log-directory /bricks/b1/.glusterfs/gofs-redo
//	    subvolumes v-posix
//	end-volume
package snapshot
