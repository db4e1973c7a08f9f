package migration

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// moverDomain keeps other movers away from the source.
	moverDomain = "gofs.dht.mover"
	// targetDomain guards the inode on the target, from the first byte copied to the end of the migration.
	targetDomain = "gofs.dht.arrival"
	// frozenDomain is held on the source while the file is frozen. Refused clients wait for it.
	frozenDomain = "dht.file.migrate"
)

// A Volume is a client's view of a distributed volume. It is safe for concurrent use.
type Volume struct {
	*subvols.Volume
	Tree   *directory.Tree
	Finder *locate.Finder
	// CopiedAhead is the size in bytes from which a file is copied before it is frozen (option copied-ahead-size).
	CopiedAhead uint64
}

// A Request is a client's wish to have one file moved, or a directory distributed.
type Request struct {
	GFID fop.GFID
	// Need is by how many bytes the file is about to grow. It goes where it can, unless Beside is set.
	Need uint64
	// Beside is a file that is about to be copied into this one, which is still empty and goes to the same subvolume.
	Beside fop.GFID
}

// MayJoin reports whether a file may be moved to subvolume sub, to become a copy of the original there. It must be as
// good as empty. The subvolume must have space for a full copy, since its bricks may be unable to share blocks.
func (v *Volume) MayJoin(ctx context.Context, file, original *fop.Iatt, sub int) bool {
	return file.Type == fop.TypeReg && file.Nlink == 1 && subvols.Occupied(file) <= SmallSize &&
		v.Takes(sub, v.Space(ctx, new(subvols.Unnoticed())), subvols.Occupied(original))
}

// A File is one member of a Batch.
type File struct {
	// Iatt holds the attributes as applications see them. Freeze brings them up to date.
	fop.Iatt
	Links    []fop.Link  // all of its names, sorted
	Content  []byte      // read by Freeze in a batch of small files
	Receipts []fop.Xattr // of appends, read by Freeze from the same replica as the size
	State    State
	// Err is the first failure. Later steps skip the file, except that Conclude cleans up after it.
	Err error

	intent intent
	// detached is set in recovery if the target no longer has this migration's arrival record. It may be part of a
	// later migration by now, and is left alone.
	detached bool
	held     subvols.HeldLocks
	synced   synced
}

// IsRegular reports whether f is a regular file, as opposed to a symlink, FIFO, socket or device.
func (f *File) IsRegular() bool { return f.Type == fop.TypeReg }

// On returns the header for a change on a subvolume. The change fails if one of the file's locks there has been lost.
func (f *File) On(sub int) fop.Req { return f.held.Bind(subvols.Unnoticed(), sub) }

// AllQuorums is like On, for a change that every future quorum has to see.
func (f *File) AllQuorums(sub int) fop.Req {
	q := f.On(sub)
	q.AllQuorums = true
	return q
}

// CheckLocks returns subvols.ErrLockLost if the client knows that it has lost one of the file's locks.
func (f *File) CheckLocks() error { return f.held.Check() }

func (f *File) chmod(q fop.Req, mode uint32) *fop.SetattrReq {
	return &fop.SetattrReq{Req: q, GFID: f.GFID, Valid: fop.SetMode, Mode: mode & 07777}
}

func (f *File) unmark(sub int, names ...string) *fop.RemovexattrReq {
	return &fop.RemovexattrReq{Req: f.On(sub), GFID: f.GFID, Names: names, Internal: true}
}

// A Batch takes files through the states together, so that they share messages and syncs. It is not safe for
// concurrent use. Unlock must be called in the end.
type Batch struct {
	Vol      *Volume
	From, To int
	Files    []*File
	// Small promises regular files of at most SmallSize bytes, each with one name that hashes to the target. Such a
	// batch waits for no lock, so that one busy file cannot hold up the others.
	Small bool

	namesLocked bool
	locks       map[int][]fop.ReleaseItem // by subvolume
	unlocks     []func(context.Context)
}

// SmallSize is the size in bytes up to which a file's content travels with its lookup and its creation.
const SmallSize = 64 << 10

// In returns the files that are in state s and have not failed.
func (b *Batch) In(s State) []*File {
	return slices.DeleteFunc(slices.Clone(b.Files), func(f *File) bool { return f.State != s || f.Err != nil })
}

// Each runs a step for each of the files In state s, and records its error.
func (b *Batch) Each(s State, step func(*File) error) {
	for _, f := range b.In(s) {
		f.Err = step(f)
	}
}

// All runs a step once for all files In state s, if there are any. Its error applies to all of them.
func (b *Batch) All(s State, step func([]*File) error) {
	if files := b.In(s); len(files) > 0 {
		err := step(files)
		b.Each(s, func(*File) error { return err })
	}
}

func (b *Batch) advance(from, to State) {
	for _, f := range b.In(from) {
		f.State = to
	}
}

// Replies are the results of one file's requests, in order.
type Replies = []xlator.Result[any]

// FirstError is the usual way to judge the replies of Send.
func FirstError(_ *File, got Replies) (err error) {
	for _, r := range got {
		err = cmp.Or(err, r.Err)
	}
	return err
}

