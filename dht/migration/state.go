// Package migration is the state machine that transfers a file from one subvolume, the source, to another, the target.
// It moves no data. The mover (dht/migrate) fills the target between Freeze and Commit, and any client that finds an
// abandoned migration concludes it with the same steps. docs/design/distribution.md explains the protocol, and
// tests/model/migration.pml checks it.
//
//	       Claim          Freeze          Commit            retire           release
//	Idle ───────► Claimed ──────► Frozen ───────► Committed ──────► Retired ────────► Done
//	  ▲              │              │
//	  └──────────────┴──────────────┘ abort
//
// Invariants:
//
//  1. The source is durably fenced, and the target durably complete, before the commit.
//  2. The commit is a single request to the target. Whoever aborts holds the target's lock, to which that request is
//     bound, so a mover that was taken for dead cannot commit afterwards.
//  3. The commit is durable before the source gives up its data.
//  4. The target keeps its arrival record until the source is durably retired. Clients do not remove a file that has
//     one, so its old copy cannot come back to life.
//
// Locks are taken in this order: moverDomain on the source, targetDomain on the target, the directories (by the mover),
// the names, frozenDomain on the source. Recovery takes frozenDomain and then targetDomain, which is why a mover waits
// only a limited time for its last two.
package migration

import (
	"bytes"
	"encoding/binary"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// A State is how far the migration of a file has come.
type State int

const (
	// Idle means that the source has the file, and there is nothing to conclude.
	Idle State = iota
	// Claimed means that a mover holds both subvolumes and may be copying. Applications are not affected.
	Claimed
	// Frozen means that the source may have the intent record, which makes its bricks refuse applications.
	Frozen
	// InDoubt means that the commit returned an error. Only recovery can tell whether it took effect.
	InDoubt
	// Committed means that the target has the file.
	Committed
	// Retired means that the source has at most a linkto file.
	Retired
	// Done means that no record is left.
	Done
)

// A role is what a subvolume holds under a GFID.
type role int

const (
	noData   role = iota // nothing, a linkto file, or a copy that is not committed
	data                 // the file
	outgoing             // the file, with an intent record or GlusterFS's equivalent
	emptied              // a linkto file that still has the intent record
)

// stateOf derives the state of an abandoned migration from what the two subvolumes hold.
func stateOf(source, target role) State {
	switch {
	case source == data:
		return Idle
	case source == noData:
		return Retired
	case source == emptied, target == data, target == outgoing:
		return Committed
	}
	return Frozen
}

// frozenBits mark a regular file that is migrating, as they do in GlusterFS.
const frozenBits = syscall.S_ISVTX | syscall.S_ISGID

// An intent is the record of a migration, which the source keeps in layout.MigratingXattr. The linkto xattr next to it
// names the target.
type intent struct {
	// id ties the intent to its arrival record on the target. It is zero if GlusterFS was the mover.
	id uint64
	// mode is the file's real mode. It is added once applications can no longer change it.
	mode    uint32
	hasMode bool
}

func (in intent) bytes() []byte {
	b := binary.BigEndian.AppendUint64(nil, in.id)
	if in.hasMode {
		b = binary.BigEndian.AppendUint32(b, in.mode)
	}
	return b
}

// parseIntent accepts any value, and leaves out the fields that it does not find.
func parseIntent(b []byte) (in intent) {
	if len(b) == 8 || len(b) == 12 {
		in.id = binary.BigEndian.Uint64(b)
	}
	if in.hasMode = len(b) == 12; in.hasMode {
		in.mode = binary.BigEndian.Uint32(b[8:]) & 07777
	}
	return in
}

// intentOf reads the intent of a source inode. The recorded mode counts only while the inode has one that a mover
// gives it, since anything else was set later, for example under GlusterFS.
func intentOf(source *fop.LookupReply) intent {
	mode := source.Iatt.Mode & 07777
	value, recorded := fop.XattrOf(source.Xattrs, layout.MigratingXattr)
	if !recorded { // GlusterFS does not remember whether the file had these bits itself
		return intent{mode: mode &^ frozenBits, hasMode: true}
	}
	in := parseIntent(value)
	in.hasMode = in.hasMode && (mode == in.mode|frozenBits || mode == syscall.S_ISVTX)
	return in
}

// arrivalID returns the operation ID in a target's layout.ArrivedXattr, where it follows the name of the source.
func arrivalID(target *fop.LookupReply) uint64 {
	value, _ := fop.XattrOf(target.Xattrs, layout.ArrivedXattr)
	_, rest, _ := bytes.Cut(value, []byte{0})
	return parseIntent(rest).id
}
