package crashes

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/xlators/fop"
)

// An examination is of a brick that has just started on an image.
type examination struct {
	observer
	oracle
	brick  *brick
	faults []string
}

// examine returns what is wrong with a brick.
func examine(ctx context.Context, b *brick, o oracle) []string {
	e := &examination{observer: observer{b.live, ctx}, oracle: o, brick: b}
	e.checkCrashIsReported()
	e.checkJournal()
	e.checkHandles() // before any lookup, which would repair them
	e.checkSnapshots()
	if got, err := e.state(); e.ok(err) {
		e.faults = append(e.faults, e.judge(got)...)
		e.checkLinks(got)
		e.checkIndex(got, fop.IndexDirty, fop.DirtyXattr)
		e.checkIndex(got, fop.IndexPending, pendingPrefix)
		e.checkQuota(got, root)
		e.checkQuota(got, "d")
	}
	slices.Sort(e.faults)
	return e.faults
}

func (e *examination) fault(format string, args ...any) {
	e.faults = append(e.faults, fmt.Sprintf(format, args...))
}

func (e *examination) ok(err error) bool {
	if err != nil {
		e.fault("%v", err)
	}
	return err == nil
}

// checkCrashIsReported expects a crash number and a quarantine, unless the brick was stopping, stopped or starting. It
// then ends the quarantine, as a healer would.
func (e *examination) checkCrashIsReported() {
	quarantined, err := e.Brick().Quarantine(e.ctx, &fop.QuarantineReq{Req: asHealer})
	if !e.ok(err) {
		return
	}
	during := e.history[e.answered : e.begun()+1]
	served := !slices.ContainsFunc(during, func(e event) bool { return e.stops })
	if numbered := e.brick.crashes.Any(); numbered != quarantined.Yes || served && !numbered {
		e.fault("the crash is not reported: crash number %t, quarantine %t", numbered, quarantined.Yes)
	}
	_, err = e.Brick().Quarantine(e.ctx, &fop.QuarantineReq{Req: asHealer, Do: fop.EndQuarantine})
	e.ok(err)
}

// checkJournal expects no records. They are never synced, so they could be ahead of the names or behind them, and a
// brick that acted on them would give a wrong verdict.
func (e *examination) checkJournal() {
	r, err := e.Brick().Journal(e.ctx, &fop.JournalReq{Req: asHealer, Step: fop.JournalEnded})
	if e.ok(err) && len(r.Epochs) > 0 {
		e.fault("the journal has kept %d epochs", len(r.Epochs))
	}
}

// checkHandles asks for inodes by their GFIDs, as healers and clients with open files do.
func (e *examination) checkHandles() {
	for _, l := range e.labels() {
		if _, err := e.Stat(e.ctx, &fop.StatReq{Req: asHealer, GFID: gfid(l)}); err != nil && e.mustExist(l) {
			e.fault("%s cannot be found by its GFID: %v", l, err)
		}
	}
}

// checkLinks compares the names of each inode with its link count, and with those that it has on record.
func (e *examination) checkLinks(got state) {
	for l, in := range got {
		if in.IsDir() && len(in.names) != 1 || !in.IsDir() && len(in.names) != int(in.Nlink) {
			e.fault("%s has %d names, and a link count of %d", l, len(in.names), in.Nlink)
		}
		r, err := e.Links(e.ctx, &fop.LinksReq{Req: asHealer, GFID: in.GFID})
		for _, name := range in.names {
			if l != root && e.ok(err) && !slices.Contains(r.Links, name) {
				e.fault("%s has no record of its name %s in %s", l, name.Name, labelOf(name.Parent))
			}
		}
	}
}

// checkIndex expects that each inode with a mark is listed, since nobody would heal it otherwise.
func (e *examination) checkIndex(got state, index fop.GFID, prefix string) {
	listed, err := e.list(index)
	for l, in := range got {
		if in.hasMark(prefix) && e.ok(err) && !slices.Contains(listed, in.GFID.String()) {
			e.fault("%s has a mark %s, but is not in the index", l, prefix)
		}
	}
}

// checkSnapshots reads each snapshot that was acknowledged and whose deletion has not begun.
func (e *examination) checkSnapshots() {
	status, err := snap.GetStatus.Ask(e.ctx, e.brick.admin, snap.Step{})
	for i, taken := range e.history[:e.answered+1] {
		id := taken.snapshot
		if !e.brick.keeps(id) || !e.ok(err) {
			continue
		}
		if !slices.Contains(status.Has, id) {
			e.fault("snapshot %d is lost", id)
		} else if got, err := e.readSnapshot(id); err != nil {
			e.fault("snapshot %d: %v", id, err)
		} else {
			for _, fault := range e.judgeSnapshot(got, i) {
				e.fault("snapshot %d: %s", id, fault)
			}
		}
	}
}

func (e *examination) readSnapshot(id fop.SnapshotID) (state, error) {
	x, err := e.brick.connect(id)
	if err != nil {
		return nil, err
	}
	defer x.Close()
	return observer{x, e.ctx}.state()
}

// checkQuota waits until the brick calls its count of a directory exact, and compares it with the tree.
func (e *examination) checkQuota(got state, dir label) {
	var r *fop.QuotaReply
	err := gofsd.Eventually(patience, func() (err error) {
		r, err = e.Brick().Quota(e.ctx, &fop.QuotaReq{Req: asHealer, Of: gfid(dir), Measure: true})
		if err == nil && r.Estimated {
			err = fmt.Errorf("the usage of %s stays an estimate", dir)
		}
		return err
	})
	if !e.ok(err) {
		return
	}
	// The filesystem decides which blocks are holes, and a fragment tells its file's size only to a stripe.
	want := e.usage(got, dir)
	want.Allocated = min(max(r.Usage.Allocated, 0), want.Bytes)
	if e.brick.isDispersed() {
		want.Size = min(max(r.Usage.Size, 0), want.Bytes)
	}
	if r.Usage != want {
		e.fault("the usage of %s is %+v, want %+v", dir, r.Usage, want)
	}
}

// usage returns what a directory counts for, with all that has a name below it.
func (e *examination) usage(s state, dir label) (u fop.Usage) {
	for l, in := range s {
		switch {
		case !s.isWithin(l, dir):
		case in.IsDir():
			u.Dirs++
		case in.Type == fop.TypeReg:
			u.Bytes += fop.QuotaBytes(e.chargedSize(l, in))
			fallthrough
		default:
			u.Files, u.Size = u.Files+1, u.Size+int64(in.Size) // a symlink has one too
		}
	}
	return u
}

// chargedSize returns the size of a file. A fragment counts for its length on the disk until its next commit.
func (e *examination) chargedSize(l label, in *inode) uint64 {
	if !e.brick.isDispersed() {
		return in.Size
	}
	var st syscall.Stat_t
	e.ok(syscall.Stat(e.brick.handle(l), &st))
	return 2 * uint64(st.Size)
}

func (s state) isWithin(l, dir label) bool {
	return l == dir || l != root &&
		slices.ContainsFunc(s[l].names, func(n fop.Link) bool { return s.isWithin(labelOf(n.Parent), dir) })
}
