package volume

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// moverDial is how long a server may take to accept a connection.
	moverDial = 5 * time.Second
	// moverPing is the interval of the pings that keep the connection open during a long copy.
	moverPing = 30 * time.Second
)

// askMover returns the dht.AskMover of a graph. It tries the volfile servers first, and then the bricks' servers.
func (v *Volume) askMover(brickHosts *[]string) dht.AskMover {
	return func(ctx context.Context, r migration.Request) error {
		err := errors.New("the mount has no server to ask")
		q := &mgmt.OutgrownReq{Volume: strings.TrimPrefix(v.cfg.Volume, "/"), GFID: r.GFID.String(), Need: r.Need}
		if !r.Beside.IsZero() {
			q.Beside = r.Beside.String()
		}
		for _, server := range slices.Concat(v.cfg.Servers, *brickHosts) {
			err = v.askMoverOn(ctx, v.address(server), q)
			if _, refused := errors.AsType[*mgmt.Error](err); err == nil || refused || ctx.Err() != nil {
				break
			}
		}
		return err
	}
}

func (v *Volume) askMoverOn(ctx context.Context, addr string, q *mgmt.OutgrownReq) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, moverDial)
	defer cancel()
	c, err := v.dial(soon, host, addr)
	if err != nil {
		return err
	}
	defer c.Close()
	done := make(chan error, 1)
	go func() {
		_, err := mgmt.MoveOutgrown.Call(ctx, c, q)
		done <- err
	}()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(moverPing):
		}
		soon, cancel := context.WithTimeout(ctx, moverPing)
		if _, err := mgmt.NodeInfo.Call(soon, c, nil); err != nil {
			c.Close() // ends the call
		}
		cancel()
	}
}
