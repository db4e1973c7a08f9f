package nfs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strconv"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/portmap"
	"github.com/gofs/gofs/xlators/fop"
)

// This file translates version 4 of NLM, the lock protocol (RFC 1813, appendix II, and X/Open XNFS, chapter 10).

const lockProgram, lockVersion = 100021, 4

// The procedures of NLM.
const (
	nlmTest = iota + 1
	nlmLock
	nlmCancel
	nlmUnlock
	nlmGranted

	// Each of those has two more numbers: one for a message, and one for the call that brings its result.
	asMessage, asResult = 5, 10

	nlmShare, nlmUnshare, nlmUnmonitoredLock, nlmFreeAll = 20, 21, 22, 23
)

// A lockStatus is an nlm4_stats.
type lockStatus uint32

const (
	granted lockStatus = iota
	denied
	noLocks
	blocked
	tryLater // the grace period, after which a client calls again
	_
	_
	staleHandle
	_
	failed
)

// netLock is nlm4_lock.
type netLock struct {
	Caller         string `xdrmaxsize:"1024"`
	Handle, Owner  []byte `xdrmaxsize:"1024"`
	PID            int32
	Offset, Length uint64 // a length of 0 means all that follows
}

type cookie struct {
	Bytes []byte `xdrmaxsize:"1024"`
}

// A lockCall has the arguments of a TEST, LOCK, CANCEL or UNLOCK.
type lockCall struct {
	request
	procedure uint32
	isMessage bool

	cookie                    cookie
	block, exclusive, reclaim bool
	lock                      netLock
	state                     int32
}

func (q *lockCall) decode() error {
	switch q.procedure {
	case nlmTest:
		return q.Decode(&q.cookie, &q.exclusive, &q.lock)
	case nlmLock:
		return q.Decode(&q.cookie, &q.block, &q.exclusive, &q.lock, &q.reclaim, &q.state)
	case nlmCancel:
		return q.Decode(&q.cookie, &q.block, &q.exclusive, &q.lock)
	}
	return q.Decode(&q.cookie, &q.lock)
}

// lkReq returns the call's lock. Its owner is the same on every server.
func (q *lockCall) lkReq() *fop.LkReq {
	l := &q.lock
	r := &fop.LkReq{Req: asServer(), Cmd: fop.LkSet, Type: fop.LkRead, PID: uint32(l.PID), Reclaim: q.reclaim,
		Owner: fop.LkOwner(hashOf(fmt.Sprintf("%s %q %q %d", q.conn.machine, l.Caller, l.Owner, l.PID))),
		Start: min(l.Offset, math.MaxInt64), End: math.MaxInt64}
	if l.Length != 0 && l.Length <= r.End-r.Start {
		r.End = r.Start + l.Length - 1
	}
	if q.procedure == nlmUnlock {
		r.Type = fop.LkUnlock
	} else if q.exclusive {
		r.Type = fop.LkWrite
	}
	return r
}

// answerLocks answers a call other than NULL. ctx ends with the connection.
func (c *conn) answerLocks(ctx context.Context, call *oncrpc.Call) {
	q := &lockCall{request: request{Call: call, conn: c}, procedure: call.Number}
	switch n := call.Number; {
	case n == nlmUnmonitoredLock: // we could not keep such a lock through a move
		q.procedure = nlmLock
	case n >= nlmTest+asMessage && n <= nlmUnlock+asMessage:
		q.procedure, q.isMessage = n-asMessage, true
	case n > nlmUnlock:
		c.send(c.answerOther(call))
		return
	}
	id := idOf(c.ends, call)
	if q.decode() != nil {
		c.send(call.Garbage())
		return
	}
	// A late duplicate of a LOCK would outlast its UNLOCK.
	reply := c.writes.once(ctx, id, func() (oncrpc.Record, bool) {
		results := []any{q.cookie, q.execute()}
		if q.isMessage {
			_, _ = q.callLockd(q.procedure+asResult, results)
			results = nil
		}
		return call.Reply(results), c.admitted.Load() && c.life.Err() == nil
	})
	if reply != nil && c.life.Err() == nil {
		c.send(reply)
	}
}

