package migration

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// freezePatience is how long a mover waits for clients that have locked a file's names or are recovering it.
	freezePatience = 5 * time.Second
	// lockPatience is how long clients may take to bring their applications' locks to the target.
	lockPatience = time.Second
	lockPause    = 5 * time.Millisecond
)

// ErrLocked is an EAGAIN. It means that a client did not bring an application's lock to the target in time.
var ErrLocked = fmt.Errorf("an application has locked the file, and its machine is not responding: %w", syscall.EAGAIN)

// Claim reserves the files for this mover. With fop.LockWait it waits for another mover to finish. A file fails with
// EAGAIN if it is busy or has moved.
func (b *Batch) Claim(ctx context.Context, cmd fop.LockCmd) {
	b.Each(Idle, func(f *File) error { return b.distributeParents(ctx, f) })
	b.lockInodes(ctx, Idle, b.From, moverDomain, cmd)
	b.lockInodes(ctx, Idle, b.To, targetDomain, fop.LockTry)
	// If the source has the file now, the target does not, and nobody else can change that while we hold its lock.
	b.Send(ctx, Idle, b.From, func(f *File) []any { return []any{ByGFID(f.GFID)} }, func(_ *File, got Replies) error {
		if got[0].Err == nil && !AtRest(got[0].Reply.(*fop.LookupReply)) || fop.IsGone(got[0].Err) {
			return syscall.EAGAIN
		}
		return got[0].Err
	})
	// Locks that clients have yet to release after an earlier migration would pass for ones that they have brought.
	b.Send(ctx, Idle, b.To, func(f *File) []any {
		return []any{&fop.ProgramLocksReq{Req: subvols.Unnoticed(), GFID: f.GFID}}
	}, func(f *File, got Replies) error {
		if got[0].Err == nil && got[0].Reply.(*fop.ProgramLocksReply).Any {
			return syscall.EAGAIN
		}
		id := fop.NewGFID()
		f.intent.id = binary.BigEndian.Uint64(id[8:])
		return got[0].Err
	})
	b.advance(Idle, Claimed)
}

// AtRest reports whether a lookup has found a file that is neither a linkto file nor part of a migration.
func AtRest(r *fop.LookupReply) bool {
	return !slices.ContainsFunc(r.Xattrs, isRecord)
}

// Freeze stops applications from using the files, and reads their final attributes. A file fails with EAGAIN if its
// names are no longer those in File.Links.
func (b *Batch) Freeze(ctx context.Context) {
	b.lockOutClients(ctx)
	ctx = context.WithoutCancel(ctx)
	b.advance(Claimed, Frozen)
	b.Send(ctx, Frozen, b.From, func(f *File) []any { return []any{b.record(f, f.Links)} }, FirstError)

	// An unlink or a write may have failed just before the fence, and reached only some replicas. The size and the
	// content of a small file come from one replica, so they match in any case.
	b.All(Frozen, func(files []*File) error { return b.Vol.DecideParents(ctx, b.From, files...) })
	if !b.Small {
		b.Each(Frozen, func(f *File) error { return b.Vol.decide(ctx, b.From, f.GFID, fop.DecideAttributes) })
	}
	b.reread(ctx)

	// A brick that restarts recognises a frozen file by its mode, and so does GlusterFS.
	b.Send(ctx, Frozen, b.From, regular(func(f *File) any {
		f.intent.mode, f.intent.hasMode = f.Mode&07777, true
		return b.record(f, nil)
	}), FirstError)
	b.Send(ctx, Frozen, b.From, regular(func(f *File) any { return f.chmod(f.AllQuorums(b.From), f.Mode|frozenBits) }),
		FirstError)
}

// regular makes a step of Send that applies to regular files only.
func regular(request func(*File) any) func(*File) []any {
	return func(f *File) []any {
		if !f.IsRegular() {
			return nil
		}
		return []any{request(f)}
	}
}

// lockOutClients takes the locks on which clients wait while the files are frozen.
func (b *Batch) lockOutClients(ctx context.Context) {
	wait, cancel := context.WithTimeout(ctx, freezePatience)
	defer cancel()
	files, cmd := b.In(Claimed), fop.LockWait
	if b.Small {
		cmd = fop.LockTry
		b.lock(ctx, Claimed, b.To, b.tryName)
	} else {
		b.Each(Claimed, func(f *File) error { return b.lockNames(wait, f) })
	}
	b.namesLocked = true
	b.lockInodes(wait, Claimed, b.From, frozenDomain, cmd)
	for _, f := range files {
		if f.Err != nil && wait.Err() != nil && ctx.Err() == nil {
			f.Err = syscall.EAGAIN
		}
	}
}

// record returns the request that writes a file's intent. A replica set holds off changes to the given names meanwhile.
func (b *Batch) record(f *File, names []fop.Link) *fop.SetxattrReq {
	return &fop.SetxattrReq{Req: f.AllQuorums(b.From), GFID: f.GFID, Internal: true, Frozen: names,
		Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: f.intent.bytes()}, b.Vol.LinktoXattr(b.To)}}
}

