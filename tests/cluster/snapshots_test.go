package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/difftree"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// A history is a volume with snapshots, and the trees that they should have.
type history struct {
	*twinned
	trees map[string]map[string]string
}

func startHistory(t *testing.T, lay layout) *history {
	lay.options = append(lay.options, "features.uss", "on")
	h := &history{startTwinned(t, lay), map[string]map[string]string{}}
	h.run("snapshot config activate-on-create enable")
	return h
}

// run runs a command that must succeed.
func (h *history) run(format string, a ...any) string {
	h.T.Helper()
	return h.Must(strings.Fields(fmt.Sprintf(format, a...))...)
}

// insist repeats a command that may be refused while bricks start or heal.
func (h *history) insist(format string, a ...any) {
	h.T.Helper()
	h.WaitFor(3*time.Minute, func() error {
		_, err := h.Try(strings.Fields(fmt.Sprintf(format, a...))...)
		if err != nil {
			h.T.Log(err)
			time.Sleep(time.Second)
		}
		return err
	})
}

func (h *history) refuses(want, format string, a ...any) {
	h.T.Helper()
	if out, err := h.Try(strings.Fields(fmt.Sprintf(format, a...))...); err == nil || !strings.Contains(out, want) {
		h.T.Fatalf("%s: want a refusal with %q, got %s", format, want, out)
	}
}

// take takes a snapshot, which should look like the twin.
func (h *history) take() string {
	h.T.Helper()
	name := fmt.Sprint("s", len(h.trees))
	h.trees[name] = snapshot(h.T, h.Dir+"/twin")
	h.insist("snapshot create %s v no-timestamp", name)
	return name
}

func (h *history) expect(name, dir string) {
	h.T.Helper()
	if d := brickdiff.Differences(h.trees[name], snapshot(h.T, dir)); d != "" {
		h.T.Fatalf("%s differs from snapshot %s: %.3000s", dir, name, d)
	}
}

// expectAll reads all snapshots through a new mount, which has nothing in its caches.
func (h *history) expectAll() {
	h.T.Helper()
	m := h.mount("outage-timeout=60")
	for name := range strings.FieldsSeq(h.run("snapshot list v")) {
		h.expect(name, m.path(".snaps/"+name))
	}
	m.umount()
}

// mountOther mounts another volume, or a snapshot.
func (h *history) mountOther(source string) *mounted {
	h.vol = source
	defer func() { h.vol = "v" }()
	return h.mount("outage-timeout=60")
}

// awaitRebuilt waits until all bricks have all snapshots.
func (h *history) awaitRebuilt() {
	h.T.Helper()
	h.WaitFor(3*time.Minute, func() error {
		if out := h.run("snapshot list --json"); strings.Contains(out, "lacking") {
			time.Sleep(time.Second / 2)
			return errors.New(out)
		}
		return nil
	})
}

// without runs f while bricks are offline and the daemon is not.
func (h *history) without(f func(), bricks ...int) {
	for _, i := range bricks {
		h.Sh("setfattr -n trusted.gfid -v wrong %s", h.bricks[i]) // so that it cannot start
		h.kill(i)
	}
	f()
	for _, i := range bricks {
		h.Sh("setfattr -n trusted.gfid -v 0x%032x %s", 1, h.bricks[i])
	}
	h.run("volume start v force")
	h.waitOnline()
}

// awaitHealthy waits until the mount uses all bricks, and these have all files and snapshots.
func (h *history) awaitHealthy() {
	h.WaitFor(3*time.Minute, func() error {
		if out := h.run("volume status v clients --json"); strings.Count(out, `"mount": true`) < len(h.bricks) {
			return errors.New(out)
		}
		// Of two copies, one may serve alone only once the pool has recorded that it has caught up.
		if out, _ := h.Try("status", "--json"); strings.Contains(out, `"behind": true`) {
			return errors.New(out)
		}
		return h.unclean()
	})
	h.awaitRebuilt()
}

