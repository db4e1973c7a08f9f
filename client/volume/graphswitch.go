package volume

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// graphSwitch is the translator above the graph: it replaces the graph while files are
// open, when the volume's definition or options changed.
//
// New fops go to the newest graph. Open files move there at once, or at their next fop if that comes first: they
// are opened by their GFID, with the flags that they had, and take the locks of programs along (locks.go). An unlinked
// file whose bricks have left the volume, or no longer form a quorum, stays on its old graph until it is closed.
// Directories move even while programs list them (opendir.go). A graph is closed when nothing uses it any more;
// new bricks wait for that before they join.
//
// A graph ends write-back before it is replaced. Bricks cannot recall a file whose creation is still buffered, so the
// new graph would conclude that it had been deleted.
//
// Intercepts: everything.
type graphSwitch struct {
	watchers xlator.Watchers
	cur      atomic.Pointer[instance]
	closing  sync.WaitGroup // graphs being closed
	swapMu   sync.Mutex     // one replacement at a time
	up       atomic.Bool    // what the newest graph told last

	moving  sync.WaitGroup  // of open files to the newest graph
	older   atomic.Int32    // graphs that are still to be emptied so
	ctx     context.Context // of the moving; ends with Close
	stop    context.CancelFunc
	filesMu sync.Mutex                      // taken before openFile.mu
	files   map[fop.GFID]map[*openFile]bool // guarded by filesMu; the open ones
	log     *slog.Logger
	dirs    map[*openDir]bool // guarded by filesMu; the open ones

	saidSharded xlator.Instant // when checkAssembled last logged

	replaced sync.Map // the set of *instance that are no longer the newest, and not yet closed

	held        fop.LockTable             // the locks of programs, by the numbers of open files
	number      atomic.Uint64             // the last open file's
	lockChanges [lockStripes]sync.RWMutex // by GFID: see changing; taken before openFile.mu
}

// lockStripes is how many inodes can change their locks, or move with them, without waiting for each other.
const lockStripes = 64

// instance is one graph.
type instance struct {
	s    *graphSwitch
	top  xlator.Xlator
	refs atomic.Int64 // fops, open files and directories, and 1 for being the newest

	// leave, if it is set, is called before top is closed. It is set only while the graph is the newest.
	leave func(context.Context, xlator.Xlator)

	closed sync.Once
	unused chan struct{} // closed when refs has come to 0
	gone   chan struct{} // closed when top has been closed
}

var _ xlator.Xlator = (*graphSwitch)(nil)

func newGraphSwitch(top xlator.Xlator, log *slog.Logger) *graphSwitch {
	s := &graphSwitch{log: log, files: map[fop.GFID]map[*openFile]bool{}, dirs: map[*openDir]bool{}}
	s.ctx, s.stop = context.WithCancel(context.Background()) // until Close
	s.install(top)
	return s
}

// install makes top the newest graph.
func (s *graphSwitch) install(top xlator.Xlator) {
	s.swapMu.Lock()
	defer s.swapMu.Unlock()
	g := &instance{s: s, top: top, unused: make(chan struct{}), gone: make(chan struct{})}
	g.refs.Store(1)
	if old := s.cur.Load(); old != nil {
		old.endWriteBack()
		s.older.Add(1)
		s.replaced.Store(old, nil)
	}
	old := s.cur.Swap(g)
	top.Watch(func(e xlator.Event) {
		if s.cur.Load() == g && (e.Kind == xlator.ChildUp || e.Kind == xlator.ChildDown) {
			s.up.Store(e.Kind == xlator.ChildUp)
		}
		s.watchers.Tell(e)
	})
	if old != nil {
		old.drop()
		s.moving.Go(func() { s.empty(old) })
	}
}

const (
	// sendPatience is how long a new graph waits for the old one's buffered changes. The old one may lack bricks that
	// only the new one has.
	sendPatience = 10 * time.Second
	// The pause between two tries to empty an old graph doubles from the first to the second.
	shortestPause, longestPause = 10 * time.Millisecond, 30 * time.Second
)

// endWriteBack flushes the graph's buffered changes and stops it from buffering more. Otherwise the next graph would
// not find a file that was just created.
func (g *instance) endWriteBack() {
	ctx, cancel := context.WithTimeout(g.s.ctx, sendPatience)
	defer cancel()
	g.top.Release(ctx, &fop.ReleaseReq{Req: fop.Req{Caller: &reopener}, Delegations: true})
}

