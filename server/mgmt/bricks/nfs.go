package bricks

import (
	"context"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// nfsServer runs on every node while some volume has nfs.disable off.
var nfsServer = brickproc.Spec{Role: child.NFS, Path: child.NFSPath}

// NFSIsDown reports whether this node should have an NFS server, and has none that serves.
func (b *Bricks) NFSIsDown(ctx context.Context) bool {
	p := b.NFS(ctx)
	return p != nil && !p.Online
}

func (b *Bricks) wantsNFS() bool { return len(volfiles.ServedByNFS(b.pool.State())) > 0 }

// TellNFS is mgmt.AskServe. Both results are nil if this node should have no NFS server.
func (b *Bricks) TellNFS(ctx context.Context, q *mgmt.ServeAsk) (*mgmt.ServeReply, error) {
	return askNFS(ctx, b, mgmt.AskServe, q)
}

// NFS describes this node's NFS server, with its status if it answers. It returns nil if there should be none.
func (b *Bricks) NFS(ctx context.Context) *mgmt.ProcessState {
	if !b.wantsNFS() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerTime)
	defer cancel()
	st := b.procs.State(ctx, nfsServer.Path)
	status, _ := askNFS(ctx, b, mgmt.AskNFSStatus, &mgmt.None{})
	return &mgmt.ProcessState{Name: "NFS Server", Online: st.Online && status != nil, PID: st.PID, Port: mgmt.NFSPort,
		NFS: status}
}

func askNFS[Q, R any](ctx context.Context, b *Bricks, m mgmt.Method[Q, *R], q *Q) (*R, error) {
	if !b.wantsNFS() {
		return nil, nil
	}
	return askProcess(ctx, b, nfsServer.Path, m, q)
}
