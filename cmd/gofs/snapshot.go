package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func snapshotCommands() []command {
	all := []command{
		{pattern: "snapshot activate <SNAPNAME> [force]",
			help: "show a deactivated snapshot in .snaps again, and let clients mount it", run: (*cli).snapshotActivate,
			examples: []string{"snapshot activate before-upgrade"}},
		{pattern: "snapshot clone <NEW-VOLNAME> <SNAPNAME>",
			help: "create a writable volume from a snapshot", long: true, run: (*cli).snapshotClone,
			examples: []string{"snapshot clone trial before-upgrade"}},
		{pattern: "snapshot config [<VOLNAME>] [snap-max-hard-limit <count>] [snap-max-soft-limit <PERCENT>] " +
			"[auto-delete <enable|disable>] [activate-on-create <enable|disable>]",
			help: "show or change the limits and defaults for snapshots", run: (*cli).snapshotConfig,
			examples: []string{"snapshot config auto-delete enable"}},
		{pattern: "snapshot create <NAME> <VOLNAME> [no-timestamp] [description <TEXT>] [force]",
			help: "take a snapshot of a volume", long: true, run: (*cli).snapshotCreate,
			examples: []string{"snapshot create before-upgrade vol no-timestamp"}},
		{pattern: "snapshot deactivate <SNAPNAME>",
			help: "make a snapshot inaccessible, but keep it", run: (*cli).snapshotDeactivate,
			examples: []string{"snapshot deactivate before-upgrade"}},
		{pattern: "snapshot delete {all | <SNAPNAME> | volume <VOLNAME>}",
			help: "delete snapshots", run: (*cli).snapshotDelete,
			examples: []string{"snapshot delete before-upgrade"}},
		{pattern: "snapshot diff <SNAPNAME> <LATER-SNAPNAME>",
			help: "list the files that differ between a snapshot and a later one", long: true, run: (*cli).snapshotDiff,
			examples: []string{"snapshot diff before-upgrade after-upgrade"}},
		{pattern: "snapshot help",
			help: "display help for snapshot commands", local: true, run: (*cli).snapshotHelp,
			examples: []string{"snapshot help"}},
		{pattern: "snapshot info [<SNAPNAME> | volume <VOLNAME>]",
			help: "describe snapshots", run: (*cli).snapshotInfo,
			examples: []string{"snapshot info volume vol"}},
		{pattern: "snapshot list [<VOLNAME>]",
			help: "list the names of snapshots", run: (*cli).snapshotList,
			examples: []string{"snapshot list vol"}},
		{pattern: "snapshot restore {<SNAPNAME> [force] | volume <VOLNAME> cancel}",
			help: "take a stopped volume back to a snapshot, or undo that", long: true, run: (*cli).snapshotRestore,
			examples: []string{"snapshot restore before-upgrade"}},
		{pattern: "snapshot schedule delete <VOLNAME> <NAME>",
			help: "end a schedule, and keep its snapshots", run: (*cli).scheduleDelete,
			examples: []string{"snapshot schedule delete vol hourly"}},
		{pattern: "snapshot schedule list [<VOLNAME>]",
			help: "list the schedules", run: (*cli).scheduleList,
			examples: []string{"snapshot schedule list"}},
		{pattern: "snapshot schedule set <VOLNAME> <NAME> <CRON-EXPRESSION>... keep <count>",
			help: "take snapshots regularly, and keep the newest ones", run: (*cli).scheduleSet,
			examples: []string{"snapshot schedule set vol hourly @hourly keep 24"}},
		{pattern: "snapshot status [<SNAPNAME> | volume <VOLNAME>]",
			help: "show the state and size of snapshots on each brick", run: (*cli).snapshotStatus,
			examples: []string{"snapshot status before-upgrade"}},
	}
	for i := range all {
		all[i].group = groupSnapshots
	}
	return all
}

func (c *cli) snapshotHelp(context.Context, grammar.Args) error {
	c.helpOf("gofs snapshot commands", snapshotCommands())
	return nil
}

