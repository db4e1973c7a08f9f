package dht

import (
	"context"
	"slices"
	"sync"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An unlinked file survives only on a subvolume where it is open. A handle that has been idle since a migration still
// refers to the source, and would not keep the file alive. So before this client removes a name, it opens the file on
// its current subvolume. If another client removes the last name, the handle returns ESTALE.

// openFiles holds the applications' open handles. The zero value is ready to use.
type openFiles struct {
	mu    sync.Mutex
	files map[fop.GFID][]*openFile // guarded by mu
}

func (o *openFiles) add(f *openFile) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.files == nil {
		o.files = map[fop.GFID][]*openFile{}
	}
	o.files[f.gfid] = append(o.files[f.gfid], f)
}

func (o *openFiles) forget(f *openFile) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.files[f.gfid] = slices.DeleteFunc(o.files[f.gfid], func(other *openFile) bool { return other == f })
	if len(o.files[f.gfid]) == 0 {
		delete(o.files, f.gfid)
	}
}

func (o *openFiles) of(g fop.GFID) []*openFile {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.files[g])
}

// keepOpen keeps file g open on subvolume sub for as long as applications have it open. Even a handle on sub needs
// this, since the file may have left and come back. The handles themselves are reopened on their next use.
func (d *distribute) keepOpen(ctx context.Context, sub int, g fop.GFID) {
	for _, f := range d.opened.of(g) {
		file, err := xlator.Reopen(ctx, d.vol.Subs[sub].Open, g, f.flags, nil)
		if err == nil { // otherwise only the old handle remains
			f.keep(file)
		}
	}
}

// keep holds c open until f is closed, replacing any handle that was kept before.
func (f *openFile) keep(c xlator.File) {
	f.mu.Lock()
	if !f.closed {
		c, f.kept = f.kept, c
	}
	f.mu.Unlock()
	if c != nil {
		c.Close()
	}
}
