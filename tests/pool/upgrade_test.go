package pool

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/placement"
	"github.com/gofs/gofs/tests/tier"
)

// earlier is the binary of the previous release, which make test-all builds.
var earlier = os.Getenv("GOFS_EARLIER")

// An upgrading pool has three servers and a client, each with a binary of its own, and a mounted volume.
type upgrading struct {
	*pool
	client *node // it has no daemon
}

func newUpgrading(t *testing.T, release string) *upgrading {
	return newUpgradingWith(t, release, (*pool).create)
}

// newUpgradingWith is newUpgrading with another function to create and start the volume.
func newUpgradingWith(t *testing.T, release string, create func(p *pool, vol string)) *upgrading {
	u := &upgrading{pool: newPool(t, 0)}
	for i := range 3 {
		u.nodes = append(u.nodes, u.join(i+1))
		u.install(release, u.nodes[i])
	}
	u.client = u.newNode(100)
	u.put(release, u.client)
	u.probeAll()
	create(u.pool, "vol")
	u.mnt = u.Dir + "/mnt"
	if out, err := u.mountAt(u.mnt, ",outage-timeout=600"+u.invite()); err != nil {
		t.Fatalf("mount: %v\n%s", err, out)
	}
	return u
}

// release builds a future release, whose levels are given relative to the newest one of today.
func (p *pool) release(version string, oldest, newest feature.Level) string {
	path := filepath.Join(p.Dir, "gofs-"+version)
	levels := fmt.Sprintf("%v-%v", feature.Newest+oldest, feature.Newest+newest)
	if err := gofsd.BuildRelease(path, version, levels, p.buildFlags...); err != nil {
		p.T.Fatal(err)
	}
	return path
}

// put replaces a machine's binary. The S3 server beside it is always the tested one.
func (u *upgrading) put(release string, n *node) {
	n.Program = n.Path("gofs")
	u.Sh("mkdir -p %s && cp %s %s.new && mv %[3]s.new %[3]s", n.Path(""), release, n.Program)
	u.Sh("ln -sf %s %s", child.S3Program(gofs), child.S3Program(n.Program))
}

// install does on servers what the package does: it replaces the binary, and restarts the daemon.
func (u *upgrading) install(release string, nodes ...*node) {
	u.T.Helper()
	for _, n := range nodes {
		u.put(release, n)
		n.KillDaemon()
		n.Start()
	}
}

// run runs the binary that a machine has, for as long as it takes.
func (u *upgrading) run(n *node, command string) (string, error) {
	ctx, cancel := context.WithTimeout(u.T.Context(), 2*patience)
	defer cancel()
	args := strings.Fields(command)
	if args[0] != "mount" && args[0] != "daemon" {
		args = append([]string{"--mode=script", "--gofsd-sock=" + n.Socket()}, args...)
	}
	out, err := gofsd.In(ctx, n.Namespace, append([]string{n.Program}, args...)...).CombinedOutput()
	return string(out), err
}

func (u *upgrading) succeeds(n *node, command string) {
	u.T.Helper()
	if out, err := u.run(n, command); err != nil {
		u.T.Fatalf("gofs %s: %v\n%s", command, err, out)
	}
}

func (u *upgrading) fails(n *node, says, command string) {
	u.T.Helper()
	if out, err := u.run(n, command); err == nil || !strings.Contains(out, says) {
		u.T.Fatalf("gofs %s: %v: %q, want a failure with %q", command, err, out, says)
	}
}

func (u *upgrading) mountAt(dir, options string) (string, error) {
	os.Mkdir(dir, 0o755)
	return u.run(u.client, fmt.Sprintf("mount -o log-file=%s/mnt.log,credential=%[1]s/credential,run-dir=%s%s "+
		"%s,%s:/vol %s", u.Dir, u.client.Path("run"), options, u.nodes[0].Addr, u.nodes[1].Addr, dir))
}

// wantNoStart checks that a node's daemon refuses to start with a release, and changes no configuration.
func (u *upgrading) wantNoStart(n *node, release, says string) {
	u.T.Helper()
	n.KillDaemon()
	u.put(release, n)
	u.Sh("cd %s && sha256sum raft.db state.json >../sums", n.Path("work"))
	u.fails(n, says, strings.Join(n.DaemonArgs(), " "))
	u.Sh("cd %s && sha256sum -c ../sums", n.Path("work"))
}

