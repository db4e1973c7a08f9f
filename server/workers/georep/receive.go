package georep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A receiver answers the requests of one stream.
type receiver struct {
	volume
	task    *geo.Task
	trashAt fop.Link
	decided *lru.Cache[fop.GFID, bool]

	syncing    sync.Mutex // held during a sync, and guards syncFailed
	syncFailed error

	// moving is held from looking at a name until it has been renamed, and guards trash.
	moving sync.Mutex
	trash  fop.GFID // zero until it has been found or created
}

// A lane performs the requests for some of the GFIDs, one after the other.
type lane struct {
	*receiver
	queue chan func()
	retry bool     // the current request has failed before
	gfid  fop.GFID // of file
	file  file
}

const lanes = 16

func receive(ctx context.Context, t *geo.Task, top xlator.Xlator, stream io.ReadWriteCloser) error {
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { stream.Close() })()
	r := &receiver{volume: volume{top}, task: t, decided: newCache(),
		trashAt: fop.Link{Parent: fop.RootGFID, Name: ".gofs-geo-" + t.Session}}

	replies, last := make(chan *geo.Reply, inFlight), make(chan *geo.Reply)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if geo.WriteAll(stream, replies) != nil {
			stream.Close() // serve notices
		}
		for range replies {
		}
	})
	wg.Go(func() {
		defer close(replies)
		for tick := time.Tick(geo.Heartbeat); ; {
			select {
			case <-tick:
				replies <- &geo.Reply{}
			case reply := <-last:
				replies <- reply
				return
			}
		}
	})
	end, err := r.serve(ctx, stream, replies)
	if err == nil && t.Epoch != 0 {
		err = r.sync(ctx)
	}
	last <- &geo.Reply{ID: end, Error: explain(err)}
	return err
}

// serve returns the ID of the End request, once all others are answered.
func (r *receiver) serve(ctx context.Context, stream io.Reader, replies chan<- *geo.Reply) (end uint64, invalid error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel() // a sender has all of its replies before it sends End
	var all [lanes]lane
	for i := range all {
		l := &all[i]
		l.receiver, l.queue = r, make(chan func(), inFlight)
		defer close(l.queue)
		wg.Go(func() {
			defer l.closeFile()
			for do := range l.queue {
				do()
			}
		})
	}
	memory, seed := semaphore.NewWeighted(window), maphash.MakeSeed()
	err := geo.ReadAll(stream, func(q *geo.Request, size int) bool {
		if q.Op == geo.End {
			end = q.ID
			return false
		} else if invalid = cmp.Or(r.validate(q), memory.Acquire(ctx, int64(size))); invalid != nil {
			return false
		}
		l := &all[maphash.Comparable(seed, q.GFID)%lanes]
		if q.Op == geo.Lookup {
			l = &all[q.ID%lanes]
		}
		l.queue <- func() {
			defer memory.Release(int64(size))
			if ctx.Err() == nil {
				replies <- l.answer(ctx, q)
			}
		}
		return true
	})
	return end, cmp.Or(invalid, err)
}

// validate refuses what an application with root's rights could not do to the volume.
func (r *receiver) validate(q *geo.Request) error {
	is := func(ops ...geo.Op) bool { return slices.Contains(ops, q.Op) }
	isInternal := func(g fop.GFID) bool { return g.IsZero() || g == fop.ShardDir || g == fop.ShardQueue }
	changesName := is(geo.Park, geo.Unlink, geo.Bind)
	var why string
	switch {
	case q.Op < geo.Lookup || q.Op > geo.End:
		why = "an unknown operation"
	case r.task.Epoch == 0 && !is(geo.List, geo.Compare, geo.Check, geo.CheckHole):
		why = "a change while verifying"
	case !is(geo.Lookup, geo.Purge) && isInternal(q.GFID), changesName && q.GFID == fop.RootGFID:
		why = "a reserved GFID"
	case (changesName || q.At.Name != "") && (isInternal(q.At.Parent) || fop.CheckName(q.At.Name) != nil),
		changesName && (q.At == r.trashAt || fop.IsReserved(q.At.Name)):
		why = fmt.Sprintf("the invalid or reserved name %.300q", q.At.Name)
	case q.Op != geo.List && (q.Off < 0 || q.Len < 0 || q.Size < 0 || q.Off+max(q.Len, int64(len(q.Data))) < 0),
		len(q.Data) > geo.Chunk, q.Op == geo.Compare && q.Len > geo.Chunk:
		why = "an invalid range"
	case q.Mode > 0o7777, q.Mtime.Nsec >= 1e9, q.Atime.Nsec >= 1e9, q.Create && !slices.Contains([]fop.FileType{
		fop.TypeReg, fop.TypeDir, fop.TypeLink, fop.TypeFifo, fop.TypeSock, fop.TypeChr, fop.TypeBlk}, q.Type):
		why = "invalid attributes"
	case slices.ContainsFunc(q.Xattrs, func(x fop.Xattr) bool { return !isReplicated(x.Name) }):
		why = "an internal xattr"
	default:
		return nil
	}
	return fmt.Errorf("the stream is malformed, with %s; check that both sites run the same version of gofs", why)
}

