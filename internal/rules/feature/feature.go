// Package feature has the feature levels, by which a pool is upgraded without downtime. They work like the metadata
// version of Kafka, or the cluster version of CockroachDB.
//
// A pool has one Level, and a build of gofs supports a Range of them. A build always understands what the levels of
// its range have, but it sends or stores something only if the pool's level has it. So two builds can serve one pool
// if both support its level, and either can take the other's place. Once all have upgraded, the administrator raises
// the level, and there is no way back.
//
// Invariants:
//
//  1. No command lowers the level, and it rises only as far as every node has said that it supports
//     (server/mgmt/store).
//  2. No process uses a configuration, a volfile or a brick of a level that it does not support. The exception is
//     a daemon that opens a pool of level 0, only to migrate it (server/mgmt/pool/level.go).
//  3. A brick serves only clients that support its level, since others could misread what it has.
//  4. A brick serves no client that works at a higher level than its own. So by the time that a brick stores something
//     new, it has cut off the clients that would not understand it.
//
// For example, this build supports levels 1 and 2, and level 2 adds the witness. At level 1 it refuses to turn the
// witness on, and is to its peers what 0.10 is. "gofs pool level raise" commits level 2, which reaches bricks and
// clients in their volfiles. A mount of 0.10 that was switched off meanwhile is refused when it returns, because it
// would write to one brick of two without asking the witness.
//
// docs/design/feature-levels.md says which changes need a new level, and how to add one.
package feature

import (
	"fmt"
	"strconv"
)

// A Level stands for all formats on the wire and on disk. A message, a volfile or a configuration without a level
// has level 0, that of gofs 0.9 and of the builds before it.
type Level uint32

// The levels that this source supports. Oldest may rise to the Newest of the previous release, and no further.
const (
	Oldest Level = 1
	Newest Level = 2
)

// Takeover is the level from which the pool's log has lists of locks, and Addresses that from which it has floating
// addresses. The log of a migrated pool begins below them, where such entries are refused.
const Takeover, Addresses Level = 1, 1

// Witness is the level from which the pool's log records which bricks are behind their sets.
const Witness Level = 2

// DefaultChecksums is the level from which a volume has checksums unless they are turned off.
const DefaultChecksums Level = 2

// PrivilegedPorts is the level from which a client that is admitted by its address needs a privileged port.
const PrivilegedPorts Level = 2

// RenameConditions is the level from which bricks check fop.RenameReq.Replaces and OnlyFile.
const RenameConditions Level = 2

// SpreadReads is the level from which bricks are told of read-ahead, and say how long a read has waited for the disk.
const SpreadReads Level = 2

// Losses is the level from which a volume counts how often a set may have lost files without a trace.
const Losses Level = 2

// SharedBlocks is the level from which a copy is placed on its original's set, and marked so that it stays there.
const SharedBlocks Level = 2

// DroppedLockLists is the level from which the pool notes whose lists of locked files it has had to drop.
const DroppedLockLists Level = 2

// DefaultSnapDir is the level from which a new snapshot is activated, and shown in .snaps, unless that is turned off.
const DefaultSnapDir Level = 2

// QuotedPaths is the level from which a job on the trash may have a path that mgmt.QuotePath has quoted.
const QuotedPaths Level = 2

// IdleNFSOptions is the level from which a volume may have those of GlusterFS's nfs.* options that change nothing.
const IdleNFSOptions Level = 2

// OneKind is the level from which a volume with named bricks repairs itself by default, and can be given a size.
const OneKind Level = 2

// DefaultQuotas is the level from which a directory can have a default limit for each of its children.
const DefaultQuotas Level = 2

// Totals is the level from which bricks that count for quotas also add up exact sizes.
const Totals Level = 2

// Deleters is the level from which the trash records who has deleted a file, and on which machine.
const Deleters Level = 2

// Mail is the level from which a webhook may be an address for e-mail.
const Mail Level = 2

// Import is the level from which the data disks carry copies of the configuration.
const Import Level = 2

// Bursts is the level from which a brick keeps overlapping writes in order, and payloads travel in slices.
const Bursts Level = 2

// Subtrees is the level from which a subtree stays on one set, and a rebalance leaves it together.
const Subtrees Level = 2

// SoleDirectories is the level from which a directory may exist on one set only.
const SoleDirectories Level = 2

// IdleConnections is the level from which a brick says whether a connection holds locks, so that it can be closed.
const IdleConnections Level = 2

// S3 is the level from which the pool has buckets, keys and options for S3.
const S3 Level = 2

// Option is the key under which volfiles have the level.
const Option = "feature-level"

// pretended is "OLDEST-NEWEST" in a build that stands in for another release in a test. Only the linker sets it.
var pretended string

// Supported returns the levels of this build.
func Supported() Range {
	r := Range{Oldest, Newest}
	if pretended != "" {
		fmt.Sscanf(pretended, "%d-%d", &r.Oldest, &r.Newest)
	}
	return r
}

// Parse reads a level in decimal, and returns an error unless this build supports it. "" is level 0. what names the
// thing that has the level, such as "the volume".
func Parse(what, text string) (Level, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil && text != "" {
		return 0, fmt.Errorf("the feature level of %s is %.20q, which is not a number", what, text)
	}
	return Level(n), Supported().Check(what, Level(n), "this gofs")
}

func (l Level) String() string { return strconv.FormatUint(uint64(l), 10) }

// A Range is the levels that a build supports, both ends included.
type Range struct {
	Oldest Level `json:"oldest"`
	Newest Level `json:"newest"`
}

func (r Range) String() string {
	if r.Oldest == r.Newest {
		return r.Newest.String()
	}
	return fmt.Sprintf("%v to %v", r.Oldest, r.Newest)
}

// Check returns nil if r has the level. Otherwise the error says that who, which supports r, cannot work with what,
// which is at that level, and what to do.
func (r Range) Check(what string, level Level, who string) error {
	advice := ""
	switch {
	case level > r.Newest:
		advice = "is too old, and supports only level %v; install the release that the pool has been upgraded to"
	case level < r.Oldest:
		advice = "is too new, and supports only level %v; install the previous release, and run 'gofs pool level " +
			"raise' before upgrading further"
	default:
		return nil
	}
	return &Error{fmt.Sprintf("%s is at feature level %v, but %s "+advice, what, level, who, r)}
}

// An Error is a refusal by Check. A process of a server that gets one for its new volfile exits, so that its daemon
// starts its own release in its place.
type Error struct{ text string }

func (e *Error) Error() string { return e.text }
