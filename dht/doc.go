// Package dht is the distribute translator, which spreads a volume's files over its subvolumes by the hash of their
// names. docs/design/distribution.md explains the algorithm, its invariants, and what happens after a crash at each
// step.
//
// This package routes fops and merges listings. Its parts import only those listed before them:
//
//   - layout: hashes, ranges and the format of the xattrs, as pure functions;
//   - subvols: the subvolumes, their state, locks, syncs and linkto files;
//   - directory: the copies of a directory, with their names, attributes and layout;
//   - intent: file renames across subvolumes, and their recovery;
//   - locate: lookups, which also start recovery;
//   - migration and migrate: moving a file to another subvolume.
//
// Package guard runs in the brick, and refuses requests that rely on outdated knowledge.
//
// With a single subvolume, fops pass straight through. Layouts are still written, for the day a second one is added.
//
// # Lock order
//
// The tree lock comes first; then names, ordered by subvolume, directory and name; then fences, ordered by subvolume;
// then a directory's layout or attributes. A repair that needs a lock out of order waits only briefly
// (subvols.Patiently), and the operation that depends on it retries. Package migration describes the locks of a
// migration.
//
// Volfile:
//
//	volume v-dht
//	    type cluster/distribute
//	    subvolumes v-replicate-0 v-replicate-1
//	end-volume
package dht