// snapshotResult prints the outcome of a snapshot command in the format that was asked for. verb begins a refusal.
func (c *cli) snapshotResult(verb string, result any, err error, asXML func(*xmlText), asText func()) error {
	if done, err := c.report(result, err, func() error {
		x := newXML(nil)
		asXML(x)
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		fmt.Fprintln(c.stdout, "Snapshot command failed")
		return fmt.Errorf("%s: failed: %w", verb, err)
	}
	asText()
	return nil
}

// snapshotChanged is snapshotResult for a command that changes one snapshot. format takes its name.
func (c *cli) snapshotChanged(verb, element, format string, r *mgmt.SnapshotReply, err error) error {
	return c.snapshotResult("snapshot "+verb, r, err, func(x *xmlText) {
		x.within(element, func() {
			if verb == "restore" {
				x.record("volume", "name", r.Volume, "uuid", r.VolumeID)
			}
			x.record("snapshot", "name", r.Name, "uuid", r.UUID)
		})
	}, func() {
		fmt.Fprintf(c.stdout, format+"\n", r.Name)
		fmt.Fprint(c.stderr, r.Warning)
	})
}

func (c *cli) snapshotCreate(ctx context.Context, args grammar.Args) error {
	q := &mgmt.SnapshotCreateReq{Name: args.Get("<NAME>"), Volume: args.Get("<VOLNAME>"),
		NoTimestamp: args.Has("no-timestamp"), Description: args.Get("description")} // a quorum needs no force
	r, err := mgmt.SnapshotCreate.Call(ctx, c.conn, q)
	return c.snapshotChanged("create", "snapCreate", "snapshot create: success: Snap %s created successfully", r, err)
}

func (c *cli) snapshotActivate(ctx context.Context, args grammar.Args) error {
	q := &mgmt.VolumeReq{Name: args.Get("<SNAPNAME>"), Force: args.Has("force")}
	r, err := mgmt.SnapshotActivate.Call(ctx, c.conn, q)
	return c.snapshotChanged("activate", "snapActivate", "Snapshot activate: %s: Snap activated successfully", r, err)
}

func (c *cli) snapshotDeactivate(ctx context.Context, args grammar.Args) error {
	if !c.ask("Deactivating snap will make its data inaccessible. Do you want to continue?") {
		return errDeclined
	}
	r, err := mgmt.SnapshotDeactivate.Call(ctx, c.conn, &mgmt.VolumeReq{Name: args.Get("<SNAPNAME>")})
	return c.snapshotChanged("deactivate", "snapDeactivate", "Snapshot deactivate: %s: Snap deactivated successfully",
		r, err)
}

func (c *cli) snapshotRestore(ctx context.Context, args grammar.Args) error {
	if args.Has("cancel") {
		return c.snapshotCancelRestore(ctx, args.Get("<VOLNAME>"))
	} else if !c.ask("This discards all changes to the volume that are not in a snapshot. Do you want to continue?") {
		return errDeclined
	}
	q := &mgmt.VolumeReq{Name: args.Get("<SNAPNAME>"), Force: args.Has("force")}
	r, err := mgmt.SnapshotRestore.Call(ctx, c.conn, q)
	return c.snapshotChanged("restore", "snapRestore", "Snapshot restore: %s: Snap restored successfully", r, err)
}

func (c *cli) snapshotCancelRestore(ctx context.Context, volume string) error {
	r, err := mgmt.SnapshotCancelRestore.Call(ctx, c.conn, &mgmt.VolumeReq{Name: volume})
	return c.snapshotResult("snapshot restore", r, err, func(x *xmlText) {
		x.within("snapRestore", func() { x.record("volume", "name", r.Volume, "uuid", r.VolumeID) })
	}, func() {
		fmt.Fprintf(c.stdout, "Snapshot restore: volume %s is back in its state from before the restore\n", volume)
		fmt.Fprint(c.stderr, r.Warning)
	})
}

func (c *cli) snapshotClone(ctx context.Context, args grammar.Args) error {
	q := &mgmt.CloneReq{Name: args.Get("<NEW-VOLNAME>"), Source: args.Get("<SNAPNAME>"), Unstarted: true}
	v, err := c.clone(ctx, mgmt.SnapshotClone, q)
	return c.snapshotResult("snapshot clone", v, err,
		func(x *xmlText) { x.record("CloneCreate/volume", "name", v.Name, "uuid", v.ID) },
		func() { fmt.Fprintf(c.stdout, "snapshot clone: success: Clone %s created successfully\n", v.Name) })
}

// selectSnapshots selects one snapshot, those of a volume, or all. An unset variable in a script must not select
// everything, nor a snapshot that is called volume.
func selectSnapshots(args grammar.Args) (*mgmt.SnapshotsReq, error) {
	q := &mgmt.SnapshotsReq{Name: args.Get("<SNAPNAME>"), Volume: args.Get("<VOLNAME>")}
	if q.Name == "volume" || q.Name+q.Volume == "" && args.Which("<SNAPNAME>", "<VOLNAME>") != "" {
		return nil, usage{"the name of the snapshot or volume is missing"}
	}
	return q, nil
}

func (c *cli) snapshotDelete(ctx context.Context, args grammar.Args) error {
	q, err := selectSnapshots(args)
	if err != nil {
		return err
	}
	list := []mgmt.Snapshot{{Name: q.Name}}
	if q.Name == "" {
		list, err = mgmt.SnapshotList.Call(ctx, c.conn, &mgmt.SnapshotsReq{Volume: q.Volume})
	}
	if len(list) > 0 && !c.ask(fmt.Sprintf("This deletes %d snapshot(s). Do you want to continue?", len(list))) {
		return errDeclined
	}
	for i := range list {
		r, failed := mgmt.SnapshotDelete.Call(ctx, c.conn, &mgmt.VolumeReq{Name: list[i].Name})
		if failed != nil && !refused(failed) {
			return failed
		} else if err = errors.Join(err, failed); failed != nil {
			continue // one that may not be deleted is no reason to keep the others
		}
		if list[i] = r.Snapshot; !c.xml && !c.json {
			fmt.Fprintf(c.stdout, "snapshot delete: %s: snap removed successfully\n", r.Name)
		}
	}
	return c.snapshotResult("snapshot delete", list, err, func(x *xmlText) {
		x.within("snapDelete/snapshots", func() {
			for _, s := range list {
				x.record("snapshot", "status", "Success", "name", s.Name, "uuid", s.UUID)
			}
		})
	}, func() { c.sayIfNone(list) })
}

func (c *cli) sayIfNone(list []mgmt.Snapshot) {
	if len(list) == 0 {
		fmt.Fprintln(c.stdout, "No snapshots present")
	}
}

func (c *cli) snapshotConfig(ctx context.Context, args grammar.Args) error {
	q, keys := &mgmt.SetReq{Name: args.Get("<VOLNAME>")}, args.Keywords()
	if keys == nil {
		return c.snapshotShowConfig(ctx, q.Name)
	}
	for _, key := range keys {
		q.Options = append(q.Options, mgmt.Option{Key: key, Value: args.Get(key)})
	}
	if args.Has("snap-max-hard-limit") && !c.ask("Changing snapshot-max-hard-limit will limit the "+
		"creation of new snapshots if they exceed the new limit.\nDo you want to continue?") {
		return errDeclined
	}
	return c.snapshotResult("Snapshot Config ", nil, mgmt.SnapshotSetConfig.Do(ctx, c.conn, q), func(x *xmlText) {
		scope, fields := "snapConfig/systemConfig", []any{}
		if q.Name != "" {
			scope, fields = "snapConfig/volumeConfig", []any{"name", q.Name}
		}
		elements := map[string]string{"snap-max-hard-limit": "newHardLimit", "snap-max-soft-limit": "newSoftLimit",
			"auto-delete": "autoDelete", "activate-on-create": "activateOnCreate"}
		for _, o := range q.Options {
			fields = append(fields, elements[o.Key], o.Value)
		}
		x.record(scope, fields...)
	}, func() {
		if what := strings.Join(keys, " & "); strings.HasSuffix(what, "limit") {
			fmt.Fprintf(c.stdout, "snapshot config: %s for %s set successfully\n", what, cmp.Or(q.Name, "System"))
		} else {
			fmt.Fprintf(c.stdout, "snapshot config: %s successfully set\n", what)
		}
	})
}

func (c *cli) scheduleSet(ctx context.Context, args grammar.Args) error {
	keep, err := strconv.Atoi(args.Get("keep"))
	if err != nil {
		return usage{"keep takes the number of snapshots"}
	}
	err = mgmt.ScheduleSet.Do(ctx, c.conn, &mgmt.Schedule{Volume: args.Get("<VOLNAME>"), Name: args.Get("<NAME>"),
		When: strings.Join(args.All("<CRON-EXPRESSION>"), " "), Keep: keep})
	return c.plainly(nil, "snapshot schedule: success", "snapshot schedule: failed: ", err)
}

func (c *cli) scheduleDelete(ctx context.Context, args grammar.Args) error {
	q := &mgmt.SnapshotsReq{Volume: args.Get("<VOLNAME>"), Name: args.Get("<NAME>")}
	err := mgmt.ScheduleDelete.Do(ctx, c.conn, q)
	return c.plainly(nil, "snapshot schedule: success", "snapshot schedule: failed: ", err)
}
