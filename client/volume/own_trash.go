package volume

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/client/trash"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ownTrash is the translator by which users list and restore their deleted files, with "gofs fs trash" and "gofs fs
// restore". They have no credentials but their mount, which may show only a directory without the trash. Xattrs reach
// it from anywhere, and the kernel refuses to set one on a read-only mount.
//
//   - Reading fop.TrashListPrefix plus a query lists the entries.
//   - Setting fop.TrashRestoreXattr to a query begins a restore. It cannot wait for that, since the kernel holds the
//     directory's lock meanwhile. Reading the xattr tells how the user's latest restore is going.
//
// The work is done by another client. So the bricks recall what this one and its kernel have cached, as after an
// administrator's restore.
//
// Intercepts: Getxattr and Setxattr.
type ownTrash struct {
	xlator.Pass
	v       *Volume
	turns   chan struct{} // has a token for each of those clients
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex                     // guards restores, and what it points to
	restores map[uint32]*mgmt.OwnTrashReply // the latest of each user
}

const (
	// mostTrashClients is how many requests are served at a time. The others wait.
	mostTrashClients = 2
	// mostOwnEntries is about how many entries fit into a reply, and mostOwnProblems how many problems it names.
	mostOwnEntries, mostOwnProblems = 400, 10
)

func newOwnTrash(v *Volume) *ownTrash {
	o := &ownTrash{Pass: xlator.Pass{Child: v.Xlator}, v: v, turns: make(chan struct{}, mostTrashClients),
		restores: map[uint32]*mgmt.OwnTrashReply{}}
	o.ctx, o.stop = context.WithCancel(context.Background()) // until Close
	return o
}

// Close interrupts the restores. The same command continues one.
func (o *ownTrash) Close() error {
	o.stop()
	o.running.Wait()
	return o.Child.Close()
}

func (o *ownTrash) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	var value []byte
	var err error
	if text, lists := strings.CutPrefix(q.Name, fop.TrashListPrefix); lists {
		value, err = o.list(ctx, q, text)
	} else if q.Name == fop.TrashRestoreXattr {
		o.mu.Lock()
		defer o.mu.Unlock()
		if r := o.restores[q.Caller.UID]; r == nil {
			err = syscall.ENODATA
		} else {
			value, err = json.Marshal(r)
		}
	} else {
		return o.Child.Getxattr(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	return &fop.GetxattrReply{Xattrs: []fop.Xattr{{Name: q.Name, Value: value}}}, nil
}

// list returns the newest entries that fit into an xattr.
func (o *ownTrash) list(ctx context.Context, q *fop.GetxattrReq, text string) ([]byte, error) {
	query, err := mgmt.ParseOwnTrashQuery(text)
	if err != nil {
		return nil, syscall.EINVAL
	}
	l := &mgmt.TrashListing{Entries: []mgmt.TrashEntry{}}
	r := &mgmt.OwnTrashReply{Listing: l}
	o.work(ctx, *q.Caller, q.GFID, query, r, func(t *trash.Trash, s trash.Selection) error {
		entries, all, err := t.List(ctx, s, mostOwnEntries)
		for _, e := range entries {
			l.Entries = append(l.Entries, mgmt.TrashEntry{Path: mgmt.QuotePath("/" + t.User.Relative(e.Path)),
				Deleted: e.Deleted.UTC(), Type: e.Kind(), UID: e.UID, GID: e.GID, Size: e.Size,
				DeletedBy: (*mgmt.Deleter)(e.By)})
		}
		l.Count, l.Bytes = all.Entries, all.Bytes
		return err
	})
	for {
		value, err := json.Marshal(r)
		if err != nil || len(value) <= mgmt.MaxOwnTrashReply || len(l.Entries) == 0 {
			return value, err
		}
		l.Entries = l.Entries[:len(l.Entries)*7/8]
	}
}

// Setxattr returns EBUSY while the user's last restore is running.
func (o *ownTrash) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	text, restores := fop.XattrOf(q.Xattrs, fop.TrashRestoreXattr)
	if !restores {
		return o.Child.Setxattr(ctx, q)
	}
	query, err := mgmt.ParseOwnTrashQuery(string(text))
	if err != nil {
		return nil, syscall.EINVAL
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	caller, dir, r := *q.Caller, q.GFID, &mgmt.OwnTrashReply{Query: []byte(string(text)), Running: true}
	if last := o.restores[caller.UID]; last != nil && last.Running {
		return nil, syscall.EBUSY
	}
	o.restores[caller.UID] = r
	o.running.Go(func() {
		o.work(o.ctx, caller, dir, query, r,
			func(t *trash.Trash, s trash.Selection) error { return t.Restore(o.ctx, s, "") })
	})
	return &fop.InodeReply{}, nil
}

// work calls do with the trash as a user sees it, and keeps r up to date until that has ended.
func (o *ownTrash) work(ctx context.Context, caller fop.Caller, dir fop.GFID, query mgmt.OwnTrashQuery,
	r *mgmt.OwnTrashReply, do func(*trash.Trash, trash.Selection) error) {
	update := func(change func()) {
		o.mu.Lock()
		defer o.mu.Unlock()
		change()
	}
	err := o.asAnotherClient(ctx, func(other *Volume, opts xlator.Options) error {
		user, at, err := trash.NewUser(ctx, other, opts, caller, dir, query.Path)
		if err != nil {
			return err
		}
		t := &trash.Trash{Volume: other, User: user}
		t.Did = func(_, done, bytes uint64) { update(func() { r.Files, r.Bytes = r.Files+done, r.Bytes+bytes }) }
		t.Older = func(entries uint64) { update(func() { r.Skipped += entries }) }
		t.Problem = func(path string, err error) {
			update(func() {
				if r.Failed++; len(r.Problems) < mostOwnProblems {
					r.Problems = append(r.Problems, fmt.Sprintf("%.500s: %v", user.Relative(path), err))
				}
			})
		}
		return do(t, trash.Selection{Path: at, Since: query.Since, Until: query.Until})
	})
	update(func() {
		if r.Running = false; err != nil {
			r.Error = err.Error()
		}
	})
}

var errNoTrash = errors.New("this volume has no trash; an administrator can turn it on with features.trash")

// asAnotherClient calls do with a new connection, whose graph lacks the translator that has the options opts.
func (o *ownTrash) asAnotherClient(ctx context.Context, do func(other *Volume, opts xlator.Options) error) error {
	select {
	case o.turns <- struct{}{}:
		defer func() { <-o.turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !o.v.Settings().Trash {
		return errNoTrash
	} else if err := xlator.SyncFS(ctx, o.Child, fop.OwnRequest()); err != nil { // deletions may still be buffered
		return err
	}
	cfg := o.v.cfg
	cfg.OwnTrash, cfg.Recovery, cfg.FrontEnd, cfg.Patience = false, nil, FrontEnd{}, 0
	cfg.CacheBytes, cfg.trashOptions = 8<<20, new(atomic.Pointer[xlator.Options])
	other, err := Connect(ctx, cfg)
	if err != nil {
		return err
	}
	defer other.Close()
	other.AwaitBricks(ctx)
	if opts := cfg.trashOptions.Load(); opts != nil {
		return do(other, *opts)
	}
	return errNoTrash
}
