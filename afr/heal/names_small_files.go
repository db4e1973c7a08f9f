package heal

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// smallFile is the size up to which a file is created with its content.
	smallFile = 64 << 10
	// together is how much content travels in one message.
	together = 2 << 20
)

// A missingFile is a small regular file that some copies of a directory lack and the rest agree about. Such files are
// created in bulk with their content, each under its own lock. Every step is one message per brick:
//
//  1. Look the names up (findMissingFiles).
//  2. Lock the files, and read content and marks (readFiles).
//  3. Have the existing copies blame the new ones (blameSinks).
//  4. Create the files (writeFiles).
//  5. Sync them.
//  6. Subtract the marks, and unlock (unmarkFiles).
type missingFile struct {
	name    string
	gfid    fop.GFID
	c       *copies // the existing copies
	sinks   set
	from    int // the copy that is followed
	owner   fop.LkOwner
	locked  set // where its lock is held, or may be
	out     bool
	again   bool // some copy has the inode by now, and needs only the name
	xattrs  []fop.Xattr
	content []byte
	looks   [quorum.MaxBricks]*fop.LookupReply // with the shares of the content
}

// makeMissingFiles creates the files that qualify as a missingFile, and returns the other names. After a failure the
// marks remain, and a later heal continues.
func (d *dirHealing) makeMissingFiles(ctx context.Context, names []string) (others []string) {
	ns, others := d.findMissingFiles(ctx, names)
	for len(ns) > 0 && ctx.Err() == nil {
		size, n := uint64(0), 0
		for n < len(ns) && (n == 0 || size+ns[n].c.iatt[ns[n].from].Size <= together) {
			size += min(ns[n].c.iatt[ns[n].from].Size, smallFile)
			n++
		}
		others = append(others, d.makeFiles(ctx, ns[:n])...)
		ns = ns[n:]
	}
	for _, n := range ns {
		others = append(others, n.name)
	}
	return others
}

// askBatches sends each child in s one message with q's requests for every file that has not dropped out, and passes
// each file's answers to f.
func (d *dirHealing) askBatches(ctx context.Context, s set, ns []*missingFile, q func(i int, n *missingFile) []any,
	f func(i int, n *missingFile, got []xlator.Result[any])) {
	var counts [quorum.MaxBricks][]int
	got := on(s, func(i int) ([]xlator.Result[any], error) {
		var all []any
		for _, n := range ns {
			var qs []any
			if !n.out {
				qs = q(i, n)
			}
			counts[i] = append(counts[i], len(qs))
			all = append(all, qs...)
		}
		if len(all) == 0 {
			return nil, nil
		}
		return xlator.Batch(ctx, d.h.children[i], all), nil
	})
	for i := range s.Each {
		r := got[i].Reply
		for k, n := range ns {
			if c := counts[i][k]; c > 0 {
				f(i, n, r[:c])
				r = r[c:]
			}
		}
	}
}

// findMissingFiles finds out which names are of files that some copies lack.
func (d *dirHealing) findMissingFiles(ctx context.Context, names []string) (ns []*missingFile, others []string) {
	all := make([]*missingFile, len(names))
	for k, name := range names {
		all[k] = &missingFile{name: name, c: d.h.newCopies()}
		all[k].out = Parked(name)
	}
	d.askBatches(ctx, d.copies.m.Replied, all, func(i int, n *missingFile) []any {
		return []any{&fop.LookupReq{Req: d.held.Req(i), Parent: d.gfid, Name: n.name, Want: d.h.want}}
	}, func(i int, n *missingFile, got []xlator.Result[any]) {
		n.see(d.h, i, got[0])
	})
	for _, n := range all {
		if n.out = n.out || !d.simple(n); n.out {
			others = append(others, n.name)
		}
	}
	d.askBatches(ctx, d.copies.m.Replied, all, func(i int, n *missingFile) []any {
		if !n.sinks.Has(i) {
			return nil
		}
		return []any{&fop.LookupReq{Req: d.held.Req(i), GFID: n.gfid}}
	}, func(i int, n *missingFile, got []xlator.Result[any]) {
		if !n.out && !fop.IsGone(got[0].Err) {
			n.out = true // it is there under another name, or that is not known
			others = append(others, n.name)
		}
	})
	for _, n := range all {
		if !n.out {
			ns = append(ns, n)
		}
	}
	return ns, others
}

