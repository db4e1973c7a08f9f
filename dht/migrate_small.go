package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Small files migrate many at a time. Each step is one message to a subvolume, or a few:
//
//  1. The names are looked up on the old subvolume. Files with other names, sparse and marked ones are left to Migrate.
//  2. The names are locked on the new subvolume, and the files against other movers and clients that want to end their
//     migration.
//  3. The files are marked. From now on bricks refuse programs, whose clients wait. Then they are read.
//  4. They are made on the new subvolume, with their content, as linkto files, made durable, and locked.
//  5. Each gets its mode, and so is no linkto file any more: the decisive request. That is made durable.
//  6. The old files become linkto files, and go. Then the new ones lose their marks.
//
// The marks are those of migrate.go, and so are the crash points: settle ends what was cut short.

// A Group is files of one directory that belong on another subvolume than where they are.
type Group struct {
	From, To int      // subvolumes
	Names    []string // sorted
}

const (
	// smallFile is the size up to which a file migrates together with others.
	smallFile = 64 << 10
	// smallTogether is how much content travels in one message.
	smallTogether = 2 << 20
)

// smallMigration is the migration of several files of a directory.
type smallMigration struct {
	d        *distribute
	dir      fop.GFID
	from, to int
	files    []*smallFileMigration
	own      fop.Req // of requests that programs do not notice
}

// smallFileMigration is one of them.
type smallFileMigration struct {
	migration
	name    string
	content []byte
	xattrs  []fop.Xattr
	lock    smallLock // that was asked for last
	taken   bool      // a linkto file has the name on the new subvolume
	marked  bool      // the old file has marks, or may have
	left    bool      // Migrate has to move it
}

// A smallLock is a lock that is taken, and given up, together with those of other files.
type smallLock struct {
	*subvols.HeldLock
	item fop.ReleaseItem
}

// MigrateSmall implements Migrator.
func (d *distribute) MigrateSmall(ctx context.Context, dir fop.GFID, g Group) (moved int, size uint64,
	others []string) {
	m := &smallMigration{d: d, dir: dir, from: g.From, to: g.To, own: subvols.Unnoticed()}
	if stats := d.vol.Room(ctx, &m.own); m.to < len(stats) && d.vol.Full(stats[m.to]) {
		return 0, 0, g.Names
	}
	m.look(ctx, g.Names)
	unlockMovers := m.lockFiles(ctx, m.from, moverDomain)
	defer unlockMovers()
	unlockNames := m.lockNames(ctx)
	defer unlockNames()
	unlockFiles := m.lockFiles(ctx, m.from, migrationDomain)
	defer unlockFiles()

	ctx = context.WithoutCancel(ctx)
	m.mark(ctx)
	err := d.vol.DecideNamesOn(ctx, &m.own, m.from, dir, "") // see decideLinks
	if err == nil {
		m.read(ctx)
		err = m.make(ctx)
	}
	if err != nil {
		m.leaveAll()
	}
	unlockCopiers := m.lockFiles(ctx, m.to, moverDomain)
	defer unlockCopiers()
	unlockArrival := m.lockFiles(ctx, m.to, arrivalDomain)
	defer unlockArrival()
	m.markModes(ctx)
	m.undo(ctx)
	err = m.decide(ctx)
	if err == nil {
		err = m.finish(ctx)
	}
	if err != nil {
		d.vol.Log.Info("the old copies of migrated files are still marked as migrating",
			"gfid", dir, "op_errno", fop.Errno(err))
	}

	for _, f := range m.files {
		if f.left {
			others = append(others, f.name)
		} else {
			moved++
			size += f.file.Size
		}
	}
	return moved, size, others
}

// ask sends subvolume i the requests that q makes for each file that is not left: in one message to a brick, and at the
// same time to a replica set. answer gets the answers.
func (m *smallMigration) ask(ctx context.Context, i int, q func(f *smallFileMigration) []any,
	answer func(f *smallFileMigration, got []xlator.Result[any])) {
	var of []*smallFileMigration
	var each [][]any
	for _, f := range m.files {
		if f.left {
			continue
		}
		if qs := q(f); len(qs) > 0 {
			of, each = append(of, f), append(each, qs)
		}
	}
	sub := m.d.vol.Subs[i]
	if _, ok := sub.(xlator.Batcher); !ok {
		for k, r := range xlator.Each(len(of), func(k int) ([]xlator.Result[any], error) {
			return xlator.Batch(ctx, sub, each[k]), nil
		}) {
			answer(of[k], r.Reply)
		}
	} else if len(of) > 0 {
		got := xlator.Batch(ctx, sub, slices.Concat(each...))
		for k, f := range of {
			n := len(each[k])
			answer(f, got[:n])
			got = got[n:]
		}
	}
}

