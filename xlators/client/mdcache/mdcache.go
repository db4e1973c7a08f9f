// Package mdcache is the client's read cache. It holds attributes, ACLs, names (including negative entries), listings
// and the data of small files, so that walking a tree again does not cost a round trip for every file.
//
// Requests ask the bricks for read delegations (fop.Req.ReadDelegation), and replies are cached if they carry one. The
// bricks recall a delegation before another client changes the inode, so the cache is never older than the bricks. This
// client's own changes update it as they pass through.
//
// The translator also prefetches for applications that walk a tree (ahead.go) or read a large file (data.go). It defers
// read-only opens, since the kernel's page cache may have all that the application wants (files.go).
//
// Intercepts: every fop on names and inodes, and those that read or change open files and directories.
//
// Invariants:
//
//   - A reply is cached only under a delegation (fop.IattReadDelegated), and only if neither a recall nor another
//     change by this client has overlapped its request.
//   - Nothing is served from the cache while the sets that it depends on may be losing recalls (terms.go), or while
//     this client is changing it, since another client may already have seen that change.
//   - A deferred open is sent before a recall of its file is acknowledged, so that the file survives the removal of its
//     last name. The wait for that is bounded by openPatience.
//
// Lock order: memory.mu is not held across calls to the child. A file's or directory's turn is taken before it.
//
// Volfile:
//
//	volume v-md-cache
//	    type performance/md-cache
//	    subvolumes v-dht
//	end-volume
package mdcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/client/mdcache/readahead"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// cache is the translator.
type cache struct {
	xlator.Pass
	source xlator.Delegator // the child
	// leasesFirst has even the first unlink in a directory buffered, by taking its delegation for that. It pays where
	// an unlink takes many round trips.
	leasesFirst bool
	budget      *readahead.Budget // nil if option read-ahead is off

	memory
}

// New creates an md-cache translator over one subvolume, or returns that itself if option stat-prefetch is off.
// Option cache-bytes bounds what it remembers, and lease-before-unlink is cache.leasesFirst.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	return NewWithin(new(readahead.Budget), env, opts, subvols)
}

// NewWithin is New for a translator that shares its memory for read-ahead with others.
func NewWithin(budget *readahead.Budget, env xlator.Env, opts xlator.Options,
	subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("performance/md-cache %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	on, err := opts.Bool("stat-prefetch", true)
	if err != nil {
		return nil, fmt.Errorf("performance/md-cache %s: %w", env.Name, err)
	}
	if !on {
		return subvols[0], nil
	}
	size, err := opts.Int("cache-bytes", 100<<20)
	if err != nil {
		return nil, fmt.Errorf("performance/md-cache %s: %w", env.Name, err)
	}
	c := &cache{Pass: xlator.Pass{Child: subvols[0]}}
	if c.leasesFirst, err = opts.Bool("lease-before-unlink", false); err != nil {
		return nil, fmt.Errorf("performance/md-cache %s: %w", env.Name, err)
	}
	if on, err = opts.Bool("read-ahead", true); err != nil {
		return nil, fmt.Errorf("performance/md-cache %s: %w", env.Name, err)
	} else if on {
		c.budget = budget
	}
	if c.source, err = xlator.As[xlator.Delegator](c.Child); err != nil {
		return nil, fmt.Errorf("performance/md-cache %s: %w", env.Name, err)
	}
	c.most = int(size / weighed)
	c.memory.init()
	c.Child.Watch(c.event)
	return c, nil
}

// Quota implements xlator.Quotas.
func (c *cache) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	return c.source.Quota(ctx, q)
}

// event handles a recall: it invalidates the inode, and has the acknowledgement wait for its deferred opens.
func (c *cache) event(e xlator.Event) {
	if e.Kind != xlator.Recall {
		return
	}
	for _, f := range c.recall(e.GFID, e.KeepNames) {
		if e.Before != nil {
			e.Before.Go(f.openSoon)
		} else {
			c.opening.Go(f.openSoon)
		}
	}
}

// A question records the state of the cache when a request began, so that we can tell if its reply is still valid.
type question struct {
	at        uint64 // on memory.clock
	gains     uint64 // memory.gains then
	term      uint64 // of source
	cacheable bool   // the request is an application's, and may ask for delegations
	source    xlator.Delegator
}

// ask returns the question for a request that begins now. Only applications' requests use the cache.
func (c *cache) ask(q *fop.Req) question {
	if q.Caller == nil || q.Caller.Role != fop.Program {
		return question{}
	}
	term, now := c.source.DelegationTerm()
	at, gains := c.now()
	return question{at, gains, term, now, c.source}
}

