package volumes

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Files that are in a directory before it becomes a brick have no marks, so nothing says which of two versions is the
// good one. Clients would read either, and a heal would overwrite one. So a new volume's bricks are compared first, as
// far as their trees overlap.

const (
	// pathsAtOnce is how many files and directories a brick is asked about in one request.
	pathsAtOnce = 64
	// examineTime is how long it may take to read them. The command's own timeout usually comes first.
	examineTime = time.Hour
	// keepOneCopy is the advice for bricks that cannot be merged.
	keepOneCopy = "Merge the directories into one brick of each set and empty the others, or use empty bricks and " +
		"copy the files through a mount"
)

// An existingCopy is what one brick has at a path.
type existingCopy struct {
	mgmt.ExistingFile
	brick *mgmt.UsedBrick
	set   int
}

func (c *existingCopy) is(fileType uint32) bool { return c.Mode&syscall.S_IFMT == fileType }

// checkExistingFiles refuses the used bricks of the new volume v if the volume would hide or overwrite a file.
func (vs *Volumes) checkExistingFiles(ctx context.Context, v *store.Volume, used []mgmt.UsedBrick) error {
	if len(used) == 1 && !used[0].Arbiter || fromOneVolume(used) {
		return nil
	}
	for open := [][]byte{[]byte(".")}; len(open) > 0; {
		rest := max(0, len(open)-pathsAtOnce)
		found, err := vs.existingCopies(ctx, v, used, open[rest:])
		if err != nil {
			return err
		}
		open = open[:rest]
		for _, path := range slices.Sorted(maps.Keys(found)) {
			copies := found[path]
			if why := conflictOf(copies); why != "" {
				return mgmt.Errorf("The bricks cannot be used, even with force: %q %s. %s", path, why, keepOneCopy)
			}
			if first := &copies[0]; first.Sum == nil && (len(copies) > 1 || first.brick.Arbiter) {
				open = append(open, first.Path)
			}
		}
	}
	return nil
}

// fromOneVolume reports whether the bricks have belonged together, so that their marks explain any difference.
func fromOneVolume(used []mgmt.UsedBrick) bool {
	return !slices.ContainsFunc(used, func(b mgmt.UsedBrick) bool {
		return b.VolumeID == "" || b.VolumeID != used[0].VolumeID
	})
}

// existingCopies examines paths on all used bricks, and returns what they have found by path.
func (vs *Volumes) existingCopies(ctx context.Context, v *store.Volume, used []mgmt.UsedBrick,
	paths [][]byte) (map[string][]existingCopy, error) {

	answers := make([][]mgmt.ExistingFile, len(used))
	var group errgroup.Group
	for i, b := range used {
		group.Go(func() error {
			q := &mgmt.ExistingFilesReq{Brick: b.Path, Paths: paths}
			files, errs := pool.Each(ctx, vs.pool, []string{b.NodeID}, examineTime, mgmt.MemberExistingFiles, q)
			if answers[i] = files[b.NodeID]; errs[b.NodeID] != nil {
				return mgmt.Errorf("The files in %s cannot be compared with those of the other bricks: %v. %s",
					b.Name(), errs[b.NodeID], keepOneCopy)
			}
			return nil
		})
	}
	err := group.Wait()
	found := map[string][]existingCopy{}
	for i := range used {
		b := &used[i]
		at := slices.IndexFunc(v.Bricks, func(x store.Brick) bool { return x.Node == b.NodeID && x.Path == b.Path })
		for _, file := range answers[i] {
			// An earlier arbiter has an empty file for each real one.
			if c := (existingCopy{file, b, at / v.Replica}); !b.Arbiter || !c.is(syscall.S_IFREG) || c.Size > 0 {
				found[string(c.Path)] = append(found[string(c.Path)], c)
			}
		}
	}
	return found, err
}

// conflictOf says why the copies of a path cannot become one file, or returns "".
func conflictOf(copies []existingCopy) string {
	a := &copies[0]
	if len(copies) == 1 && a.brick.Arbiter && a.is(syscall.S_IFREG) {
		return "is only in " + a.brick.Name() + ", and an arbiter keeps no contents"
	}
	for _, b := range copies[1:] {
		both := a.brick.Name() + " and " + b.brick.Name()
		switch {
		case a.Size != b.Size || !bytes.Equal(a.Sum, b.Sum):
			return "has different contents in " + both
		case a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID:
			return "has a different type, mode or owner in " + both
		case a.set != b.set && !a.is(syscall.S_IFDIR):
			return "is in " + both + ", which are not replicas of each other"
		}
	}
	return ""
}
