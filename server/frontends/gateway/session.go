package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

const (
	// outageTimeout is how long a request waits for a quorum.
	outageTimeout = 30 * time.Second
	// stragglerTime is how long a session waits for the bricks beyond a quorum, which would miss its locks and changes.
	stragglerTime = 500 * time.Millisecond
	// tidyPause is the time between calls of tidy.
	tidyPause = 5 * time.Second
)

// A session is one client's use of a volume through one connection.
//
//	beginning → serving → retired, when a later session takes over
//	    │          └────→ ended, with its connection
//	    └───────────────→ retired or ended, if the client has a later session or the volume cannot be used
type session struct {
	client    gluster.Client
	server    string // the name or address by which the client has connected
	volume    string
	log       *slog.Logger
	account   *machines.Account
	fuse      bool // the client is a mount, not a program with libgfapi
	pool      Pool // nil if no other session can take the locks over
	id        mgmt.SessionID
	needsList bool // the client relies on list
	newcomer  bool // see isNewcomer
	planned   bool // see plannedMove
	list      lockList

	begun   chan struct{} // is closed once the fields below are set, or never will be
	graph   Graph
	view    *permit.View
	root    fop.GFID // the mounted directory, which the client knows as fop.RootGFID
	newGFID func() fop.GFID

	ending    sync.Mutex      // held while the session is retired or ended
	serving   context.Context // ends when that begins, and with it all waits for locks
	cancel    func()
	working   sync.WaitGroup // what uses the graph; is added to under mu, while serving lasts
	successor atomic.Uint64  // the incarnation to which it has yielded, or 0
	busy      atomic.Int64   // requests in progress
	traffic   atomic.Int64   // rises when a request begins or ends
	flags     sync.Map       // the xlator.File of each flagLoss, by GFID
	indexes   sync.Map       // the *sync.Mutex of each lockWALByte, by GFID

	mu      sync.Mutex // guards the fields below
	handles map[int64]*handle
	lastFD  int64
	locking map[fop.GFID]int // how many open handles of a file have been used for locks
	waiting map[*waiter]struct{}
	held    fop.LockTable // by descriptor; it is what account.Locks counts
	inheritance
	retiree *retiree // is set once the session is retired
}

// newSession returns the session that a handshake asks for. It has to be begun, and ended.
func (c *conn) newSession(asked gluster.Settings) *session {
	s := &session{volume: asked["remote-subvolume"], log: c.log, account: c.account, begun: make(chan struct{}),
		fuse: strings.HasPrefix(asked["process-name"], "fuse"), needsList: asked["strict-locks"] == "off",
		root: fop.RootGFID, newGFID: recovery.NewGFIDSource(), handles: map[int64]*handle{},
		locking: map[fop.GFID]int{}, waiting: map[*waiter]struct{}{}, inheritance: inheritance{
			inherited: map[fop.GFID]*inheritedFile{}, lost: map[fop.GFID]struct{}{}, unopened: map[fop.GFID]bool{},
			retries: map[fop.GFID]int{}}}
	s.serving, s.cancel = context.WithCancel(context.Background())
	client := gluster.ParseClient(asked["process-uuid"])
	s.client, s.server, s.newcomer = client, asked["remote-host"], c.isNewcomer(asked)
	s.planned = asked[plannedMove] != "" && client.Reconnects == 0
	if client.Graph == 0 && client.Reconnects == 0 {
		s.phase = settled
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if client.Host == "" { // it has no ID by which its next session could find this one
		return s
	}
	s.pool, s.id = c.pool, sessionID(s.volume, client)
	s.list = lockList{pool: s.pool, locked: s.lockedFiles, writing: semaphore.NewWeighted(1),
		asking: map[fop.GFID]int{}, recent: map[fop.GFID]bool{}, last: mgmt.LockList{Client: s.id.Client,
			Incarnation: s.id.Incarnation, Machine: machines.Name("", c.nc.RemoteAddr())}}
	c.sessions[s.id.Client] = append(c.sessions[s.id.Client], s) // even without a pool, since the level may rise
	return s
}

// begin takes over from the client's earlier sessions, and connects to the volume. inHandover says that it may come
// from GlusterFS's bricks instead.
func (s *session) begin(ctx context.Context, connect Connect, asked gluster.Settings, rights permit.Rights,
	inHandover bool) (err error) {
	defer close(s.begun)
	defer func() {
		if err != nil {
			s.stopServing()
		}
	}()
	before := &mgmt.Predecessor{}
	if s.pool != nil && s.phase != settled {
		if before, err = s.findPredecessor(ctx); err != nil {
			return err
		}
		s.list.inDoubt = !before.Confirmed || !before.List.IsEmpty()
	}
	if before.Superseded {
		s.stopServing()
		s.retire(!before.List.IsEmpty())
		return nil
	}
	if s.graph, err = s.connect(ctx, connect, before.Yielded != nil); err != nil {
		return err
	}
	s.view = permit.OverGraph(s.graph, rights)
	if known := asked["volume-id"]; known != "" && known != contentsID(s.graph) {
		err = errors.New("it was restored to a snapshot or created anew since this client mounted it; stop the " +
			"client's programs, and mount it again")
	} else if known == "" && !s.newcomer && s.graph.Timeline() > 0 {
		err = errors.New("it has been restored to a snapshot, and this client does not say whether it has mounted " +
			"it since; stop the client's programs, and mount it again with GlusterFS 8 or later")
	} else {
		err = s.findRoot(ctx, path.Join("/", asked["subdir-mount"]))
	}
	if err != nil {
		s.graph.Close()
	} else if s.phase != settled {
		s.inherit(ctx, before)
		s.unsynced = s.unsynced && !inHandover && !s.planned // the client syncs at the old gateway
		s.unyielded = !s.yielded && !inHandover && s.client.Reconnects == 0
	}
	return err
}

// connect returns a graph for the session. It is patient if the client has something to lose.
func (s *session) connect(ctx context.Context, connect Connect, patient bool) (graph Graph, err error) {
	var tenure mgmt.SessionID
	if s.pool != nil {
		tenure = s.id
	}
	attempt := func() (err error) {
		graph, err = connect(ctx, s.volume, tenure, recovery.Options{WriteThrough: true, OutageTimeout: outageTimeout,
			Lineage: recovery.OneProgram})
		return err
	}
	if patient {
		err = keepTrying(ctx, attempt)
	} else {
		err = attempt()
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, stragglerTime)
	defer cancel()
	graph.AwaitBricks(ctx)
	return graph, nil
}

// contentsID returns the volume-id of the handshake. A client remembers the first one that it hears, names it whenever
// it reconnects, and accepts no other. It is the volume's UUID, which adopted clients know, until a snapshot is
// restored. Otherwise their programs would write into the restored files as if nothing had happened.
func contentsID(g Graph) string {
	if g.Timeline() == 0 {
		return g.VolumeID()
	}
	sum := sha256.Sum256(fmt.Append(nil, g.VolumeID(), g.Timeline()))
	return fop.GFID(sum[:16]).String()
}

// findRoot sets root to the directory with that path.
func (s *session) findRoot(ctx context.Context, dir string) error {
	for name := range strings.FieldsFuncSeq(dir, func(r rune) bool { return r == '/' }) {
		r, err := s.view.Lookup(ctx, &fop.LookupReq{Req: asGateway(), Parent: s.root, Name: name})
		if fop.IsGone(err) || err == nil && !r.Iatt.IsDir() {
			return finalRefusal{fmt.Errorf("there is no directory %s", dir)}
		} else if err != nil {
			return err
		}
		s.root = r.Iatt.GFID
	}
	return nil
}

// asGateway is the header of a request that is in no user's name.
func asGateway() fop.Req { return fop.Req{Caller: &fop.Caller{}} }

// enter reports whether the session is serving, in which case working.Done must follow.
func (s *session) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving.Err() != nil {
		return false
	}
	s.working.Add(1)
	return true
}

