package main

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func volumeCommands() []command {
	return []command{
		{pattern: "volume add-brick <VOLNAME> [replica <COUNT> [arbiter <COUNT>]] <NEW-BRICK>... [force]",
			help:  "add brick to volume <VOLNAME>",
			about: "add bricks to a volume, for more space or more replicas",
			group: groupBricks, run: (*cli).volumeAddBrick,
			examples: []string{
				"volume add-brick data s4:/bricks/data s5:/bricks/data s6:/bricks/data",
				"volume add-brick data replica 3 arbiter 1 s3:/bricks/data",
			}},
		{pattern: bitrotPattern,
			help:  "detect and repair corrupt data with block checksums and scrubs",
			group: groupBricks, run: (*cli).volumeBitrot, refuse: refuseBitrot,
			also: []string{"volume bitrot help", "volume bitrot <VOLNAME> {signing-time|signer-threads} <NUMBER>"},
			examples: []string{
				"volume bitrot data enable",
				"volume bitrot data scrub ondemand",
				"volume bitrot data scrub status",
				"volume bitrot data scrub-frequency weekly",
			}},
		{pattern: "volume create <NEW-VOLNAME> [replica <COUNT> [arbiter <COUNT>]] " +
			"[disperse [<COUNT>]] [disperse-data <COUNT>] [redundancy <COUNT>] [transport <tcp>] " +
			"<NEW-BRICK>... [force]",
			help:  "create a new volume of specified type with mentioned bricks",
			about: "create a volume from a list of bricks, or by size",
			group: groupVolumes, featured: true, run: (*cli).volumeCreate,
			more: []form{{sizedPattern, "create and start a volume, with bricks allocated from the pool's devices"}},
			also: []string{anyCreatePattern, anySizedPattern},
			examples: []string{
				"volume create data replica 3 s1:/bricks/data s2:/bricks/data s3:/bricks/data",
				"volume create data size 100G replica 3",
			}},
		{pattern: "volume clone <VOLNAME> <NEW-VOLNAME> [size <SIZE>] [unstarted]",
			help:  "create a point-in-time copy of a volume",
			group: groupVolumes, long: true, yields: true, run: (*cli).volumeClone,
			examples: []string{"volume clone data data-copy"}},
		{pattern: "volume expand <VOLNAME> {size {<SIZE>|max} | by <SIZE>}",
			help:  "grow a volume, or give one with named bricks its first size",
			group: groupVolumes, long: true, run: (*cli).volumeExpand,
			examples: []string{"volume expand data size 200G", "volume expand data by 50G",
				"volume expand data size max"}},
		{pattern: "volume delete <VOLNAME>",
			help:  "delete volume specified by <VOLNAME>",
			about: "delete a stopped volume",
			group: groupVolumes, run: (*cli).volumeDelete,
			examples: []string{"volume delete data"}},
		{pattern: "volume get <VOLNAME|all> <key|all>",
			help: "Get the value of the all options or given option for volume <VOLNAME> or all option. gofs volume " +
				"get all all is to get all global options",
			about: "show the options of a volume, or the global options",
			group: groupVolumes, run: (*cli).volumeGet,
			examples: []string{"volume get data network.ping-timeout", "volume get data all", "volume get all all"}},
		{pattern: healPattern,
			help:  "self-heal commands on volume specified by <VOLNAME>",
			about: "show or start self-healing, and resolve split-brain",
			group: groupBricks, run: (*cli).volumeHeal,
			examples: []string{
				"volume heal data",
				"volume heal data info",
				"volume heal data info summary",
				"volume heal data watch",
				"volume heal data full",
				"volume heal data split-brain keep-both server1:/bricks/data /reports/june.ods",
				"volume heal data split-brain latest-mtime /reports/june.ods",
			}},
		{pattern: "volume help",
			help:  "display help for volume commands",
			group: groupShell, local: true, run: (*cli).volumeHelp,
			examples: []string{"volume help"}},
		{pattern: "volume info [all|<VOLNAME>]",
			help:  "list information of all volumes",
			about: "show the type, bricks and changed options of volumes",
			group: groupVolumes, run: (*cli).volumeInfo,
			examples: []string{"volume info data"}},
		{pattern: "volume list",
			help:  "list all volumes in cluster",
			about: "list the names of all volumes",
			group: groupVolumes, run: (*cli).volumeList,
			also:     []string{"volume list <IGNORED>..."},
			examples: []string{"volume list"}},
		{pattern: rebalancePattern, flag: dryRun,
			help:  "rebalance operations",
			about: "spread a volume's files over its bricks",
			group: groupBricks, more: rebalanceForms, run: (*cli).volumeRebalance,
			examples: []string{
				"volume rebalance data start --dry-run",
				"volume rebalance data start",
				"volume rebalance data watch",
				"volume rebalance data throttle lazy 50MB",
			}},
		{pattern: "volume remove-brick <VOLNAME> [replica <COUNT>] <BRICK>... {start|stop|status|commit|force}",
			help:  "remove brick from volume <VOLNAME>",
			about: "move the files off bricks and remove them, or reduce the replica count",
			group: groupBricks, run: (*cli).volumeRemoveBrick,
			examples: []string{
				"volume remove-brick data s4:/bricks/data start",
				"volume remove-brick data s4:/bricks/data status",
				"volume remove-brick data s4:/bricks/data commit",
			}},
		{pattern: "volume replace-brick <VOLNAME> <SOURCE-BRICK> <NEW-BRICK> {commit force}",
			help:  "replace-brick operations",
			about: "move a running brick to a new directory, or rebuild an offline one there",
			group: groupBricks, long: true, run: (*cli).volumeReplaceBrick,
			examples: []string{"volume replace-brick data s3:/bricks/data s4:/bricks/data commit force"}},
		{pattern: "volume reset <VOLNAME> [option] [force]",
			help:  "reset all the reconfigured options",
			about: "reset one option, or all of them, to the default",
			group: groupVolumes, run: (*cli).volumeReset,
			examples: []string{"volume reset data network.ping-timeout"}},
		{pattern: "volume reset-brick <VOLNAME> <SOURCE-BRICK> {start | <NEW-BRICK> commit [force]}",
			help:  "reset-brick operations",
			about: "take a brick offline and bring it back, for example with a new disk",
			group: groupBricks, run: (*cli).volumeResetBrick, refuse: refuseResetBrick,
			examples: []string{
				"volume reset-brick data s3:/bricks/data start",
				"volume reset-brick data s3:/bricks/data s3:/bricks/data commit force",
			}},
		{pattern: "volume set <VOLNAME> group <GROUP>",
			help:  "set the options of a group, such as virt, for volume <VOLNAME>",
			about: "set options of a volume ('volume set help' lists them)",
			more:  []form{{"volume set <VOLNAME> <KEY> <VALUE>", "set options for volume <VOLNAME>"}},
			also:  []string{"volume set <VOLNAME> <KEY> <VALUE> {<KEY> <VALUE>}...", "volume set {help|help-xml}"},
			group: groupVolumes, run: (*cli).volumeSet, moreInUsage: true,
			examples: []string{"volume set data network.ping-timeout 10", "volume set data group virt"}},
		{pattern: "volume start <VOLNAME> [force]",
			help:  "start volume specified by <VOLNAME>",
			about: "start a volume; with force, restart its offline bricks",
			group: groupVolumes, featured: true, run: (*cli).volumeStart,
			examples: []string{"volume start data"}},
		{pattern: "volume status [{all | <VOLNAME> [nfs|shd|<BRICK>|quotad]} " +
			"[detail|clients|mem|inode|fd|callpool|client-list] | {all | <VOLNAME>} tasks]",
			help:  "display status of all or specified volume(s)/brick",
			about: "show which bricks are online, their disk usage and their clients",
			group: groupMonitor, run: (*cli).volumeStatus, refuse: refuseStatus,
			also:     []string{"volume status <VOLNAME> [<BRICK>] {d|de|det|deta|detai|cl|cli|clie|clien|client}"},
			examples: []string{"volume status", "volume status data detail", "volume status data clients"}},
		{pattern: "volume stop <VOLNAME> [force]",
			help:  "stop volume specified by <VOLNAME>",
			about: "stop a volume, which makes its data inaccessible",
			group: groupVolumes, run: (*cli).volumeStop,
			examples: []string{"volume stop data"}},
	}
}

