package nfs

import (
	"context"
	"log/slog"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
)

// A procedure of NFS. The first argument of each is a handle, and the first result a status.
type procedure struct {
	name string
	// run decodes the remaining arguments, and returns the remaining results.
	run    func(*request, context.Context) ([]any, error)
	effect effect
	// absent is how many optional attributes follow the status of a failure. We send none of them.
	absent int
}

// An effect says what a retransmission of a call could do.
type effect int

const (
	reads   effect = iota // nothing
	writes                // undo a later call
	changes               // that, or fail although the original has succeeded
)

// procedures are in the order of their numbers, from 1 on.
var procedures = [...]procedure{
	{"getattr", (*request).getattr, reads, 0},
	{"setattr", (*request).setattr, changes, 2},
	{"lookup", (*request).lookup, reads, 1},
	{"access", (*request).access, reads, 1},
	{"readlink", (*request).readlink, reads, 1},
	{"read", (*request).read, reads, 1},
	{"write", (*request).write, writes, 2},
	{"create", (*request).create, changes, 2},
	{"mkdir", (*request).mkdir, changes, 2},
	{"symlink", (*request).symlink, changes, 2},
	{"mknod", (*request).mknod, changes, 2},
	{"remove", (*request).remove, changes, 2},
	{"rmdir", (*request).rmdir, changes, 2},
	{"rename", (*request).rename, changes, 4},
	{"link", (*request).link, changes, 3},
	{"readdir", (*request).readdir, reads, 1},
	{"readdirplus", (*request).readdirplus, reads, 1},
	{"fsstat", (*request).fsstat, reads, 1},
	{"fsinfo", (*request).fsinfo, reads, 1},
	{"pathconf", (*request).pathconf, reads, 1},
	{"commit", (*request).commit, reads, 2},
}

// A request is a call in progress.
type request struct {
	*oncrpc.Call
	session
	conn   *conn
	gfid   fop.GFID // of the first argument
	header fop.Req
	data   []byte // what a READ returns after its results
	free   func() // gives back the memory of the reply

	id        callID // of a change
	inBacklog bool   // it may be a retransmission of a change that another server has made
}

// userOf returns the user of a call, who is nobody if it names none.
func userOf(c *oncrpc.Call) *oncrpc.User {
	if c.User == nil {
		return &oncrpc.User{UID: 65534, GID: 65534}
	}
	return c.User
}

// answerNFS answers a call of one of some procedures. ctx ends with the connection.
func (c *conn) answerNFS(ctx context.Context, call *oncrpc.Call, procedures []procedure) {
	if call.Number > uint32(len(procedures)) {
		c.send(call.NoProcedure())
		return
	}
	p, q := &procedures[call.Number-1], &request{Call: call, conn: c, free: func() {}}
	c.count(p.name)
	var reply oncrpc.Record
	switch p.effect {
	case reads:
		reply, _ = q.execute(ctx, p)
	case writes:
		reply = c.writes.once(ctx, idOf(c.ends, call), func() (oncrpc.Record, bool) { return q.execute(ctx, p) })
	case changes: // it outlasts its connection, or a retransmission could not be told whether it has taken effect
		q.id, q.inBacklog = idOf(c.ends, call), c.mayBeRetransmitted()
		reply = c.changes.once(ctx, q.id, func() (oncrpc.Record, bool) { return q.execute(c.life, p) })
	}
	// An interrupted call has to be retransmitted, and not made anew.
	if reply != nil && ctx.Err() == nil && c.life.Err() == nil {
		c.send(reply)
	}
	q.free()
}

// execute returns the reply, and whether a retransmission is to get the same one.
func (q *request) execute(ctx context.Context, p *procedure) (reply oncrpc.Record, final bool) {
	results, err := q.run(ctx, p)
	s := statusOf(err)
	switch {
	case err == oncrpc.ErrGarbage:
		return q.Garbage(), false
	case s == status(syscall.EIO):
		q.conn.visit.Log(q.conn.log, slog.LevelWarn, "a call has failed with EIO", "procedure", p.name,
			"gfid", q.gfid, "reason", err)
		fallthrough
	case err != nil:
		// A stranger must not be able to push the replies of others out.
		return q.Reply(s, absent(p.absent)), s != errLater && q.volume != nil
	case q.data != nil:
		return q.ReplyWithData(q.data, s, results), false
	}
	return q.Reply(s, results), true
}

func absent(n int) (list []any) {
	for range n {
		list = append(list, false)
	}
	return list
}

// run decodes the call's handle, and runs its procedure.
func (q *request) run(ctx context.Context, p *procedure) (results []any, err error) {
	h, err := q.nextHandle()
	if err != nil {
		return nil, err
	}
	// A client that is told to try later takes a new XID, by which a change could not be recognized.
	for begun := false; ; {
		err = q.within(ctx, h, func(ctx context.Context) (err error) {
			if p.effect != reads {
				if err := q.admitChange(ctx); err != nil {
					return err
				}
			}
			begun = true
			results, err = p.run(q, ctx)
			return err
		})
		if begun || p.effect != changes || statusOf(err) != errLater || sleep.For(ctx, retryPause) != nil {
			return results, err
		}
	}
}

// retryPause is the time between attempts to reach a volume for a call that has to wait.
const retryPause = 500 * time.Millisecond

// within gives the request the session, the inode and the user for a handle, and calls do.
func (q *request) within(ctx context.Context, h handle, do func(context.Context) error) (err error) {
	e := (*q.conn.exports.Load())[h.Export]
	if e == nil {
		return syscall.ESTALE
	}
	if q.session, err = q.conn.attach(ctx, e); err != nil {
		return err
	}
	defer q.conn.release(q.volume)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(q.volume.life, cancel)()
	if q.header.Caller, err = q.caller(ctx); err != nil {
		return err
	} else if q.gfid, err = q.inodeOf(ctx, h); err != nil {
		return err
	}
	return do(ctx)
}

// caller returns the user of the call. Without a PID, permit would take it for a request in no user's name.
func (q *request) caller(ctx context.Context) (*fop.Caller, error) {
	user := userOf(q.Call)
	c := &fop.Caller{UID: user.UID, GID: user.GID, Groups: user.Groups, PID: fop.AnyProcess,
		Time: fop.TimeOf(time.Now()), Check: q.volume.graph.Squashes(), Machine: machineOf(q.conn.ends.Client),
		Host: q.conn.ends.Client.String()}
	if !q.export.OwnGroups {
		return c, nil
	}
	groups, err := q.conn.groups.of(ctx, c.UID, q.conn.lookingUp)
	if err != nil {
		q.conn.visit.Log(q.conn.log, slog.LevelWarn, "cannot look up a user's groups", "uid", c.UID, "reason", err)
		return nil, errLater
	} else if groups != nil {
		c.Groups = groups
	}
	return c, nil
}

func (q *request) nextHandle() (handle, error) {
	var b []byte
	if err := q.Decode(&b); err != nil {
		return handle{}, err
	}
	return parseHandle(b)
}

// secondInode decodes the other handle of a RENAME or LINK.
func (q *request) secondInode(ctx context.Context) (fop.GFID, error) {
	h, err := q.nextHandle()
	if err != nil {
		return fop.GFID{}, err
	} else if h.Export != q.volume.id {
		return fop.GFID{}, syscall.EXDEV
	}
	return q.inodeOf(ctx, h)
}