// stopServing lets no more requests enter, and ends their waits for locks.
func (s *session) stopServing() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel()
}

// whileServing returns a context that also ends when the session stops serving.
func (s *session) whileServing(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.serving, cancel)
	return ctx, func() { stop(); cancel() }
}

// retired waits for a session that has stopped serving to retire. It returns nil if it has ended instead.
func (s *session) retired() *retiree {
	s.ending.Lock()
	defer s.ending.Unlock()
	return s.retiree
}

// tidy lets go of what the client no longer needs, until ctx ends or the session stops serving.
func (s *session) tidy(ctx context.Context) {
	ctx, cancel := s.whileServing(ctx)
	defer cancel()
	for s.enter() {
		s.settle()
		if s.pool != nil {
			if err := s.list.trim(ctx); err != nil {
				s.log.Debug("cannot update a client's list of locked files", "reason", err)
			}
		}
		s.working.Done()
		if sleep.For(ctx, tidyPause) != nil {
			return
		}
	}
}

// status reports whether the client may have locks that depend on this session, and whether it has moved on.
func (s *session) status() (locks, moved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.retiree != nil {
		return s.retiree.isNeeded(), true
	}
	return len(s.locking) > 0 || len(s.held.Inodes()) > 0, false
}

// endSession ends a session whose connection has ended, unless the client returns for its locks. ctx is the gateway's.
func (g *Gateway) endSession(ctx context.Context, s *session) {
	if s.pool != nil && len(s.held.Inodes()) > 0 {
		select {
		case <-ctx.Done():
		case <-s.serving.Done():
		case <-time.After(lingerTime):
		}
	}
	s.ending.Lock()
	wasServing := s.serving.Err() == nil
	s.stopServing()
	s.ending.Unlock()
	if wasServing {
		files, anyFile := s.lockedFiles()
		s.closeAll() // first, since nobody should wait for its locks while the pool has no majority
		if s.pool != nil {
			_ = s.list.close(ctx, files, anyFile) // if that fails, the pool keeps a longer list
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	left := slices.DeleteFunc(g.sessions[s.id.Client], func(o *session) bool { return o == s })
	g.sessions[s.id.Client] = left
	if len(left) == 0 {
		delete(g.sessions, s.id.Client)
	}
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
	// answered is nil unless other replies wait for this one. after has theirs for which this one waits; see interrupt.
	answered chan struct{}
	after    []chan struct{}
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
	q.noteUse()
	q.mu.Unlock()
	// Without a PID, permit would take the request for one in no user's name.
	q.header.Caller = &fop.Caller{UID: q.user.UID, GID: q.user.GID, Groups: q.user.Groups,
		PID: max(q.user.PID, fop.AnyProcess), Time: fop.TimeOf(time.Now()), Check: q.graph.Squashes(),
		Host: cmp.Or(q.client.Host, "unknown")}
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
