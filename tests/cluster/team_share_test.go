package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/guide"
)

// teamShell returns a guide.Shell in which the machines of ann, bob and eve are users. All but eve are in the group 50.
// Its gofs is a copy that they may run.
func (c *cluster) teamShell() guide.Shell {
	c.Sh("install %s %s/gofs; chmod a+x %[2]s %[2]s/..", gofs, c.Dir)
	users := map[string]*syscall.Credential{"ann": {Uid: 1000, Gid: 1000, Groups: []uint32{50}},
		"bob": {Uid: 1001, Gid: 1001, Groups: []uint32{50}}, "eve": {Uid: 1002, Gid: 1002}}
	return func(machine, script string) (string, error) {
		cmd := exec.Command("sh", "-ec", fmt.Sprintf(`exec 2>&1
			gofs() { [ $1 = fs ] || set -- --gofsd-sock=%s "$@"; %s/gofs "$@"; }; %s`, c.Socket(), c.Dir, script))
		cmd.Dir = "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: users[strings.TrimSuffix(machine, "'s machine")]}
		out, err := cmd.Output()
		return string(out), err
	}
}

func TestGuideTeamShare(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	c.Sh("mkdir -p %s/old/reports/2026; cd %[1]s/old/reports; echo text | tee draft.txt final.txt x.tmp 2026/a", c.Dir)
	page := guide.Open(t, "team-share.md", c.teamShell())
	for placeholder, value := range map[string]string{"/mnt": m.dir, "/srv": c.Dir, "s1/vol": c.Addr + "/v",
		" vol ": " v ", "-g team": "-g 50", "-o ann": "-o 1000", "-o bob": "-o 1001"} {
		page.Fill(placeholder, value)
	}
	page.Run("Make the directories", "Turn on quotas and the trash")
	c.Sh("! truncate -s 11G %s", m.path("home/ann/large"))
	page.Run("Bring the files in", "See what takes the space", "Undo a deletion")
}

func TestUsersRestoreOnMountOfSubdirectory(t *testing.T) {
	t.Parallel()
	twoSets := arbiter
	twoSets.bricks = 6
	for name, options := range map[string][]string{"plain": nil, "root squashed": {"server.root-squash", "on"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, withTrash(twoSets))
			m, shell := c.mount(""), c.teamShell()
			c.Sh("cd %s; install -d -m 700 closed; install -d -m 2775 -g 50 closed/team; sync -f .", m.dir)
			c.Sh("umount %s", m.dir)
			if options != nil {
				c.Sh("chmod 711 %s", c.mount("").path("closed"))
				c.Must(append([]string{"volume", "set", c.vol}, options...)...)
			}
			m.attach("/closed/team")
			as := func(user, script, want string) string {
				t.Helper()
				out, err := shell(user, "cd "+m.dir+"; "+script)
				if err != nil || !strings.Contains(out, want) {
					t.Fatalf("%s: %s: %v, want %q in\n%s", user, script, err, want, out)
				}
				return out
			}
			as("ann", `umask 2; mkdir -p src/acl; chmod o= src; echo a >src/a; ln src/a src/link; ln -s a src/symlink
				setfacl -m u:7:rx,d:u:7:rx src/acl`, "")
			as("bob", "mkdir src/bobs; echo b >src/bobs/b; echo secret >src/secret; chmod 600 src/secret", "")
			want := as("ann", strings.ReplaceAll(describeTree, "cksum", "ls"), "")
			as("bob", "rm -rf src; ! ls src", "")

			as("eve", "gofs fs trash .", "Entries: 0")
			as("eve", "! gofs fs restore src", "permission denied")
			as("ann", "! gofs fs trash . | grep secret", "")
			as("ann", "gofs fs restore src; cat src/bobs/b; ! ls src/secret", "entries restored: 7")
			as("ann", "! gofs fs restore src", "nothing for this path")
			c.wantDeleter("/closed/team/src/secret", 1001)
			as("bob", "gofs fs restore src/secret; cat src/secret", "secret\n")
			c.WaitFor(time.Minute, func() error {
				got := as("ann", strings.ReplaceAll(describeTree, "cksum", "ls"), "")
				if _, rest, _ := strings.Cut(want, "\n"); !strings.HasSuffix(got, rest) { // bob has changed src's mtime
					return errors.New(got + "want\n" + want)
				}
				return nil
			})

			as("ann", "rm src/symlink", "")
			c.Sh("mount -o remount,bind,ro %s", m.dir)
			as("ann", "! gofs fs restore src/symlink", "read-only file system")
			as("ann", "! gofs fs trash /", "not on a mount of gofs")
		})
	}
}

