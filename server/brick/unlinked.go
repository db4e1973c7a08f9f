package brick

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// inheritUnlinked decides about the files without a name that the last process has left, before clients come.
//
// Such a copy may have missed writes, and the blame for that goes with the other copies when these are closed. A reader
// would then get old data. So on a volume with copies it blames itself, until it is healed from another one. id is this
// brick's. After a loss of power the files go: they may lack what the brick itself has acknowledged.
func (b *process) inheritUnlinked(ctx context.Context, copies bool, id string) {
	if crashed, _ := b.marker.crashed(); crashed || copies && !b.blameUnlinked(ctx, id) {
		b.dropUnlinked(ctx)
	}
}

// blameUnlinked has each of those files blame the brick with this id. false: some could not be marked, and look good.
func (b *process) blameUnlinked(ctx context.Context, id string) bool {
	blame := changes.Counters{changes.Data: changelog.Restarted, changes.Metadata: changelog.Restarted}
	for _, g := range posix.InheritedUnlinked(b.stack.Posix) {
		if id == "" || b.addMark(ctx, g, changelog.KeyPrefix+withoutDisk(id), blame) != nil {
			return false
		}
	}
	return true
}

// endUnlinkedGrace calls dropUnlinked when the grace period is over, unless ctx ends before.
func (b *process) endUnlinkedGrace(ctx context.Context) {
	select {
	case <-time.After(timeouts.Reopen):
		b.dropUnlinked(ctx)
	case <-ctx.Done():
	}
}

// dropUnlinked removes the files without a name that the last process has left, and that no client has opened again.
// They would count as pending until the next healer comes by. So they are taken from the index, as that one does it: by
// adding zero to their marks.
func (b *process) dropUnlinked(ctx context.Context) {
	for _, g := range posix.ReleaseUnlinked(b.stack.Posix) {
		b.addMark(ctx, g, changelog.DirtyKey, changes.Counters{}) // it only tidies up
	}
}

// maxUnlinked is how many files unlinked reports.
const maxUnlinked = 10

// unlinked answers mgmt.AskUnlinked. It reads the disk, so it also finds files that are kept for a disconnected client.
func (b *process) unlinked(ctx context.Context, _ *mgmt.None) (files []mgmt.UnlinkedFile, err error) {
	entries, err := os.ReadDir(filepath.Join(b.cfg.Path, fop.HiddenDir, "unlink"))
	if err != nil {
		return nil, err
	}
	conns := b.srv.Connections(math.MaxInt)
	for _, e := range entries {
		g, err := fop.ParseGFID(e.Name())
		if err != nil || len(files) == maxUnlinked {
			continue
		}
		r, err := b.stack.Posix.Lookup(ctx, &fop.LookupReq{Req: asDaemon, GFID: g, Want: []string{fop.LinktoXattr}})
		if fop.IsGone(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		if len(r.Xattrs) > 0 && r.Iatt.Mode == syscall.S_ISVTX { // it has migrated, and its holder will follow
			continue
		}
		f := mgmt.UnlinkedFile{Path: "<gfid:" + g.String() + ">"}
		for _, l := range xlator.LinksOn(ctx, b.stack.Posix, asDaemon.Caller, g) {
			f.Path = shownPath(pathOf(b.cfg.Path, l.Parent), l.Name)
		}
		for _, c := range conns {
			if slices.ContainsFunc(c.Open, func(h server.Handle) bool { return h.GFID == g }) {
				f.Clients = append(f.Clients, mgmt.Escape(c.Name))
			}
		}
		files = append(files, f)
	}
	return files, nil
}
