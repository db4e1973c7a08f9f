package server_test

import (
	"context"
	"net"
	"syscall"
	"testing"

	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// connectFrom connects from the address 127.0.0.machine.
func connectFrom(t *testing.T, l *link, machine byte) *peer {
	p := connect(t, &link{ln: l.ln, from: &net.TCPAddr{IP: net.IPv4(127, 0, 0, machine)}}, nil)
	p.wait(t, xlator.ChildUp)
	return p
}

func TestHandlesAreLimitedPerMachine(t *testing.T) {
	cfg := server.Config{Memory: server.NewMemory(1 << 20), PerMachine: machines.Limits{Handles: 2}}
	a, b := serve(t, newStub(), cfg), serve(t, newStub(), cfg)
	for i, step := range []struct {
		brick   *link
		machine byte
		want    syscall.Errno
	}{{a, 1, 0}, {b, 1, 0}, {a, 1, syscall.EMFILE}, {a, 2, 0}} {
		p := connectFrom(t, step.brick, step.machine)
		if _, err := p.Open(t.Context(), &fop.OpenReq{Req: root, GFID: fop.RootGFID}); fop.Errno(err) != step.want {
			t.Errorf("open %d: %v, want %v", i, err, step.want)
		}
	}
}

// stalling is a brick whose Mknod lasts until the connection ends, unless it is for the name "quick".
type stalling struct{ *stub }

func (s stalling) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	if q.Name != "quick" {
		s.entered <- "mknod"
		<-ctx.Done()
	}
	return &fop.EntryReply{}, nil
}

// Each request takes 400 KiB. Two fit in the shared half of the memory, and two in the rationed half.
func TestManyConnectionsStallNobody(t *testing.T) {
	top := stalling{newStub()}
	brick := serve(t, top, server.Config{Memory: server.NewMemory(2 << 20)})
	mknod := func(p *peer, name string) error {
		_, err := p.Mknod(t.Context(), &fop.MknodReq{Req: root, Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
			Type: fop.TypeReg, Copy: &fop.Copy{Content: make([]byte, 200<<10)}})
		return err
	}
	for range 8 {
		go mknod(connectFrom(t, brick, 1), "slow")
	}
	for range 3 {
		<-top.entered
	}
	if err := mknod(connectFrom(t, brick, 2), "quick"); err != nil {
		t.Error(err)
	}
}
