package crashes

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// A workload is a few requests, in an order in which a client sends them.
type workload struct {
	name      string
	steps     []step
	dispersed bool
	checksums bool // it needs them
	rotten    bool // the second block of f is corrupt from the beginning
}

// far is an offset whose checksum is in a table, and not in the file's own record.
const far = 70 * block

// setUp returns the steps that make the tree with which each workload begins. Directory d has a quota. The restart
// gives the files their checksums.
func (w workload) setUp() []step {
	dirs := []step{mkdir("root/d"), mkdir("root/e"), mkdir("d/sub"), mkdir("e/empty")}
	if w.dispersed {
		return append(dirs, create("d/f"), writeFragment("f", 1, 0, 4*block, 0, 'f', 4*block),
			fsync("f"), commitFragment("f", 1, 4*block), restart())
	}
	steps := append(dirs,
		create("d/f"), write("f", 0, 'f', 3*block), setxattr("f", "user.old", "1"),
		create("d/g"), write("g", 0, 'g', 2*block+100),
		create("e/big"), write("big", 0, 'b', far+2*block),
		create("sub/deep"), write("deep", 0, 'p', 100), restart())
	if w.rotten {
		steps = append(steps, rot("f", block))
	}
	return steps
}

// stepsIn returns the workload's steps in a setting.
func (w workload) stepsIn(s setting) (steps []step) {
	for _, step := range w.steps {
		if steps = append(steps, step); s.kills && !step.kills && step.op != fop.OpJournal { // that would end the epoch
			steps = append(steps, kill())
		}
	}
	return steps
}