// leaveFailed leaves a file to Migrate if one of its requests failed.
func leaveFailed(f *smallFileMigration, got []xlator.Result[any]) {
	f.left = f.left || slices.ContainsFunc(got, func(r xlator.Result[any]) bool { return r.Err != nil })
}

// leaveAll leaves all files to Migrate.
func (m *smallMigration) leaveAll() {
	for _, f := range m.files {
		f.left = true
	}
}

// look finds out which files are small, and of one name.
func (m *smallMigration) look(ctx context.Context, names []string) {
	for _, name := range names {
		m.files = append(m.files, &smallFileMigration{name: name})
	}
	size := uint64(0)
	m.ask(ctx, m.from, func(f *smallFileMigration) []any {
		return []any{&fop.LookupReq{Req: m.own, Parent: m.dir, Name: f.name, Want: subvols.LookupWant}}
	}, func(f *smallFileMigration, got []xlator.Result[any]) {
		if leaveFailed(f, got); f.left {
			return
		}
		r := got[0].Reply.(*fop.LookupReply)
		f.migration = migration{d: m.d, own: m.own, gfid: r.Iatt.GFID, from: m.from, to: m.to,
			file: r.Iatt, links: []fop.Link{{Parent: m.dir, Name: f.name}}, locked: true}
		if f.left = size+r.Iatt.Size > smallTogether || !canMigrateSmall(r); !f.left {
			size += r.Iatt.Size
		}
	})
}

// canMigrateSmall reports whether a file is simple enough. What is sparse stays so: Migrate leaves holes out.
func canMigrateSmall(r *fop.LookupReply) bool {
	a := &r.Iatt
	_, leads := fop.XattrOf(r.Xattrs, layout.LinktoXattr)
	_, migrates := fop.XattrOf(r.Xattrs, layout.MigratingXattr)
	_, arrived := fop.XattrOf(r.Xattrs, layout.ArrivedXattr)
	return a.Type == fop.TypeReg && a.Nlink == 1 && a.Size <= smallFile && a.Blocks*512 >= a.Size &&
		a.Mode&syscall.S_ISVTX == 0 && !leads && !migrates && !arrived
}

// lockNames locks the names on the new subvolume. The brick checks that they belong there. Names that another client
// has locked are left.
func (m *smallMigration) lockNames(ctx context.Context) (unlock func()) {
	return m.lock(ctx, m.to, func(f *smallFileMigration) (any, fop.ReleaseItem) {
		q := &fop.EntrylkReq{Req: subvols.Unnoticed(), GFID: m.dir, Domain: subvols.EntryDomain,
			Owner: m.d.vol.NewOwner(), Cmd: fop.LockTry, Name: f.name}
		q.Hash = m.d.vol.HashOf(f.name)
		return q, fop.ReleaseItem{GFID: m.dir, Domain: q.Domain, Owner: q.Owner, Entry: true, Name: q.Name}
	})
}

// lockFiles locks the files on subvolume i, in one of the domains of migrate_locks.go.
func (m *smallMigration) lockFiles(ctx context.Context, i int, domain string) (unlock func()) {
	return m.lock(ctx, i, func(f *smallFileMigration) (any, fop.ReleaseItem) {
		q := &fop.InodelkReq{Req: f.own, GFID: f.gfid, Domain: domain, Owner: m.d.vol.NewOwner(),
			Cmd: fop.LockTry, Type: fop.LkWrite}
		q.Binding = true
		return q, fop.ReleaseItem{GFID: f.gfid, Domain: q.Domain, Owner: q.Owner}
	})
}

// lock takes one lock for each file on subvolume i. Files whose lock is refused are left.
func (m *smallMigration) lock(ctx context.Context, i int,
	lockOf func(f *smallFileMigration) (any, fop.ReleaseItem)) (unlock func()) {
	var held []fop.ReleaseItem
	m.ask(ctx, i, func(f *smallFileMigration) []any {
		q, item := lockOf(f)
		l := m.d.vol.BeforeLock(i, m.own.Caller, item.GFID)
		f.lock = smallLock{&l, item}
		return []any{q}
	}, func(f *smallFileMigration, got []xlator.Result[any]) {
		if leaveFailed(f, got); !f.left || fop.IsDown(got[0].Err) { // it may have been granted
			held = append(held, f.lock.item)
		}
		if !f.left {
			f.lock.NoteGrant(got[0].Reply.(*fop.LockReply))
			f.held = append(f.held, f.lock.HeldLock)
		}
	})
	return func() {
		if len(held) > 0 {
			m.d.vol.Subs[i].Release(context.WithoutCancel(ctx), &fop.ReleaseReq{Req: m.own, Items: held})
		}
	}
}

