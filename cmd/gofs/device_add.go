package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func (c *cli) deviceAdd(ctx context.Context, args grammar.Args) error {
	size, err := sizeAfter(args, "size")
	if err != nil {
		return err
	}
	names := args.All("<HOST:/PATH>")
	if len(names) == 0 {
		names, err = c.offerDisks(ctx, args.Has("all"))
	} else {
		err = c.checkDevices(ctx, names, args.Has("wipe"))
	}
	if err != nil {
		return err
	}
	add := func(name string) (*mgmt.Device, error) {
		return mgmt.DeviceAdd.Call(ctx, c.conn, &mgmt.DeviceAddReq{Device: name, Zone: args.Get("zone"),
			Tags: tagChange(args).Set, Size: size, Force: args.Has("force"), Wipe: args.Has("wipe"),
			Thin: args.Has("thin")})
	}
	if len(args.All("<HOST:/PATH>")) == 1 {
		r, err := add(names[0])
		return c.outcome("device add", r, err)
	}
	// One at a time: a disk that two servers see is then recognized on the second, instead of being formatted twice.
	return forEach(c, "device add", names, add)
}

// checkDevices refuses names that cannot be devices, and asks before any is wiped.
func (c *cli) checkDevices(ctx context.Context, names []string, wipe bool) error {
	node, err := mgmt.NodeInfo.Call(ctx, c.conn, nil)
	if err != nil {
		return err
	}
	if err := checkBricks(slices.Clone(names), node.Host); err != nil {
		return err
	}
	if wipe && !c.ask("All data on "+strings.Join(names, ", ")+" will be destroyed. Do you want to continue?") {
		return errDeclined
	}
	return nil
}

// offerDisks shows the empty disks, and returns their names if they are to be added.
func (c *cli) offerDisks(ctx context.Context, all bool) (names []string, _ error) {
	found, err := mgmt.DeviceFind.Call(ctx, c.conn, nil)
	if err != nil {
		return nil, fmt.Errorf("device add: failed: %w", err)
	} else if len(found.Unasked) > 0 {
		return nil, fmt.Errorf("device add: failed: not all servers could look for disks (%s); try again, or name the "+
			"devices", strings.Join(found.Unasked, "; "))
	} else if len(found.Disks) == 0 {
		return nil, errors.New("device add: failed: no server has an empty disk; name the devices as HOST:/PATH")
	}
	printDisks(c.stderr, found.Disks)
	if c.script && !all { // or an empty variable would format all disks
		return nil, errors.New("device add: failed: no device is named; to take all these without a question, say all")
	} else if !c.ask(fmt.Sprintf("Format and add %s?", mgmt.FormatCount(len(found.Disks), "disk", "disks"))) {
		return nil, errDeclined
	}
	for _, d := range found.Disks {
		names = append(names, d.Host+":"+d.Path)
	}
	return names, nil
}

// mentionEmptyDisks points to the next step for a new pool.
func (c *cli) mentionEmptyDisks(ctx context.Context) {
	if found, err := mgmt.DeviceFind.Call(ctx, c.conn, nil); err == nil && len(found.Disks) > 0 {
		fmt.Fprintf(c.stderr, "The servers have %s, which 'gofs device add' offers to use.\n",
			mgmt.FormatCount(len(found.Disks), "empty disk", "empty disks"))
	}
}

func (c *cli) deviceFind(ctx context.Context, _ grammar.Args) error {
	found, err := mgmt.DeviceFind.Call(ctx, c.conn, nil)
	return c.show(found, err, func() error {
		printDisks(c.stdout, found.Disks)
		if len(found.Unasked) > 0 {
			return fmt.Errorf("not all servers could look for disks: %s", strings.Join(found.Unasked, "; "))
		}
		return nil
	})
}

func printDisks(w io.Writer, disks []mgmt.EmptyDisk) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "Empty disk\tSize\tModel")
	for _, d := range disks {
		fmt.Fprintf(table, "%s:%s\t%s\t%s\n", d.Host, d.Path, mgmt.FormatSize(d.Size), cmp.Or(d.Model, "-"))
	}
	table.Flush()
}