// answerOther answers the procedures that are not about a lock.
func (c *conn) answerOther(call *oncrpc.Call) oncrpc.Record {
	var from cookie
	var s lockStatus
	switch call.Number {
	case nlmShare, nlmUnshare: // mounts know nothing of DOS's reservations, and Windows opens no file without one
		if call.Decode(&from) != nil {
			return call.Garbage()
		}
		return call.Reply(from, granted, int32(0))
	case nlmGranted + asResult:
		if call.Decode(&from, &s) != nil {
			return call.Garbage()
		} else if answer, ok := c.offers.LoadAndDelete(string(from.Bytes)); ok {
			answer.(chan lockStatus) <- s
		}
		return call.Reply()
	case nlmFreeAll:
		c.doubt(c.ends.Client)
		return call.Reply()
	}
	return call.NoProcedure()
}

// execute returns the results that follow the cookie. It does not end with the connection, since a lock that it has
// begun to change must be recorded.
func (q *lockCall) execute() any {
	h, err := parseHandle(q.lock.Handle)
	if err != nil {
		return staleHandle
	}
	switch e := (*q.conn.exports.Load())[h.Export]; {
	case h.Format == versionFormat || e != nil && e.SnapshotID != "":
		return granted // nothing can change the file
	case (q.procedure == nlmUnlock || q.reclaim) && q.speaksForMachine(e) && q.conn.isExcluded(e):
		return q.statusOf(q.conn.changeExcluded(fileID{h.Export, h.GFID}, q.lkReq()))
	case !q.conn.admitted.Load():
		return failed
	}
	host, done := q.conn.useHost(q.conn.ends)
	if host == nil {
		return tryLater
	}
	defer done()
	f := host.useFile(fileID{h.Export, h.GFID})
	if f == nil { // after the tenure, no reply is sent
		return noLocks
	}
	defer f.done()
	switch lock := q.lkReq(); {
	case q.procedure == nlmTest:
		return q.test(f, h, lock)
	case q.reclaim:
		return q.statusOf(q.reclaimLock(f, h, lock))
	case q.procedure == nlmCancel:
		return q.cancel(f, lock)
	case q.procedure == nlmUnlock:
		f.supersede(lock)
		return q.statusOf(q.unlock(f, h, lock))
	default:
		f.supersede(lock)
		return q.newLock(f, h, lock)
	}
}

// speaksForMachine reports whether the call's port is good enough for an export, which is nil if it has been withdrawn.
func (q *lockCall) speaksForMachine(e *Export) bool {
	return addrOf(q.conn.nc.RemoteAddr()).Port() < privilegedPorts || e == nil && q.conn.admitted.Load() ||
		e != nil && e.AnyPort
}

func (q *lockCall) statusOf(err error) lockStatus {
	var noStatd errNoStatd
	switch {
	case err == nil:
		return granted
	case errors.As(err, &noStatd):
		q.conn.visit.Log(q.conn.log, slog.LevelWarn, "refused a lock", "reason", noStatd.error)
		return noLocks
	case fop.Errno(err) == syscall.EAGAIN:
		return denied
	case fop.IsGone(err):
		return staleHandle
	case statusOf(err) == errLater:
		return tryLater
	}
	return failed
}

// withPatience is request.within for a call that has no way to be made again. A client gives a lock up if its reclaim
// fails, and an UNLOCK may be the last that we hear of a program.
func (q *lockCall) withPatience(h handle, do func(context.Context) error) error {
	for {
		err := q.within(q.conn.life, h, do)
		if statusOf(err) != errLater || sleep.For(q.conn.life, retryPause) != nil {
			return err
		}
	}
}

// reclaimLock reports success for a lock that is lost. A refusal would reach no program, and Linux would leave that
// lock out of its next reclaims, so that the next tenure could not find that it is lost.
func (q *lockCall) reclaimLock(f *lockedFile, h handle, lock *fop.LkReq) error {
	defer f.host.reclaiming()()
	err := q.withPatience(h, func(ctx context.Context) error {
		unnamed := asServer()
		if err := q.view.AdmitRead(ctx, &unnamed, q.gfid); err != nil {
			return err
		} else if err := f.host.monitor(ctx, q.state, true); err != nil {
			return err
		}
		return f.change(ctx, q.volume, lock)
	})
	if err != nil && statusOf(err) != errLater {
		f.lose(lock, err)
		return nil
	}
	return err
}

// unlock goes to the bricks even if we know of no lock, since they may have kept one from the last tenure.
func (q *lockCall) unlock(f *lockedFile, h handle, lock *fop.LkReq) error {
	err := q.withPatience(h, func(ctx context.Context) error { return f.change(ctx, q.volume, lock) })
	if fop.IsGone(err) { // so is the lock
		return nil
	}
	return err
}

