package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func deviceCommands() []command {
	return []command{
		{pattern: "device add <HOST:/PATH>... [zone <ZONE>] [tag <TAG>]... [size <SIZE>] [thin] [wipe] [force]",
			help:  "add directories or raw disks for the pool to create bricks on",
			more:  []form{{"device add [all] [tag <TAG>]... [thin]", "offer to add the servers' empty disks"}},
			group: groupDevices, long: true, moreInUsage: true, run: (*cli).deviceAdd,
			examples: []string{"device add", "device add s1:/srv/disk1 s2:/srv/disk1",
				"device add s2:/dev/sdb zone rack2 tag media=ssd"}},
		{pattern: "device disable <DEVICE>",
			help:  "stop creating bricks on a device",
			group: groupDevices, run: deviceState("disable", mgmt.Disabled),
			examples: []string{"device disable s1:/srv/disk1"}},
		{pattern: "device drain <DEVICE>",
			help:  "disable a device and move its bricks to other devices",
			group: groupDevices, long: true, run: (*cli).deviceDrain,
			examples: []string{"device drain s1:/srv/disk1"}},
		{pattern: "device enable <DEVICE>",
			help:  "allow new bricks on a device again",
			group: groupDevices, run: deviceState("enable", mgmt.Enabled),
			examples: []string{"device enable s1:/srv/disk1"}},
		{pattern: "device find",
			help:  "list the servers' empty disks",
			group: groupDevices, noXML: true, run: (*cli).deviceFind,
			examples: []string{"device find"}},
		{pattern: "device list",
			help:  "list the devices and their free space",
			group: groupDevices, run: (*cli).deviceList,
			examples: []string{"device list"}},
		{pattern: "device remove <DEVICE> [force]",
			help:  "remove a device that holds no bricks from the pool",
			group: groupDevices, run: (*cli).deviceRemove,
			examples: []string{"device remove s1:/srv/disk1"}},
		{pattern: "device set <DEVICE> {tag <TAG> | untag <TAG>}...",
			help:  "add tags (KEY=VALUE) to a device, or remove them",
			group: groupDevices, run: (*cli).deviceSet,
			examples: []string{"device set s1:/srv/disk1 tag media=ssd"}},
	}
}

func tagChange(args grammar.Args) mgmt.TagChange {
	change := mgmt.TagChange{Delete: args.All("untag"), Set: map[string]string{}}
	for _, tag := range args.All("tag") {
		key, value, _ := strings.Cut(tag, "=")
		change.Set[key] = value
	}
	return change
}

// outcome prints how a command without a result ended.
func (c *cli) outcome(command string, result any, err error) error {
	return c.plainly(result, command+": success", command+": failed: ", err)
}

// deviceState makes the command that gives a device a state.
func deviceState(verb, state string) handler {
	return func(c *cli, ctx context.Context, args grammar.Args) error {
		q := &mgmt.DeviceSetReq{Device: args.Get("<DEVICE>"), State: state}
		return c.outcome("device "+verb, nil, mgmt.DeviceSet.Do(ctx, c.conn, q))
	}
}

func (c *cli) deviceSet(ctx context.Context, args grammar.Args) error {
	q := &mgmt.DeviceSetReq{Device: args.Get("<DEVICE>"), Tags: tagChange(args)}
	return c.outcome("device set", nil, mgmt.DeviceSet.Do(ctx, c.conn, q))
}

func (c *cli) peerSet(ctx context.Context, args grammar.Args) error {
	if args.Verb() == "" {
		return errors.New("peer label: nothing to change; add zone, tag, untag, enabled or disabled")
	}
	q := &mgmt.PeerSetReq{Host: args.Get("<HOSTNAME>"), Zone: args.Get("zone"), Tags: tagChange(args),
		State: args.Which(mgmt.Disabled, mgmt.Enabled)}
	return c.outcome("peer label", nil, mgmt.PeerSet.Do(ctx, c.conn, q))
}

func (c *cli) deviceDrain(ctx context.Context, args grammar.Args) error {
	fmt.Fprintln(c.stderr, "This command returns when the device is empty. If you interrupt it, the pool goes on; see "+
		"'gofs pool plan'.")
	stop := c.watchCopying(ctx, "", (*mgmt.Job).MovesBrick)
	err := mgmt.DeviceDrain.Do(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<DEVICE>")})
	if stop(); err != nil && ctx.Err() != nil {
		err = mgmt.Errorf("it was interrupted, but the pool goes on draining; see 'gofs pool plan'")
	}
	return c.outcome("device drain", nil, err)
}

func (c *cli) deviceRemove(ctx context.Context, args grammar.Args) error {
	q := &mgmt.DeviceRemoveReq{Device: args.Get("<DEVICE>"), Force: args.Has("force")}
	return c.outcome("device remove", nil, mgmt.DeviceRemove.Do(ctx, c.conn, q))
}

func (c *cli) deviceList(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.DeviceList.Call(mgmt.InAHurry(ctx), c.conn, nil)
	if done, ended := c.report(list, err, func() error { return devicesXML(list).print(c.stdout) }); done {
		return ended
	} else if err != nil {
		return err
	}
	table, notes := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0), ""
	fmt.Fprintln(table, "Device\tZone\tState\tSize\tAllocated\tFree\tBricks\tTags")
	for _, d := range list {
		name := d.Host + ":" + d.Path
		if d.Problem != "" {
			d.State, notes = "offline", notes+name+": "+d.Problem+"\n"
		}
		for _, stray := range d.Strays {
			notes += d.Host + ":" + stray + " does not belong to any volume; remove it if its files are not needed\n"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\n", name, cmp.Or(d.Zone, "-"), d.State,
			mgmt.FormatSize(d.Size), mgmt.FormatSize(d.Promised), mgmt.FormatSize(d.Free), d.Bricks,
			cmp.Or(tagText(d.Tags), "-"))
	}
	err = table.Flush()
	fmt.Fprint(c.stderr, notes)
	return err
}

func tagText(tags map[string]string) string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		out = append(out, strings.TrimSuffix(key+"="+tags[key], "="))
	}
	return strings.Join(out, ",")
}

func devicesXML(list []mgmt.Device) *xmlText {
	x := newXML(nil)
	x.open("devices")
	for _, d := range list {
		x.open("device")
		for _, l := range []struct {
			name  string
			value any
		}{{"id", d.ID}, {"hostname", d.Host}, {"path", d.Path}, {"zone", d.Zone}, {"state", d.State},
			{"problem", d.Problem}, {"size", d.Size}, {"promised", d.Promised}, {"free", d.Free},
			{"brickCount", d.Bricks}, {"tags", tagText(d.Tags)}} {
			x.leaf(l.name, l.value)
		}
		for _, stray := range d.Strays {
			x.leaf("stray", stray)
		}
		x.close("device")
	}
	x.close("devices")
	return x
}
