package posix

import (
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/tally"
	"github.com/gofs/gofs/xlators/fop"
)

// A deleted file counts until it is closed, also if it outlasts the brick's process or was deleted before quotas were
// turned on. It keeps the record of its last name, but that directory may be removed. So the brick also records all the
// directories above it.

// ancestorsXattr has their GFIDs, one after the other. Its prefix keeps it from clients and healers.
const ancestorsXattr = fop.QuotaPrefix + "gofs-ancestors"

// recordAncestors is called when an open file has lost its last name. If it fails, the record of that name has to do.
func (a *accounting) recordAncestors(in *inode, dirs []fop.GFID) {
	var value []byte
	for _, dir := range dirs {
		value = append(value, dir[:]...)
	}
	_ = a.b.setxOnce(in, ancestorsXattr, value, 0)
}

// measureUnlinked is measure for a file that had lost its last name before it was tracked.
func (a *accounting) measureUnlinked(in *inode) (tally.Charge, error) {
	var st unix.Statx_t
	if err := a.b.stat(in, &st); err != nil {
		return tally.Charge{}, unlessGone(err)
	}
	links, err := a.b.links(in)
	c := tally.Charge{Usage: a.usageOf(in, &st)}
	if err != nil || c.Usage.Files == 0 {
		return tally.Charge{}, unlessGone(err)
	}
	for _, l := range links {
		if a.b.isDirHandle(l.Parent) {
			c.Parents = append(c.Parents, l.Parent)
		}
	}
	if c.Parents == nil {
		c.Parents = a.recordedAncestors(in)
	}
	return a.book.Unlink(c), nil
}

// recordedAncestors returns what recordAncestors has stored, or else the root.
func (a *accounting) recordedAncestors(in *inode) (dirs []fop.GFID) {
	value, _ := a.b.getx(in, ancestorsXattr, nil)
	if len(value) == 0 || len(value)%len(fop.GFID{}) != 0 {
		return []fop.GFID{fop.RootGFID}
	}
	for dir := range slices.Chunk(value, len(fop.GFID{})) {
		dirs = append(dirs, fop.GFID(dir))
	}
	return dirs
}

// scanUnlinked tracks the files without a name, which have no handle for the scan to find.
func (a *accounting) scanUnlinked() error {
	entries, err := os.ReadDir(a.b.dotPath + "/unlink")
	for _, e := range entries {
		if g, notFile := fop.ParseGFID(e.Name()); notFile == nil && err == nil {
			unlock := a.b.gfids.lock(a.b.gfids.of(g))
			_, _, err = a.current(g)
			unlock()
		}
	}
	return unlessGone(err)
}