// empty moves files until nothing uses an old graph. A file may be busy at the first try, or its bricks offline.
func (s *graphSwitch) empty(old *instance) {
	defer s.older.Add(-1)
	backoff := sleep.Doubling(shortestPause, longestPause)
	for {
		s.moveFiles()
		select {
		case <-time.After(backoff.NextBackOff()):
		case <-old.unused:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// moveFiles moves all open files and directories to the newest graph. Idle ones, too: the old graph is closed
// only when nothing is open on it.
func (s *graphSwitch) moveFiles() {
	s.filesMu.Lock()
	var files []*openFile
	for _, same := range s.files {
		files = slices.AppendSeq(files, maps.Keys(same))
	}
	dirs := slices.Collect(maps.Keys(s.dirs))
	s.filesMu.Unlock()
	for _, f := range files {
		if s.ctx.Err() != nil {
			return
		}
		f.move(s.ctx)
	}
	for _, d := range dirs {
		d.leave()
	}
}

// use returns the newest graph with a reference to it.
func (s *graphSwitch) use() *instance {
	for {
		g := s.cur.Load()
		if n := g.refs.Load(); n > 0 && g.refs.CompareAndSwap(n, n+1) {
			return g
		}
		if s.cur.Load() == g && g.refs.Load() <= 0 {
			g.refs.Add(1)
			return g // closed: its fops fail
		}
	}
}

func (g *instance) drop() {
	if g.refs.Add(-1) == 0 {
		g.closed.Do(func() {
			g.s.closing.Go(func() {
				if g.leave != nil {
					g.leave(g.s.ctx, g.top)
				}
				g.top.Close()
				g.s.replaced.Delete(g)
				close(g.gone)
			})
			close(g.unused)
		})
	}
}

// through performs a fop on the newest graph.
func through[Q, R any](ctx context.Context, s *graphSwitch, f func(xlator.Xlator, context.Context, Q) (R, error),
	q Q) (R, error) {
	g := s.use()
	defer g.drop()
	return f(g.top, ctx, q)
}

// onInode is through for a fop that may come from an open file, such as fstat or ftruncate. If that file had to stay on
// an older graph, the fop goes there.
func onInode[Q, R any](ctx context.Context, s *graphSwitch, gfid fop.GFID,
	do func(xlator.Xlator, context.Context, Q) (R, error), q Q) (R, error) {
	f := s.unmoved(gfid)
	if f == nil {
		return through(ctx, s, do, q)
	}
	p := f.use(ctx)
	defer f.release(p)
	if f.hasToStay() {
		return do(p.g.top, ctx, q)
	}
	r, err := through(ctx, s, do, q)
	if fop.IsGone(err) && p.g != s.cur.Load() {
		return do(p.g.top, ctx, q)
	}
	return r, err
}

// unmoved returns an open file of the inode that is still on an older graph, or nil.
func (s *graphSwitch) unmoved(gfid fop.GFID) *openFile {
	if s.older.Load() == 0 {
		return nil
	}
	s.filesMu.Lock()
	defer s.filesMu.Unlock()
	for f := range s.files[gfid] {
		f.mu.Lock()
		behind := f.at.g != s.cur.Load()
		f.mu.Unlock()
		if behind {
			return f
		}
	}
	return nil
}

func (s *graphSwitch) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := through(ctx, s, xlator.Xlator.Lookup, q)
	if err == nil {
		err = s.checkAssembled(&r.Iatt)
	}
	return r, err
}

func (s *graphSwitch) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return through(ctx, s, xlator.Xlator.Mkdir, q)
}

func (s *graphSwitch) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return through(ctx, s, xlator.Xlator.Mknod, q)
}

func (s *graphSwitch) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return through(ctx, s, xlator.Xlator.Symlink, q)
}

func (s *graphSwitch) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return through(ctx, s, xlator.Xlator.Link, q)
}

func (s *graphSwitch) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return through(ctx, s, xlator.Xlator.Unlink, q)
}

func (s *graphSwitch) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return through(ctx, s, xlator.Xlator.Rmdir, q)
}

func (s *graphSwitch) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return through(ctx, s, xlator.Xlator.Rename, q)
}

