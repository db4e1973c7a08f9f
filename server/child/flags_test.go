package child

import (
	"reflect"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
)

// These are all the forms in which a daemon of 0.10 starts a process.
func TestFlagsOfPreviousRelease(t *testing.T) {
	const node = " --daemon d --pid-file p --socket s --log-file l"
	for line, want := range map[string]Config{
		"brick --volfile-id id --volume v --volume-id u --brick-path /b --listen= --port 7 --age-file a" + node: {
			VolfileID: "id", Volume: "v", VolumeID: "u", Path: "/b", Port: 7, ServedFile: "a"},
		"brick --shared --brick-path /d --age-file a" + node: {Role: Shared, Path: "/d", ServedFile: "a"},
		"brick --task":                          {Role: BrickTask},
		"georep --task":                         {Role: Georep},
		"heald --volfile-id id --port 7" + node: {Role: Heald, Path: HealdPath, VolfileID: "id", Port: 7},
		"gateway --servers h --options server-port=7" + node: {
			Role: Gateway, Path: GatewayPath, Listen: "h", Port: 7},
		"nfs --listen= --servers localhost --options server-port=7" + node: {
			Role: NFS, Path: NFSPath, Port: 7},
		"rebalance --volfile-id v --port 7 --job j --kind drain --subvolumes a,b --throttle lazy --state-file f " +
			`--limit 9 --directory /x --trash {"path":"/y"} --sized --dry-run` + node: {
			Role: Rebalance, VolfileID: "v", Port: 7, StateFile: "f", Part: Part{Job: "j", Kind: jobkind.Drain,
				Subvolumes: []string{"a", "b"}, Throttle: mgmt.Throttle{Mode: "lazy", BytesPerSecond: 9},
				Directory: "/x", Trash: mgmt.TrashTask{Path: "/y"}, Sized: true, DryRun: true}},
		"rebalance --outgrown=g --need 9" + node: {Role: Outgrown, GFID: "g", Need: 9},
		"rebalance --trash {} --list 9" + node:   {Role: ListTrash, Limit: 9},
		"purge-shards --volfile-id v" + node:     {Role: PurgeShards, VolfileID: "v"},
	} {
		if want.DaemonPort = want.Port; strings.HasSuffix(line, node) {
			want.Daemon, want.PidFile, want.Socket, want.LogFile = "d", "p", "s", "l"
		}
		if got, ok, err := fromFlags(strings.Fields(line)); !ok || err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("gofs %s: %v, %v\n got %+v\nwant %+v", line, ok, err, got, want)
		}
	}
	for _, line := range []string{"", "gateway --servers s1 vol", "brick", "volume set v user.x --task"} {
		if _, ok, _ := fromFlags(strings.Fields(line)); ok {
			t.Errorf("gofs %s is taken for a child", line)
		}
	}
}
