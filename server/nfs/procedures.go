package nfs

import (
	"context"
	"log/slog"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
)

// A procedure of NFS. The first argument of each is a handle, and the first result a status.
type procedure struct {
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
	{(*request).getattr, reads, 0},
	{(*request).setattr, changes, 2},
	{(*request).lookup, reads, 1},
	{(*request).access, reads, 1},
	{(*request).readlink, reads, 1},
	{(*request).read, reads, 1},
	{(*request).write, writes, 2},
	{(*request).create, changes, 2},
	{(*request).mkdir, changes, 2},
	{(*request).symlink, changes, 2},
	{(*request).mknod, changes, 2},
	{(*request).remove, changes, 2},
	{(*request).rmdir, changes, 2},
	{(*request).rename, changes, 4},
	{(*request).link, changes, 3},
	{(*request).readdir, reads, 1},
	{(*request).readdirplus, reads, 1},
	{(*request).fsstat, reads, 1},
	{(*request).fsinfo, reads, 1},
	{(*request).pathconf, reads, 1},
	{(*request).commit, reads, 2},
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
}

// userOf returns the user of a call, who is nobody if it names none.
func userOf(c *oncrpc.Call) *oncrpc.User {
	if c.User == nil {
		return &oncrpc.User{UID: 65534, GID: 65534}
	}
	return c.User
}

// answerNFS answers a call other than NULL. ctx ends with the connection.
func (c *conn) answerNFS(ctx context.Context, call *oncrpc.Call) {
	if call.Number > uint32(len(procedures)) {
		c.send(call.NoProcedure())
		return
	}
	p, q := &procedures[call.Number-1], &request{Call: call, conn: c, free: func() {}}
	var reply oncrpc.Record
	switch p.effect {
	case reads:
		reply, _ = q.execute(ctx, p)
	case writes:
		reply = c.writes.once(ctx, idOf(c.machine, call), func() (oncrpc.Record, bool) { return q.execute(ctx, p) })
	case changes: // it outlasts its connection, or a retransmission could not be told whether it has taken effect
		reply = c.changes.once(ctx, idOf(c.machine, call), func() (oncrpc.Record, bool) {
			return q.execute(c.serving, p)
		})
	}
	if reply != nil && ctx.Err() == nil { // an interrupted call has to be retransmitted, and not made anew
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
		q.conn.visit.Log(q.conn.log, slog.LevelWarn, "a call has failed with EIO", "procedure", q.Number,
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

// run finds the export and the inode of the call, and runs its procedure.
func (q *request) run(ctx context.Context, p *procedure) ([]any, error) {
	h, err := q.nextHandle()
	if err != nil {
		return nil, err
	}
	e := (*q.conn.exports.Load())[h.Export]
	if e == nil {
		return nil, syscall.ESTALE
	}
	if q.session, err = q.conn.attach(ctx, h.Export, e); err != nil {
		return nil, err
	}
	defer q.conn.release(q.volume)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(q.volume.life, cancel)()
	// Without a PID, permit would take the request for one in no user's name.
	user := userOf(q.Call)
	q.gfid, q.header.Caller = h.GFID, &fop.Caller{UID: user.UID, GID: user.GID, Groups: user.Groups, PID: 1,
		Time: fop.TimeOf(time.Now()), Check: q.volume.graph.Squashes()}
	return p.run(q, ctx)
}

func (q *request) nextHandle() (handle, error) {
	var b []byte
	if err := q.Decode(&b); err != nil {
		return handle{}, err
	}
	return parseHandle(b)
}

// secondInode decodes the other handle of a RENAME or LINK.
func (q *request) secondInode() (fop.GFID, error) {
	h, err := q.nextHandle()
	if err == nil && h.Export != q.volume.id {
		err = syscall.EXDEV
	}
	return h.GFID, err
}