// withDelegation returns the header q, asking for read delegations if the reply could be cached.
func (t question) withDelegation(q fop.Req) fop.Req {
	q.ReadDelegation = t.cacheable
	return q
}

// Lookup implements xlator.Xlator.
func (c *cache) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	t := c.ask(&q.Req)
	if t.cacheable && len(q.Want) == 0 && q.Content == 0 && !q.WatchMarks {
		r, err := c.lookupCached(t, q)
		if r == nil && err == nil && c.await(cmp.Or(q.GFID, c.known(t, fop.Link{Parent: q.Parent, Name: q.Name}))) {
			r, err = c.lookupCached(t, q)
		}
		if r != nil || err != nil {
			return r, err
		}
	}
	return c.lookup(ctx, t, q)
}

// lookup asks the bricks, and caches the reply.
func (c *cache) lookup(ctx context.Context, t question, q *fop.LookupReq) (*fop.LookupReply, error) {
	if !t.cacheable {
		return c.Child.Lookup(ctx, q)
	}
	began := time.Now()
	r, err := c.Child.Lookup(ctx, fop.With(q, t.withDelegation(q.Req)))
	switch {
	case err == nil:
		c.learn(t, &r.Parent)
		c.learn(t, &r.Iatt)
		if r.Parent.Flags&fop.IattReadDelegated != 0 { // the directory's delegation covers this very reply
			_, t.gains = c.now()
		}
		c.learnName(t, q.Parent, q.Name, &r.Iatt)
		if r.NameCacheable && r.Iatt.Flags&fop.IattReadDelegated != 0 {
			c.learnBinding(t, began, fop.Link{Parent: q.Parent, Name: q.Name}, r.Iatt.GFID)
		}
		if q.Name != "" && !r.Iatt.IsDir() {
			c.run(fop.Req{Caller: q.Caller, Breaker: q.Breaker}, c.lookedUp(t, q.Parent))
		}
	case fop.Errno(err) == syscall.ENOENT && !fop.IsUndecided(err):
		c.learnName(t, q.Parent, q.Name, &fop.Iatt{Sets: fop.AbsentOn(err)})
	}
	return r, err
}

// Stat implements xlator.Xlator.
func (c *cache) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	t := c.ask(&q.Req)
	if !t.cacheable {
		return c.Child.Stat(ctx, q)
	}
	if a, ok := c.attributes(t, q.GFID); ok {
		return &fop.StatReply{Iatt: a}, nil
	}
	r, err := c.Child.Stat(ctx, fop.With(q, t.withDelegation(q.Req)))
	if err == nil {
		c.learn(t, &r.Iatt)
	}
	return r, err
}

// Getxattr answers from the cache if the inode is known to have no visible xattrs, and for ACLs.
func (c *cache) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if t := c.ask(&q.Req); t.cacheable && !q.Internal && !fop.IsVirtual(q.Name) {
		if a, ok := c.attributes(t, q.GFID); ok && a.Flags&fop.IattNoXattrs != 0 {
			if q.Name == "" {
				return &fop.GetxattrReply{}, nil
			}
			return nil, syscall.ENODATA
		}
		if q.Name == fop.ACLAccess || q.Name == fop.ACLDefault {
			return c.getACL(ctx, t, q)
		}
	}
	return c.Child.Getxattr(ctx, q)
}

// request is a pointer to one of package fop's requests.
type request[Q any] interface {
	*Q
	Header() *fop.Req
}

// onInode performs a fop that changes one inode, and ends ch with its result.
func onInode[Q any, P request[Q]](ctx context.Context, c *cache, q P, ch change,
	do func(xlator.Xlator, context.Context, P) (*fop.InodeReply, error)) (*fop.InodeReply, error) {
	r, err := do(c.Child, ctx, fop.With(q, ch.withDelegation(*q.Header())))
	if err != nil {
		c.end(ch)
		return nil, err
	}
	c.end(ch, &r.Post)
	return r, nil
}

func (c *cache) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	if q.Valid&fop.SetMode != 0 {
		defer c.dropACLs(q.GFID)
	}
	return onInode(ctx, c, q, c.begin(c.ask(&q.Req), q.GFID), xlator.Xlator.Setattr)
}

func (c *cache) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	ch := c.begin(c.ask(&q.Req), q.GFID)
	ch.data = true
	return onInode(ctx, c, q, ch, xlator.Xlator.Truncate)
}

func (c *cache) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	defer c.dropACLs(q.GFID)
	return onInode(ctx, c, q, c.begin(c.ask(&q.Req), q.GFID), xlator.Xlator.Setxattr)
}

