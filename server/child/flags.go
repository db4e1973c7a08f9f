package child

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A daemon of gofs 0.10 starts whichever binary is installed, and describes the process with flags. That is this binary
// between its installation and the daemon's restart. This file can go when 0.10 is no longer the previous release.

// fromFlags is Inherited for such a daemon. args begin with the command.
func fromFlags(args []string) (c Config, ok bool, err error) {
	commands := map[string]Config{"brick": {Role: Brick}, "heald": {Role: Heald, Path: HealdPath},
		"rebalance": {Role: Rebalance}, "purge-shards": {Role: PurgeShards}, "georep": {Role: Georep},
		"gateway": {Role: Gateway, Path: GatewayPath}, "nfs": {Role: NFS, Path: NFSPath}}
	if !slices.Contains(args, "--daemon") && !slices.Contains(args, "--task") {
		return c, false, nil
	} else if c, ok = commands[args[0]]; !ok {
		return c, false, nil
	}
	f := flag.NewFlagSet(args[0], flag.ContinueOnError)
	for name, field := range map[string]*string{"daemon": &c.Daemon, "listen": &c.Listen,
		"pid-file": &c.PidFile, "socket": &c.Socket, "log-file": &c.LogFile, "volume": &c.Volume,
		"volfile-id": &c.VolfileID, "brick-path": &c.Path, "volume-id": &c.VolumeID, "age-file": &c.ServedFile,
		"job": &c.Job, "kind": (*string)(&c.Kind), "throttle": &c.Throttle.Mode, "directory": &c.Directory,
		"state-file": &c.StateFile, "outgrown": &c.GFID} {
		f.StringVar(field, name, *field, "")
	}
	f.IntVar(&c.Port, "port", 0, "")
	f.IntVar(&c.Limit, "list", 0, "")
	f.Uint64Var(&c.Throttle.BytesPerSecond, "limit", 0, "")
	f.Uint64Var(&c.Need, "need", 0, "")
	f.BoolVar(&c.DryRun, "dry-run", false, "")
	f.BoolVar(&c.Sized, "sized", false, "")
	f.Func("options", "", func(s string) error { _, err := fmt.Sscanf(s, "server-port=%d", &c.Port); return err })
	f.Func("subvolumes", "", func(s string) error { c.Subvolumes = strings.Split(s, ","); return nil })
	f.Func("trash", "", func(s string) error { return json.Unmarshal([]byte(s), &c.Trash) })
	shared, task, servers := f.Bool("shared", false, ""), f.Bool("task", false, ""), f.String("servers", "", "")
	err = f.Parse(args[1:])
	c.DaemonPort = c.Port
	switch {
	case *shared:
		c.Role = Shared
	case *task && c.Role == Brick:
		c.Role = BrickTask
	case c.GFID != "":
		c.Role = Outgrown
	case c.Limit > 0:
		c.Role = ListTrash
	case c.Role == Gateway:
		c.Listen = *servers
	}
	return c, true, err
}

// Attached returns the Config of a brick that the daemon attaches to this shared process. A daemon of 0.10 sends flags,
// and relies on a process whose binary has been replaced to refuse them.
func Attached(q *mgmt.AttachAsk) (c Config, err error) {
	if q.Args == nil {
		err = json.Unmarshal(q.Config, &c)
		return c, err
	} else if exe, _ := os.Readlink(ownBinary); strings.HasSuffix(exe, " (deleted)") {
		return c, &mgmt.Error{Code: mgmt.CodeNoSpace, Message: "the process is not accepting more bricks"}
	}
	c, _, err = fromFlags(append([]string{"brick"}, q.Args...))
	return c, err
}
