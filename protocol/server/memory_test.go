package server_test

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// meter is a brick that notices when calls make it hold more than 1 MiB at once.
type meter struct {
	*stub
	held     atomic.Int64
	exceeded atomic.Bool
}

func (m *meter) hold(bytes int64) {
	if m.held.Add(bytes) > 1<<20 {
		m.exceeded.Store(true)
	}
	time.Sleep(20 * time.Millisecond) // lets calls overlap
	m.held.Add(-bytes)
}

func (m *meter) Lookup(_ context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	m.hold(int64(q.Content))
	return &fop.LookupReply{}, nil
}

func (m *meter) Mknod(_ context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	m.hold(int64(len(q.Copy.Content)))
	return &fop.EntryReply{}, nil
}

func (m *meter) Open(_ context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	m.hold(int64(q.Content))
	return &xlator.OpenReply{File: &meteredFile{stubFile{s: m.stub}, m}}, nil
}

type meteredFile struct {
	stubFile
	meter *meter
}

func (f *meteredFile) Readv(_ context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	f.meter.hold(int64(len(q.Buf)))
	return &fop.ReadvReply{}, nil
}

// Four connections to two bricks of one process each stay within their own limit.
func TestMemoryIsBoundedForProcess(t *testing.T) {
	ctx, cfg := t.Context(), server.Config{Memory: server.NewMemory(1 << 20)}
	var clients []xlator.Xlator
	shared := &meter{stub: newStub()}
	for range 2 {
		brick := serve(t, shared, cfg)
		for range 2 {
			p := connect(t, brick, nil)
			p.wait(t, xlator.ChildUp)
			clients = append(clients, p.Xlator)
		}
	}
	for name, call := range map[string]func(xlator.Xlator) error{
		"reads": func(x xlator.Xlator) error {
			r, err := x.Open(ctx, &fop.OpenReq{Req: root, GFID: fop.RootGFID})
			if err == nil {
				defer r.File.Close()
				_, err = r.File.Readv(ctx, &fop.ReadvReq{Req: root, Buf: make([]byte, 400<<10)})
			}
			return err
		},
		"requests": func(x xlator.Xlator) error {
			_, err := x.Mknod(ctx, &fop.MknodReq{Req: root, Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
				Type: fop.TypeReg, Copy: &fop.Copy{Content: make([]byte, 400<<10)}})
			return err
		},
	} {
		var wg sync.WaitGroup
		for _, x := range slices.Repeat(clients, 2) {
			wg.Go(func() {
				if err := call(x); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		if wg.Wait(); shared.exceeded.Swap(false) {
			t.Errorf("%s exceeded the process's memory limit", name)
		}
	}
}

// generous is a brick whose files have as much content as a lookup asks for.
type generous struct{ *stub }

func (generous) Lookup(_ context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return &fop.LookupReply{Content: make([]byte, q.Content)}, nil
}

func TestGreedyClientIsDisconnected(t *testing.T) {
	brick := serve(t, generous{newStub()}, server.Config{Memory: server.NewMemory(1 << 20)})
	modest := connect(t, brick, nil)
	modest.wait(t, xlator.ChildUp)
	content := &fop.LookupReq{Req: root, GFID: fop.RootGFID, Content: 200 << 10}
	for name, batch := range map[string][]any{
		"replies": slices.Repeat([]any{content}, 8),
		"lists":   {&fop.LookupReq{Req: root, GFID: fop.RootGFID, Want: make([]string, 200_000)}},
	} {
		greedy := connect(t, brick, nil)
		greedy.wait(t, xlator.ChildUp)
		if err := xlator.Batch(t.Context(), greedy.Xlator, batch)[0].Err; !fop.IsDown(err) {
			t.Errorf("%s beyond the limit: %v, want a lost connection", name, err)
		}
		for range 8 { // more than the limit in sum, but one at a time
			if _, err := modest.Lookup(t.Context(), content); err != nil {
				t.Fatalf("after another client's %s: %v", name, err)
			}
		}
	}
}

func TestMemoryIsBounded(t *testing.T) {
	ctx, brick := t.Context(), &meter{stub: newStub()}
	p := connect(t, serve(t, brick, server.Config{MaxBytes: 1 << 20}), nil)
	p.wait(t, xlator.ChildUp)
	everything := &fop.LookupReq{Req: root, GFID: fop.RootGFID, Content: math.MaxUint32}
	read := func(content uint32, size int) error {
		r, err := p.Open(ctx, &fop.OpenReq{Req: root, GFID: fop.RootGFID, Content: content})
		if err != nil {
			return err
		}
		defer r.File.Close()
		_, err = r.File.Readv(ctx, &fop.ReadvReq{Req: root, Buf: make([]byte, size)})
		return err
	}
	for name, call := range map[string]func() error{
		"lookups": func() error { _, err := p.Lookup(ctx, everything); return err },
		"batches": func() error { return xlator.Batch(ctx, p.Xlator, []any{everything, everything})[0].Err },
		"opens":   func() error { return read(math.MaxUint32, 1) },
		"reads":   func() error { return read(0, 1<<20) },
		"large requests": func() error {
			_, err := p.Mknod(ctx, &fop.MknodReq{Req: root, Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
				Type: fop.TypeReg, Copy: &fop.Copy{Content: make([]byte, 600<<10)}})
			return err
		},
	} {
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				if err := call(); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		if wg.Wait(); brick.exceeded.Swap(false) {
			t.Errorf("%s exceeded the connection's memory limit", name)
		}
	}
}
