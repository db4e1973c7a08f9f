package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
)

func deviceCommands() []command {
	return []command{
		{pattern: "device add <DEVICE> [zone <ZONE>] [tag <TAG>]... [size <SIZE>] [thin] [wipe] [force]",
			help:  "add a directory or raw disk (HOST:/PATH) for the pool to create bricks on",
			group: groupDevices, run: (*cli).deviceAdd,
			examples: []string{"device add s1:/srv/disk1", "device add s2:/dev/sdb zone rack2 tag media=ssd"}},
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
		{pattern: "device list",
			help:  "list the devices and their free space",
			group: groupDevices, run: (*cli).deviceList,
			examples: []string{"device list"}},
		{pattern: "device remove <DEVICE> [force]",
			help:  "remove a device that holds no bricks from the pool",
			group: groupDevices, run: (*cli).deviceRemove,
			examples: []string{"device remove s1:/srv/disk1"}},
		{pattern: "device set <DEVICE> [tag <TAG>]... [untag <TAG>]...",
			help:  "add tags (KEY=VALUE) to a device, or remove them",
			group: groupDevices, run: (*cli).deviceSet,
			examples: []string{"device set s1:/srv/disk1 tag media=ssd"}},
	}
}

// clauses are the words behind a command's name, with their values.
type clauses map[string][]string

// parseClauses reads a name, and then words in any order. Each of valued is followed by its value, switches are not.
func parseClauses(args []string, valued, switches string) (name string, _ clauses, _ error) {
	if len(args) == 0 {
		return "", nil, usage{}
	}
	out := clauses{}
	for name, args = args[0], args[1:]; len(args) > 0; args = args[1:] {
		switch word := args[0]; {
		case slices.Contains(strings.Fields(switches), word):
			out[word] = append(out[word], word)
		case !slices.Contains(strings.Fields(valued), word):
			return "", nil, usage{"unrecognized word: " + word}
		case len(args) < 2:
			return "", nil, usage{word + " needs a value"}
		default:
			out[word], args = append(out[word], args[1]), args[1:]
		}
	}
	return name, out, nil
}

func (c clauses) has(word string) bool { return c[word] != nil }

// value is the last value of a word, "" if it has none.
func (c clauses) value(word string) string {
	if !c.has(word) {
		return ""
	}
	return c[word][len(c[word])-1]
}

func (c clauses) tags() mgmt.TagChange {
	change := mgmt.TagChange{Delete: c["untag"], Set: map[string]string{}}
	for _, tag := range c["tag"] {
		key, value, _ := strings.Cut(tag, "=")
		change.Set[key] = value
	}
	return change
}

// size reads a word's value as bytes, 0 if it has none. 10G, 10GB, 10Gi and 10GiB are the same.
func (c clauses) size(word string) (uint64, error) {
	if !c.has(word) {
		return 0, nil
	}
	n, err := parse.Size(c.value(word))
	if err != nil {
		return 0, usage{err.Error()}
	} else if n == 0 {
		return 0, usage{word + " must be at least one byte"}
	}
	return n, nil
}

// outcome prints how a command without a result ended.
func (c *cli) outcome(command string, result any, err error) error {
	return c.plainly(result, command+": success", command+": failed: ", err)
}

func (c *cli) deviceAdd(ctx context.Context, args []string) error {
	name, with, err := parseClauses(args, "zone tag size", "thin wipe force")
	size, bad := with.size("size")
	if err := cmp.Or(err, bad); err != nil {
		return err
	}
	node, err := mgmt.NodeInfo.Call(ctx, c.conn, nil)
	if err != nil {
		return err
	}
	if err := checkBricks([]string{name}, node.Host); err != nil && strings.Contains(name, ":/") {
		return err
	}
	if with.has("wipe") && !c.ask("All data on "+name+" will be destroyed. Do you want to continue?") {
		return errDeclined
	}
	r, err := mgmt.DeviceAdd.Call(ctx, c.conn, &mgmt.DeviceAddReq{Device: name, Zone: with.value("zone"),
		Tags: with.tags().Set, Size: size, Force: with.has("force"), Wipe: with.has("wipe"), Thin: with.has("thin")})
	return c.outcome("device add", r, err)
}

// deviceState makes the command that gives a device a state.
func deviceState(verb, state string) func(*cli, context.Context, []string) error {
	return func(c *cli, ctx context.Context, args []string) error {
		if len(args) != 1 {
			return usage{}
		}
		q := &mgmt.DeviceSetReq{Device: args[0], State: state}
		return c.outcome("device "+verb, nil, mgmt.DeviceSet.Do(ctx, c.conn, q))
	}
}

func (c *cli) deviceSet(ctx context.Context, args []string) error {
	name, with, err := parseClauses(args, "tag untag", "")
	if len(with) == 0 {
		return cmp.Or(err, error(usage{}))
	}
	q := &mgmt.DeviceSetReq{Device: name, Tags: with.tags()}
	return c.outcome("device set", nil, mgmt.DeviceSet.Do(ctx, c.conn, q))
}

func (c *cli) peerSet(ctx context.Context, args []string) error {
	host, with, err := parseClauses(args, "zone tag untag", "enabled disabled")
	if len(with) == 0 {
		return cmp.Or(err, error(usage{}))
	}
	q := &mgmt.PeerSetReq{Host: host, Zone: with.value("zone"), Tags: with.tags(),
		State: cmp.Or(with.value(mgmt.Disabled), with.value(mgmt.Enabled))}
	return c.outcome("peer label", nil, mgmt.PeerSet.Do(ctx, c.conn, q))
}

func (c *cli) deviceDrain(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return usage{}
	}
	fmt.Fprintln(c.stderr, "This command returns when the device is empty. If you interrupt it, the pool goes on; see "+
		"'gofs pool plan'.")
	stop := c.watchCopying(ctx, "", (*mgmt.Job).MovesBrick)
	err := mgmt.DeviceDrain.Do(ctx, c.conn, &mgmt.NameReq{Name: args[0]})
	if stop(); err != nil && ctx.Err() != nil {
		err = mgmt.Errorf("it was interrupted, but the pool goes on draining; see 'gofs pool plan'")
	}
	return c.outcome("device drain", nil, err)
}

func (c *cli) deviceRemove(ctx context.Context, args []string) error {
	name, with, err := parseClauses(args, "", "force")
	if err != nil {
		return err
	}
	q := &mgmt.DeviceRemoveReq{Device: name, Force: with.has("force")}
	return c.outcome("device remove", nil, mgmt.DeviceRemove.Do(ctx, c.conn, q))
}

func (c *cli) deviceList(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return usage{}
	}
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