// replace has a brick rebuilt. The first one is then moved as well.
func (h *history) replace(i int) {
	h.insist("volume reset-brick v %s start", h.brickNames()[i])
	h.replaceBrick(i)
	if i == 0 {
		h.replaceBrick(i)
	}
}

func (h *history) replaceBrick(i int) {
	old := h.brickNames()[i]
	h.bricks[i] += "x"
	h.insist("volume replace-brick v %s %s commit force", old, h.brickNames()[i])
	h.awaitRebuilt()
}

// Random operations, kills, a rebalance and the replacement of a whole set: every snapshot keeps its tree, quota list
// equals a fresh count, and nothing is taken for rot.
func TestSnapshotModel(t *testing.T) {
	sharded := replica3
	sharded.options = []string{"features.shard", "on", "features.shard-block-size", "4MB"}
	for name, lay := range map[string]layout{"arbiter": arbiter, "dispersed": dispersed3, "4+2": dispersed6,
		"sharded": sharded, "distributed": plain3, "two copies": {words: "replica 2", bricks: 2, set: 2},
		"subtrees": together(plain3)} {
		t.Run(name, func(t *testing.T) {
			if name != "dispersed" {
				tier.All(t)
			}
			t.Parallel()
			snapshotModel(t, startHistory(t, lay))
		})
	}
}

func snapshotModel(t *testing.T, h *history) {
	s := cmp.Or(*seed, time.Now().UnixNano()%1000000)
	t.Logf("-seed %d", s)
	h.both("mkdir t; cp $R image")
	h.run("volume bitrot v enable")
	h.quota("enable")
	h.quota("limit-usage / 1PB")
	w := difftree.New(uint64(s), h.m.path("t"), h.Dir+"/twin/t")
	work := func() string {
		change(t, w, tier.Size(10, 30))
		// Nothing syncs this, so a dispersed volume has it in its redo logs.
		h.Sh("for d in twin m0; do dd if=%s/random of=%[1]s/$d/image bs=7001 count=9 seek=%d conv=notrunc; done",
			h.Dir, len(h.trees)*211%1300)
		return h.take()
	}
	if err := w.Fill(tier.Size(10, 40)); err != nil {
		t.Fatal(err)
	}
	first, second := work(), work()
	if h.layout.set > 1 {
		h.awaitHealthy()
		h.without(func() { work() }, 0)
		h.awaitHealthy()
		h.without(h.expectAll, 1)
	}
	h.run("snapshot delete %s", second)
	h.kill(1)
	h.waitOnline()
	last := work()
	if tier.IsAll() {
		last = h.grow()
		for i := 0; i < h.layout.set && h.layout.set > 1; i++ {
			h.awaitRebuilt()
			h.replace(i)
			work()
		}
	}
	h.awaitRebuilt()
	h.awaitQuotaCounts(h.m, 1)
	if _, sum := (rotting{h.twinned}).rot(); sum.FoundBlocks > 0 {
		t.Errorf("%d blocks were taken for corrupt", sum.FoundBlocks)
	}
	h.run("snapshot clone w %s", last)
	h.run("volume start w")
	h.expect(last, h.mountOther("w").dir)
	h.refuses("needs to be stopped", "snapshot restore %s", first)
	for _, name := range tier.Size([]string{first}, []string{first, last}) {
		h.m.umount()
		h.run("volume stop v")
		h.run("snapshot restore %s", name)
		h.run("volume start v")
		h.m.attach("")
		h.expect(name, h.m.dir)
		h.awaitQuotaCounts(h.m, 1)
		h.Sh("cd %s && rm -r t image && mkdir new && touch new/{1..9} {1..9}", h.m.dir)
	}
	h.expectAll()
}

