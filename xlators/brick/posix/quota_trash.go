package posix

import (
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// What is in the trash counts towards no limit, so its owner could fill the volume by writing to it. The brick
// therefore tells clients under which limits it was, and adds fop.TrashCan to that scope to say that it is not counted.

// scopeInTrash returns that scope for an inode in the given directories, or nil if it has a name outside the trash or
// was under no limit.
func (a *accounting) scopeInTrash(dirs []fop.GFID) []fop.GFID {
	if slices.ContainsFunc(dirs, func(dir fop.GFID) bool { return !dir.IsTrash() }) {
		return nil
	}
	var origins []fop.GFID
	for _, mirror := range dirs {
		origins = append(origins, a.b.originOf(mirror))
	}
	if scope := a.book.Scope(origins); len(scope) > 0 {
		return fop.SortedSet(append(scope, fop.TrashCan))
	}
	return nil
}

// originOf returns the directory that one in the trash stands for. If that is gone it returns the nearest above it,
// and zero if the trash is damaged.
func (b *brick) originOf(mirror fop.GFID) (dir fop.GFID) {
	const maxDepth = 1 << 16
	var steps []step // up to the bin and the can
	for dir = mirror; dir.IsTrash() && len(steps) < maxDepth; {
		s, err := b.readHandle(dir)
		if err != nil {
			return fop.GFID{}
		}
		steps, dir = append(steps, s), s.parent
	}
	for _, s := range slices.Backward(steps[:max(0, len(steps)-2)]) {
		below, err := b.gfidAt(b.dot, string(appendRel(nil, dir))+"/"+s.name)
		if err != nil || !b.isDirHandle(below) {
			break
		}
		dir = below
	}
	return dir
}