// see enters what child i answered to a lookup.
func (n *missingFile) see(h *Healer, i int, got xlator.Result[any]) {
	switch err := got.Err; {
	case err == nil:
		r := got.Reply.(*fop.LookupReply)
		if n.gfid.IsZero() {
			n.gfid = r.Iatt.GFID
		}
		n.out = n.out || r.Iatt.GFID != n.gfid || r.Iatt.Type != fop.TypeReg
		n.c.iatt[i] = r.Iatt
		h.row(n.c, i, r.Xattrs)
	case fop.Errno(err) == syscall.ENOENT:
		n.sinks |= quorum.Of(i)
	default:
		n.out = true
	}
}

// simple reports whether a file can be created with its content, and picks the source. The existing copies must be a
// quorum, and agree on both the name and the file.
func (d *dirHealing) simple(n *missingFile) bool {
	has := n.c.m.Replied
	if n.sinks == 0 || n.sinks&d.voters != 0 || !d.h.Quorum.Met(has) || n.c.broken != "" || n.c.m.Mixed() ||
		n.c.m.Unadopted() {
		return false
	}
	data := n.c.m.Direct(changes.Data)
	meta := n.c.m.Direct(changes.Metadata)
	if data.Differ || meta.Differ || has&d.h.stores()&^data.Sources != 0 || has&^meta.Sources != 0 ||
		n.c.m.Blamed(changes.Data)&has != 0 {
		return false
	}
	if n.from = largest(n.c, data.Sources); n.from < 0 {
		return false
	}
	n.from = spread(n.gfid, n.c, data.Sources, n.from)
	a := &n.c.iatt[n.from]
	// Copies without a generation can differ although neither is blamed. This path would clear the marks without
	// reconciling them (TestMissingFileOfUnequalCopies).
	for i := range has.Each {
		b := &n.c.iatt[i]
		if a.UID != b.UID || a.GID != b.GID || a.Mode != b.Mode || i != d.h.Arbiter && a.Mtime != b.Mtime {
			return false
		}
	}
	// Sparse files take the ordinary path, which preserves holes.
	return n.sinks&d.h.stores() == 0 || a.Size <= smallFile && a.Blocks*512 >= a.Size
}

// makeFiles creates the files where they are missing, and returns the names left for healName.
func (d *dirHealing) makeFiles(ctx context.Context, ns []*missingFile) (others []string) {
	defer func() { d.unmarkFiles(ctx, ns) }()
	d.readFiles(ctx, ns)
	d.blameSinks(ctx, ns)
	var sinks set
	for _, n := range ns {
		if !n.out {
			sinks |= n.sinks
		}
	}
	d.writeFiles(ctx, sinks, ns)
	for _, n := range ns {
		if n.out || n.again {
			others = append(others, n.name)
		}
	}
	// Sync them all at once, before any mark is cleared.
	synced := on(sinks, func(i int) (*fop.ReleaseReply, error) {
		return d.h.children[i].Release(ctx, &fop.ReleaseReq{Req: d.held.Req(i), Sync: true})
	})
	for i := range sinks.Each {
		if err := synced[i].Err; err != nil {
			d.lose(i, "syncing files to disk", err)
			for _, n := range ns {
				n.c.m.Replied &^= quorum.Of(i) & n.sinks
			}
		}
	}
	return others
}