// Arrival returns the record that the target's inode must have before Commit.
func (b *Batch) Arrival(f *File) fop.Xattr {
	x := b.Vol.ArrivedXattr(b.From)
	x.Value = binary.BigEndian.AppendUint64(x.Value, f.intent.id)
	return x
}

// reread updates the frozen files' attributes and verifies their names.
func (b *Batch) reread(ctx context.Context) {
	b.Send(ctx, Frozen, b.From, func(f *File) []any {
		qs := []any{&fop.LinksReq{Req: subvols.Unnoticed(), GFID: f.GFID}}
		for _, l := range f.Links {
			q := ByName(l)
			q.Want = append(slices.Clip(q.Want), fop.ReceiptsXattr)
			if b.Small {
				q.Content = SmallSize
			}
			qs = append(qs, q)
		}
		return qs
	}, func(f *File, got Replies) error {
		if err := FirstError(f, got); fop.IsGone(err) {
			return syscall.EAGAIN
		} else if err != nil {
			return err
		}
		for _, a := range got[1:] {
			r := a.Reply.(*fop.LookupReply)
			if r.Iatt.GFID != f.GFID || int(r.Iatt.Nlink) != len(f.Links) ||
				b.Small && (!r.HasContent || uint64(len(r.Content)) != r.Iatt.Size) { // a lost file may look empty
				return syscall.EAGAIN
			}
			f.Iatt, f.Content, f.Receipts = r.Iatt, r.Content, fop.ReceiptsOf(r.Xattrs)
		}
		// The link count may come from a replica that has missed a link.
		others, err := b.Vol.confirm(ctx, b.From, f.GFID, f.Without(got[0].Reply.(*fop.LinksReply).Links))
		if len(others) > 0 {
			return syscall.EAGAIN
		}
		return err
	})
}

// Commit makes the target's inodes the files. Each must be complete and durable, and have its Arrival record. A
// regular file waits as a linkto file under all its names, and is committed by a chmod. Other types wait under a
// hidden name in the directory of their first link, and are committed by a rename.
func (b *Batch) Commit(ctx context.Context) {
	b.All(Frozen, func(files []*File) error { return b.syncSource(ctx, files) })
	deadline := time.Now().Add(lockPatience)
	b.Send(ctx, Frozen, b.From, regular(func(f *File) any { return f.callLocks() }), func(f *File, got Replies) error {
		if got[0].Err != nil || !got[0].Reply.(*fop.ProgramLocksReply).Any {
			return got[0].Err
		}
		return b.awaitLocks(ctx, f, deadline)
	})
	// The target must not grant reclaims either, since it does not know who has had a lock on the source.
	b.Send(ctx, Frozen, b.To, regular(func(f *File) any { return f.callLocks() }), FirstError)
	b.Each(Frozen, func(f *File) error { return f.CheckLocks() })

	b.assertAll(Frozen, "migration 1", func(f *File) bool {
		return f.synced.source == Frozen && (f.synced.target == Frozen || !f.IsRegular())
	})
	b.assertAll(Frozen, "migration 2", func(f *File) bool { return len(f.On(b.To).Guards) > 0 })
	b.advance(Frozen, InDoubt)
	b.Send(ctx, InDoubt, b.To, regular(func(f *File) any {
		return f.chmod(f.On(b.To), f.Mode&^syscall.S_ISVTX) // see completeTarget
	}), FirstError)
	b.Each(InDoubt, func(f *File) error {
		if f.IsRegular() {
			return nil
		}
		return b.unhide(ctx, f, b.To, f.GFID, f.Links[0])
	})
	for _, f := range b.In(InDoubt) {
		b.Vol.Inodes.Set(f.GFID, &subvols.Inode{Cached: b.To})
	}
	b.advance(InDoubt, Committed)
}

// callLocks asks the clients whose applications have locked the file to take the same locks on the target.
func (f *File) callLocks() *fop.ProgramLocksReq {
	return &fop.ProgramLocksReq{Req: subvols.Unnoticed(), GFID: f.GFID, Migrate: true}
}

// awaitLocks returns when the target has every application lock that the source has.
func (b *Batch) awaitLocks(ctx context.Context, f *File, deadline time.Time) error {
	for {
		source, err := b.Vol.Subs[b.From].ProgramLocks(ctx, f.callLocks())
		if err != nil {
			return err
		}
		target, err := b.Vol.Subs[b.To].ProgramLocks(ctx, &fop.ProgramLocksReq{Req: subvols.Unnoticed(), GFID: f.GFID})
		if err != nil || covered(source.Locks, target.Locks) {
			return err
		}
		if time.Now().After(deadline) {
			return ErrLocked
		}
		time.Sleep(lockPause)
	}
}

// covered reports whether locks include all of each wanted one, possibly in several pieces.
func covered(wanted, locks []fop.ProgramLock) bool {
	byHolder := map[fop.ProgramLock]*fop.RangeTree[struct{}]{}
	rangesLike := func(l fop.ProgramLock) *fop.RangeTree[struct{}] {
		if l.Start, l.End = 0, 0; byHolder[l] == nil {
			byHolder[l] = new(fop.RangeTree[struct{}])
		}
		return byHolder[l]
	}
	for _, l := range locks {
		rangesLike(l).Add(l.Start, l.End, struct{}{})
	}
	return !slices.ContainsFunc(wanted, func(l fop.ProgramLock) bool { return !rangesLike(l).Covers(l.Start, l.End) })
}