// mark has bricks refuse programs.
func (m *smallMigration) mark(ctx context.Context) {
	m.ask(ctx, m.from, func(f *smallFileMigration) []any { return []any{f.markRequest()} },
		func(f *smallFileMigration, got []xlator.Result[any]) {
			f.marked = true
			leaveFailed(f, got)
		})
}

// read reads what is in the files, and leaves those that a program has changed since they were looked up, or has
// locked. The second mark is for a brick that begins anew.
func (m *smallMigration) read(ctx context.Context) {
	m.ask(ctx, m.from, func(f *smallFileMigration) []any {
		qs := []any{
			&fop.LookupReq{Req: f.own, Parent: m.dir, Name: f.name, Want: subvols.LookupWant, Content: smallFile},
			&fop.ProgramLocksReq{Req: f.own, GFID: f.gfid},
			&fop.LinksReq{Req: f.own, GFID: f.gfid},
		}
		if f.file.Flags&fop.IattNoXattrs == 0 {
			qs = append(qs, &fop.GetxattrReq{Req: f.own, GFID: f.gfid, Internal: true})
		}
		return qs
	}, func(f *smallFileMigration, got []xlator.Result[any]) {
		if leaveFailed(f, got); f.left {
			return
		}
		r, locked := got[0].Reply.(*fop.LookupReply), got[1].Reply.(*fop.ProgramLocksReply).Any
		had, now := f.file, r.Iatt
		// A replica that has missed a link has too small a count, and no mark for that.
		others := slices.ContainsFunc(got[2].Reply.(*fop.LinksReply).Links, func(l fop.Link) bool {
			return l != f.links[0]
		})
		f.left = locked || others || now.GFID != f.gfid || now.Nlink != 1 || now.Mode&syscall.S_ISVTX != 0 ||
			uint64(len(r.Content)) != now.Size || had.Flags&^now.Flags&fop.IattNoXattrs != 0
		f.file, f.content = now, r.Content
		if len(got) > 3 {
			f.xattrs = migratingXattrs(got[3].Reply.(*fop.GetxattrReply).Xattrs)
		}
	})
	m.ask(ctx, m.from, func(f *smallFileMigration) []any {
		f.modeNoted = true
		return []any{f.markRequest()}
	}, leaveFailed)
}

// markModes changes the modes of the old files, whose marks tell the real ones. It comes after the new inodes were
// locked, and leaves files of which a lock is lost: another client may have ended their migration (migrate_locks.go).
func (m *smallMigration) markModes(ctx context.Context) {
	m.ask(ctx, m.from, func(f *smallFileMigration) []any {
		return []any{f.modeRequest(m.from, f.file.Mode|syscall.S_ISVTX|syscall.S_ISGID)}
	}, leaveFailed)
	for _, f := range m.files {
		f.left = f.left || f.held.Check(ctx) != nil
	}
}

// make makes the files on the new subvolume, as linkto files that have their content. Where a linkto file has the name
// already, that goes first.
func (m *smallMigration) make(ctx context.Context) error {
	marks, taken := []fop.Xattr{m.d.vol.LinktoXattr(m.from), m.d.vol.ArrivedXattr(m.from)}, false
	mknod := func(f *smallFileMigration) []any {
		own, a := f.held.Bind(subvols.Unnoticed(), m.to), &f.file
		own.Caller.UID, own.Caller.GID = a.UID, a.GID
		// see checkLeftLocks
		locks := &fop.ProgramLocksReq{Req: m.own, GFID: f.gfid}
		return []any{locks, &fop.MknodReq{Req: own, Parent: m.dir, Name: f.name, GFID: f.gfid, Type: fop.TypeReg,
			Mode: syscall.S_ISVTX, Xattrs: slices.Concat(marks, f.xattrs),
			Copy: &fop.Copy{Content: f.content, Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime}}}
	}
	m.ask(ctx, m.to, mknod, func(f *smallFileMigration, got []xlator.Result[any]) {
		if f.taken = fop.Errno(got[1].Err) == syscall.EEXIST; f.taken {
			taken = true
		} else {
			leaveFailed(f, got)
		}
		f.left = f.left || got[0].Err != nil || got[0].Reply.(*fop.ProgramLocksReply).Any
	})
	if taken {
		if err := m.d.tree.Distrust(ctx, m.dir); err != nil {
			return err
		}
		m.ask(ctx, m.to, func(f *smallFileMigration) []any {
			if !f.taken {
				return nil
			}
			return []any{&fop.UnlinkReq{Req: f.on(m.to), Parent: m.dir, Name: f.name, GFID: f.gfid, OnlyLinkto: true}}
		}, leaveFailed)
		m.ask(ctx, m.to, func(f *smallFileMigration) []any {
			if !f.taken {
				return nil
			}
			return mknod(f)
		}, leaveFailed)
	}
	if err := m.makeOldDurable(ctx); err != nil {
		return err
	}
	return m.sync(ctx)
}

