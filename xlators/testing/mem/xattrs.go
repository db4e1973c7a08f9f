package mem

import (
	"slices"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// xattrs are the extended attributes of an inode. They are few, and nearly each fop looks at them: a list is faster
// than a map. The zero value is empty.
type xattrs struct {
	list    []fop.Xattr // sorted by name
	visible int         // how many of them are not internal
}

func (xs *xattrs) get(name string) ([]byte, bool) { return fop.XattrOf(xs.list, name) }

// wanted returns copies of those that are named and there.
func (xs *xattrs) wanted(names []string) (out []fop.Xattr) {
	for _, name := range names {
		if v, ok := xs.get(name); ok {
			if out == nil {
				out = make([]fop.Xattr, 0, min(len(names), len(xs.list)))
			}
			out = append(out, fop.Xattr{Name: name, Value: slices.Clone(v)})
		}
	}
	return out
}

func (xs *xattrs) search(name string) (at int, there bool) {
	return slices.BinarySearchFunc(xs.list, name, func(x fop.Xattr, n string) int { return strings.Compare(x.Name, n) })
}

// set stores a copy of value.
func (xs *xattrs) set(name string, value []byte) {
	at, there := xs.search(name)
	if !there {
		xs.list = slices.Insert(xs.list, at, fop.Xattr{Name: name})
		if !internalXattr(name) {
			xs.visible++
		}
	}
	xs.list[at].Value = slices.Clone(value)
}

func (xs *xattrs) remove(name string) {
	if at, there := xs.search(name); there {
		xs.list = slices.Delete(xs.list, at, at+1)
		if !internalXattr(name) {
			xs.visible--
		}
	}
}