func (s *graphSwitch) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return onInode(ctx, s, q.GFID, xlator.Xlator.Stat, q)
}

func (s *graphSwitch) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return onInode(ctx, s, q.GFID, xlator.Xlator.Setattr, q)
}

func (s *graphSwitch) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return onInode(ctx, s, q.GFID, xlator.Xlator.Truncate, q)
}

func (s *graphSwitch) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return through(ctx, s, xlator.Xlator.Readlink, q)
}

func (s *graphSwitch) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	return through(ctx, s, xlator.Xlator.Statfs, q)
}

func (s *graphSwitch) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	return through(ctx, s, xlator.Xlator.Find, q)
}

func (s *graphSwitch) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	return through(ctx, s, xlator.Xlator.Links, q)
}

func (s *graphSwitch) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	return through(ctx, s, xlator.Xlator.Decide, q)
}

func (*graphSwitch) Brick() xlator.Brick { return nil }

func (s *graphSwitch) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return onInode(ctx, s, q.GFID, xlator.Xlator.Getxattr, q)
}

func (s *graphSwitch) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return onInode(ctx, s, q.GFID, xlator.Xlator.Setxattr, q)
}

func (s *graphSwitch) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return onInode(ctx, s, q.GFID, xlator.Xlator.Removexattr, q)
}

func (s *graphSwitch) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return through(ctx, s, xlator.Xlator.Xattrop, q)
}

func (s *graphSwitch) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	return through(ctx, s, xlator.Xlator.Inodelk, q)
}

func (s *graphSwitch) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	return through(ctx, s, xlator.Xlator.Entrylk, q)
}

// Release includes the older graphs in an xlator.SyncFS, because they may still have buffered changes.
func (s *graphSwitch) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	g := s.use()
	defer g.drop()
	if q.SyncsAll() {
		for old := range s.replaced.Range {
			if old.(*instance).flush(ctx, q.Req); ctx.Err() != nil {
				return nil, syscall.EINTR
			}
		}
	}
	return g.top.Release(ctx, q)
}

// flush waits until a replaced graph has sent its buffered changes, or ctx ends. Its bricks may have left the
// volume, so only the newest graph decides whether the sync has succeeded. It learns through afr.Unsynced which
// bricks it needs for that.
func (g *instance) flush(ctx context.Context, q fop.Req) {
	for n := g.refs.Load(); n > 0; n = g.refs.Load() {
		if g.refs.CompareAndSwap(n, n+1) {
			_ = xlator.SyncFS(ctx, g.top, q)
			g.drop()
			return
		}
	}
	select {
	case <-g.gone:
	case <-ctx.Done():
	}
}

func (s *graphSwitch) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	return through(ctx, s, xlator.Xlator.Forget, q)
}

// Disconnect includes the older graphs, on which files may still be open.
func (s *graphSwitch) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	for old := range s.replaced.Range {
		old.(*instance).top.Disconnect(ctx, q)
	}
	return through(ctx, s, xlator.Xlator.Disconnect, q)
}

func (s *graphSwitch) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	g := s.use()
	r, err := g.top.Create(ctx, q)
	if err != nil {
		g.drop()
		return nil, err
	}
	r.File = newOpenFile(ctx, g, r.File, q.GFID, q.Flags)
	return r, nil
}

func (s *graphSwitch) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	g := s.use()
	r, err := g.top.Open(ctx, q)
	if err != nil {
		g.drop()
		return nil, err
	}
	r.File = newOpenFile(ctx, g, r.File, q.GFID, q.Flags)
	return r, nil
}

func (s *graphSwitch) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	g := s.use()
	r, err := g.top.Opendir(ctx, q)
	if err != nil {
		g.drop()
		return nil, err
	}
	r.Dir = newOpenDir(g, r.Dir, q.GFID)
	return r, nil
}

// Watch tells f of the events of all graphs.
func (s *graphSwitch) Watch(f func(xlator.Event)) {
	s.watchers.Add(f)
	if s.up.Load() {
		f(xlator.Event{Kind: xlator.ChildUp})
	}
}

// Close closes the newest graph and waits for those before it.
func (s *graphSwitch) Close() error {
	s.stop()
	s.moving.Wait()
	s.cur.Load().drop()
	s.closing.Wait()
	return nil
}
