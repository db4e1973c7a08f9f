package quota

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// No brick knows the usage of the whole volume, so none can hand out a share of a limit. Instead a client posts what it
// wants to reserve on all bricks, and each replies with its usage and the reservations of the other clients. The client
// may spend its reservation as far as all of these together stay within the limit.
//
// Two rules keep clients from spending the same space (TestClientsNeverOvershoot):
//
//  1. A client posts before it reads, so of two that renew at once, at least one sees the other.
//  2. A change stays in the reservation until the bricks have it, so it is always counted as one or the other.

const (
	// idleTime is how long after its last change a client keeps its knowledge current.
	idleTime = 5 * time.Second
	// patience is how long a change waits for space that is reserved but not used.
	patience = 10 * time.Second
	// closeTime is how long it waits for the space of deleted files, which bricks close a little after applications do.
	closeTime = 2 * time.Second
	// A client reserves growth times what it has spent since the last renewal, but at most 1/share of what is left. To
	// get started it takes minBytes and minInodes, but at most 1/startShare.
	growth     = 4
	share      = 4
	minBytes   = 16 << 20
	minInodes  = 1024
	startShare = 64
	// mostIdle is how many accounts a client renews before it leaves out those that hold nothing. One that goes through
	// thousands of home directories would otherwise send them all for each.
	mostIdle = 64
	// unlimited stands for a limit that is not set.
	unlimited = 1 << 62
)

// A balance is a directory's limit and usage.
type balance struct{ limit, used fop.Space }

// An account is the client's state for one limit.
type account struct {
	dir fop.GFID

	// As of the last renewal:
	balance
	others    fop.Space // reserved by other clients
	migrating bool      // used may include a file twice
	unlinked  bool      // used includes deleted files that are still open
	partial   bool      // a subvolume is offline
	offline   fop.Space // the part of used that disappeared with it
	counted   bool      // all subvolumes have answered some renewal, so offline is known
	version   uint64    // fop.QuotaReply.ScopeVersion, which also changes when a subvolume comes or goes

	left    fop.Space // what changes may still take
	low     fop.Space // the reservation is renewed early if left falls below this
	pending fop.Space // taken by changes that the bricks may not have yet
	spent   fop.Space // taken since the last renewal began
	lastUse time.Time
}

// unreserved returns what nobody has used or reserved, as far as the client knows.
func (a *account) unreserved() fop.Space {
	return a.limit.Minus(a.used).Minus(a.others).Minus(a.pending)
}

// propose begins a renewal, and returns the reservation to post. need is for a change that is waiting. While that
// cannot fit, the client reserves nothing new, so that two waiting clients do not block each other.
func (a *account) propose(need fop.Space) fop.Space {
	room, ahead := a.unreserved(), fop.Space{}
	if !room.Covers(need) {
		need = fop.Space{}
	} else if room = room.Minus(need); time.Since(a.lastUse) < timeouts.QuotaRenewal {
		ahead.Bytes = min(max(min(minBytes, room.Bytes/startShare), growth*a.spent.Bytes), room.Bytes/share)
		ahead.Inodes = min(max(min(minInodes, room.Inodes/startShare), growth*a.spent.Inodes), room.Inodes/share)
	}
	a.left, a.low, a.spent = a.left.Min(ahead), fop.Space{}, fop.Space{}
	return a.pending.Plus(need).Plus(ahead)
}

// conclude ends a renewal that began while so much was pending.
func (a *account) conclude(posted, pending fop.Space, r fop.QuotaAccount, all *fop.QuotaReply) {
	partial := all.Partial
	if !partial {
		a.offline, a.counted = fop.Space{}, true
	} else if !a.partial || a.version != all.ScopeVersion {
		a.offline = a.offline.Max(a.used.Minus(r.Used.Space()))
	}
	a.version = all.ScopeVersion
	a.used, a.others, a.migrating, a.partial = r.Used.Space().Plus(a.offline), r.Others, r.Used.Migrating > 0, partial
	a.limit, a.unlinked = effective(r.Limit, a.used), r.Used.Unlinked > 0
	a.left = posted.Min(a.limit.Minus(a.used).Minus(a.others)).Minus(pending).Minus(a.spent)
	if a.isBlind() {
		a.left = fop.Space{}
	}
	a.low = fop.Space{Bytes: a.left.Bytes / 2, Inodes: a.left.Inodes / 2}
}