// unlessGone is FirstError for requests that an earlier attempt may have made unnecessary.
func unlessGone(f *File, got Replies) error {
	return FirstError(f, slices.DeleteFunc(got, func(r xlator.Result[any]) bool { return fop.IsGone(r.Err) }))
}

// Send sends requests for the files In state s to a subvolume, and records what judge makes of the replies. A brick
// gets them in one message. A file's requests run in order, even if one of them fails.
func (b *Batch) Send(ctx context.Context, s State, sub int, requests func(*File) []any,
	judge func(*File, Replies) error) {
	var files []*File
	var each [][]any
	for _, f := range b.In(s) {
		if qs := requests(f); len(qs) > 0 {
			files, each = append(files, f), append(each, qs)
		}
	}
	if len(files) == 0 {
		return
	}
	x := b.Vol.Subs[sub]
	if _, ok := x.(xlator.Batcher); ok && len(files) > 1 {
		got := xlator.Batch(ctx, x, slices.Concat(each...))
		for k, f := range files {
			f.Err, got = judge(f, got[:len(each[k])]), got[len(each[k]):]
		}
		return
	}
	unbatched := struct{ xlator.Subvolume }{x} // a request in a batch message could not wait for a lock
	for k, r := range xlator.Each(len(files), func(k int) (Replies, error) {
		return xlator.Batch(ctx, unbatched, each[k]), nil
	}) {
		files[k].Err = judge(files[k], r.Reply)
	}
}

// lock takes one lock for each of the files In state s. The request comes with the item that releases it.
func (b *Batch) lock(ctx context.Context, s State, sub int, request func(*File) (any, fop.ReleaseItem)) {
	if b.locks == nil {
		b.locks = map[int][]fop.ReleaseItem{}
	}
	before := b.Vol.BeforeLock(sub)
	b.Send(ctx, s, sub, func(f *File) []any {
		q, item := request(f)
		b.locks[sub] = append(b.locks[sub], item) // it may be granted in spite of an error
		return []any{q}
	}, func(f *File, got Replies) error {
		if l := before; got[0].Err == nil {
			l.NoteGrant(got[0].Reply.(*fop.LockReply))
			f.held = append(f.held, &l)
		}
		return got[0].Err
	})
}

// lockInodes locks the files In state s on a subvolume, which does not need to have them.
func (b *Batch) lockInodes(ctx context.Context, s State, sub int, domain string, cmd fop.LockCmd) {
	b.lock(ctx, s, sub, func(f *File) (any, fop.ReleaseItem) {
		q := &fop.InodelkReq{Req: subvols.Unnoticed(), GFID: f.GFID, Domain: domain, Owner: b.Vol.NewOwner(), Cmd: cmd,
			Type: fop.LkWrite}
		q.AllQuorums = s == Idle // a migration does not start in a degraded set, but recovery has to work there
		return q, fop.ReleaseItem{GFID: f.GFID, Domain: domain, Owner: q.Owner}
	})
}

// Hold binds the changes of f to one more lock, which Unlock releases.
func (b *Batch) Hold(f *File, l *subvols.HeldLock, unlock func(context.Context)) {
	f.held, b.unlocks = append(f.held, l), append(b.unlocks, unlock)
}

// Unlock releases all locks. If that fails, they have gone with their connection.
func (b *Batch) Unlock(ctx context.Context) {
	ctx = context.WithoutCancel(ctx)
	for _, sub := range slices.Sorted(maps.Keys(b.locks)) {
		b.Vol.Subs[sub].Release(ctx, &fop.ReleaseReq{Req: subvols.Unnoticed(), Items: b.locks[sub]})
	}
	for _, unlock := range slices.Backward(b.unlocks) {
		unlock(ctx)
	}
}

// SyncTarget makes the target's inodes durable. Unlike the syncs of the source it protects data, so it does not
// depend on option ensure-durability.
func (b *Batch) SyncTarget(ctx context.Context, files []*File) error {
	var inodes []fop.GFID
	for _, f := range files {
		if f.NoteTargetSynced(); !f.detached {
			inodes = append(inodes, f.GFID)
		}
	}
	if len(inodes) == 0 {
		return nil
	}
	_, err := b.Vol.Subs[b.To].Release(ctx, fop.SyncOf(files[0].On(b.To), inodes...))
	return err
}

// syncSource makes the freezing or the retirement of the source's inodes durable.
func (b *Batch) syncSource(ctx context.Context, files []*File) error {
	q := subvols.Unnoticed()
	var inodes []fop.GFID
	if q.AllQuorums = files[0].State == Frozen; !q.AllQuorums {
		inodes = Parents(files...)
	}
	for _, f := range files {
		f.synced.source = f.State
		if f.IsRegular() || f.State == Frozen { // for other types a brick has to sync its whole filesystem
			inodes = append(inodes, f.GFID)
		}
	}
	// If the locks are gone, the source may have restarted and lost what we meant to sync.
	return cmp.Or(b.Vol.MakeDurable(ctx, &q, b.From, inodes...), files[0].CheckLocks())
}