// TestUpgrade follows docs/guide/upgrading.md under a writer that must notice nothing, and makes every mistake.
func TestUpgrade(t *testing.T) {
	u := newUpgrading(t, gofs)
	next, afterNext := u.release("next", 0, 1), u.release("after-next", 1, 2)
	s1, s2, s3 := u.nodes[0], u.nodes[1], u.nodes[2]
	stop := u.keepWriting()

	// A release cannot be skipped, but one can go back.
	u.wantNoStart(s3, afterNext, "too new")
	u.put(afterNext, u.client)
	u.fails(u.client, "too new", "client upgrade")
	u.install(next, s3)
	s1.prints("pool level", s3.Addr+" +next", s1.Addr+" runs gofs")
	s3.Refuses(s2.Addr+" runs gofs", "pool level raise force")
	s3.Do("volume create other %s:%s force", s1.Addr, s1.Path("bricks/other"))
	u.install(gofs, s3)
	s3.prints("volume list", "other")
	s3.prints("pool level", `^Feature level: \d+\s+SERVER.*(\n.*){3}$`)

	u.install(next, u.nodes...)
	s1.prints("pool level", "gofs pool restart")
	s1.Refuses("gofs pool restart", "pool level raise force")
	u.connected()
	u.succeeds(s1, "pool restart")
	s1.Refuses(fmt.Sprintf("The mount %q on 10.99.0.100", u.mnt), "pool level raise")
	u.put(next, u.client)
	u.succeeds(u.client, "client upgrade")
	s1.prints("doctor", "gofs pool level raise")
	s2.Do("pool level raise")
	s2.Do("pool level raise")
	s3.prints("events", fmt.Sprintf("raised from %v to %v", feature.Newest, feature.Newest+1))
	u.logSays(u.Dir+"/mnt.log", "using its new volfile")

	// There is no way back.
	u.put(gofs, u.client)
	u.fails(u.client, "too old", "client upgrade "+u.mnt)
	if out, err := u.mountAt(u.Dir+"/old", ""); err == nil || !strings.Contains(out, "too old") {
		t.Errorf("an old client mounts: %v: %s", err, out)
	}
	u.wantNoStart(s3, gofs, "too old")
	u.install(afterNext, s3)
	late := u.join(4)
	u.install(gofs, late)
	defer late.End()
	s1.Refuses("too old", "peer probe "+late.Addr)
	stop()
	s1.holdsEqualCopies("vol")

	// Nor for a disk that is taken to an older pool.
	s1.Do("volume stop vol")
	u.Sh("cp -a %s %s", s1.Path("bricks/vol"), late.Path("bricks/vol"))
	late.Refuses("gofs pool import", "volume create vol", late.Addr+":"+late.Path("bricks/vol"), "force")
	for _, n := range []*node{s1, s2, s3} { // or the import would say that their pool is still running
		n.End()
	}
	late.Refuses("upgrade it first", "pool import from", late.Addr+":"+late.Path("bricks"))
	u.Sh("rm %s", late.Path("bricks/vol/.glusterfs/gofs-brick-pool"))
	late.Do("volume create vol %s:%s force", late.Addr, late.Path("bricks/vol"))
	late.Refuses("too old", "volume start vol")
}

