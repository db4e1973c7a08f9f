package main

import (
	"context"
	"slices"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func (c *cli) volumeStatedump(ctx context.Context, args grammar.Args) error {
	q := &mgmt.StatedumpReq{Name: args.Get("<VOLNAME>"), Client: args.Get("client"),
		Daemon: args.Which("nfs", "quotad")}
	q.Parts = slices.DeleteFunc(args.Keywords(), func(k string) bool { return k == q.Daemon || k == "client" })
	r, err := mgmt.VolumeStatedump.Call(ctx, c.conn, q)
	if c.xml && (err == nil || refused(err)) {
		return c.printOpXML("volStatedump", "Volume statedump successful", "Volume statedump unsuccessful", err)
	}
	return c.plainly(r, "volume statedump: success", "volume statedump: failed: ", err)
}
