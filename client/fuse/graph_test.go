package fuse

import (
	"context"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// testGraph lies right below a Bridge, and stands in for write-behind and for bricks that fail.
type testGraph struct {
	xlator.Pass
	watchers []func(xlator.Event)
	buffered []func(error) // what fop.Later has returned
	refusal  atomic.Uint32 // the errno for the replay's opens, or 0
}

func (g *testGraph) Watch(f func(xlator.Event)) {
	g.watchers = append(g.watchers, f)
	g.Child.Watch(f)
}

// rollBack reports that the bricks have lost power.
func (g *testGraph) rollBack() {
	for _, f := range g.watchers {
		f(xlator.Event{Kind: xlator.Rollback})
	}
}

type bufferKey struct{}

// buffering returns the context for a namespace operation on an inode that is to be buffered, and left unsent.
func buffering(inode fop.GFID) context.Context {
	return context.WithValue(background, bufferKey{}, inode)
}

func (g *testGraph) buffers(ctx context.Context, q *fop.Req) bool {
	inode, ok := ctx.Value(bufferKey{}).(fop.GFID)
	if ok {
		g.buffered = append(g.buffered, q.Later(inode))
	}
	return ok
}

func (g *testGraph) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if g.buffers(ctx, &q.Req) {
		return &xlator.CreateReply{}, nil
	}
	return g.Child.Create(ctx, q)
}

func (g *testGraph) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if g.buffers(ctx, &q.Req) {
		return &fop.RemoveReply{}, nil
	}
	return g.Child.Unlink(ctx, q)
}

func (g *testGraph) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if g.buffers(ctx, &q.Req) {
		return &fop.RenameReply{}, nil
	}
	return g.Child.Rename(ctx, q)
}

func (g *testGraph) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if errno := g.refusal.Load(); errno != 0 && q.Acknowledged {
		return nil, syscall.Errno(errno)
	}
	return g.Child.Open(ctx, q)
}

// neverSends buffers writes, and leaves them unsent.
type neverSends struct {
	xlator.File
	n     *node
	graph *testGraph
}

func (f neverSends) Writev(_ context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	f.graph.buffers(buffering(f.n.gfid), &q.Req)
	r := &fop.WritevReply{N: len(q.Data)}
	r.Pre, r.Post = f.n.Newest(), f.n.Newest()
	r.Post.Size += uint64(r.N)
	return r, nil
}

// failBuffered has write-behind fail to send everything that it has buffered.
func (g *testGraph) failBuffered() {
	for _, done := range g.buffered {
		done(syscall.ENOTCONN)
	}
	g.buffered = nil
}

func (b *Bridge) graph() *testGraph { return b.top.(*testGraph) }

// awaitPass returns when the replay has tried each retained change, which releases all other inodes.
func (b *Bridge) awaitPass() {
	for b.client.Admit(0) != nil {
		time.Sleep(time.Millisecond)
	}
}

// sendUnsent replays what is buffered.
func (b *Bridge) sendUnsent() {
	b.graph().failBuffered()
	b.awaitPass()
}

// leaveWrite buffers a write. With O_DSYNC, it is left to the replay to list the file as unsynced.
func (b *Bridge) leaveWrite(n *node, off int64, data string) {
	h := newHandle(n, neverSends{nil, n, b.graph()}, syscall.O_WRONLY)
	b.client.Write(background, recovery.Attempt{}, &h.Handle,
		&fop.WritevReq{Req: anyone(), Off: off, Data: []byte(data), Flags: syscall.O_DSYNC}, recovery.WriteMode{})
}

// leaveCreate buffers the creation of a file.
func (s *site) leaveCreate(dir fop.GFID, name string) fop.GFID {
	q := &fop.CreateReq{Req: anyone(), Parent: dir, Name: name, GFID: fop.NewGFID(), Mode: 0o644}
	s.b.client.Create(buffering(q.GFID), recovery.Attempt{}, q)
	return q.GFID
}

// leaveFile buffers a new file that contains "ours", and that the kernel has forgotten.
func (s *site) leaveFile(dir fop.GFID, name string) {
	n := &node{gfid: s.leaveCreate(dir, name)}
	n.Init(n.gfid, n)
	s.b.leaveWrite(n, 0, "ou")
	s.b.leaveWrite(n, 2, "rs")
}

// lose has the bricks refuse a buffered write.
func (b *Bridge) lose(n *node, errno syscall.Errno) {
	b.graph().refusal.Store(uint32(errno))
	defer b.graph().refusal.Store(0)
	b.leaveWrite(n, 0, "lost")
	b.sendUnsent()
}

// isUntold reports whether n has a loss of which no program has heard.
func (b *Bridge) isUntold(n *node) bool {
	h := &newHandle(n, nil, syscall.O_WRONLY).Handle
	b.client.Opened(h)
	return b.client.PeekLoss(h) != nil
}