// makeOldDurable makes the old files durable as they are now: marked, or gone. Else they could come back as the files
// that they were, beside the new ones.
func (m *smallMigration) makeOldDurable(ctx context.Context) error {
	inodes := []fop.GFID{m.dir}
	for _, f := range m.files {
		if !f.left {
			inodes = append(inodes, f.gfid)
		}
	}
	return m.d.vol.MakeDurable(ctx, &m.own, m.from, inodes...)
}

// sync makes the new files durable.
func (m *smallMigration) sync(ctx context.Context) error {
	header := m.own
	var inodes []fop.GFID
	for _, f := range m.files {
		if !f.left {
			header = f.on(m.to) // the names were locked together, so any file's header will do
			inodes = append(inodes, f.gfid)
		}
	}
	_, err := m.d.vol.Subs[m.to].Release(ctx, fop.SyncOf(header, inodes...))
	return err
}

// undo takes the marks from files that are left.
func (m *smallMigration) undo(ctx context.Context) {
	for _, f := range m.files {
		if f.left && f.marked {
			if err := f.migration.undo(ctx); err != nil && !fop.IsGone(err) {
				f.warnMarked(err)
			}
		}
	}
}

// decide makes the new inodes the files. If a request fails, it may have happened: the next client finds out.
func (m *smallMigration) decide(ctx context.Context) error {
	m.ask(ctx, m.to, func(f *smallFileMigration) []any {
		return []any{f.modeRequest(m.to, f.file.Mode)}
	}, func(f *smallFileMigration, got []xlator.Result[any]) {
		if leaveFailed(f, got); !f.left {
			m.d.vol.Inodes.Set(f.gfid, &subvols.Inode{Cached: m.to})
		}
	})
	return m.sync(ctx)
}

// finish removes the old files, and then takes the marks from the new ones.
func (m *smallMigration) finish(ctx context.Context) error {
	listed, err := m.d.vol.Subs[m.from].InUse(ctx, &fop.InodeReq{Req: m.own, GFID: m.dir})
	if err != nil {
		return err
	}
	// A program may have the old file open, so that it stays without a name. It has to be a linkto file by then, or it
	// would be taken for the file.
	m.ask(ctx, m.from, func(f *smallFileMigration) []any {
		qs := []any{f.modeRequest(m.from, syscall.S_ISVTX), &fop.RemovexattrReq{Req: f.on(m.from), GFID: f.gfid,
			Internal: true, Names: []string{layout.MigratingXattr}}}
		if !listed.Yes {
			qs = append(qs, &fop.UnlinkReq{Req: f.on(m.from), Parent: m.dir, Name: f.name, GFID: f.gfid})
		}
		return qs
	}, func(f *smallFileMigration, got []xlator.Result[any]) {
		f.marked = false
		for _, r := range got {
			if r.Err != nil && !fop.IsGone(r.Err) {
				f.marked, err = true, r.Err
			}
		}
	})
	for _, f := range m.files {
		if listed.Yes && !f.left && !f.marked {
			if e := f.leaveName(ctx, f.links[0]); e != nil {
				f.marked, err = true, e
			}
		}
	}
	if err := m.makeOldDurable(ctx); err != nil {
		return err
	}
	m.ask(ctx, m.to, func(f *smallFileMigration) []any {
		if f.marked { // the old file could be taken for the file, if the new one were removed
			return nil
		}
		return []any{&fop.RemovexattrReq{Req: f.on(m.to), GFID: f.gfid, Internal: true,
			Names: []string{layout.LinktoXattr, layout.ArrivedXattr}}}
	}, func(f *smallFileMigration, got []xlator.Result[any]) {
		if e := got[0].Err; e != nil && !fop.IsGone(e) {
			err = e
		}
	})
	return err
}
