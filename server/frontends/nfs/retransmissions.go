package nfs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A server that dies takes its reply cache along, and the calls that it had not answered come to the next. That one has
// to find out from the bricks which of them have taken effect. It does so as a mount does after a lost reply
// (docs/design/lost-replies.md), with identities that any server can work out from the call:
//
//   - A link, removal or rename gets a fop.RequestID, under which the bricks keep its outcome.
//   - A new inode gets the inode number that is the hash of its call. The rest of its GFID is random, so no client can
//     make one recur. The call has taken effect if its name leads to that number, or if a brick remembers that
//     somebody has taken a name from it.
//   - A truncation leaves notes on the bricks first: that it has begun, and on which state of the file.
//
// For example, a client sends MKDIR lock, and the server dies before it has replied. The next one gets EEXIST from the
// bricks, looks the name up, finds that the inode number is this call's, and replies with success.
//
// XIDs recur, for example after a reboot, so an identity includes the period in which the call is carried out.

const (
	// period is how long calls have the same identity. We also try the periods before and after the present one, so
	// a retransmission is recognized for 10 to 20 minutes, less what the servers' clocks differ by.
	period = 10 * time.Minute
	// backlogTime is for how long after a connection's first change its calls may be retransmissions. Later ones save
	// the question to the bricks.
	backlogTime = 5 * time.Second
)

// identity returns the call's ID in the period that includes t.
//
// Our numbers are in no order, so a fop.History that has overflowed could not say of any call that it is not done.
// Calls therefore share one only if their XIDs have the same middle bytes. These are 256 in a row, whether the client
// counts in its own byte order, as Linux does, or in the network's. The bricks drop old histories as a whole.
func (id *callID) identity(t time.Time) *fop.RequestID {
	middle := uint16(id.xid >> 8)
	client := sha256.Sum256(fmt.Appendln(nil, id.ends.Client, id.ends.Server, middle, t.Truncate(period).Unix()))
	number := hashOf(fmt.Sprintln(id.xid, id.procedure, id.uid, id.size, id.args))
	return &fop.RequestID{Client: fop.GFID(client[:16]), Number: number | 1}
}

// identities returns the IDs that another server may have given the call.
func (id *callID) identities() []*fop.RequestID {
	now := time.Now()
	return []*fop.RequestID{id.identity(now.Add(-period)), id.identity(now), id.identity(now.Add(period))}
}

// numbered returns g with the inode number of what the call with this ID creates.
func numbered(g fop.GFID, id *fop.RequestID) fop.GFID {
	binary.BigEndian.PutUint64(g[8:], hashOf(fmt.Sprintln(id.Client, id.Number)))
	g[8] = g[8]&0x3f | 0x80 // the variant of a UUID
	return g
}

// mayBeRetransmitted is called for each change, and reports whether it belongs to the connection's backlog.
func (c *conn) mayBeRetransmitted() bool {
	c.firstChange.Do(func() { c.backlogEnds = c.readingClock().Add(backlogTime) })
	return c.readingClock().Before(c.backlogEnds)
}

// readingClock stands still while the connection's reader is busy, since the backlog may be queued behind large writes.
func (c *conn) readingClock() time.Time { return time.Now().Add(-time.Duration(c.stalled.Load())) }

// isDone reports whether the bricks know that one of some requests has taken effect. Only the backlog is asked for.
func (q *request) isDone(ctx context.Context, ids []*fop.RequestID) (bool, error) {
	if !q.inBacklog {
		return false, nil
	}
	var failure error
	for _, a := range xlator.Each(len(ids), func(i int) (*fop.Answer, error) {
		h := fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}, ID: ids[i]}
		return q.volume.graph.Decide(ctx, &fop.DecideReq{Req: h, What: fop.DecideOutcome, Began: q.header.Caller.Time})
	}) {
		if a.Err != nil {
			failure = a.Err
		} else if a.Reply.Outcome == fop.OutcomeDone {
			return true, nil
		}
	}
	return false, failure
}

// changeOnce calls do with the header for a link, removal or rename of these names, unless another server has done it.
func (q *request) changeOnce(ctx context.Context, do func(fop.Req) error, names ...fop.Link) error {
	done, err := q.isDone(ctx, q.id.identities())
	if err != nil {
		return err
	} else if !done {
		return do(fop.Req{Caller: q.header.Caller, ID: q.id.identity(time.Now())})
	}
	for _, at := range names { // a lookup completes what is past its commit point
		_, _ = q.view.Lookup(ctx, &fop.LookupReq{Req: q.header, Parent: at.Parent, Name: at.Name})
		if err := q.syncDir(ctx, at.Parent); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// createOnce calls do with the GFID for a new name in the request's directory, unless another server has created that.
func (q *request) createOnce(ctx context.Context, name string,
	do func(fop.GFID) (*fop.EntryReply, error)) (*fop.Iatt, error) {
	var removals []*fop.RequestID
	for _, id := range q.id.identities() {
		removals = append(removals, fop.RemovalOf(numbered(fop.GFID{}, id)))
	}
	if gone, err := q.isDone(ctx, removals); err != nil {
		return nil, err
	} else if gone {
		return nil, recovery.ErrTakenAway
	}
	r, err := do(numbered(q.volume.newGFID(), q.id.identity(time.Now())))
	if err == nil {
		return &r.Iatt, nil
	} else if fop.Errno(err) != syscall.EEXIST {
		return nil, err
	}
	there, failure := q.find(ctx, name)
	if statusOf(failure) == errLater {
		return nil, failure
	} else if failure != nil ||
		!slices.ContainsFunc(removals, func(id *fop.RequestID) bool { return *id == *fop.RemovalOf(there.GFID) }) {
		return nil, err
	}
	return there, q.syncDir(ctx, q.gfid)
}

// errTruncatedBefore is the EIO of a truncation that would destroy what has been written since it first took effect.
var errTruncatedBefore = fmt.Errorf("another server has begun this truncation, and the file has changed since: %w",
	syscall.EIO)

// beginTruncation is called before the file a gets another size. It fails if the call may have done that already.
func (q *request) beginTruncation(ctx context.Context, a *fop.Iatt) error {
	if err := q.view.AdmitWrite(ctx, &q.header, a.GFID); err != nil {
		return err
	}
	notesOf := func(id *fop.RequestID) (begun, onThisState *fop.RequestID) {
		number := hashOf(fmt.Sprintln(id.Number, a.Ctime, a.Size)) | 1
		return fop.NoteID(*id), fop.NoteID(fop.RequestID{Client: id.Client, Number: number})
	}
	var begun, onThisState [3]*fop.RequestID
	for i, id := range q.id.identities() {
		begun[i], onThisState[i] = notesOf(id)
	}
	if isRepeated, err := q.isDone(ctx, begun[:]); err != nil {
		return err
	} else if isRepeated {
		if isUnchanged, err := q.isDone(ctx, onThisState[:]); !isUnchanged {
			return cmp.Or(err, errTruncatedBefore)
		}
		return nil
	}
	const present = 1 // of the periods
	notes := []*fop.RequestID{begun[present], onThisState[present]}
	var failure error
	for _, opened := range xlator.Each(len(notes), func(i int) (*xlator.OpenReply, error) {
		h := fop.OwnRequest()
		h.ID = notes[i]
		return q.volume.graph.Open(ctx, &fop.OpenReq{Req: h, GFID: a.GFID, Flags: syscall.O_WRONLY})
	}) {
		if failure = cmp.Or(failure, opened.Err); opened.Err == nil {
			opened.Reply.File.Close()
		}
	}
	return failure
}
