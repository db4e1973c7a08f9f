package server_test

import (
	"context"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/trail"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// slowSetattr is a brick whose Setattr lasts until done is closed.
type slowSetattr struct {
	*stub
	done chan struct{}
}

func (s slowSetattr) Setattr(context.Context, *fop.SetattrReq) (*fop.InodeReply, error) {
	<-s.done
	return &fop.InodeReply{}, nil
}

// A mount has not paused for a snapshot while acknowledged changes are in its queue for the brick.
func TestPauseWaitsForQueue(t *testing.T) {
	top := slowSetattr{newStub(), make(chan struct{})}
	l := serve(t, top, server.Config{})
	p := connect(t, l, xlator.Options{"mount": "m"})
	session := p.wait(t, xlator.ChildUp).Session
	queue := trail.Over(p.Xlator.(trail.Connection))
	defer queue.Close()
	queue.SetReview(func(_, _ any, err error) error { return err })
	queue.Setattr(t.Context(), &fop.SetattrReq{GFID: fop.RootGFID,
		Req: fop.Req{Caller: root.Caller, Session: session, Trailing: &fop.Trailing{}}})
	briefly, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if unresponsive := l.srv.Pause(briefly); !unresponsive {
		t.Error("the mount has paused with a change in its queue")
	}
	close(top.done)
	if unresponsive := l.srv.Pause(t.Context()); unresponsive {
		t.Error("the mount has not paused")
	}
}
