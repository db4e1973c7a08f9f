package trash

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// translator lies below write-behind, so a removal is acknowledged as early as without a trash.
type translator struct {
	xlator.Pass
	volume xlator.Volume // the child
	options
	log        *slog.Logger
	host       string // this machine
	watchers   xlator.Watchers
	complained xlator.Instant

	tree
	searchers     *memo[fop.GFID, searchers] // of directories
	mtimes        *memo[fop.GFID, fop.Time]  // see mtimeBefore
	cans          *memo[fop.GFID, fop.Iatt]  // by their parent; zero if this client may not have one there
	mirrors       *memo[fop.Link, fop.GFID]  // and bins
	deletions     *deletions
	lateDeletions atomic.Int64 // see stamp
}

var _ xlator.Volume = (*translator)(nil)

// New creates a trash translator over one subvolume, which must implement fop.InodelkReq.Everywhere. With option trash
// off it keeps nothing, but still guards what is in the trash.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("features/trash %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	volume, errVolume := xlator.As[xlator.Volume](subvols[0])
	o, errOptions := parseOptions(opts)
	if err := cmp.Or(errVolume, errOptions); err != nil {
		return nil, fmt.Errorf("features/trash %s: %w", env.Name, err)
	}
	host, _ := os.Hostname()
	return &translator{Pass: xlator.Pass{Child: subvols[0]}, volume: volume, options: o, host: host,
		log: cmp.Or(env.Log, slog.New(slog.DiscardHandler)), tree: treeOf(subvols[0]), deletions: newDeletions(),
		searchers: newMemo[fop.GFID, searchers](pathLife), mtimes: newMemo[fop.GFID, fop.Time](emptyingTime),
		cans: newMemo[fop.GFID, fop.Iatt](canLife), mirrors: newMemo[fop.Link, fop.GFID](mirrorLife)}, nil
}

// complain logs an error that no errno would explain to the user, at most once a minute.
func (t *translator) complain(text string, args ...any) {
	if time.Since(t.complained.Get()) > time.Minute {
		t.complained.Set(time.Now())
		t.log.Error(text, args...)
	}
}

// recall tells the caches that we have changed an inode. Bricks recall only other clients' delegations.
func (t *translator) recall(g fop.GFID) { t.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: g}) }

func (t *translator) forgetDirectories() {
	t.paths.clear()
	t.cans.clear()
	t.mirrors.clear()
}

func (t *translator) keepsFor(q *fop.Req) bool { return t.keeps && q.Caller != nil && q.ByProgram() }

func isFile(a *fop.Iatt) bool { return !a.IsDir() }

// Unlink implements xlator.Entries. The reply has a link count of 1 for a file that is in the trash.
func (t *translator) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if err := t.checkFinal(ctx, q); err != nil {
		return nil, err
	} else if !t.keepsFor(&q.Req) || q.NotLast {
		return t.Child.Unlink(ctx, q)
	}
	for known, try := q.Was, 1; ; known, try = (fop.Iatt{}), try+1 {
		r, err := t.prepareUnlink(ctx, q, known)
		if err != nil {
			return nil, err
		}
		exact := *q
		exact.GFID = cmp.Or(q.GFID, r.file.GFID) // another file that takes the name now has not been kept
		reply, err := t.Child.Unlink(ctx, &exact)
		r.finish(ctx, err, removed(reply))
		if fop.Errno(err) != syscall.ESTALE || exact.GFID == q.GFID || try == tries {
			return reply, err
		}
	}
}

func (t *translator) prepareUnlink(ctx context.Context, q *fop.UnlinkReq, known fop.Iatt) (*removal, error) {
	return t.prepare(ctx, &q.Req, fop.Link{Parent: q.Parent, Name: q.Name}, known, func(a *fop.Iatt) bool {
		return isFile(a) && (q.GFID.IsZero() || q.GFID == a.GFID)
	})
}

func removed(r *fop.RemoveReply) *fop.Iatt {
	if r == nil {
		return nil
	}
	return &r.Iatt
}

// RemoveFiles implements xlator.FileMaker.
func (t *translator) RemoveFiles(ctx context.Context, qs []*fop.UnlinkReq) []xlator.Result[*fop.RemoveReply] {
	if !t.keeps {
		return t.volume.RemoveFiles(ctx, qs)
	}
	prepared := xlator.EachFile(qs, func(q *fop.UnlinkReq) (*removal, error) {
		if !t.keepsFor(&q.Req) || q.NotLast {
			return &removal{}, nil
		}
		return t.prepareUnlink(ctx, q, q.Was)
	})
	results := make([]xlator.Result[*fop.RemoveReply], len(qs))
	var ready []*fop.UnlinkReq
	var places []int
	for i, p := range prepared {
		if results[i].Err = p.Err; p.Err == nil {
			ready, places = append(ready, qs[i]), append(places, i)
		}
	}
	for k, r := range t.volume.RemoveFiles(ctx, ready) {
		results[places[k]] = r
	}
	xlator.EachFile(places, func(i int) (_ struct{}, _ error) {
		prepared[i].Reply.finish(ctx, results[i].Err, removed(results[i].Reply))
		return
	})
	return results
}

