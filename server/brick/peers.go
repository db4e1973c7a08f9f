package brick

import (
	"context"
	"net"
	"strings"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
)

// peerOptions say from which bricks this one may fetch relayed writes. When they change, it connects anew.
type peerOptions struct {
	bricks    string // their brick-ids with the numbers of their disks, by commas
	encrypted bool
	level     feature.Level
}

func (b *process) setPeers(opts peerOptions) {
	if opts.bricks == "" || b.cfg.Daemon == "" {
		b.peers.Close()
		return
	}
	var ids []string
	for id := range strings.SplitSeq(opts.bricks, ",") {
		ids = append(ids, withoutDisk(id))
	}
	b.peers.Set(client.PeerConfig{Volume: b.cfg.VolumeID, Bricks: ids, Level: opts.level, Log: b.cfg.Log,
		Dial: client.Proving(b.dialPeer, b.identity.Self, opts.encrypted)})
}

// dialPeer has the daemon connect to the brick with this brick-id, since the sandbox lets a brick connect nowhere
// (confine.go). Landlock can allow connections only by port, so a brick that dialed for itself could reach any machine.
// The daemon looks the brick up each time, so it is found after a replacement or on another port.
func (b *process) dialPeer(ctx context.Context, id, _ string) (net.Conn, error) {
	daemon, err := mgmt.Dial(ctx, b.cfg.Daemon)
	if err != nil {
		return nil, err
	}
	defer daemon.Close()
	return local.Receive(ctx, func(socket string) error {
		return mgmt.ConnectToBrick.Do(ctx, daemon, &mgmt.ConnectReq{From: b.cfg.Path, To: id, Socket: socket})
	})
}