func (c *cache) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	defer c.dropACLs(q.GFID)
	return onInode(ctx, c, q, c.begin(c.ask(&q.Req), q.GFID), xlator.Xlator.Removexattr)
}

// creates performs a fop that creates or links the inode g.
func creates[Q any, P request[Q]](ctx context.Context, c *cache, q P, parent fop.GFID, name string, g fop.GFID,
	do func(xlator.Xlator, context.Context, P) (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	ch := c.begin(c.ask(q.Header()), parent, g)
	ch.made = g
	c.beginNames(&ch, fop.Link{Parent: parent, Name: name})
	r, err := do(c.Child, ctx, fop.With(q, ch.withDelegation(*q.Header())))
	if err != nil {
		c.endNames(ch)
		c.end(ch)
		return nil, err
	}
	c.endNames(ch, &r.Iatt)
	c.end(ch, &r.PostDir, &r.Iatt)
	if r.Iatt.IsDir() {
		c.madeDir(ch.question, g)
	}
	return r, nil
}

func (c *cache) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	var r *xlator.CreateReply
	q = fop.With(q, q.Req)
	q.NameFree = c.isFree(c.ask(&q.Req), fop.Link{Parent: q.Parent, Name: q.Name})
	_, err := creates(ctx, c, q, q.Parent, q.Name, q.GFID, func(x xlator.Xlator, ctx context.Context,
		q *fop.CreateReq) (_ *fop.EntryReply, err error) {
		if r, err = x.Create(ctx, q); err != nil {
			return nil, err
		}
		return &r.EntryReply, nil
	})
	if err != nil {
		return nil, err
	}
	r.File = &file{c: c, gfid: q.GFID, flags: q.Flags, child: r.File, turn: newTurn()}
	return r, nil
}

func (c *cache) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	q = fop.With(q, q.Req)
	q.NameFree = c.isFree(c.ask(&q.Req), fop.Link{Parent: q.Parent, Name: q.Name})
	return creates(ctx, c, q, q.Parent, q.Name, q.GFID, xlator.Xlator.Mkdir)
}

func (c *cache) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return creates(ctx, c, q, q.Parent, q.Name, q.GFID, xlator.Xlator.Mknod)
}

func (c *cache) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return creates(ctx, c, q, q.Parent, q.Name, q.GFID, xlator.Xlator.Symlink)
}

func (c *cache) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	t := c.ask(&q.Req)
	q = fop.With(q, q.Req)
	q.Was, _ = c.attributes(t, q.GFID)
	q.From, q.NameFree = c.nameOf(t, q.GFID), c.isFree(t, fop.Link{Parent: q.Parent, Name: q.Name})
	return creates(ctx, c, q, q.Parent, q.Name, q.GFID, xlator.Xlator.Link)
}

// removes performs a fop that removes a name.
func removes[Q any, P request[Q]](ctx context.Context, c *cache, q P, at fop.Link,
	do func(xlator.Xlator, context.Context, P) (*fop.RemoveReply, error)) (*fop.RemoveReply, error) {
	defer c.loseName(c.known(c.ask(q.Header()), at))()
	if err := c.openNamed(ctx, q.Header(), at); err != nil {
		return nil, err
	}
	t := c.ask(q.Header())
	ch := c.begin(t, at.Parent, c.known(t, at))
	c.beginNames(&ch, at)
	r, err := do(c.Child, ctx, fop.With(q, ch.withDelegation(*q.Header())))
	if err != nil {
		c.endNames(ch)
		c.end(ch)
		c.failed(err)
		return nil, err
	}
	c.endNames(ch, &fop.Iatt{})
	c.end(ch, &r.PostDir, &r.Iatt)
	if !r.Iatt.Known() {
		c.removed(ch, fop.GFID{})
	}
	return r, nil
}

func (c *cache) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	at := fop.Link{Parent: q.Parent, Name: q.Name}
	q = fop.With(q, q.Req)
	cached := func() (a fop.Iatt) {
		if t := c.ask(&q.Req); t.cacheable {
			a, _ = c.attributes(t, c.known(t, at))
		}
		return a
	}
	if q.Was = cached(); c.leasesFirst && q.Was.Known() && q.WantsDelegation() && !q.Parent.IsTrash() {
		c.source.Delegate(ctx, &fop.DelegateReq{Req: q.Req, GFID: q.Parent}) // or else the program waits
		q.Was = cached()
	}
	return removes(ctx, c, q, at, xlator.Xlator.Unlink)
}

