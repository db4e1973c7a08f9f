package main

import (
	"cmp"
	"context"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func (c *cli) volumeLog(ctx context.Context, args grammar.Args) error {
	q := &mgmt.RotateReq{Name: args.Get("<VOLNAME>"), Brick: args.Get("<BRICK>")}
	err := mgmt.VolumeLogRotate.Do(ctx, c.conn, q)
	if c.xml && (err == nil || refused(err)) {
		return c.printOpXML("volLogRotate", "log rotate successful", "log rotate unsuccessful", err)
	}
	return c.plainly(nil, "volume log-rotate: success", "volume log-rotate: failed: ", err)
}

func (c *cli) volumeSync(ctx context.Context, args grammar.Args) error {
	q := &mgmt.SyncReq{Host: args.Get("<HOSTNAME>"), Name: cmp.Or(args.Which("all"), args.Get("<VOLNAME>"))}
	if !c.ask("Sync volume may make data inaccessible while the sync is in progress. Do you want to continue?") {
		return errDeclined
	}
	return c.plainly(nil, "volume sync: success", "volume sync: failed: ", mgmt.VolumeSync.Do(ctx, c.conn, q))
}
