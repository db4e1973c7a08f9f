package nfs

import (
	"context"
	"math"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ioPatience is how long a READ or WRITE is paused before its client is told to try again later. Those of one offline
// volume would otherwise take all the memory for large records.
const ioPatience = 5 * time.Second

func (q *request) read(ctx context.Context) ([]any, error) {
	ctx, cancel := context.WithTimeout(ctx, ioPatience)
	defer cancel()
	var off uint64
	var count uint32
	if err := q.Decode(&off, &count); err != nil {
		return nil, err
	} else if err := q.view.AdmitRead(ctx, &q.header, q.gfid); err != nil {
		return nil, err
	}
	off = min(off, math.MaxInt64)
	buf, free, err := q.conn.buffer(ctx, q.conn.outgoing, q.conn.account.Replies,
		int(min(uint64(count), maxIO, math.MaxInt64-off)))
	if err != nil {
		return nil, err
	}
	q.free = free
	var r *fop.ReadvReply
	if err := q.withFile(ctx, syscall.O_RDONLY, func(f xlator.File) (err error) {
		r, err = f.Readv(ctx, &fop.ReadvReq{Req: q.header, Off: int64(off), Buf: buf})
		return err
	}); err != nil {
		return nil, err
	} else if isDeleted(&r.Iatt) {
		return nil, syscall.ESTALE
	}
	q.data = buf[:r.N]
	q.traffic.read.Add(uint64(r.N))
	atEnd := r.N < len(buf) || r.Iatt.Known() && off+uint64(r.N) >= r.Iatt.Size
	return []any{q.volume.optionalOf(&r.Iatt), uint32(r.N), atEnd}, nil
}

// withFile calls do with the request's file, open in a mode. That is the one with its machine's locks, if it has any.
func (q *request) withFile(ctx context.Context, mode uint32, do func(xlator.File) error) error {
	return q.underLocks(ctx, q.gfid, func(locked xlator.File, writable bool) error {
		if locked != nil && (writable || mode == syscall.O_RDONLY) {
			return do(locked)
		} else if locked != nil { // the volume was read-only then
			if err := xlator.CheckLocks(ctx, locked); err != nil {
				return err
			}
		}
		return q.volume.files.with(ctx, q.gfid, mode, do)
	})
}

func isDeleted(a *fop.Iatt) bool { return a.Known() && a.Nlink == 0 }

// The values of stable_how.
const (
	unstable = iota
	dataSync
	fileSync
)

func (q *request) write(ctx context.Context) ([]any, error) {
	ctx, cancel := context.WithTimeout(ctx, ioPatience)
	defer cancel()
	var off uint64
	var count, stability uint32
	if err := q.Decode(&off, &count, &stability); err != nil {
		return nil, err
	}
	data, err := q.Data()
	switch {
	case err != nil || stability > fileSync || uint32(len(data)) < count:
		return nil, oncrpc.ErrGarbage
	case off > math.MaxInt64-uint64(count):
		return nil, syscall.EFBIG
	}
	if err := q.view.AdmitWrite(ctx, &q.header, q.gfid); err != nil {
		return nil, err
	}
	w := &fop.WritevReq{Req: q.header, Off: int64(off), Data: data[:min(count, maxIO)],
		Flags: [...]uint32{unstable: 0, dataSync: syscall.O_DSYNC, fileSync: syscall.O_SYNC}[stability]}
	verifier := q.volume.verifier.Load() // before the write, so that no loss of it can precede this value
	var r *fop.WritevReply
	if err := q.withFile(ctx, syscall.O_WRONLY, func(f xlator.File) (err error) {
		r, err = f.Writev(ctx, w)
		return err
	}); err != nil {
		return nil, err
	} else if isDeleted(&r.Post) {
		return nil, syscall.ESTALE
	}
	q.traffic.written.Add(uint64(r.N))
	return []any{afterChange{After: q.volume.optionalOf(&r.Post)}, uint32(r.N), stability, verifier}, nil
}

// commit syncs the whole file, whatever range it is asked for.
func (q *request) commit(ctx context.Context) ([]any, error) {
	if _, err := q.stat(ctx, q.gfid); err != nil {
		return nil, err
	} else if err := q.volume.syncFile(ctx, q.gfid); err != nil {
		return nil, err
	}
	return []any{q.afterChange(ctx, q.gfid), q.volume.verifier.Load()}, nil
}

// syncFile makes a regular file durable. A disk tells only one caller that it has lost writes, which may be those of
// other clients, so a failure changes the verifier.
func (v *volume) syncFile(ctx context.Context, g fop.GFID) error {
	return v.files.with(ctx, g, v.files.modeOf(g), func(f xlator.File) error {
		_, err := f.Fsync(ctx, &fop.FsyncReq{Req: asServer()})
		if fop.Errno(err) == syscall.EIO || fop.IsFull(err) {
			v.noteLoss()
		}
		return err
	})
}

const (
	// fileIdleTime is how long a file stays open after its last use. A deleted one keeps its space until then.
	fileIdleTime = 2 * time.Second
	// keptFiles is how many files of a volume stay open between calls.
	keptFiles = 4096
)

// openFiles keeps files open from one call to the next, since NFS has no open. They are open in no user's name, so
// callers check the rights first. It is safe for concurrent use.
type openFiles struct {
	graph xlator.Xlator
	mu    sync.Mutex
	kept  map[opening]*openFile // guarded by mu
}

type opening struct {
	gfid fop.GFID
	mode uint32 // O_RDONLY or O_WRONLY
}

// An openFile is closed when it is neither kept nor in use. Its other fields are guarded by openFiles.mu.
type openFile struct {
	xlator.File
	users int
	used  time.Time
}

func newOpenFiles(graph xlator.Xlator) *openFiles {
	return &openFiles{graph: graph, kept: map[opening]*openFile{}}
}

// modeOf returns a mode in which a file is probably open, or else O_RDONLY.
func (t *openFiles) modeOf(g fop.GFID) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kept[opening{g, syscall.O_WRONLY}] != nil {
		return syscall.O_WRONLY
	}
	return syscall.O_RDONLY
}

