package fstool

import (
	"context"
	"io/fs"
	"os"
	"slices"
)

// rootInode is the inode number of the top of any mount of a volume.
const rootInode = 1

// A lineage is a directory, followed by those above it.
type lineage []fs.FileInfo

// ancestors returns the lineage of a directory that is an argument, as far as that can be seen.
func (s *Session) ancestors(ctx context.Context, arg string) lineage {
	stat, name := os.Stat, arg // a local tree ends at itself
	if isURL(arg) {
		n, err := s.source(ctx, arg, true)
		if err != nil {
			return nil
		}
		defer n.dir.Close()
		stat, name = n.dir.Stat, n.name
	}
	return lineageOf(name, stat)
}

// lineageOf follows ".." from the directory name, until it reaches the top or stat fails.
func lineageOf(name string, stat func(string) (fs.FileInfo, error)) (l lineage) {
	for info, err := stat(name); err == nil; info, err = stat(name) {
		if len(l) > 0 && idOf(info) == idOf(l[len(l)-1]) {
			break
		}
		l, name = append(l, info), name+"/.."
	}
	return l
}

func (l lineage) has(dir fs.FileInfo) bool {
	return slices.ContainsFunc(l, func(a fs.FileInfo) bool { return isSameDir(a, dir) })
}

// leadsFrom reports whether a walk from top gets to the first directory of l. The top of a mount cannot be recognized,
// but the directories in it can.
func (l lineage) leadsFrom(ctx context.Context, top node, without excludes) (found bool) {
	if len(l) == 0 || !l.has(top.info) && idOf(top.info).inode != rootInode {
		return false
	} else if without == nil && l.has(top.info) { // even if the way cannot be listed
		return true
	}
	visit(ctx, top, func(n node) error {
		if n.path != top.path && (!l.has(n.info) || without.cover(n.relativeTo(top), n.info)) {
			return fs.SkipDir
		} else if found = found || isSameDir(n.info, l[0]); found {
			return fs.SkipDir
		}
		return nil
	}, func(node, error) {})
	return found
}

// apartFromLive takes out of the lineages what would only seem to overlap, because source is on a mount of a snapshot
// and has the inode numbers of the live volume. The directories above the mount point still count.
func apartFromLive(source fileID, ofSource, ofDest lineage) (_, _ lineage) {
	if slices.ContainsFunc(ofDest, func(dir fs.FileInfo) bool { return idOf(dir) == source }) {
		return ofSource, ofDest
	}
	return slices.DeleteFunc(ofSource, func(dir fs.FileInfo) bool { return idOf(dir).device == source.device }), nil
}

// isSameDir reports whether two directories may be one. A mount and a URL give it different devices, but the same inode
// number, which is large and random.
func isSameDir(a, b fs.FileInfo) bool {
	x, y := idOf(a), idOf(b)
	return x == y || x.inode == y.inode && x.inode > 1<<48
}
