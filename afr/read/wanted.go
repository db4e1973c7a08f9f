package read

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

// A brick that returns does not count until it is healed. If another fails meanwhile, the good copies may be less than
// a quorum although enough bricks are online. Rather than return errors until the heal daemon gets there, the client
// heals the inode itself and retries. Changes still need a quorum of good copies.

const (
	// wantedFor is how long an application waits for one heal.
	wantedFor = 10 * time.Second
	// wantedTries is how often an operation is tried again after healing.
	wantedTries = 4
	// mostWanted limits the number of concurrent on-demand heals.
	mostWanted = 64
)

// wanted tracks the heals that applications are waiting for.
type wanted struct {
	ctx    context.Context // ends when the client does
	cancel context.CancelFunc

	mu   sync.Mutex
	ends map[want]chan struct{} // guarded by mu; closed when the healing has ended
}

type want struct {
	gfid  fop.GFID
	whole bool
}

func (w *wanted) init() {
	w.ends = map[want]chan struct{}{}
	w.ctx, w.cancel = context.WithCancel(context.Background())
}

// Healed heals the inode if err is an Unhealed, and reports whether to retry the operation. tries counts the retries so
// far. The caller must not be using a lease, since the healer may need it.
func (r *Reader) Healed(ctx context.Context, err error, tries int) bool {
	u, ok := errors.AsType[*members.Unhealed](err)
	if !ok {
		return false
	}
	if ok = tries < wantedTries && r.heal(ctx, u); !ok {
		if d, is := errors.AsType[*replicas.Disagreement](err); is {
			r.group.LogDisagreement(d)
		}
	}
	return ok
}

// heal has an inode healed, and reports whether that has ended.
func (r *Reader) heal(ctx context.Context, u *members.Unhealed) bool {
	end := r.beginHealing(want{u.GFID, u.Whole})
	if end == nil {
		return false
	}
	patience := time.NewTimer(wantedFor)
	defer patience.Stop()
	select {
	case <-end:
		r.Leases.Forget(u.GFID)
		return true
	case <-patience.C:
	case <-ctx.Done():
	}
	return false
}

// beginHealing starts or joins a heal, and returns a channel that is closed when it ends. It returns nil if too many
// are running or the reader is closed.
func (r *Reader) beginHealing(what want) chan struct{} {
	w := &r.wanted
	w.mu.Lock()
	defer w.mu.Unlock()
	if end := w.ends[what]; end != nil {
		return end
	}
	if len(w.ends) == mostWanted || w.ctx.Err() != nil {
		return nil
	}
	end := make(chan struct{})
	w.ends[what] = end
	r.group.Tasks.Go(func() {
		o, err := r.Healer.Want(w.ctx, what.gfid, what.whole)
		r.group.Log.Debug("healed on access", "gfid", what.gfid, "whole", what.whole, "outcome", o, "error",
			err)
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.ends, what)
		close(end)
	})
	return end
}

// Fit returns the copies that may take a change of class under l. With WORM, one that has missed a change of
// metadata takes no data, since it may not know that the file is sealed.
func (r *Reader) Fit(l *lease.Lease, class changes.Class) set {
	if r.group.WORM && class == changes.Data {
		return l.Good(class) & l.Good(changes.Metadata)
	}
	return l.Good(class)
}

// CheckLease returns an error if healing would allow a change of class under l: enough bricks take part, and one copy
// is good, but no quorum is.
func (r *Reader) CheckLease(l *lease.Lease, class changes.Class) error {
	online := l.Members(r.group.View())
	good, sources := r.Fit(l, class)&online, l.Good(class)&online
	if class == changes.Data {
		sources &= r.group.Storing()
	}
	// One brick of a witnessed pair is not enough while the other merely lacks the inode.
	lacking := r.group.Quorum.Witnessed() && r.group.View().Up != online
	if good == online && !lacking || sources == 0 || !r.group.Quorum.Met(online) ||
		r.Leases.Enough(l, good, online) == nil {
		return nil
	}
	return &members.Unhealed{GFID: l.GFID(), Whole: true, Why: members.ErrDown}
}