func TestUserAtTheQuota(t *testing.T) {
	t.Parallel()
	c := start(t, withTrash(layout{bricks: 1, set: 1}))
	m, shell := c.mount(""), c.teamShell()
	as := func(user, script, want string) {
		t.Helper()
		if out, err := shell(user, "cd "+m.dir+"; "+script); err != nil || !strings.Contains(out, want) {
			t.Errorf("%s: %s: %v, want %q in\n%s", user, script, err, want, out)
		}
	}
	c.Sh("install -d -m 700 -o 1000 %s; sync -f %[1]s", m.path("ann"))
	c.quota("enable")
	c.quota("limit-usage /ann 1MB")
	as("ann", "cd ann; truncate -s 1M old; sync -f .; rm old; sync -f .; truncate -s 1M new; sync -f .", "")
	as("ann", "cd ann; gofs fs du .", ".: 1.0MB in 1 file and 1 directory, ")
	as("ann", "gofs fs du --json ann", `"walked":false`)
	as("ann", "touch ann/more; gofs fs du --json ann", `"files":2,`)
	as("eve", "! gofs fs du ann", "permission denied")
	as("", "gofs fs du .", " in 2 files and 2 directories")
	as("", "gofs fs du --walk .", " in 2 files and 2 directories") // without the trash

	as("ann", "cd ann; gofs fs trash", " old\n")
	as("ann", "! gofs fs trash --since yesterday", `gofs fs trash: "yesterday" is not a time`)
	as("ann", "! gofs fs restore ann/odl", "nothing for this path; 'gofs fs trash DIRECTORY'")
	as("ann", "! gofs fs restore ann/old", "Free some space")
	as("ann", "rm ann/new; gofs fs restore ann/old", "entries restored: 1")
}

// wantDeleter checks that the trash has one entry for a path, which a user has deleted on this machine.
func (c *cluster) wantDeleter(path string, uid uint32) {
	c.T.Helper()
	host, _ := os.Hostname()
	var answer struct{ Result mgmt.TrashListing }
	out, _ := c.trash("list " + path + " --json")
	if json.Unmarshal([]byte(out), &answer) != nil || len(answer.Result.Entries) != 1 {
		c.T.Fatal(out)
	} else if by := answer.Result.Entries[0].DeletedBy; by == nil || *by != (mgmt.Deleter{UID: uid, Host: host}) {
		c.T.Fatal(out)
	}
}

// One of two sets is offline, so the source has files that no listing shows.
func TestSyncDeletesNothingDuringAnOutage(t *testing.T) {
	t.Parallel()
	c := start(t, layout{bricks: 2, set: 1})
	m, partial, shell := c.mount(""), c.mount("partial-listings"), c.teamShell()
	c.Sh("cd %s; mkdir d; cd d; touch $(seq 20); sync -f .", m.dir)
	twice := fmt.Sprintf("cd %s; gofs fs sync %s copy; gofs fs sync --json gofs://%s/v/d copy", c.Dir,
		m.path("d"), c.Addr)
	if out, err := shell("", twice); err != nil || out != "Synced: 21 created, 0 updated, 0 deleted\n[\n]\n" {
		t.Fatal(out, err)
	}
	c.Sh("touch %s/copy/extra", c.Dir)
	defer c.hold(1)()
	out, err := shell("", fmt.Sprintf("gofs fs sync --delete %s %s/copy", partial.path("d"), c.Dir))
	if err == nil || !strings.Contains(out, "was not deleted") {
		t.Errorf("%v: %s", err, out)
	}
	c.Sh("test $(ls %s/copy | wc -l) = 21", c.Dir)
}