// isBlind reports whether there is a limit, and an offline subvolume may have any amount that counts towards it.
func (a *account) isBlind() bool {
	return a.partial && !a.counted && a.limit != fop.Space{Bytes: unlimited, Inodes: unlimited}
}

// effective returns what a configured limit allows. Names, symlinks and small xattrs count for no bytes, but could
// hold any amount of data. So a limit on bytes implies one on inodes unless that is set, and allows no new inodes while
// it is exceeded.
func effective(limit, used fop.Space) fop.Space {
	if limit.Bytes == 0 {
		return fop.Space{Bytes: unlimited, Inodes: cmp.Or(limit.Inodes, unlimited)}
	}
	limit.Inodes = cmp.Or(limit.Inodes, max(limit.Bytes/fop.QuotaInodeBytes, minInodes))
	if used.Bytes > limit.Bytes {
		limit.Inodes = min(limit.Inodes, used.Inodes)
	}
	return limit
}

// reservations keeps the accounts of a client.
type reservations struct {
	bricks        xlator.Quotas
	scopes        *scopes
	truncateDelay time.Duration
	truncated     xlator.Instant // when this client last shrank a file
	lastUse       xlator.Instant // when it last needed a scope
	renewed       xlator.Instant // when the last successful renewal began

	// One goroutine makes all renewals, so that they reach the bricks in order.
	requests chan *renewal
	early    chan struct{} // asks for a renewal that nobody waits for
	closed   <-chan struct{}
	close    func()

	mu       sync.Mutex            // guards the maps and all accounts; never held across a call to the child
	accounts map[fop.GFID]*account // all that have been used, up to about maxCached
	active   []*account            // those that are renewed
}

// A renewal is a request to the renewing goroutine.
type renewal struct {
	limits []fop.GFID
	need   fop.Space // to be charged to the limits
	done   chan struct{}

	charge *charge // nil if it does not fit
	err    error
}

func newReservations(bricks xlator.Quotas, s *scopes, truncateDelay time.Duration) *reservations {
	ctx, cancel := context.WithCancel(context.Background())
	var renewer sync.WaitGroup
	r := &reservations{bricks: bricks, scopes: s, truncateDelay: truncateDelay, requests: make(chan *renewal),
		early: make(chan struct{}, 1), closed: ctx.Done(), accounts: map[fop.GFID]*account{},
		close: func() { cancel(); renewer.Wait() }}
	renewer.Go(func() { r.keepRenewing(ctx) })
	return r
}

// keepRenewing renews on request, and regularly while the client is busy or has anything reserved.
func (r *reservations) keepRenewing(ctx context.Context) {
	var tick <-chan time.Time
	for {
		w := &renewal{}
		select {
		case w = <-r.requests:
		case <-r.early:
		case <-tick:
		case <-ctx.Done():
			return
		}
		if r.isNeeded(w) {
			if tick = nil; r.renew(ctx, w) || time.Since(r.lastUse.Get()) < idleTime {
				tick = time.After(timeouts.QuotaRenewal)
			}
		}
		if w.done != nil {
			close(w.done)
		}
	}
}

