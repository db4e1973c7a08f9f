package dht

import (
	"context"
	"slices"
	"sync"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file without a name lives only where it is open. A program that has not used its file since that migrated has it
// open at the old place, and would lose it with its last name. So before this client removes a name, it opens the file
// where it is now. If another client removes the last name, the file is gone: ESTALE.

// openFiles are the files that programs have open. The zero value is ready to use.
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

// keepOpen has file g stay open on subvolume sub for as long as programs have it open. It may have left that subvolume
// and come back, so their places do not tell whether that is needed. They follow when they use the file next.
func (d *distribute) keepOpen(ctx context.Context, sub int, g fop.GFID) {
	for _, f := range d.opened.of(g) {
		r, err := d.vol.Subs[sub].Open(ctx, &fop.OpenReq{Req: subvols.OwnRequest(&fop.Req{}), GFID: g, Flags: f.flags})
		if err == nil { // else it stays open only where it was
			f.keep(r.File)
		}
	}
}

// keep has c open, in the place of what was kept before, until f is closed.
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
