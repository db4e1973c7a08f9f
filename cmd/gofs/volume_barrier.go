package main

import (
	"context"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func (c *cli) volumeBarrier(ctx context.Context, args grammar.Args) error {
	q := &mgmt.BarrierReq{Name: args.Get("<VOLNAME>"), Op: args.Get("<enable|disable>")}
	err := mgmt.VolumeBarrier.Do(ctx, c.conn, q)
	return c.plainly(nil, "volume barrier: command successful", "volume barrier: command unsuccessful : ", err)
}
