package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/client/keepboth"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
)

// healKeepBoth is volume heal split-brain keep-both.
func (c *cli) healKeepBoth(ctx context.Context, vol, brick, file string) error {
	text, err := c.conn.Volfile(ctx, vol)
	if err != nil {
		return c.healFailed(err)
	}
	g, err := volfile.Parse(text)
	if err != nil {
		return fmt.Errorf("the volfile of %s cannot be read: %w", vol, err)
	}
	source := clientOf(g, brick)
	if source == "" {
		return c.healFailed(&mgmt.Error{Code: mgmt.CodeInternal,
			Message: fmt.Sprintf("%s is not a brick of volume %s", brick, vol)})
	}
	v, err := c.dialVolume(ctx, vol, g)
	if err != nil {
		return fmt.Errorf("cannot connect to the volume to inspect the file: %w", err)
	}
	// The copies are synced already. If this fails, a power failure can at worst bring the split-brain back.
	defer v.Close()
	listed, err := mgmt.VolumeHeal.Call(ctx, c.conn,
		&mgmt.HealReq{Name: vol, What: "info", Info: mgmt.HealInfoAsk{Entries: true, Split: true}})
	if err != nil {
		return c.healFailed(err)
	}
	var split []string
	for _, b := range listed.Bricks {
		for i := 0; b.Connected && i < len(b.Info.Entries); i++ {
			split = append(split, b.Info.Entries[i].Path)
		}
	}
	kept, err := keepboth.Resolve(v, file, source, split)
	if err != nil {
		return c.healFailed(&mgmt.Error{Code: mgmt.CodeInternal, Message: err.Error()})
	}
	if c.json {
		return c.printJSON(map[string]any{"file": file, "source": brick, "kept": kept}, nil)
	}
	fmt.Fprintf(c.stdout, "Healed %s from %s.\n", file, brick)
	for _, k := range kept {
		fmt.Fprintf(c.stdout, "The other version is kept as %s.\n", k)
	}
	return nil
}

// dialVolume connects to the volume whose client graph is g. It asks the command's own daemon first, which knows root.
func (c *cli) dialVolume(ctx context.Context, vol string, g *volfile.Graph) (*gofs.Volume, error) {
	here, err := mgmt.NodeInfo.Call(ctx, c.conn, nil)
	if err != nil {
		return nil, err
	}
	u := gofs.URL{Servers: []string{cmp.Or(here.Host, "localhost")}, Volume: vol}
	for _, n := range g.Nodes {
		if host, ok := n.Get("remote-host"); ok && !slices.Contains(u.Servers, host) {
			u.Servers = append(u.Servers, host)
		}
	}
	v, err := gofs.Dial(ctx, u.String(), nil)
	return v.WithContext(ctx), err
}

// clientOf returns the name of the client translator of a brick, "" if there is none.
func clientOf(g *volfile.Graph, brick string) string {
	for _, n := range g.Nodes {
		host, _ := n.Get("remote-host")
		dir, _ := n.Get("remote-subvolume")
		if n.Type == "protocol/client" && host+":"+dir == brick {
			return n.Name
		}
	}
	return ""
}
