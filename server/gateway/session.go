package gateway

import (
	"context"
	"fmt"
	"hash/maphash"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

// A session is one client's use of a volume, for the life of a connection.
type session struct {
	volume  *volume
	view    *permit.View
	account *machines.Account
	root    fop.GFID     // the mounted directory, which the client knows as fop.RootGFID
	fuse    bool         // the client is a mount, not a program with libgfapi
	seed    maphash.Seed // keeps this client's lock owners apart from those of others
	newGFID func() fop.GFID

	mu      sync.Mutex // guards the fields below
	handles map[int64]*handle
	lastFD  int64
	locking map[fop.GFID]int // how many open handles of a file have been used for locks
	waiting map[*waiter]struct{}
	held    fop.LockTable // by descriptor; it is what account.Locks counts
}

func newSession(ctx context.Context, v *volume, account *machines.Account, rights permit.Rights,
	dir string) (*session, error) {
	s := &session{volume: v, account: account, view: permit.OverGraph(v.graph, rights), root: fop.RootGFID,
		seed: maphash.MakeSeed(), handles: map[int64]*handle{}, locking: map[fop.GFID]int{},
		waiting: map[*waiter]struct{}{}, newGFID: recovery.NewGFIDSource()}
	for name := range strings.FieldsFuncSeq(dir, func(r rune) bool { return r == '/' }) {
		r, err := s.view.Lookup(ctx, &fop.LookupReq{Req: asGateway(), Parent: s.root, Name: name})
		if fop.IsGone(err) || err == nil && !r.Iatt.IsDir() {
			return nil, finalRefusal{fmt.Errorf("there is no directory %s", dir)}
		} else if err != nil {
			return nil, err
		}
		s.root = r.Iatt.GFID
	}
	return s, nil
}

// A request is a file operation in progress. Its handler fills out.
type request struct {
	*session
	*gluster.Fop
	user      *gluster.Credential
	header    fop.Req
	buf       []byte // for the data of a read
	stepAside func() // stops the request from counting against maxRequests
	out       gluster.Result
}

// execute performs the request, and leaves its result in out.
func (q *request) execute(ctx context.Context) syscall.Errno {
	for _, g := range []*fop.GFID{&q.GFID, &q.Dir, &q.NewDir} {
		if *g == fop.RootGFID {
			*g = q.root
		}
	}
	q.mu.Lock()
	if h := q.handles[q.FD]; h != nil && q.GFID.IsZero() { // libgfapi, if two threads have created the file at once
		q.GFID = h.gfid
	}
	q.mu.Unlock()
	// Without a PID, permit would take the request for one in no user's name.
	q.header.Caller = &fop.Caller{UID: q.user.UID, GID: q.user.GID, Groups: q.user.Groups, PID: max(q.user.PID, 1),
		Time: fop.TimeOf(time.Now()), Check: q.volume.graph.Squashes()}
	err := q.handler()(ctx)
	if err != nil {
		q.out = gluster.Result{}
	}
	q.show(&q.out.Pre)
	q.show(&q.out.Attr)
	for i := range q.out.Entries {
		q.show(&q.out.Entries[i].Iatt)
	}
	return fop.ForProgram(err)
}

// show prepares attributes for the client.
func (s *session) show(a *fop.Iatt) {
	if a.GFID == s.root {
		a.GFID = fop.RootGFID
	}
}

func (q *request) handler() func(context.Context) error {
	switch q.Procedure {
	case gluster.Lookup:
		return q.lookup
	case gluster.Create, gluster.Mknod, gluster.Mkdir, gluster.Symlink, gluster.Link, gluster.Unlink, gluster.Rmdir,
		gluster.Rename:
		return q.changeName
	case gluster.Stat, gluster.Fstat:
		return q.stat
	case gluster.Setattr, gluster.Fsetattr:
		return q.setattr
	case gluster.Truncate:
		return q.truncate
	case gluster.Readlink:
		return q.readlink
	case gluster.Statfs:
		return q.statfs
	case gluster.Access:
		return q.access
	case gluster.Getxattr, gluster.Fgetxattr:
		return q.getxattr
	case gluster.Setxattr, gluster.Fsetxattr:
		return q.setxattr
	case gluster.Removexattr, gluster.Fremovexattr:
		return q.removexattr
	case gluster.Open, gluster.Opendir:
		return q.open
	case gluster.Release, gluster.Releasedir:
		return q.release
	case gluster.Read:
		return q.onHandle(reading, q.read)
	case gluster.Seek:
		return q.onHandle(reading|writing, q.seek)
	case gluster.Write:
		return q.onHandle(writing, q.write)
	case gluster.Ftruncate:
		return q.onHandle(writing, q.ftruncate)
	case gluster.Fallocate, gluster.Discard, gluster.Zerofill:
		return q.onHandle(writing, q.fallocate)
	case gluster.Lk:
		return q.onHandle(reading|writing, q.lock)
	case gluster.Fsync, gluster.Fsyncdir:
		return q.onHandle(reading|writing|listing, q.fsync)
	case gluster.Flush:
		return q.onHandle(reading|writing|listing, q.flush)
	case gluster.Readdir, gluster.Readdirp:
		return q.onHandle(listing, q.readdir)
	}
	return func(context.Context) error { return syscall.ENOSYS }
}