// with calls do with an open file. If that fails, the next call opens the file anew.
func (t *openFiles) with(ctx context.Context, g fop.GFID, mode uint32, do func(xlator.File) error) error {
	key := opening{g, mode}
	f, err := t.acquire(ctx, key)
	if err == nil {
		err = do(f.File)
		t.release(key, f, err == nil)
	}
	if fop.IsGone(err) {
		return syscall.ESTALE
	}
	return err
}

func (t *openFiles) acquire(ctx context.Context, key opening) (*openFile, error) {
	t.mu.Lock()
	f := t.kept[key]
	if f != nil {
		f.users++
	}
	t.mu.Unlock()
	if f != nil {
		return f, nil
	}
	file, err := openRegular(ctx, t.graph, key.gfid, key.mode)
	if err != nil {
		return nil, err
	}
	f = &openFile{File: file, users: 1}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kept[key] == nil && len(t.kept) < keptFiles {
		t.kept[key] = f
	}
	return f, nil
}

func (t *openFiles) release(key opening, f *openFile, keep bool) {
	t.mu.Lock()
	if t.kept[key] == f && !keep {
		delete(t.kept, key)
	}
	f.users, f.used = f.users-1, time.Now()
	last := f.users == 0 && t.kept[key] != f
	t.mu.Unlock()
	if last {
		f.Close()
	}
}

// closeIdle closes the files that have not been used for that long.
func (t *openFiles) closeIdle(idle time.Duration) {
	var closing []*openFile
	t.mu.Lock()
	for key, f := range t.kept {
		if f.users == 0 && time.Since(f.used) >= idle {
			closing = append(closing, f)
			delete(t.kept, key)
		}
	}
	t.mu.Unlock()
	for _, f := range closing {
		f.Close()
	}
}

// openRegular opens a file in no user's name, unless it is of another type.
func openRegular(ctx context.Context, graph xlator.Xlator, g fop.GFID, mode uint32) (xlator.File, error) {
	stat, err := graph.Stat(ctx, &fop.StatReq{Req: asServer(), GFID: g})
	if err == nil {
		err = needRegular(&stat.Iatt)
	}
	if err != nil {
		return nil, err
	}
	r, err := graph.Open(ctx, &fop.OpenReq{Req: fop.OwnRequest(), GFID: g, Flags: mode})
	if err != nil {
		return nil, err
	}
	return r.File, nil
}