// acted prints the result of a command that acts on one volume: verb is what it did,
// element its XML.
func (c *cli) acted(verb, element, name, more string, r *mgmt.VolumeReply, err error) error {
	if done, err := c.report(r, err, func() error {
		x := newXML(nil)
		x.open(element)
		x.open("volume")
		x.leaf("name", r.Name)
		x.leaf("id", r.ID)
		x.close("volume")
		x.close(element)
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("volume %s: %s: failed: %w", verb, name, err)
	}
	fmt.Fprintf(c.stdout, "volume %s: %s: success%s\n", verb, name, more)
	fmt.Fprint(c.stderr, r.Warning)
	return nil
}

func (c *cli) volumeStart(ctx context.Context, args grammar.Args) error {
	q := &mgmt.VolumeReq{Name: args.Get("<VOLNAME>"), Force: args.Has("force")}
	r, err := mgmt.VolumeStart.Call(ctx, c.conn, q)
	return c.acted("start", "volStart", q.Name, "", r, err)
}

func (c *cli) volumeStop(ctx context.Context, args grammar.Args) error {
	q := &mgmt.VolumeReq{Name: args.Get("<VOLNAME>"), Force: args.Has("force")}
	if !c.ask("Stopping volume will make its data inaccessible. Do you want to continue?") {
		return errDeclined
	}
	r, err := mgmt.VolumeStop.Call(ctx, c.conn, q)
	return c.acted("stop", "volStop", q.Name, "", r, err)
}

func (c *cli) volumeDelete(ctx context.Context, args grammar.Args) error {
	name, what := args.Get("<VOLNAME>"), "all information about the volume"
	if vols, _ := mgmt.VolumeInfo.Call(ctx, c.conn, &mgmt.NameReq{Name: name}); len(vols) == 1 && vols[0].Size > 0 &&
		!vols[0].Named {
		what = "ALL ITS FILES and free its space"
	}
	if !c.ask("Deleting volume will erase " + what + ". Do you want to continue?") {
		return errDeclined
	}
	r, err := mgmt.VolumeDelete.Call(ctx, c.conn, &mgmt.VolumeReq{Name: name})
	return c.acted("delete", "volDelete", name, "", r, err)
}