// grow adds a set, and takes snapshots while files migrate to it. It returns one of them.
func (h *history) grow() (name string) {
	before, n := h.take(), len(h.bricks)
	for i := range h.layout.set {
		h.addDisk(n+i, "2G")
	}
	added := strings.Join(h.brickNames()[n:], " ")
	h.run("volume add-brick v %s force", added)
	h.insist("volume rebalance v start")
	for i := range 4 {
		name = fmt.Sprint("moving", i)
		h.trees[name] = h.trees[before]
		h.insist("snapshot create %s v no-timestamp", name)
	}
	h.WaitFor(3*time.Minute, func() error { return ended(h.run("volume rebalance v status")) })
	after := h.take()
	if h.awaitRebuilt(); h.run("snapshot diff %s %s", before, after) != "" {
		h.T.Errorf("a rebalance shows as a difference:\n%s", h.run("snapshot diff %s %s", before, after))
	}
	h.refuses("would destroy snapshots", "volume remove-brick v %s force", added)
	return name
}

// While a program renames a file between directories and counts in two others, each snapshot is one moment, and is the
// same on all bricks.
func TestSnapshotIsOneMoment(t *testing.T) {
	tier.All(t)
	h := startHistory(t, twoArbiters)
	h.Sh("cd %s && mkdir x y && touch x/0 a b c d", h.m.dir)
	ctx, stop := context.WithCancel(t.Context())
	var program errgroup.Group
	program.Go(func() (err error) {
		token := func(i int) string { return h.m.path(fmt.Sprintf("%c/%d", "xy"[i%2], i)) }
		for i := 1; ctx.Err() == nil && err == nil; i++ {
			err = os.Rename(token(i-1), token(i))
			for _, name := range []string{"a", "b", "c", "d"} {
				err = cmp.Or(err, os.Truncate(h.m.path(name), int64(i)))
			}
		}
		return err
	})
	for range 15 {
		h.take()
	}
	stop()
	if err := program.Wait(); err != nil {
		t.Fatal(err)
	}
	for name := range h.trees {
		h.Sh(`set -ex; cd %s/.snaps/%s; n=$(find x y -type f -printf '%%f '); stat -c %%s a b c d | sort -crn
			[ $n -ge $(stat -c %%s a) ]; [ $n -le $(($(stat -c %%s d) + 1)) ]`, h.m.dir, name)
		h.trees[name] = snapshot(t, h.m.path(".snaps/"+name))
	}
	h.awaitRebuilt()
	for i := range 2 {
		h.without(h.expectAll, i, 3+i)
	}
}

// What users see: .snaps with the permissions of the time, a mounted snapshot, and the differences.
func TestSnapshotsForUsers(t *testing.T) {
	h := startHistory(t, layout{bricks: 2, set: 1,
		options: []string{"features.shard", "on", "features.shard-block-size", "4MB"}})
	h.both(`mkdir d; echo mine >d/mine; chown 7 d/mine; echo secret >d/secret; chmod 600 d/*; touch moves $'\xff'
		cat $R $R >image`)
	h.take()
	h.both(`rm d/mine; chmod 644 d/secret; mkdir new; mv moves new
		echo changed | dd of=image bs=1M seek=5 conv=notrunc`)
	h.take()
	h.expect("s0", h.mountOther("snaps/s0/v").dir)
	h.Sh(`set -ex; cd %s; user() { setpriv --reuid 7 --regid 7 --clear-groups "$@"; }
		fails() { want=$1; shift; "$@" 2>&1 | grep "$want"; }
		user grep mine d/.snaps/s0/mine; user cat d/.snaps/s1/secret; fails denied user cat d/.snaps/s0/secret
		[ "$(ls new/.snaps)" = s1 ]; [ -z "$(ls -a | grep snaps)" ]; ls -la .snaps/s0/d d/.snaps/s0
		for verb in touch rm 'chmod 0' 'truncate -s 0'; do fails Read-only $verb .snaps/s0/moves; done
		fails Read-only mkdir .snaps/x; fails Read-only touch ../m1/x; flock -s .snaps/s0/image true
		cp -a d/.snaps/s0/mine d; user grep mine d/mine`, h.m.dir)
	const want = "M\t/\nM\t/d\n-\t/d/mine\nM\t/d/secret\nM\t/image\nR\t/moves -> /new/moves\n+\t/new\n"
	if got := h.run("snapshot diff s0 s1"); got != want {
		t.Errorf("the differences are\n%s", got)
	}
	got := strings.Join(strings.Fields(h.run("snapshot diff s0 s1 --json")), "")
	if !strings.Contains(got, `"ranges":[{"offset":5242880,"length":4096}]`) {
		t.Errorf("one changed block is reported as %s", got)
	}
	h.run("snapshot deactivate s0")
	h.Sh(`cd %s && [ "$(ls .snaps)" = s1 ] && ! dd if=../m1/image of=/dev/null iflag=direct bs=4k`, h.m.dir)
	h.run("volume set v features.snapshot-directory .old features.show-snapshot-directory on")
	h.WaitFor(time.Minute, func() error {
		_, err := gofsd.Shell(time.Minute, "cd %s && ls -a | grep -x .old && ls .old/s1", h.m.dir)
		return err
	})
}

