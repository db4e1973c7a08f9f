package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Each link, unlink, rmdir and rename carries a fop.RequestID, under which the bricks keep its outcome. A repeated
// attempt and the replay ask for that first. docs/design/lost-replies.md has the protocol.

// requestID returns the identity of a request, or nil if it has no number.
func (c *Client) requestID(request uint64) *fop.RequestID {
	if request == 0 {
		return nil
	}
	return &fop.RequestID{Client: c.requester, Number: request}
}

// An answer is what the bricks say about the earlier attempts at a request.
type answer struct {
	outcome fop.Outcome
	err     error // why they cannot say now; the outcome is fop.OutcomeUnrecorded then
}

// ask returns the outcome of a request that was not attempted before began.
func (c *Client) ask(ctx context.Context, id *fop.RequestID, began fop.Time) answer {
	if id == nil { // like the second rename of renameWhiteout
		return answer{}
	}
	h := fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}, ID: id}
	r, err := c.top.Decide(ctx, &fop.DecideReq{Req: h, What: fop.DecideOutcome, Began: began})
	if err != nil {
		return answer{err: err}
	}
	return answer{outcome: r.Outcome}
}

func (a answer) isDone() bool { return a.outcome == fop.OutcomeDone }

// result returns the result of a request whose work somebody has done: nil if that was an earlier attempt, and lost if
// it was another client. byNames is the result if the bricks leave it to the names.
func (a answer) result(lost, byNames error) error {
	switch a.outcome {
	case fop.OutcomeDone:
		return nil
	case fop.OutcomeNotDone:
		return lost
	case fop.OutcomeUnknown:
		return ErrOutcomeUnknown
	}
	return cmp.Or(a.err, byNames)
}

// traceOf looks for proof that the inode g has been created, although the name that it was to get does not lead to it.
// at is another name of it, if one is found.
func (c *Client) traceOf(ctx context.Context, q fop.Req, g fop.GFID) (created bool, at fop.Link, err error) {
	// An offline set is not waited for, so that it does not hold up creations on the others.
	created = c.ask(ctx, fop.RemovalOf(g), fop.Time{}).isDone()
	for _, at := range xlator.LinksOn(ctx, c.top, q.Caller, g) {
		r, err := c.top.Lookup(ctx, &fop.LookupReq{Req: q, Parent: at.Parent, Name: at.Name})
		if err == nil && r.Iatt.GFID == g {
			return true, at, nil
		} else if IsTransient(err) || !created && unlessGone(err) != nil {
			return false, fop.Link{}, err
		}
	}
	return created, fop.Link{}, nil
}

// ErrTakenAway is the EIO of a creation that has taken effect, but whose inode is gone. A front end also returns it if
// it finds that out after ErrAlreadyDone, since ESTALE would have the file created again.
var ErrTakenAway = fmt.Errorf("the call was interrupted but took effect, and another client has removed what it "+
	"created: %w", syscall.EIO)

// createdBefore returns the attributes of the inode g if an earlier attempt has created it under the name at, even if
// another client has renamed it since. Both results are nil if it has to be created now.
func (o *operation) createdBefore(at fop.Link, g fop.GFID) (*fop.EntryReply, error) {
	if !o.Repeated {
		return nil, nil
	}
	if there, err := o.lookup(at); unlessGone(err) != nil {
		return nil, err
	} else if there.GFID == g {
		return &fop.EntryReply{Iatt: there}, nil
	}
	q := fop.Req{Caller: &fop.Caller{Time: o.caller.Time}, Breaker: o.breaker}
	if created, _, err := o.c.traceOf(o.ctx, q, g); !created {
		return nil, err
	}
	switch r, err := o.c.top.Stat(o.ctx, &fop.StatReq{Req: q, GFID: g}); {
	case err == nil && r.Iatt.Nlink > 0:
		return &fop.EntryReply{Iatt: r.Iatt}, nil
	case IsTransient(err):
		return nil, err
	}
	o.c.log.Error(ErrTakenAway.Error(), "name", at.Name) // or moved it out of what this client may see
	return nil, ErrTakenAway
}

// earlier asks for the outcome of the operation's earlier attempts, if there were any.
func (o *operation) earlier() answer {
	if !o.Repeated {
		return answer{outcome: fop.OutcomeNotDone}
	}
	return o.c.ask(o.ctx, o.requestID(), cmp.Or(o.c.interrupted.began(o.Request), o.c.memory.created()))
}

// requestID returns the identity of all attempts at the operation, or nil if it has none.
func (o *operation) requestID() *fop.RequestID { return cmp.Or(o.id, o.c.requestID(o.Request)) }

// identify gives q the operation's ID. end must be called with the attempt's result.
func (o *operation) identify(q *fop.Req, name string) (end func(*error)) {
	q.ID = o.requestID()
	began := fop.TimeOf(time.Now())
	return func(err *error) {
		if IsTransient(*err) && !o.Repeated {
			o.c.interrupted.add(o.Request, began)
		} else if *err == ErrOutcomeUnknown {
			o.c.log.Error(unknownOutcome+"; the call fails with EIO", "name", name)
		}
	}
}

const unknownOutcome = "the bricks no longer know whether this client or another one has changed a name"

// interruptions remembers when the latest interrupted requests began. It is safe for concurrent use.
type interruptions struct {
	mu     sync.Mutex
	latest []interruption // guarded by mu; oldest first
}

type interruption struct {
	request uint64
	began   fop.Time
}

const maxInterruptions = 1024

// add notes the first attempt at a request that may have reached a brick.
func (s *interruptions) add(request uint64, began fop.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = slices.DeleteFunc(s.latest, func(i interruption) bool { return i.request == request })
	s.latest = append(s.latest[max(0, len(s.latest)+1-maxInterruptions):], interruption{request, began})
}

// began returns what add has noted, or zero.
func (s *interruptions) began(request uint64) fop.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := slices.IndexFunc(s.latest, func(i interruption) bool { return i.request == request }); k >= 0 {
		return s.latest[k].began
	}
	return fop.Time{}
}

// identified returns the header of the request that carries out the link, unlink, rmdir or rename p. It names the
// program, or the trash would say that root has deleted the file.
func (r *replay) identified(p *pending) fop.Req {
	q := p.req()
	q.Caller.UID, q.Caller.PID, q.Caller.Host = p.UID, p.pid, p.host
	q.ID = r.c.requestID(p.Request)
	return q
}

// earlier asks whether the link, unlink, rmdir or rename p has taken effect.
func (r *replay) earlier(p *pending) answer {
	return r.c.ask(background, r.c.requestID(p.Request), p.Time)
}

// sourceGone ends a change that finds its inode gone from the old name, or already under the new one. It reports a
// conflict unless that was our own doing. byNames is as for answer.result.
func (r *replay) sourceGone(p *pending, byNames error) error {
	switch err := r.earlier(p).result(syscall.ENOENT, byNames); {
	case p.Kind != unsentRename && r.failed[p.GFID] != nil: // it may never have been created, which has been reported
	case err == syscall.ENOENT:
		r.superseded(p)
	case err == ErrOutcomeUnknown:
		r.c.log.Error(unknownOutcome+"; the next fsync of the directory fails", "path", r.path(p))
		r.reportSkipped(p)
	default:
		return err
	}
	return nil
}