// The level is raised by force while an old mount has a file open, and a server is off that returns with the old
// release. Both are refused, and both carry on once they are upgraded.
func TestForcedUpgrade(t *testing.T) {
	u := newUpgrading(t, gofs)
	next := u.release("next", 0, 1)
	s1, s3 := u.nodes[0], u.nodes[2]
	for _, n := range u.nodes {
		n.End()
		u.install(next, n)
	}
	u.connected()
	u.healed("vol")
	s1.prints("pool level", "The mount")
	f, err := os.Create(u.mnt + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	s3.End()
	s1.Refuses(s3.Addr+" does not answer", "pool level raise")
	s1.Do("pool level raise force")
	u.logSays(u.Dir+"/mnt.log", "the client's gofs is too old")
	written := make(chan error, 1)
	go func() {
		_, err := f.WriteString("kept")
		if err == nil {
			err = f.Sync()
		}
		written <- err
	}()

	u.install(gofs, s3)
	u.logSays(s3.Path("log/gofsd.log"), "this gofs is too old")
	s1.prints("doctor", s3.Addr+" is running, but .* the peer's gofs is too old")
	s3.prints("doctor", s1.Addr+" is running, but .* this gofs is too old")
	u.Sh("! test -s %s", s1.Path("bricks/vol/file"))
	u.put(next, u.client)
	u.succeeds(u.client, "client upgrade")
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	u.Sh("grep -x kept %s", s1.Path("bricks/vol/file"))
	u.install(next, s3) // its old brick and heal daemon have to make way by themselves
	u.healed("vol")
	s1.holdsEqualCopies("vol")
}

// A script raises the level as soon as the last daemon is back, which is before that has told the pool of its release.
func TestRaiseRightAfterUpgrade(t *testing.T) {
	tier.All(t)
	u := newUpgrading(t, gofs)
	next := u.release("next", 0, 1)
	for _, n := range u.nodes {
		u.connected()
		n.End()
		u.install(next, n)
	}
	u.nodes[2].Do("pool level raise force")
}

// A mount keeps its files whatever has become of its binary, and is upgraded only to one that can serve it.
func TestMountWithWrongBinary(t *testing.T) {
	u := newUpgrading(t, gofs)
	next, afterNext := u.release("next", 0, 1), u.release("after-next", 1, 2)
	log, processes := u.Dir+"/mnt.log", fmt.Sprintf("'^%s mount '", u.client.Program)
	stop := u.keepWriting()

	// The new release is installed elsewhere, and then the old one is removed.
	elsewhere := u.newNode(u.client.number)
	elsewhere.Program = next
	u.fails(elsewhere, "started from "+u.client.Program, "client upgrade")
	u.Sh("rm %s && kill -USR2 $(pgrep -of %s)", u.client.Program, processes)
	u.logSays(log, "not upgrading")
	u.Sh("kill -KILL $(pgrep -nf %s) && date >%s/file && sync %[2]s/file", processes, u.mnt)
	stop()

	// It is cut off by a raise, and its machine skips a release.
	for _, n := range u.nodes {
		n.End()
		u.install(next, n)
	}
	u.connected()
	u.nodes[0].prints("pool level", "The mount")
	u.nodes[0].Do("pool level raise force")
	u.logSays(log, "its new volfile cannot be used")
	u.put(gofs, u.client)
	u.fails(u.client, "too old", "client upgrade")
	u.put(afterNext, u.client)
	u.succeeds(u.client, "client upgrade")
	u.Sh("date >>%s/file && sync %[1]s/file", u.mnt)
}

// A new binary that takes longer to start than the usual grace period does not cost programs their locks.
func TestUpgradeToSlowBinary(t *testing.T) {
	u := newUpgrading(t, gofs)
	other := u.Dir + "/other"
	if out, err := u.mountAt(other, ""); err != nil {
		t.Fatalf("mount: %v\n%s", err, out)
	}
	defer u.Sh("umount -l %s", other)
	u.Sh(`printf '#!/bin/sh\ntest $1 = mount && sleep %d\nexec %s "$@"\n' >%s/slow && chmod +x %[3]s/slow`,
		int(timeouts.Grace.Seconds())+3, gofs, u.Dir)
	u.put(u.Dir+"/slow", u.client)
	u.Sh(`exec 9>%s/lock && flock 9 || exit
		flock %s/lock touch %s/taken 9>&- &
		%s --gofsd-sock=%s client upgrade %[1]s 9>&- && date >&9 && ! test -e %[3]s/taken && flock -u 9 && wait $!`,
		u.mnt, other, u.Dir, gofs, u.client.Socket())
}

// "pool restart" stops no brick for a binary that could not start it again.
func TestRestartWithWrongBinary(t *testing.T) {
	u := newUpgrading(t, gofs)
	afterNext := u.release("after-next", 1, 2)
	for _, n := range u.nodes {
		u.put(afterNext, n)
	}
	u.fails(u.nodes[0], "too new", "pool restart")
	u.nodes[0].showsBricks(3)
}

// restartChildren kills the processes that a node's daemon keeps running, and waits until they run this release.
func (u *upgrading) restartChildren(n *node, release string) {
	u.T.Helper()
	files := n.Path("run/vols/*/*.pid")
	before := gofsd.Running(files)
	for _, pid := range before {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	u.eventually(patience, func() string {
		now := gofsd.Running(files)
		for _, pid := range now {
			same := exec.Command("cmp", fmt.Sprintf("/proc/%d/exe", pid), release)
			if slices.Contains(before, pid) || same.Run() != nil {
				return fmt.Sprintf("process %d is not a new one of %s", pid, release)
			}
		}
		if len(now) < len(before) {
			return fmt.Sprintf("%d of %d processes run", len(now), len(before))
		}
		return ""
	})
}

// withEveryChild gives the first node a gateway, an NFS server and the volume "small", whose brick shares its process.
func (u *upgrading) withEveryChild() *node {
	s1 := u.nodes[0]
	s1.Do("volume set vol gluster-clients on nfs.disable off")
	s1.addDevice("d1", "size", "1T")
	s1.Do("volume set all cluster.brick-multiplex on")
	s1.Do("volume create small size 1G none")
	u.eventually(patience, func() string {
		if n := len(gofsd.Running(s1.Path("run/vols/*/*.pid"))); n != 6 { // with the shared one and the heal daemon
			return fmt.Sprintf("%d pid files are locked", n)
		}
		return ""
	})
	return s1
}

// A daemon starts its children from its own binary, whatever has been installed since. Its successor adds no brick to
// a shared process of that binary.
func TestChildrenRunTheDaemonsBinary(t *testing.T) {
	u := newUpgrading(t, gofs)
	s1 := u.withEveryChild()
	u.put("/bin/false", s1)
	u.restartChildren(s1, gofs)
	s1.prints("volume status small", " Y ")
	s1.Do("volume create second size 1G none")
	u.install(gofs, s1)
	u.connected()
	s1.Do("volume create third size 1G none")
	if u.pidOf("second") != u.pidOf("small") || u.pidOf("third") == u.pidOf("small") {
		t.Error(s1.Must("volume", "status"))
	}
}

// A gateway outlives "pool restart". One without clients is no obstacle to a raise, so it has to make way by itself.
func TestUpgradeOfIdleGateway(t *testing.T) {
	u := newUpgrading(t, gofs)
	next, s1 := u.release("next", 0, 1), u.nodes[0]
	gatewayRuns := func(release string) {
		u.Sh("for i in $(seq 600); do cmp -s /proc/$(pgrep -f '^%s gateway ')/exe %s && exit; sleep 0.1; done; false",
			s1.Program, release)
	}
	s1.Do("volume set vol gluster-clients on")
	gatewayRuns(gofs)
	u.install(next, u.nodes...)
	u.connected()
	u.succeeds(s1, "pool restart")
	u.put(next, u.client)
	u.succeeds(u.client, "client upgrade")
	gatewayRuns(gofs)
	s1.Do("pool level raise")
	gatewayRuns(next)
}

func TestOptionWaitsForItsLevel(t *testing.T) {
	u := &upgrading{pool: newPool(t, 0)}
	n := u.join(1)
	u.nodes = append(u.nodes, n)
	u.install(earlierRelease(t, "0-1"), n)
	n.Do("volume create vol %s:%s force", n.Addr, n.Path("bricks/vol"))
	u.install(gofs, n)
	n.Refuses("gofs pool level", "volume set vol server.allow-insecure off")
	n.prints("pool level", "Finish the upgrade")
	n.Do("pool level raise")
	n.Do("volume set vol server.allow-insecure off")
}

// earlierRelease builds a release with these levels. "0-0" stands in for 0.9, and "0-1" for 0.10.
func earlierRelease(t *testing.T, levels string) string {
	path := t.TempDir() + "/gofs"
	if err := gofsd.BuildRelease(path, "earlier-"+levels, levels); err != nil {
		t.Fatal(err)
	}
	return path
}

// A pool of level 0 that has been switched off opens with this build alone.
func TestMigrationOfStoredPool(t *testing.T) {
	first := earlierRelease(t, "0-0")
	for _, name := range []string{"all servers", "one is gone"} {
		t.Run(name, func(t *testing.T) {
			u := newUpgrading(t, first)
			s1, s2, s3 := u.nodes[0], u.nodes[1], u.nodes[2]
			u.Sh("echo kept >%s/file && sync %[1]s/file && umount %[1]s", u.mnt)
			for _, n := range u.nodes {
				n.End()
			}
			u.install(gofs, s1)
			s1.prints("pool level", "Feature level: 0", s2.Addr+" has last run")
			u.install(gofs, s2)
			s2.prints("pool level", "raised to 1:\\s+"+s3.Addr+" has last run[^\n]*\\s*$")
			s1.prints("doctor", "feature level 0", "gofs pool level raise force")
			s1.Refuses("feature level 0", "volume set vol features.trash on")
			s1.Refuses(s3.Addr+" has last run", "pool level raise")
			if status, _ := s1.Try("volume", "status", "vol"); running(status) > 0 {
				t.Errorf("bricks serve at level 0:\n%s", status)
			}
			u.Sh("! test -e %s", s1.Path("bricks/vol/.glusterfs/gofs-brick-level"))
			if name == "all servers" {
				u.install(gofs, s3)
			} else {
				s1.Do("pool level raise force")
			}
			s2.prints("pool level", "Feature level: 1")
			u.logSays(s1.Path("bricks/vol/.glusterfs/gofs-brick-level"), "1")
			u.logSays(s2.Path("bricks/vol/.glusterfs/gofs-brick-level"), "1")
			u.put(gofs, u.client)
			if out, err := u.mountAt(u.mnt, ",outage-timeout=600"); err != nil {
				t.Fatalf("mount: %v\n%s", err, out)
			}
			u.Sh("grep -x kept %s/file && echo more >>%[1]s/file && sync %[1]s/file", u.mnt)
			s1.Do("volume set vol features.trash on")
			if name == "one is gone" {
				u.install(first, s3)
				s1.prints("doctor", s3.Addr+" is running, but .* the peer's gofs is too old")
				u.install(gofs, s3)
			}
			s3.prints("pool level", "Feature level: 1")
			u.healed("vol")
			s1.holdsEqualCopies("vol")
		})
	}
}

// A pool that runs 0.10 has never left level 0. It can go back until its last server is upgraded, and a writer notices
// nothing.
func TestMigrationOfRunningPool(t *testing.T) {
	first, previous := earlierRelease(t, "0-0"), earlier
	if previous == "" {
		previous = earlierRelease(t, "0-1")
	}
	u := newUpgrading(t, first)
	s1, s2, s3 := u.nodes[0], u.nodes[1], u.nodes[2]
	stop := u.keepWriting()
	u.install(previous, u.nodes...)
	u.connected()
	u.succeeds(s1, "pool restart")
	u.put(previous, u.client)
	u.succeeds(u.client, "client upgrade")

	u.install(gofs, s2, s3)
	u.connected()
	s1.Do("volume set vol user.note beside")
	s3.prints("volume get vol user.note", "beside")
	s3.Refuses("feature level 0", "volume set vol user.note refused")
	u.put(gofs, u.client)
	u.fails(u.client, "too new", "client upgrade")
	u.install(previous, s3)
	s3.prints("pool level", "Feature level: 0")
	u.connected()
	s3.Do("volume set vol user.note back")

	u.install(gofs, s3, s1)
	s1.prints("pool level", "Feature level: 1")
	u.connected()
	u.succeeds(s1, "pool restart")
	u.succeeds(u.client, "client upgrade")
	stop()
	s1.holdsEqualCopies("vol")
}

// logSays waits until a log has the text.
func (p *pool) logSays(path, text string) {
	p.T.Helper()
	p.eventually(patience, func() string {
		if log, _ := os.ReadFile(path); !strings.Contains(string(log), text) {
			return fmt.Sprintf("%s does not say %q", path, text)
		}
		return ""
	})
}

// TestPreviousRelease takes a pool from the real previous release to this build, server by server, and back.
// It then goes there again, and raises the feature level.
func TestPreviousRelease(t *testing.T) {
	if earlier == "" {
		t.Skip("runs in make test-all and make upgrade-test, which build that release")
	}
	t.Run("arbiter", func(t *testing.T) {
		u := newUpgrading(t, earlier)
		stop := u.keepWriting()
		u.upgradeFromEarlier()
		stop()
		u.nodes[0].holdsEqualCopies("vol")
	})
	t.Run("before the daemon restarts", func(t *testing.T) { // it starts this build with its flags
		u := newUpgrading(t, earlier)
		s1 := u.withEveryChild()
		s1.Do("volume set vol features.trash on")
		u.put(gofs, s1)
		u.restartChildren(s1, gofs)
		s1.prints("volume status small", " Y ")
		s1.prints("volume status vol nfs", "NFS Server on localhost +2049 +0 +Y ")
		s1.Do("volume trash vol list")
		u.healed("vol")
	})
	t.Run("named bricks", func(t *testing.T) {
		u := newUpgradingWith(t, earlier, onOwnDisks("replica 3"))
		u.upgradeFromEarlier()
		u.repairsAndGrows()
	})
	t.Run("three sets", func(t *testing.T) {
		u := newUpgradingWith(t, earlier, func(p *pool, vol string) {
			bricks := slices.Concat(bricksOn("a", p.nodes...), bricksOn("b", p.nodes...), bricksOn("c", p.nodes...))
			p.nodes[0].Do("volume create %s replica 2 arbiter 1 %s force", vol, strings.Join(bricks, " "))
			p.nodes[0].Do("volume start %s", vol)
		})
		u.writeTree()
		stop := u.keepWriting()
		u.upgradeFromEarlier()
		u.mixesOldAndNewDirectories()
		stop()
		u.healed("vol")
		u.nodes[0].checkPlacement("vol")
	})
	t.Run("replica 2", func(t *testing.T) {
		u := newUpgradingWith(t, earlier, func(p *pool, vol string) {
			p.nodes[0].Do("volume create %s replica 2 %s %s force", vol, p.nodes[0].pairBrick(), p.nodes[1].pairBrick())
			p.nodes[0].Do("volume start %s", vol)
		})
		stop := u.keepWriting()
		u.upgradeFromEarlier()
		u.nodes[0].prints("volume get vol cluster.quorum-type", "witness")
		for _, n := range u.nodes[:2] { // the writer goes on with either brick
			n.mayStop()
			n.End()
			u.Sh("date >>%s/upgrades && sync %[1]s/upgrades", u.mnt)
			n.Start()
		}
		u.healed("vol")
		stop()
		u.nodes[0].holdsEqualCopies("vol")
	})
}

// upgradeFromEarlier installs this build, the previous release and this build again, and raises the feature level.
func (u *upgrading) upgradeFromEarlier() {
	for _, release := range []string{gofs, earlier, gofs} {
		for _, n := range u.nodes {
			u.install(release, n)
			u.connected()
			n.Do("volume set vol user.seen %d", time.Now().UnixNano())
		}
		u.succeeds(u.nodes[0], "pool restart")
		u.put(release, u.client)
		serving := fmt.Sprintf("/proc/$(pgrep -nf '^%s mount ')/exe", u.client.Program)
		u.Sh("pkill -USR2 -of '^%s mount ' && for i in $(seq 300); do cmp -s %s %s && exit; sleep 0.1; done; false",
			u.client.Program, serving, release)
		u.Sh("date >>%s/upgrades && sync %[1]s/upgrades", u.mnt)
	}
	u.fails(u.nodes[0], "needs feature level 2", "volume set vol cluster.quorum-type witness")
	u.succeeds(u.nodes[0], "pool level raise")
	u.nodes[0].prints("pool level", fmt.Sprint("Feature level: ", feature.Newest))
}

// mixesOldAndNewDirectories adds subtrees to the wide directories of writeTree, renames between both kinds, and
// rebalances all of them onto another set.
func (u *upgrading) mixesOldAndNewDirectories() {
	s1 := u.nodes[0]
	both := func(script string) {
		u.T.Helper()
		u.Sh("set -e; for top in %s %s; do cd $top/tree; %s; done; sync -f .", u.Dir, u.mnt, script)
		u.compareTree()
	}
	u.eventually(patience, func() string { // the mount gets the volfile of the new level a moment after the raise
		dir := filepath.Base(strings.TrimSpace(u.Sh("mktemp -d -p %s", u.mnt))) + "/a/b"
		u.Sh("mkdir -p %s/%s && sync -f %[1]s", u.mnt, dir)
		if _, err := placement.SoleOn(s1.subvolumes("vol"), dir); err != nil {
			return err.Error()
		}
		return ""
	})
	both(makeSubtrees)
	s1.homesOfSubtrees("vol", "tree")
	both(`mv 1/? t0/a/b; mv t1/a/b/large 2/moved; ln 3/large t1/a/b/link; mv 4 t2/a/b/c/old; mv t3/a/b/c 5/new
		mv -T 6 t4/a/empty; mv t5/a/b/c t2/a/b/c/old/new; rm -r 7 t5/a/empty`)

	s1.addSet("d", u.nodes...)
	s1.rebalance("vol")
	s1.wantSubtreeOnLastSet("vol", "tree")
	u.compareTree()
	both("mv t2/a/b/c/old 4; mv 5/new t3/a/b/c; echo more >>4/new/1; mkdir -p 8/x/y; mv t0/a/b/? 8/x/y")

	fresh := u.Dir + "/fresh"
	if out, err := u.mountAt(fresh, ""); err != nil {
		u.T.Fatalf("mount: %v\n%s", err, out)
	}
	defer u.Sh("umount -l %s", fresh)
	u.Sh("diff -r --no-dereference %s/tree %s/tree", u.Dir, fresh)
}