// A name that stays in its directory is no difference, even if that directory is renamed and the file's other names
// change.
func TestDiffOfLinksInRenamedDirectory(t *testing.T) {
	t.Parallel()
	h := startHistory(t, layout{bricks: 1, set: 1})
	h.both("mkdir d; touch d/gains d/loses; ln d/loses old")
	h.take()
	h.both("mv d e; ln e/gains new; rm old")
	h.take()
	const want = "M\t/\nR\t/d -> /e\n+\t/new\n-\t/old\n"
	if got := h.run("snapshot diff s0 s1"); got != want {
		t.Errorf("the differences are\n%s", got)
	}
}

// A snapshot gives nobody what they never had, and does not revive a setuid program.
func TestSnapshotsGrantNothing(t *testing.T) {
	t.Parallel()
	h := startHistory(t, layout{bricks: 2, set: 1})
	h.Sh(`set -ex; cd %s; mkdir -p home/{proj,stays}/sub opened/d shared; cp /usr/bin/id id; chmod u+s id
		cp /bin/cat cat; setfattr -n security.capability -v 0x0100000202000000000000000000000000000000 cat
		for d in home/proj home/stays opened/d; do echo secret >$d/.env; done; mknod -m 666 zero c 1 5
		echo secret >private; chown -R 7:7 home; chmod 700 home opened private`, h.m.dir)
	h.run("snapshot create s v no-timestamp")
	h.mountOther("snaps/s/v")
	h.Sh(`set -x; cd %s; as() { setpriv --reuid $1 --regid $1 --clear-groups "${@:2}"; }
		denied() { "$@" 2>&1 | grep -q denied || wrong="$wrong, $*"; }
		allowed() { "$@" || wrong="$wrong, $*"; }
		allowed test $(as 8 ./id -u) = 0; allowed as 8 ./cat private
		rm id cat zero home/proj/.env opened/d/.env; mv home/proj shared; chmod 755 opened
		allowed as 7 cat shared/proj/.snaps/s/.env; denied as 8 cat shared/proj/.snaps/s/.env
		denied as 8 ls shared/proj/sub/.snaps/s/; denied as 8 cat opened/d/.snaps/s/.env
		(cd home/stays; as 8 cat .snaps/s/.env) || wrong="$wrong, below an unchanged directory"
		for past in .snaps/s ../m1; do
			ls -l $past; allowed test $(as 8 $past/id -u) = 8
			denied as 8 $past/cat private; denied as 8 head -c 1 $past/zero
		done
		echo "wrong: $wrong"; test -z "$wrong"`, h.m.dir)
}

// A snapshot that was reported as taken survives a blackout, although the application had synced nothing.
func TestSnapshotSurvivesBlackout(t *testing.T) {
	tier.All(t)
	for _, lay := range []layout{replica3, dispersed3} {
		h := startHistory(t, lay)
		const overwrite = "dd if=../random of=f bs=5000 skip=%d count=99 conv=notrunc; "
		h.Sh("set -e; for d in twin m0; do cd %s/$d; cp ../random f; cp f g; "+overwrite+"done", h.Dir, 1)
		h.take()
		h.Sh("set -e; cd %s; "+overwrite+"sync f; rm g", h.m.dir, 2)
		h.cutPower([]*mounted{h.m}, 0, 1, 2)()
		h.waitOnline()
		h.WaitFor(2*time.Minute, func() error {
			if why := h.reason(0) + h.reason(1) + h.reason(2); why != "" {
				return errors.New(why)
			}
			return nil
		})
		h.expectAll()
	}
}

