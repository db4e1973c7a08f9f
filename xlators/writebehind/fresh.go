package writebehind

import "slices"

// A new file has no delegation at first, and a small one that is sent whole gets none. So no brick calls back about
// it, and after "cp a b; chmod +x b" another client could see b with its old mode. But other clients find the file only
// through its directory. So the directory's callback waits for the whole queue of such a file, which is called fresh.

// beginFresh notes that a file was made early in a directory. mu is held.
func (b *writeBehind) beginFresh(in *inode, d *directory) {
	in.freshIn, d.fresh = d, append(d.fresh, in)
}

// endFresh ends that, when the file's queue is empty or the bricks call back about the file itself. mu is held.
func (b *writeBehind) endFresh(in *inode) {
	if d := in.freshIn; d != nil {
		in.freshIn, d.fresh = nil, slices.DeleteFunc(d.fresh, func(other *inode) bool { return other == in })
		b.putDir(d)
	}
}

// unsentFresh returns the last change of each fresh file of the directory. mu is held.
func (d *directory) unsentFresh() (cs []*change) {
	for _, in := range d.fresh {
		cs = append(cs, in.last())
	}
	return cs
}

// mayBuffer reports whether the bricks call back before another client sees the inode. inode.delegated alone does not
// tell that of a fresh file: once its directory was called back, no callback would wait for a further change. mu is
// held.
func (in *inode) mayBuffer() bool {
	return in.delegated && (in.freshIn == nil || in.freshIn.delegated())
}