func (c *cache) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	at := fop.Link{Parent: q.Parent, Name: q.Name}
	q = fop.With(q, q.Req)
	empty := func() fop.Iatt { t := c.ask(&q.Req); return c.empty(t, c.known(t, at)) }
	if q.Was = empty(); q.Was.Known() && q.WantsDelegation() {
		// The rmdir needs both leases anyway, and with them it can be buffered. But another client
		// may put a name there until we have them (TestRmdirOfDirectoryThatFills).
		dirs := []fop.GFID{q.Parent, q.Was.GFID}
		xlator.Each(len(dirs), func(k int) (*fop.Answer, error) {
			return c.source.Delegate(ctx, &fop.DelegateReq{Req: q.Req, GFID: dirs[k], Copies: k == 0})
		})
		q.Was = empty()
	}
	r, err := removes(ctx, c, q, at, xlator.Xlator.Rmdir)
	if err == nil && q.WantsDelegation() && q.Was.Known() {
		for _, g := range c.nextToLease(q.Parent, q.Was.GFID) {
			c.opening.Go(func() { c.leaseAhead(q.Req, g) })
		}
	}
	return r, err
}

// Rename implements xlator.Xlator. An exchange invalidates both names. So does renaming a file with several links,
// which does nothing if both names refer to that file.
func (c *cache) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	from, to := fop.Link{Parent: q.OldParent, Name: q.OldName}, fop.Link{Parent: q.NewParent, Name: q.NewName}
	if t := c.ask(&q.Req); !c.isFree(t, to) {
		defer c.loseName(c.known(t, to))()
	}
	if err := c.openNamed(ctx, &q.Req, to); err != nil {
		return nil, err
	}
	t := c.ask(&q.Req)
	if q = fop.With(q, q.Req); t.cacheable {
		q.Was, _ = c.attributes(t, c.known(t, from))
		q.Over, _ = c.attributes(t, c.known(t, to))
		q.NameFree = c.isFree(t, to)
	}
	over := c.known(t, to)
	ch := c.begin(t, from.Parent, to.Parent, c.known(t, from), over)
	c.beginNames(&ch, from, to)
	r, err := c.Child.Rename(ctx, fop.With(q, ch.withDelegation(q.Req)))
	switch {
	case err != nil:
		c.endNames(ch)
		c.end(ch)
		c.failed(err)
		return nil, err
	case q.Flags&fop.RenameExchange != 0 || from == to || !r.Iatt.Known() || !r.Iatt.IsDir() && r.Iatt.Nlink > 1:
		c.endNames(ch)
	default:
		c.endNames(ch, &fop.Iatt{}, &r.Iatt)
	}
	if q.Flags&fop.RenameExchange != 0 && over.IsZero() {
		c.recallNamed(ctx, &q.Req, from)
	}
	defer c.removed(ch, r.Iatt.GFID) // what was replaced, as the reply may not say
	if from.Parent == to.Parent {
		c.end(ch, &r.PostNewDir, &r.Iatt, &r.Replaced)
	} else {
		c.end(ch, &r.PostOldDir, &r.PostNewDir, &r.Iatt, &r.Replaced)
	}
	return r, nil
}

// recallNamed invalidates the inode that a name refers to. The reply to an exchange does not identify the second file,
// which would otherwise keep its old ctime. If another client has changed the name since, that has caused a recall
// anyway.
func (c *cache) recallNamed(ctx context.Context, q *fop.Req, at fop.Link) {
	r, err := c.Child.Lookup(ctx, &fop.LookupReq{Req: *q, Parent: at.Parent, Name: at.Name})
	if err != nil {
		c.failed(err)
		return
	}
	c.event(xlator.Event{Kind: xlator.Recall, GFID: r.Iatt.GFID})
}

// openNamed sends the deferred opens of the file that a name refers to, so that it survives the removal of that name.
// Files that are closed in the meantime are skipped.
func (c *cache) openNamed(ctx context.Context, q *fop.Req, at fop.Link) error {
	if !c.someUnopened() {
		return nil
	}
	r, err := c.Lookup(ctx, &fop.LookupReq{Req: *q, Parent: at.Parent, Name: at.Name})
	if err != nil {
		return nil // the removal will report the error
	}
	for _, f := range c.unopened(r.Iatt.GFID) {
		if _, err := f.opened(ctx); err != nil && !fop.IsGone(err) && !errors.Is(err, errClosed) {
			return err
		}
	}
	return nil
}

// isName reports whether name is valid as a directory entry.
func isName(name string) bool {
	return len(name) <= 255 && name != "." && name != ".." && !strings.ContainsAny(name, "/\x00")
}

// Close closes the child.
func (c *cache) Close() error {
	c.opening.Wait()
	return c.Child.Close()
}