// readFiles locks the existing copies, and reads their content and current marks.
func (d *dirHealing) readFiles(ctx context.Context, ns []*missingFile) {
	seen := make(map[*missingFile]*copies, len(ns))
	for _, n := range ns {
		seen[n] = n.c
		n.locked, n.owner = n.c.m.Replied, d.h.NewOwner()
		n.c = d.h.newCopies()
	}
	d.askBatches(ctx, d.copies.m.Replied, ns, func(i int, n *missingFile) []any {
		if !n.locked.Has(i) {
			return nil
		}
		look := &fop.LookupReq{Req: d.held.Req(i), GFID: n.gfid, Want: d.h.want}
		qs := []any{d.lockOf(i, n, fop.LockTry), look}
		if i == n.from && n.sinks&d.h.stores() != 0 || !d.h.hasWholeCopies() {
			look.Content = smallFile
		}
		if i == n.from {
			qs = append(qs, &fop.GetxattrReq{Req: d.held.Req(i), GFID: n.gfid, Internal: true})
		}
		return qs
	}, func(i int, n *missingFile, got []xlator.Result[any]) {
		if got[0].Err != nil { // a client is using it
			n.out = true
			return
		}
		n.see(d.h, i, got[1])
		n.looks[i], _ = got[1].Reply.(*fop.LookupReply)
		if i != n.from || n.out {
			return
		}
		n.out = got[2].Err != nil
		if !n.out {
			n.xattrs = replicated(got[2].Reply.(*fop.GetxattrReply).Xattrs)
		}
	})
	told := 0
	for _, n := range ns {
		was := n.from
		n.out = n.out || n.c.m.Replied != seen[n].m.Replied || !d.simple(n)
		n.from = was
		n.out = n.out || n.c.m.Blamed(changes.Data).Has(was)
		if !n.out && n.sinks&d.h.stores() != 0 {
			n.join(d.h.Format)
		}
		for _, x := range n.xattrs {
			told += len(x.Name) + len(x.Value)
		}
		n.out = n.out || told > together/2 // with all content a message would be too long
	}
}

// join gets the file's content from the shares that came with its lookups, or leaves the file out.
func (n *missingFile) join(f Format) {
	content, ok := f.Join(n.looks[:], n.c.m.Replied, n.from)
	n.content, n.out = content, !ok
	n.xattrs = append(n.xattrs, f.Xattrs(int64(len(content)), &n.c.m, n.from)...)
}

func (d *dirHealing) lockOf(i int, n *missingFile, cmd fop.LockCmd) *fop.InodelkReq {
	return &fop.InodelkReq{Req: d.held.Req(i), GFID: n.gfid, Domain: d.h.Name, Owner: n.owner, Cmd: cmd,
		Type: fop.LkWrite}
}

// blameSinks has the existing copies blame the children that lack a file, unless they already do. Dirty regions do not
// matter for small files.
func (d *dirHealing) blameSinks(ctx context.Context, ns []*missingFile) {
	add := func(i int, n *missingFile) (deltas []fop.Xattr) {
		for s := range n.sinks.Each {
			need := d.h.blameOfNew(s, fop.TypeReg)
			for k := range need {
				if n.c.m.Pending[i][s][k] != 0 {
					need[k] = 0
				}
			}
			if !need.IsZero() {
				deltas = append(deltas, fop.Xattr{Name: d.h.Keys[s], Value: need.Bytes()})
			}
		}
		return deltas
	}
	d.askBatches(ctx, d.copies.m.Replied, ns, func(i int, n *missingFile) []any {
		if !n.c.m.Replied.Has(i) {
			return nil
		}
		if deltas := add(i, n); len(deltas) > 0 {
			return []any{&fop.XattropReq{Req: d.held.Req(i), GFID: n.gfid, Op: fop.XattropAdd32, Deltas: deltas}}
		}
		return nil
	}, func(i int, n *missingFile, got []xlator.Result[any]) {
		if d.h.noteBlame(n.gfid, add(i, n)); got[0].Err != nil {
			n.out = true
			return
		}
		for s := range n.sinks.Each {
			for k, had := range d.h.blameOfNew(s, fop.TypeReg) {
				if n.c.m.Pending[i][s][k] == 0 {
					n.c.m.Pending[i][s][k] = had
				}
			}
		}
	})
}