// A mount that was forgotten during a restore fails, rather than write into the restored files.
func TestRestoreCutsOffMounts(t *testing.T) {
	t.Parallel()
	h := startHistory(t, layout{bricks: 1, set: 1})
	h.both("echo old >f")
	h.take()
	f, err := os.OpenFile(h.m.path("f"), os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h.run("volume stop v")
	h.run("snapshot restore s0")
	h.run("volume start v")
	if _, err := f.WriteString("late"); err == nil {
		t.Error("a descriptor from before the restore can still write")
	}
	h.expect("s0", h.mountOther("v").dir)
}

func TestSnapshotsFillTheDisk(t *testing.T) {
	tier.All(t)
	lay := arbiter
	lay.size = "320M"
	h := startHistory(t, lay)
	h.both("for i in $(seq 50); do cat $R; done >big; cp $R other")
	h.take()
	const overwrite = "dd if=/dev/zero of=%s/big bs=1M count=143 conv=notrunc,fsync"
	if out, _ := gofsd.Shell(2*time.Minute, overwrite, h.m.dir); !strings.Contains(out, "error writing") ||
		!strings.Contains(out, "No space left") {
		t.Fatalf("the write that does not fit is not the one to fail: %s", out)
	}
	if out, _ := h.Try("doctor"); !strings.Contains(out, "gofs snapshot delete") {
		t.Errorf("doctor says:\n%s", out)
	}
	h.expectAll()
	h.run("snapshot delete s0")
	h.WaitFor(2*time.Minute, func() error {
		_, err := gofsd.Shell(time.Minute, overwrite+" && cmp %[1]s/other %s/random", h.m.dir, h.Dir)
		return err
	})
}

// PostgreSQL under pgbench on two sets: a clone of each of ten snapshots recovers, with consistent balances.
func TestSnapshotsOfPostgreSQL(t *testing.T) {
	tier.All(t)
	tier.Needs(t, "psql")
	t.Parallel()
	h := startHistory(t, twoArbiters)
	postgres := func(m *mounted, script string) (string, error) {
		return gofsd.Shell(10*time.Minute, `set -e; cd /; export PGHOST=%s/sockets PGDATA=%s/pg PGDATABASE=postgres
			PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH; install -d -m 700 -o postgres $PGHOST $PGDATA
			as() { setpriv --reuid postgres --regid postgres --init-groups "$@"; }
			start() { as pg_ctl -s -w -t 300 -l $PGHOST/log start \
				-o "-k $PGHOST -c listen_addresses= -c recovery_init_sync_method=syncfs"; }
			trap 'as pg_ctl -s -w -m immediate stop' EXIT; %s`, h.Dir, m.dir, script)
	}
	var bench errgroup.Group
	bench.Go(func() error {
		_, err := postgres(h.m, `as initdb -k -N; start; as pgbench -q -i; as pgbench -n -t 1; touch $PGHOST/busy
			while [ -e $PGHOST/busy ]; do as pgbench -n -c 4 -T 3; as psql -c checkpoint; done`)
		return err
	})
	busy := h.Dir + "/sockets/busy"
	defer os.Remove(busy)
	h.WaitFor(5*time.Minute, func() error { return syscall.Access(busy, 0) })
	for range 10 {
		time.Sleep(time.Second / 2)
		h.take()
	}
	if err := cmp.Or(os.Remove(busy), bench.Wait()); err != nil {
		t.Fatal(err)
	}
	h.awaitRebuilt()
	for name := range h.trees {
		h.run("snapshot clone of-%s %[1]s", name)
		h.run("volume start of-%s", name)
		m := h.mountOther("of-" + name)
		out, err := postgres(m, `rm $PGDATA/postmaster.pid; start; as psql -Atc 'select sum(delta) = all(array[
			(select sum(abalance) from pgbench_accounts), (select sum(bbalance) from pgbench_branches),
			(select sum(tbalance) from pgbench_tellers)]), count(*) from pgbench_history'`)
		if t.Logf("%s: consistent|transactions: %s", name, out); err != nil || !strings.HasPrefix(out, "t|") {
			t.Fatal(err)
		}
		m.umount()
		h.run("volume stop of-%s", name)
	}
}

// A restore that fails half way is cancelled, and the volume is as it was.
func TestFailedRestoreIsCancelled(t *testing.T) {
	t.Parallel()
	h := startHistory(t, arbiter)
	h.both("mkdir d; echo old | tee d/changed d/deleted stuck >moved")
	h.take()
	h.both("echo new | tee d/changed stuck >added; rm d/deleted; mv moved d/")
	h.trees["present"] = snapshot(t, h.Dir+"/twin")
	h.m.umount()
	h.run("volume stop v")
	h.Sh("chattr +i %s/stuck %s/stuck", h.bricks[0], h.bricks[1])
	h.refuses("gofs snapshot restore volume v cancel", "snapshot restore s0")
	h.refuses("has not been restored yet", "volume start v")
	h.Sh("chattr -i %s/stuck", h.bricks[0])
	h.refuses("gofs snapshot restore volume v cancel", "snapshot restore s0")
	h.refuses("has not been restored yet", "volume start v") // although a quorum is ready

	h.Try("snapshot", "restore", "volume", "v", "cancel") // the bricks follow as soon as they can
	h.Sh("chattr -i %s/stuck", h.bricks[1])
	h.insist("volume start v")
	h.refuses("no restore that can be cancelled", "snapshot restore volume v cancel")
	h.waitOnline()
	m := h.mountOther("v")
	h.expect("present", m.dir)
	h.expect("s0", m.path(".snaps/s0"))
	h.checkClean()
}

// A file in split-brain is named, and stays one in the snapshot and after a restore.
func TestSnapshotWithSplitBrain(t *testing.T) {
	t.Parallel()
	h := startHistory(t, replica2)
	h.both("echo good | tee good >split")
	h.m.umount()
	h.run("volume stop v")
	h.split("split", [2]string{"first", "second"})
	h.run("volume start v")
	if out := h.run("snapshot create s v no-timestamp"); !strings.Contains(out, `"/split" is in split-brain`) {
		t.Errorf("the command says: %s", out)
	}
	const check = "cd %s && grep good good && cat split 2>&1 | grep 'Input/output error'"
	h.Sh(check, h.mountOther("snaps/s/v").dir)
	h.Sh("rm %s/split", h.mountOther("v").dir)
	h.run("volume stop v")
	h.run("snapshot restore s")
	h.run("volume start v")
	h.Sh(check, h.mountOther("v").dir)
	h.Sh("grep first %s/split && grep second %s/split", h.bricks[0], h.bricks[1])
}

// A brick that gets a snapshot later does not serve the one version that it was sent of a file in split-brain.
func TestRebuiltSnapshotWithSplitBrain(t *testing.T) {
	t.Parallel()
	h := startHistory(t, replica2)
	h.both("echo good | tee good >split")
	h.m.umount()
	h.run("volume stop v")
	h.split("split", [2]string{"first", "second"})
	h.run("volume start v")
	h.run("snapshot create s v no-timestamp")
	h.Sh("rm %s/split", h.mountOther("v").dir)
	h.run("volume heal v enable")
	for i := range 2 { // the second is refused until the first has the snapshot
		h.WaitFor(3*time.Minute, func() error {
			time.Sleep(500 * time.Millisecond)
			return rotting{h.twinned}.replace(i)
		})
	}
	h.Sh("cd %s && grep good good && cat split 2>&1 | grep 'Input/output error'", h.mountOther("snaps/s/v").dir)
}