// Rmdir implements xlator.Entries. The root's can cannot be removed (EPERM).
func (t *translator) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	at := fop.Link{Parent: q.Parent, Name: q.Name}
	if dir, err := t.ownInode(ctx, at); err != nil || dir == fop.TrashCan {
		return nil, cmp.Or[error](err, syscall.EPERM)
	} else if !t.keepsFor(&q.Req) {
		return t.Child.Rmdir(ctx, q)
	}
	r, err := t.prepare(ctx, &q.Req, at, fop.Iatt{}, (*fop.Iatt).IsDir) // q.Was has no attributes
	if err != nil {
		return nil, err
	}
	reply, err := t.Child.Rmdir(ctx, q)
	r.finish(ctx, err, nil)
	return reply, err
}

// Rename implements xlator.Entries. A program may move a deleted file out of the trash. For a mirror it gets EXDEV,
// which makes mv copy it.
func (t *translator) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	from, to := fop.Link{Parent: q.OldParent, Name: q.OldName}, fop.Link{Parent: q.NewParent, Name: q.NewName}
	moved, errMoved := t.ownInode(ctx, from)
	replaced, errReplaced := t.ownInode(ctx, to)
	switch err := cmp.Or(errMoved, errReplaced); {
	case err != nil:
		return nil, err
	case to.Parent.IsTrash(), !replaced.IsZero(), moved.IsCan(), from.Parent.IsTrash() && q.Flags == fop.RenameExchange:
		return nil, syscall.EPERM
	case !moved.IsZero():
		return nil, syscall.EXDEV
	}
	defer t.mtimes.forget(to.Parent)
	defer t.deletions.end(q.Caller, to.Parent)
	if t.keepsFor(&q.Req) && q.Flags == 0 && from != to {
		return t.replace(ctx, *q)
	}
	reply, err := t.Child.Rename(ctx, q)
	t.finishRename(ctx, q, &removal{}, reply, err)
	return reply, err
}

// replaceTries is how often a rename starts again because other clients have changed its new name first.
const replaceTries = 100

// replace is a rename that may delete a file. It replaces only the file that it has kept.
func (t *translator) replace(ctx context.Context, q fop.RenameReq) (_ *fop.RenameReply, err error) {
	to, last := fop.Link{Parent: q.NewParent, Name: q.NewName}, time.Time{}
	for range replaceTries {
		r, exact := &removal{}, q
		if !q.NameFree {
			r, err = t.prepareAfter(ctx, &q.Req, to, q.Over, func(*fop.Iatt) bool { return true }, last)
			if err != nil {
				return nil, err
			}
		}
		if !q.Replaces.IsZero() && q.Replaces != r.file.GFID && !r.refused {
			r.undo(ctx, nil)
			return nil, fop.ErrUnexpected
		} else if exact.Replaces = cmp.Or(q.Replaces, r.file.GFID); exact.Replaces.IsZero() && !r.refused {
			exact.Flags = fop.RenameNoReplace
		}
		reply, err := t.Child.Rename(ctx, &exact)
		if !fop.IsUnexpected(err) && fop.Errno(err) != syscall.EEXIST || !q.Replaces.IsZero() {
			t.finishRename(ctx, &q, r, reply, err)
			return reply, err
		}
		defer r.undo(ctx, nil) // doing it now would let a busy client win every time
		q.Over, q.NameFree, last = fop.Iatt{}, false, r.deleted
	}
	return nil, syscall.EAGAIN
}

// finishRename follows a rename with its result. r is the removal of what it was to replace.
func (t *translator) finishRename(ctx context.Context, q *fop.RenameReq, r *removal, reply *fop.RenameReply,
	err error) {
	if err != nil || reply.Iatt.Type != fop.TypeReg || q.Flags == fop.RenameExchange {
		t.paths.clear()
	}
	switch {
	case err != nil:
		r.finish(ctx, err, nil)
	case reply.Iatt.GFID == r.file.GFID: // both names are of one file, and both stay
		r.undo(ctx, &reply.Iatt)
	default:
		r.finish(ctx, nil, &reply.Replaced)
	}
}

// ownInode returns the GFID that has a name if it is fop.GFID.IsTrash, and otherwise zero.
func (t *translator) ownInode(ctx context.Context, at fop.Link) (none fop.GFID, _ error) {
	if !at.Parent.IsTrash() && !strings.HasPrefix(at.Name, fop.TrashName) {
		return none, nil
	}
	a, err := lookup(ctx, t.Child, at.Parent, at.Name)
	if fop.IsGone(err) || err == nil && !a.GFID.IsTrash() {
		return none, nil
	}
	return a.GFID, err
}