// cancel answers denied only if the owner has the lock. Linux then unlocks it, but FreeBSD takes that for a grant.
func (q *lockCall) cancel(f *lockedFile, lock *fop.LkReq) lockStatus {
	if f.supersede(lock) {
		return granted
	} else if f.changing.lock(q.conn.life) != nil {
		return tryLater
	}
	defer f.changing.unlock()
	next := lock.Start
	for _, r := range f.rangesOf(lock) {
		if r.Start == next && r.Type == lock.Type {
			next = r.End + 1
		}
	}
	if next > lock.End {
		return denied
	}
	return granted
}

// admitLock waits until new locks are possible, and checks that the user may read the file, as Linux's server does.
func (q *lockCall) admitLock(ctx context.Context, h *host) error {
	if err := await(ctx, h.graceOver); err != nil {
		return err
	} else if err := h.awaitRecovery(ctx); err != nil {
		return err
	}
	return q.view.AdmitRead(ctx, &q.header, q.gfid)
}

func (q *lockCall) test(f *lockedFile, h handle, lock *fop.LkReq) any {
	var holder *fop.LkReply
	err := q.within(q.conn.life, h, func(ctx context.Context) (err error) {
		if err = q.admitLock(ctx, f.host); err == nil {
			lock.Req = q.header // the bricks note that a program has found the lock free
			holder, err = f.test(ctx, q.volume, *lock)
		}
		return err
	})
	if err != nil || holder.Type == fop.LkUnlock {
		return q.statusOf(err)
	}
	length := holder.End - holder.Start + 1
	if holder.End >= math.MaxInt64 {
		length = 0
	}
	return []any{denied, holder.Type == fop.LkWrite, holder.PID, cookie{}, holder.Start, length}
}

// newLock answers at once if another owner is in the way. A blocking call then goes on in the background.
func (q *lockCall) newLock(f *lockedFile, h handle, lock *fop.LkReq) lockStatus {
	w := f.enqueue(lock)
	if w == nil {
		return noLocks
	}
	waits := false
	err := q.within(w.ctx, h, func(ctx context.Context) error {
		if err := q.admitLock(ctx, f.host); err != nil {
			return err
		} else if err := f.host.monitor(ctx, q.state, false); err != nil {
			return err
		}
		err := f.take(ctx, q.volume, w)
		waits = q.block && fop.Errno(err) == syscall.EAGAIN
		return err
	})
	if !waits {
		f.dequeue(w)
		return q.statusOf(err)
	}
	q.Call = nil // its memory goes back with the reply
	q.conn.work.Go(func() {
		defer f.dequeue(w)
		f.wait(w, q.volume, q.offer)
	})
	return blocked
}

// callLockd makes a call to the client's lock manager. reached is false if it certainly has not arrived.
func (q *lockCall) callLockd(procedure uint32, args any, results ...any) (reached bool, err error) {
	c := q.conn
	ctx, cancel := context.WithTimeout(c.life, callbackTime)
	defer cancel()
	lockd, err := portmap.Dial(ctx, c.ends.Server, c.ends.Client, c.cfg.MapperPort,
		portmap.Program{Number: lockProgram, Version: lockVersion})
	if err != nil {
		c.log.Warn("cannot reach a client's lockd; open its firewall to the servers", "reason", err)
		return false, err
	}
	defer lockd.Close()
	p := oncrpc.Procedure{Program: lockProgram, Version: lockVersion, Number: procedure}
	if q.isMessage {
		return true, oncrpc.Tell(lockd, p, args)
	}
	return true, oncrpc.Ask(lockd, p, args, results...)
}

// offer tells the client that its blocked lock is granted, and reports whether it may have taken it.
func (q *lockCall) offer() (taken bool) {
	name := strconv.FormatUint(rand.Uint64(), 16) // Linux takes 32 bytes
	args, answer := []any{cookie{[]byte(name)}, q.exclusive, q.lock}, granted
	if !q.isMessage {
		reached, _ := q.callLockd(nlmGranted, args, new(cookie), &answer)
		return reached && answer == granted
	}
	answered := make(chan lockStatus, 1)
	q.conn.offers.Store(name, answered)
	defer q.conn.offers.Delete(name)
	if reached, _ := q.callLockd(nlmGranted+asMessage, args); !reached {
		return false
	}
	select {
	case answer = <-answered:
	case <-time.After(callbackTime):
	}
	return answer == granted
}