// Conclude aborts the files that are not committed, and takes the others to Done. Every step is idempotent, and
// recovery repeats whatever fails here.
func (b *Batch) Conclude(ctx context.Context) {
	ctx = context.WithoutCancel(ctx)
	for _, f := range b.Files {
		if f.State == Claimed || f.State == Frozen {
			f.Err = cmp.Or(f.Err, b.abort(ctx, f))
		}
	}
	b.retire(ctx)
	b.release(ctx)
}

// abort gives the file back to applications on the source, and frees the space of its copy.
func (b *Batch) abort(ctx context.Context, f *File) error {
	if source := b.Vol.Subs[b.From]; f.State == Frozen {
		if err := b.removeNode(ctx, f); err != nil {
			return err
		}
		if f.intent.hasMode {
			if _, err := source.Setattr(ctx, f.chmod(f.On(b.From), f.intent.mode)); err != nil {
				return err
			}
		}
		if _, err := source.Removexattr(ctx, f.unmark(b.From, layout.MigratingXattr, layout.LinktoXattr)); err != nil {
			return err
		}
	}
	if f.State = Idle; f.IsRegular() && !f.detached { // if this fails, the next rebalance does it
		if r, is, _ := b.Vol.observe(ctx, b.To, f.GFID); r != nil && is == noData && r.Iatt.Size > 0 {
			b.Vol.Subs[b.To].Truncate(ctx, &fop.TruncateReq{Req: f.On(b.To), GFID: f.GFID})
		}
	}
	return nil
}

// removeNode durably removes the uncommitted copy of a symlink or special file. Without the intent on the source, a
// lookup by GFID could not tell it from the file.
func (b *Batch) removeNode(ctx context.Context, f *File) error {
	if f.IsRegular() || f.detached {
		return nil
	}
	for _, dir := range Parents(f) {
		q := &fop.UnlinkReq{Req: f.On(b.To), Parent: dir, Name: subvols.HiddenName(f.GFID), GFID: f.GFID}
		_, err := b.Vol.Subs[b.To].Unlink(ctx, q)
		if err == nil {
			err = b.Vol.MakeDurable(ctx, &q.Req, b.To, dir)
		}
		if err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// retire turns the source's inodes into linkto files, or removes them where no name needs one.
func (b *Batch) retire(ctx context.Context) {
	b.Each(Committed, func(f *File) error { return b.completeTarget(ctx, f) })
	b.All(Committed, func(files []*File) error { return b.SyncTarget(ctx, files) })
	b.assertAll(Committed, "migration 3", func(f *File) bool { return f.synced.target == Committed })

	// An inode that is about to be removed becomes a linkto file too, because an application may keep it open.
	b.Send(ctx, Committed, b.From, regular(func(f *File) any { return f.chmod(f.On(b.From), syscall.S_ISVTX) }),
		unlessGone)
	b.Each(Committed, func(f *File) error {
		if !f.IsRegular() || b.Small {
			return nil
		}
		_, err := b.Vol.Subs[b.From].Truncate(ctx, &fop.TruncateReq{Req: f.On(b.From), GFID: f.GFID})
		return unlessGone(f, Replies{{Err: err}})
	})
	b.Send(ctx, Committed, b.From, regular(func(f *File) any { return f.unmark(b.From, layout.MigratingXattr) }),
		unlessGone)
	b.retireNames(ctx)
	b.advance(Committed, Retired)
}

// completeTarget gives a committed file what the commit could not: its other names, or its sticky bit, which together
// with the linkto xattr would have made it look like a linkto file.
func (b *Batch) completeTarget(ctx context.Context, f *File) error {
	switch {
	case f.detached:
		return nil
	case !f.IsRegular():
		return b.linkNode(ctx, f)
	case !f.intent.hasMode || f.intent.mode&syscall.S_ISVTX == 0:
		return nil
	}
	_, err := b.Vol.Subs[b.To].Removexattr(ctx, f.unmark(b.To, layout.LinktoXattr))
	if err == nil {
		_, err = b.Vol.Subs[b.To].Setattr(ctx, f.chmod(f.On(b.To), f.intent.mode))
	}
	return err
}

// release removes the arrival records, once a power failure can no longer bring the source's copies back.
func (b *Batch) release(ctx context.Context) {
	b.All(Retired, func(files []*File) error { return b.syncSource(ctx, files) })
	b.assertAll(Retired, "migration 4", func(f *File) bool { return f.synced.source == Retired })
	b.Send(ctx, Retired, b.To, func(f *File) []any {
		if f.detached {
			return nil
		}
		return []any{f.unmark(b.To, layout.LinktoXattr, layout.ArrivedXattr)}
	}, unlessGone)
	b.advance(Retired, Done)
}