func workloads() []workload {
	const punch, zero = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_ZERO_RANGE
	return []workload{
		{name: "blame", steps: []step{
			lock("f", data), blame("f", data), write("f", 0, 'A', block), fsync("f"), release(data, "f")}},
		{name: "heal", steps: []step{
			blame("f", data), blame("d", entries, "x"), syncfs(), forgive("f", data), forgive("d", entries, "x"),
			lock("g", data), blame("g", data), fsync("g")}},
		{name: "missed-names", steps: []step{
			lock("d", entries), blame("d", entries, "new"), create("d/new"), syncOf("d"),
			blame("d", entries, "f"), unlink("d/f"), release(entries, "d")}},
		{name: "overwrite", steps: []step{
			lock("big", data), write("big", 100, 'A', block), write("big", far, 'B', block), fdatasync("big"),
			writeSynced("big", far+block, 'C', 10), write("big", far, 'D', block), release(data, "big")}},
		{name: "database", steps: []step{
			lock("d", entries), syncOf("d"), create("d/undo", dirty(data)), write("undo", 0, 'A', block),
			fdatasync("undo"), syncOf("d"), write("undo", 0, 'B', 10), fdatasync("undo"),
			lock("f", data), fdatasync("f"), write("f", 0, 'C', block), fdatasync("f"), unlink("d/undo"),
			release(data, "f"), lock("f", data), write("f", block, 'D', block), fdatasync("f"),
			release(data, "f"), release(entries, "d")}},
		{name: "together", steps: []step{
			lock("f", data), lock("g", data), lock("d", entries), write("f", 0, 'A', 100),
			write("g", 2*block+100, 'B', 100), create("d/new"), write("new", 0, 'C', 100), syncOf("f", "g", "new", "d"),
			write("f", 0, 'D', 100), release(data, "f", "g"), release(entries, "d")}},
		{name: "append", steps: []step{
			lock("g", data), write("g", 2*block+100, 'A', 100), fdatasync("g"), write("g", far, 'B', block),
			write("g", 4*block, 'C', block), release(data, "g")}},
		{name: "truncate", steps: []step{
			lock("f", data), truncate("f", block+100), write("f", 2*block, 'A', block), fsync("f"),
			truncate("f", 5*block), lock("g", data), openTruncating("g"), write("g", 0, 'B', 100),
			release(data, "f", "g")}},
		{name: "fallocate", steps: []step{
			lock("f", data), fallocate("f", punch, 100, 2*block), lock("g", data), fallocate("g", zero, 100, block),
			fsync("g"), fallocate("g", 0, 0, 5*block), release(data, "f", "g")}},
		{name: "copy", steps: []step{
			lock("g", data), copyRange("f", "g", block, 2*block), lock("big", data), copyRange("f", "big", far+1, 100),
			release(data, "g", "big")}},
		{name: "attributes", steps: []step{
			lock("f", metadata), chmod("f", 0o600), chown("f", 7), setxattr("f", "user.new", "2"), fsync("f"),
			removexattr("f", "user.old"), setMtime("f", 1000), release(metadata, "f"),
			lock("d", metadata), setxattr("d", "user.new", "3"), setMtime("d", 2000), release(metadata, "d")}},
		{name: "unreplicated", steps: []step{
			fsync("f"), chmod("g", 0o600), fsync("g"), write("big", far+2*block, 'A', 100), fsync("big"),
			create("d/new"), write("new", 0, 'B', 100), fsync("new")}},
		{name: "create", steps: []step{
			lock("d", entries), create("d/new", dirty(data)), write("new", 0, 'A', block+100), fsync("new"),
			write("new", 0, 'B', 100), createWhole("d/whole", letters('C', 100), dirty(data)),
			release(data, "new", "whole"), release(entries, "d")}},
		{name: "special-files", steps: []step{
			lock("d", entries), symlink("d/link", "f"), fsyncdir("d"), mkfifo("d/fifo"), syncOf("fifo"),
			release(entries, "d")}},
		{name: "mkdir", steps: []step{
			lock("d", entries), mkdir("d/a"), fsyncdir("d"), mkdir("d/b", dirty(entries)), create("b/new"),
			fsync("new"), blame("b", entries, "new"), release(entries, "b"), release(entries, "d")}},
		{name: "links", steps: []step{
			lock("d", entries), lock("e", entries), link("f", "e/other"), fsyncdir("e"), unlink("d/f"), fsync("f"),
			release(entries, "d", "e")}},
		{name: "unlink", steps: []step{link("f", "e/other"), unlink("d/f")}},
		{name: "remove", steps: []step{
			lock("d", entries), unlink("d/f"), fsyncdir("d"), lock("e", entries), rmdir("e/empty"),
			release(entries, "e"), unlink("d/g"), release(entries, "d")}},
		{name: "save", steps: []step{
			lock("d", entries), create("d/temp", dirty(data)), write("temp", 0, 'A', block), fsync("temp"),
			rename("d/temp", "d/f"), fsyncdir("d"), release(data, "temp"), release(entries, "d")}},
		{name: "move-files", steps: []step{
			lock("d", entries), lock("e", entries), openEpoch(), recordedRename(1, "d/f", "e/f"), fsyncdir("d"),
			exchange("d/g", "e/big"), fsync("g"), release(entries, "d", "e")}},
		{name: "move-directories", steps: []step{
			lock("d", entries), lock("e", entries), rename("d/sub", "e/moved"), fsyncdir("e"),
			rename("e/moved", "e/empty"), fsync("deep"), release(entries, "d", "e")}},
		{name: "large-batch", steps: []step{
			lock("f", data), lock("g", data), lock("big", data), write("f", 0, 'A', 100), write("g", far, 'B', 100),
			write("big", far, 'C', 100), release(data, "f", "g", "big")}},
		{name: "rot", checksums: true, rotten: true, steps: []step{
			lock("f", data), write("f", 0, 'A', 100), write("f", block, 'B', 100), fsync("f"),
			repair("f", block, 'C'), release(data, "f")}},
		{name: "verdicts", checksums: true, steps: []step{
			lock("f", data), condemn("f", block), repair("f", block, 'A'), release(data, "f"),
			dispute("g"), write("g", 0, 'B', 100), fsync("g"), addDisputed("g", -1), syncOf("g")}},
		{name: "snapshots", steps: []step{
			write("f", 0, 'A', 100), takeSnapshot(2), write("g", 0, 'B', 100), unlink("e/big"), takeSnapshot(3),
			write("f", 0, 'C', 100), rename("d/sub", "e/sub"), unlink("sub/deep"), syncfs(), deleteSnapshot(3)}},
		{name: "restarts", steps: []step{
			lock("f", data), blame("f", data), kill(), write("f", 0, 'A', 100), fsync("f"), write("f", block, 'B', 100),
			restart(), write("f", 0, 'C', 100), release(data, "f")}},
		{name: "fragments", dispersed: true, steps: []step{
			lock("f", data), writeFragment("f", 2, 4*block, 4*block, 0, 'A', 2*block), fsync("f"),
			commitFragment("f", 2, 4*block), writeFragment("f", 3, 4*block, 6*block, 2*block, 'B', 4*block),
			release(data, "f")}},
		{name: "synced-fragments", dispersed: true, steps: []step{
			lock("f", data), writeFragment("f", 2, 4*block, 6*block, 4*block, 'A', 2*block), fdatasync("f"),
			writeFragment("f", 3, 6*block, 6*block, 0, 'B', 2*block), fdatasync("f"), release(data, "f")}},
	}
}

// A new fop needs a workload, unless it is added to this list of those that store nothing.
func TestEveryChangingFopHasAWorkload(t *testing.T) {
	covered := []fop.Fop{fop.OpLookup, fop.OpStat, fop.OpReadlink, fop.OpStatfs, fop.OpGetxattr, fop.OpOpendir,
		fop.OpReadv, fop.OpFlush, fop.OpSeek, fop.OpLk, fop.OpRchecksum, fop.OpReaddirp}
	for _, w := range workloads() {
		covered = append(covered, mapped(w.steps, func(s step) fop.Fop { return s.op })...)
	}
	for op := fop.OpNone + 1; op < fop.OpCount; op++ {
		if !slices.Contains(covered, op) {
			t.Errorf("no workload sends %v", op)
		}
	}
}