// A guest is confined to a directory, which therefore has its own trash, and has no mount.
func TestGuestRestoresByURL(t *testing.T) {
	t.Parallel()
	c := start(t, withTrash(arbiter))
	shell := c.teamShell()
	c.Sh("install -d -o 1000 %s/home %s; sync -f %[2]s", c.Dir, c.mount("").path("ann"))
	token := regexp.MustCompile(`invite=(\S+)`).FindStringSubmatch(c.Must("client", "invite", "ann", "v:/ann"))[1]
	out, err := shell("ann", fmt.Sprintf(`export HOME=%s/home XDG_CONFIG_HOME=; cd; url=gofs://%s/v/ann/src
		mkdir -p src/d; echo text >src/d/f; gofs fs sync --invite %s src $url; gofs fs rm -r $url
		gofs fs trash $url; gofs fs restore $url; gofs fs cat $url/d/f`, c.Dir, c.Addr, token))
	if err != nil || !strings.Contains(out, "/v/ann/src/d/f\n") || !strings.HasSuffix(out, "text\n") {
		t.Error(out, err)
	}
}

func TestTeamShareOutlastsRebalanceAndClone(t *testing.T) {
	t.Parallel()
	c := start(t, withTrash(layout{bricks: 1, set: 1}))
	m := c.mount("")
	c.Sh("mkdir %s; sync -f %[1]s", m.path("home"))
	c.quota("enable")
	c.quota("default-usage /home 1MB")
	c.Sh(`set -e; cd %s; for i in $(seq 10); do mkdir $i; touch $i/gone; rm $i/gone; truncate -s 1M $i/f; done
		sync -f .`, m.path("home"))
	c.addDisk(1, "2G")
	c.Must("volume", "add-brick", c.vol, c.brickNames()[1], "force")
	c.Must("volume", "rebalance", c.vol, "start", "force")
	c.Must("volume", "rebalance", c.vol, "watch")
	c.Sh("find %s/.trashcan -name 'gone_*' ! -perm 1000 | grep .", c.bricks[1])
	for i := 1; i <= 10; i++ {
		c.wantDeleter(fmt.Sprintf("/home/%d/gone", i), 0)
	}
	c.awaitQuotaCounts(m, 10)
	c.du("/home", false)
	c.Sh(full+"set -e; cd %s; for i in $(seq 10); do full $i; done", m.path("home"))

	c.Must("snapshot", "create", "snap", c.vol, "no-timestamp")
	c.Must("snapshot", "clone", "copy", "snap")
	c.vol = "copy"
	c.Must("volume", "start", c.vol)
	m = c.mount("")
	c.awaitQuotaCounts(m, 10)
	c.Sh(full+"set -e; cd %s; mkdir new; full new; full 1", m.path("home"))
}

// The bricks die before they have heard of a buffered deletion, which the mount then replays.
func TestReplayedDeletionNamesItsUser(t *testing.T) {
	t.Parallel()
	c := start(t, withTrash(arbiter))
	m, shell := c.mount("outage-timeout=120"), c.teamShell()
	c.Sh("mkdir -m 777 %s", m.path("d"))
	c.Sh("cd %s; touch f g; sync -f .; touch h; ls -l", m.path("d")) // the mount has the directory's delegation
	pids := []int{c.pid(0), c.pid(1), c.pid(2)}
	for _, pid := range pids {
		c.pidSignal(pid, syscall.SIGSTOP)
	}
	late := time.AfterFunc(20*time.Second, func() { gofsd.Kill(pids...) })
	if out, err := shell("bob", "rm "+m.path("d/f")); err != nil {
		t.Error(out, err)
	}
	if late.Stop() {
		gofsd.Kill(pids...)
	} else {
		t.Log("the deletion was not buffered")
	}
	c.Sh("sync -f %s", m.dir)
	c.wantDeleter("/d/f", 1001)
}