// writeFiles creates the files. Each new copy blames itself until it has been synced.
func (d *dirHealing) writeFiles(ctx context.Context, sinks set, ns []*missingFile) {
	d.askBatches(ctx, sinks, ns, func(i int, n *missingFile) []any {
		if !n.sinks.Has(i) {
			return nil
		}
		a := &n.c.iatt[n.from]
		q := &fop.MknodReq{Req: d.held.Req(i), Parent: d.gfid, Name: n.name, GFID: n.gfid, Type: fop.TypeReg,
			Mode:   a.Mode,
			Xattrs: n.xattrs,
			Mark:   []fop.Xattr{{Name: d.h.Keys[i], Value: d.h.blameOfNew(i, fop.TypeReg).Bytes()}},
			Copy:   &fop.Copy{Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime, Writer: a.Writer}}
		q.Caller = maker(a)
		if receipts := n.c.receipts[n.from]; len(receipts) > 0 && i != d.h.Arbiter {
			q.Xattrs = append(slices.Clip(q.Xattrs), fop.Xattr{Name: fop.ReceiptsXattr, Value: receipts})
		}
		q.Copy.Content = d.h.Format.Split(n.content, only(i)&d.h.stores())[i]
		return []any{q}
	}, func(i int, n *missingFile, got []xlator.Result[any]) {
		switch err := got[0].Err; {
		case fop.Errno(err) == syscall.EEXIST:
			n.again = true
			return
		case err != nil:
			d.lose(i, "making "+n.name, err)
			return
		}
		n.c.m.Replied |= quorum.Of(i)
		n.c.m.Pending[i][i] = d.h.blameOfNew(i, fop.TypeReg)
		n.c.iatt[i] = n.c.iatt[n.from]
		d.mu.Lock()
		defer d.mu.Unlock()
		d.job.out.NamesMade++
		d.job.out.FilesCopied++
		if i != d.h.Arbiter {
			d.job.out.BytesWritten += int64(len(n.content))
		}
	})
}

// unmarkFiles subtracts the marks of files that are whole now, and unlocks all.
func (d *dirHealing) unmarkFiles(ctx context.Context, ns []*missingFile) {
	ctx = context.WithoutCancel(ctx)
	var items [quorum.MaxBricks][]fop.ReleaseItem
	where, last := set(0), set(0)
	for _, n := range ns {
		var done repair
		if !n.out && n.c.m.Replied&n.sinks != 0 {
			done = d.h.marksAfter(n.c, n.c.m.Replied, n.locked, changes.Data, changes.Metadata)
		}
		last |= d.h.mustBeDurable(done)
		for i := range d.h.children {
			if n.locked.Has(i) || len(done.marks[i]) > 0 {
				where |= quorum.Of(i)
				items[i] = append(items[i], fop.ReleaseItem{GFID: n.gfid, Domain: d.h.Name, Owner: n.owner,
					NoUnlock: !n.locked.Has(i), Undo: done.marks[i]})
			}
		}
	}
	got := on(where, func(i int) (*fop.ReleaseReply, error) {
		q := &fop.ReleaseReq{Req: d.held.Req(i), Items: slices.Clone(items[i])}
		for k := range q.Items {
			q.Items[k].NoUnlock = q.Items[k].NoUnlock || last != 0
		}
		return d.h.children[i].Release(ctx, q)
	})
	if last != 0 {
		d.syncMarks(ctx, last)
		d.unlockFiles(ctx, where, items)
	}
	for i := range where.Each {
		if got[i].Err != nil {
			d.unlockFiles(ctx, only(i), items) // the request may not have reached the locks
			d.postpone("some pending counters could not be cleared")
			continue
		}
		for k, e := range got[i].Reply.Errnos {
			if e != 0 && len(items[i][k].Undo) > 0 {
				d.postpone("some pending counters could not be cleared")
			}
		}
	}
}

// syncMarks makes the counters durable on the children in last.
func (d *dirHealing) syncMarks(ctx context.Context, last set) {
	if ok, err := d.h.syncAll(ctx, last); ok != last {
		d.h.Log.Error("healing: cannot sync pending counters to disk", "gfid", d.gfid, "error", err)
		d.postpone("some pending counters could not be synced to disk")
	}
}

// unlockFiles releases the locks among items on the children in where, and leaves the counters alone.
func (d *dirHealing) unlockFiles(ctx context.Context, where set, items [quorum.MaxBricks][]fop.ReleaseItem) {
	on(where, func(i int) ([]xlator.Result[any], error) {
		var unlocks []any
		for _, it := range items[i] {
			if !it.NoUnlock {
				unlocks = append(unlocks, &fop.InodelkReq{Req: d.held.Req(i), GFID: it.GFID, Domain: it.Domain,
					Owner: it.Owner, Cmd: fop.LockUnlock, Type: fop.LkWrite})
			}
		}
		return xlator.Batch(ctx, d.h.children[i], unlocks), nil
	})
}
