package writebehind

import "slices"

// A file whose creation is buffered has no delegation of its own yet, and a small one that is sent whole never gets
// one. No brick would recall it, so after "cp a b; chmod +x b" another client could see b with its old mode. However,
// other clients can reach the file only through its directory. We call such a file fresh, and let the directory's
// recall wait for its whole queue.

// beginFresh marks a file as fresh in the directory d. mu is held.
func (b *writeBehind) beginFresh(in *inode, d *directory) {
	in.freshIn, d.fresh = d, append(d.fresh, in)
}

// endFresh is called when a file's queue is empty or the file has got its own delegation. mu is held.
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

// mayBuffer reports whether some recall would wait for a further change of the inode. For a fresh file, that requires
// its directory still to be delegated. mu is held.
func (in *inode) mayBuffer() bool {
	return in.delegated && (in.freshIn == nil || in.freshIn.delegated())
}