var errMissing = errors.New("no such inode")

// answer performs a request. client/recovery has already waited out any outage. After another error we try once more,
// and assume nothing about what an interrupted round has left.
func (l *lane) answer(ctx context.Context, q *geo.Request) *geo.Reply {
	for l.retry = false; ; l.retry = true {
		reply := &geo.Reply{ID: q.ID}
		err := l.perform(ctx, q, reply)
		if reply.Missing = err == errMissing; err == nil || reply.Missing {
			return reply
		} else if l.retry || fop.IsFull(err) || fop.IsDown(err) || ctx.Err() != nil {
			return &geo.Reply{ID: q.ID, Error: explain(err)}
		}
		l.closeFile()
	}
}

func explain(err error) string {
	switch {
	case err == nil:
		return ""
	case fop.IsFull(err):
		return fmt.Sprintf("the volume is full (%v); expand it, or delete its older snapshots", fop.Errno(err))
	case fop.IsDown(err):
		return "too few bricks are online; run gofs doctor there"
	}
	return err.Error()
}

func (l *lane) perform(ctx context.Context, q *geo.Request, reply *geo.Reply) error {
	if q.At.Name != "" {
		if err := l.decide(ctx, fop.DecideReq{GFID: q.At.Parent, What: fop.DecideNames, Again: q.At.Name}); err != nil {
			return err
		}
	}
	switch q.Op {
	case geo.Lookup:
		a, err := l.named(ctx, q.At)
		if a.Known() {
			reply.Entries = []geo.Entry{{Name: q.At.Name, GFID: a.GFID, Type: a.Type}}
		}
		return err
	case geo.List:
		return l.listPage(ctx, q, reply)
	case geo.Park:
		return l.park(ctx, q.At, q.GFID, fop.NewGFID())
	case geo.Unlink:
		return l.unlink(ctx, q.At, q.GFID)
	case geo.Bind:
		return l.bind(ctx, q, reply)
	case geo.Purge:
		return l.purge(ctx)
	case geo.Check:
		return l.check(ctx, q, reply)
	case geo.Bookmark:
		return l.bookmark(ctx, q)
	case geo.Resize, geo.SetAttrs:
		return l.changeInode(ctx, q, reply)
	}
	return l.onData(ctx, q, reply)
}

func (l *lane) mayBeInterrupted() bool {
	return (l.retry || l.task.Resumed) && l.task.Epoch != 0
}

// decide makes replicas agree after an interruption. Otherwise we could find a change on the one brick that it has
// reached and not repeat it, and the healer could then undo it.
func (l *lane) decide(ctx context.Context, q fop.DecideReq) error {
	whole := q.Span == fop.Span{}
	if !l.mayBeInterrupted() || whole && !l.retry && l.decided.Contains(q.GFID) {
		return nil
	}
	q.Req = asRoot()
	_, err := l.Decide(ctx, &q)
	if err == nil && whole {
		l.decided.Add(q.GFID, true)
	} else if fop.IsGone(err) {
		return nil
	}
	return err
}

// sync makes all changes so far durable. A loss is reported only once, so after one failure all later calls fail too.
func (r *receiver) sync(ctx context.Context) error {
	r.syncing.Lock()
	defer r.syncing.Unlock()
	if r.syncFailed != nil {
		return r.syncFailed
	}
	if err := xlator.SyncFS(ctx, r, asRoot()); err != nil {
		r.syncFailed = fmt.Errorf("a brick may have lost changes, so the round has to be compared again: %w", err)
	}
	return r.syncFailed
}