// isNeeded fulfils a request if the renewal before it has made that possible, and otherwise reports true.
func (r *reservations) isNeeded(w *renewal) bool {
	if w.need == (fop.Space{}) {
		return w.done == nil || w.limits != nil || time.Since(r.renewed.Get()) >= timeouts.Quota
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	w.charge = r.take(w.limits, w.need)
	return w.charge == nil
}

// renew replaces the client's reservations on the bricks, and reports whether they may still have any.
func (r *reservations) renew(ctx context.Context, w *renewal) (reserved bool) {
	q, began := &fop.QuotaReq{Req: fop.OwnRequest()}, time.Now()
	var pending []fop.Space
	r.mu.Lock()
	r.activate(w.limits)
	for _, a := range r.active {
		var need fop.Space
		if slices.Contains(w.limits, a.dir) {
			need = w.need
		}
		q.Reservations = append(q.Reservations, fop.Reservation{Dir: a.dir, Space: a.propose(need)})
		pending = append(pending, a.pending)
	}
	r.mu.Unlock()

	reply, err := r.bricks.Quota(ctx, q)
	if w.err = err; err != nil {
		return true
	}
	r.scopes.observe(reply.ScopeVersion)

	r.mu.Lock()
	defer r.mu.Unlock()
	accounts := make([]fop.QuotaAccount, len(r.active))
	copy(accounts, reply.Accounts)
	for i, a := range r.active {
		a.conclude(q.Reservations[i].Space, pending[i], accounts[i], reply)
	}
	if r.renewed.Set(began); w.need != (fop.Space{}) {
		w.charge = r.take(w.limits, w.need)
	}
	return len(r.active) > 0
}

// activate chooses the accounts for a renewal: those in use, and those of the given limits. mu is held.
func (r *reservations) activate(limits []fop.GFID) {
	crowded := len(r.active) > mostIdle
	r.active = slices.DeleteFunc(r.active, func(a *account) bool {
		return (crowded || time.Since(a.lastUse) >= idleTime) && a.pending.Plus(a.left) == fop.Space{}
	})
	if len(r.accounts) > maxCached {
		clear(r.accounts)
		for _, a := range r.active {
			r.accounts[a.dir] = a
		}
	}
	for _, dir := range limits {
		if a := r.account(dir); !slices.Contains(r.active, a) {
			r.active = append(r.active, a)
		}
	}
}

// account returns the account of a limit. mu is held.
func (r *reservations) account(dir fop.GFID) *account {
	a := r.accounts[dir]
	if a == nil {
		a = &account{dir: dir}
		r.accounts[dir] = a
	}
	return a
}

// await has the reservations renewed. It cannot be interrupted once that has begun, or the charge would leak.
func (r *reservations) await(ctx context.Context, limits []fop.GFID, need fop.Space) (*charge, error) {
	w := &renewal{limits: limits, need: need, done: make(chan struct{})}
	select {
	case r.requests <- w:
		<-w.done
		return w.charge, w.err
	case <-ctx.Done():
		return nil, syscall.EINTR
	case <-r.closed:
		return nil, syscall.ENOTCONN
	}
}

// keepCurrent makes sure that the cached scopes and limits are at most timeouts.Quota old.
func (r *reservations) keepCurrent(ctx context.Context) (err error) {
	now := time.Now()
	if r.lastUse.Set(now); now.Sub(r.renewed.Get()) >= timeouts.Quota {
		_, err = r.await(ctx, nil, fop.Space{})
	}
	return err
}

// balances asks the bricks for the balances of the limits.
func (r *reservations) balances(ctx context.Context, limits []fop.GFID) (all []balance, err error) {
	_, err = r.await(ctx, limits, fop.Space{})
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, dir := range limits {
		all = append(all, r.account(dir).balance)
	}
	return all, err
}

// charge takes need out of all the limits, or returns EDQUOT. The result is nil if there is nothing to charge. The
// error is ENOTCONN while the client cannot tell whether need fits.
func (r *reservations) charge(ctx context.Context, limits []fop.GFID, need fop.Space) (*charge, error) {
	if len(limits) == 0 || need == (fop.Space{}) {
		return nil, nil
	}
	r.mu.Lock()
	c := r.take(limits, need)
	r.mu.Unlock()
	if c != nil {
		return c, nil
	}
	var flushed time.Time
	backoff := sleep.Doubling(2*time.Millisecond, timeouts.QuotaRenewal/4)
	backoff.RandomizationFactor = 0.5 // or two clients would keep getting in each other's way
	for {
		if c, err := r.await(ctx, limits, need); c != nil || err != nil {
			return c, err
		} else if r.isBlind(limits) {
			return nil, syscall.ENOTCONN
		}
		switch fits, mayFit := r.prospects(limits, need, time.Since(flushed) < closeTime); {
		case fits: // the next renewal will post it
		case flushed.IsZero(): // our own buffered changes may free space, or be counted twice
			flush := &fop.QuotaReq{Req: fop.OwnRequest(), Of: limits[0], Flush: true}
			if _, err := r.bricks.Quota(ctx, flush); err != nil {
				return nil, err
			}
			flushed = time.Now()
		case !mayFit || time.Since(flushed) > patience:
			return nil, syscall.EDQUOT
		default:
			time.Sleep(backoff.NextBackOff())
		}
	}
}

func (r *reservations) isBlind(limits []fop.GFID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(limits, func(dir fop.GFID) bool { return r.account(dir).isBlind() })
}

// prospects reports whether there is unreserved space for need, and if not, whether waiting could help. early says
// that the change has not waited for closeTime yet.
func (r *reservations) prospects(limits []fop.GFID, need fop.Space, early bool) (fits, mayFit bool) {
	shrinking := time.Since(r.truncated.Get()) < r.truncateDelay
	r.mu.Lock()
	defer r.mu.Unlock()
	fits, mayFit = true, true
	for _, dir := range limits {
		a := r.account(dir)
		fits = fits && a.unreserved().Covers(need)
		mayFall := a.migrating || shrinking || a.unlinked && early
		mayFit = mayFit && (a.limit.Minus(a.used).Covers(need) || a.limit.Covers(need) && mayFall)
	}
	return fits, mayFit
}

// take charges need to the present reservations, or returns nil if any is too small. mu is held.
func (r *reservations) take(limits []fop.GFID, need fop.Space) *charge {
	fits, now := true, time.Now()
	for _, dir := range limits {
		a := r.account(dir)
		a.lastUse, fits = now, fits && a.left.Covers(need)
	}
	if !fits {
		return nil
	}
	for _, dir := range limits {
		a := r.accounts[dir]
		a.left, a.pending, a.spent = a.left.Minus(need), a.pending.Plus(need), a.spent.Plus(need)
		if !a.left.Covers(a.low) {
			a.low = fop.Space{}
			select {
			case r.early <- struct{}{}:
			default:
			}
		}
	}
	c := &charge{r: r, limits: limits, amount: need}
	c.holders.Store(1)
	return c
}

// A charge is the part of the reservations that one change has taken.
type charge struct {
	r       *reservations
	limits  []fop.GFID
	amount  fop.Space
	holders atomic.Int32 // the fop until it returns, and write-behind while it buffers the change
}

// release is called by each holder. It does nothing on a nil charge.
func (c *charge) release() {
	if c == nil || c.holders.Add(-1) > 0 {
		return
	}
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	for _, dir := range c.limits {
		a := c.r.accounts[dir]
		a.pending = a.pending.Minus(c.amount)
	}
}

// limitsBytes reports whether any of the limits bounds bytes rather than only inodes. It is false for a nil charge.
func (c *charge) limitsBytes() bool {
	if c == nil {
		return false
	}
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	return slices.ContainsFunc(c.limits, func(dir fop.GFID) bool { return c.r.accounts[dir].limit.Bytes != unlimited })
}

// holding returns the request in a form that holds the charge for as long as the change is buffered.
func holding[Q any, P request[Q]](c *charge, q P) P {
	h := *q.Header()
	later := h.Later
	if c == nil || later == nil {
		return q
	}
	h.Later = func(g fop.GFID) func(error) {
		done := later(g)
		if done == nil {
			return nil
		}
		c.holders.Add(1)
		return func(err error) {
			c.release()
			done(err)
		}
	}
	return fop.With(q, h)
}
