package pool

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/difftree"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// A site is a pool with one volume. Its first node takes the commands, and has the mounts.
type site struct {
	*node
	nodes  []*node
	volume string
	sets   int
	// subtrees leaves a volume of several sets its default placement. Otherwise every directory is spread over them.
	subtrees bool
}

const geoPatience = 4 * time.Minute

// newSites makes two pools of n nodes each, whose volumes have yet to be created.
func newSites(t *testing.T, n int, disk string) (home, far *site) {
	p := newPool(t, 2*n)
	home = &site{node: p.nodes[0], nodes: p.nodes[:n], volume: "data"}
	far = &site{node: p.nodes[n], nodes: p.nodes[n:], volume: "copy"}
	for _, s := range []*site{home, far} {
		for _, other := range s.nodes {
			if other.ownDisk(disk); other != s.node {
				s.insist("peer probe %s", other.Addr)
			}
		}
		t.Cleanup(s.switchOff)
	}
	return home, far
}

// switchOff ends all processes of the machine, including workers and mounts.
func (n *node) switchOff() {
	n.p.Sh("ip netns pids %s | grep -vx $PPID | xargs -r kill -9; umount -lc %s; true", n.Namespace, n.Path("mnt*"))
	n.KillDaemon()
}

func (s *site) switchOff() {
	for _, n := range s.nodes {
		n.switchOff()
	}
}

// shell runs a script on the first node.
func (s *site) shell(format string, a ...any) (string, error) {
	script := fmt.Sprintf(`set -e; gofs() { %[1]s --gofsd-sock=%[2]s/run/gofsd.socket --mode=script "$@"; }
		mount() { mkdir -p $4; %[1]s mount $3 $4 -o acl,run-dir=%[2]s/run,log-file=%[2]s/log/m.log,outage-timeout=200; }
		`, gofs, s.Path("")) + fmt.Sprintf(format, a...)
	out, err := gofsd.In(s.p.T.Context(), s.Namespace, "timeout", "400", "bash", "-c", script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", fmt.Sprintf(format, a...), err, out)
	}
	return string(out), err
}

func (s *site) sh(format string, a ...any) string {
	s.p.T.Helper()
	out, err := s.shell(format, a...)
	if err != nil {
		s.p.T.Fatal(err)
	}
	return out
}

// until repeats a script until it succeeds.
func (s *site) until(format string, a ...any) (out string) {
	s.p.T.Helper()
	s.p.eventually(geoPatience, func() string {
		var err error
		if out, err = s.shell(format, a...); err != nil {
			time.Sleep(time.Second)
			return err.Error()
		}
		return ""
	})
	return out
}

// insist repeats a command that may be refused while nodes start, heal or elect a leader.
func (s *site) insist(format string, a ...any) string {
	s.p.T.Helper()
	return s.until("gofs "+format, a...)
}

func (s *site) geo(words string) string {
	s.p.T.Helper()
	return s.insist("volume geo-replication %s %s", s.volume, words)
}

func (s *site) nextSet() (bricks string) {
	s.sets++
	for _, n := range s.nodes {
		bricks += fmt.Sprintf(" %s:%s%d", n.Addr, n.Path("bricks/set"), s.sets)
	}
	return bricks
}

func (s *site) create(kind string, sets int, sharded bool) {
	for range sets {
		kind += s.nextSet()
	}
	if s.insist("volume create %s %s force", s.volume, kind); sharded {
		s.insist("volume set %s features.shard on features.shard-block-size 4MB", s.volume)
	}
	if sets > 1 && !s.subtrees { // so that names cross sets
		s.insist("volume set %s cluster.subvols-per-directory 100", s.volume)
	}
	s.insist("volume start %s force", s.volume)
}

func (s *site) mount() string {
	s.until("mount -t gofs %s:/%s %s", s.Addr, s.volume, s.Path("mnt"))
	return s.Path("mnt")
}

var tokenPattern = regexp.MustCompile(`\S+ create token (\S+)`)

func (s *site) pairWith(far *site, invite string) {
	s.geo(tokenPattern.FindString(far.geo(invite)))
	s.geo("config sync-interval 3600") // rounds begin at checkpoints
}

func (s *site) status() mgmt.GeoSession {
	var r struct{ Result []mgmt.GeoSession }
	if err := json.Unmarshal([]byte(s.geo("status --json")), &r); err != nil || len(r.Result) != 1 {
		s.p.T.Fatal(r, err)
	}
	return r.Result[0]
}

func (s *site) await(what string, ok func(mgmt.GeoSession) bool) (st mgmt.GeoSession) {
	s.p.T.Helper()
	s.p.eventually(geoPatience, func() string {
		said := st.Problem
		if st = s.status(); st.Problem != said {
			s.p.T.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), s.volume, st.Problem)
		}
		if ok(st) {
			return ""
		}
		time.Sleep(time.Second / 2)
		return fmt.Sprintf("waiting for %s: %+v", what, st)
	})
	return st
}

func (s *site) awaitProblem(text string) {
	s.p.T.Helper()
	s.geo("config checkpoint now")
	s.await(text, func(st mgmt.GeoSession) bool { return strings.Contains(st.Problem, text) })
}

// checkpoint waits until everything has arrived, and returns how many bytes that took.
func (s *site) checkpoint() uint64 {
	s.p.T.Helper()
	before := s.status().Sent
	s.geo("config checkpoint now")
	s.geo("start force")
	return s.await("the checkpoint", func(st mgmt.GeoSession) bool { return !st.CheckpointCompleted.IsZero() }).Sent -
		before
}

// readTree describes everything that geo-replication has to preserve. The inode numbers stand for hard links.
func readTree(root string) (map[string]string, error) {
	tree := map[string]string{}
	return tree, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		var st syscall.Stat_t
		if err = cmp.Or(err, syscall.Lstat(path, &st)); err != nil {
			return err
		}
		var data []byte
		if d.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		target, _ := os.Readlink(path)
		text := fmt.Sprintf("%d %o %d:%d %v %d %.8x %s", st.Ino, st.Mode, st.Uid, st.Gid, st.Mtim, st.Rdev,
			sha256.Sum256(data), target)
		for _, name := range brickdiff.XattrNames(path) {
			text += fmt.Sprintf(" %s=%x", name, brickdiff.Xattr(path, name))
		}
		tree[path[len(root):]] = text
		return err
	})
}

// tree reads a snapshot through a new mount, or the volume if there is no name.
func (s *site) tree(snapshot string) (tree map[string]string) {
	source, dir := s.volume, s.Path("mnt-tree")
	if snapshot != "" {
		source = mgmt.SnapshotVolfile(snapshot, s.volume)
	}
	s.until("mount -t gofs %s:/%s %s", s.Addr, source, dir)
	defer s.sh("umount -l %s", dir)
	s.p.eventually(time.Minute, func() (wrong string) { // a new mount may not have reached all sets yet
		var err error
		if tree, err = readTree(dir); err != nil {
			return err.Error()
		}
		return ""
	})
	return tree
}

func (s *site) expect(snapshot string, want map[string]string) {
	s.p.T.Helper()
	if d := brickdiff.Differences(want, s.tree(snapshot)); d != "" {
		s.p.T.Fatalf("%s %s differs: %.3000s", s.volume, snapshot, d)
	}
}

// beginSlowRound leaves the secondary in the middle of a round.
func (s *site) beginSlowRound(mnt string) {
	s.geo("config bandwidth-limit 20KB")
	s.sh("head -c 20M /dev/urandom >%s/unsent", mnt)
	s.geo("config checkpoint now")
	s.await("some data", func(st mgmt.GeoSession) bool { return st.Progress.Sent > 30000 })
}

const oddFiles = `mkdir -p a/b/c acl; echo 1 >one; echo 2 >two; ln one a/b/link; ln -s one sym; mkfifo fifo
	mknod dev c 1 3; touch acl/older $'\xff\n'; setfacl -m u:7:rx,d:g:8:rwx acl; touch acl/newer; chown -h 7:8 sym two
	chmod 6755 two; setfattr -n user.x -v 1 one a .; head -c 6M /dev/urandom >a/image
	echo end | dd of=sparse bs=1M seek=9 status=none`

// A session's life between a sharded volume and a distributed one, each on a single server.
func TestGeoReplication(t *testing.T) {
	home, far := newSites(t, 1, "1G")
	home.create("", 1, true)
	far.create("", 2, false)
	mnt := home.mount()
	home.sh("cd %s; %s", mnt, oddFiles)
	home.pairWith(far, "invite")
	home.checkpoint()
	far.expect("", home.tree(""))
	far.sh("gofs volume set copy features.read-only off; cd %s; touch x 2>&1 | grep Read-only; "+
		"[ $(stat -c %%b sparse) -lt 999 ]; cd /; umount -l %[1]s", far.mount())

	home.sh(`cd %s; mv one x; mv two one; mv x two; mv a/b b; mv a b/c/a; mv b a; rm -r acl; setfattr -x user.x two
		mv a/c/a/image acl; echo changed | dd of=acl bs=1M seek=5 conv=notrunc; fallocate -p -o 8192 -l 1M acl`, mnt)
	if sent := home.checkpoint(); sent > 64<<10 {
		t.Errorf("renames and one changed block took %d bytes", sent)
	}
	want := home.tree("")
	far.expect(far.status().Snapshot, want)
	home.sh("gofs volume geo-replication data verify")

	home.beginSlowRound(mnt)
	far.geo("promote")
	far.expect("", want)
	home.awaitProblem("are primaries")
	unsent := home.tree("")
	home.sh("umount -l %s", mnt)
	far.sh("cd %s; echo new >new; mv acl image", far.mount())
	home.expect(regexp.MustCompile(`data\.unsent\S+`).FindString(home.geo("reverse")), unsent)
	if sent := far.checkpoint(); sent > 64<<10 {
		t.Errorf("the way back took %d bytes", sent)
	}
	home.expect(home.status().Snapshot, far.tree(""))
}

// Both sites keep subtrees on one set. Files and directories are renamed between subtrees of different sets.
func TestGeoSubtrees(t *testing.T) {
	tier.All(t)
	home, far := newSites(t, 1, "1G")
	home.subtrees, far.subtrees = true, true
	home.create("", 3, false)
	far.create("", 2, false)
	mnt := home.mount()
	home.sh("cd %s; %s; sync -f .", mnt, makeSubtrees)
	home.pairWith(far, "invite")
	home.checkpoint()
	far.expect("", home.tree(""))

	here, there := home.homesOfSubtrees("data", ""), far.homesOfSubtrees("copy", "")
	from, to := -1, -1
	for i := range here {
		for k := range i {
			if here[i] != here[k] && there[i] != there[k] {
				from, to = i, k
			}
		}
	}
	if from < 0 {
		t.Fatalf("no two subtrees are apart on both sites: they are on sets %v and %v", here, there)
	}
	round := func(what string) {
		t.Helper()
		if sent := home.checkpoint(); sent > 64<<10 {
			t.Errorf("%s took %d bytes", what, sent)
		}
		far.expect(far.status().Snapshot, home.tree(""))
	}
	home.sh(`cd %s; from=t%d/a to=t%d/a; mv $from/b/large $to/b/moved; ln $to/b/large $from/empty/link
		mv $from/b/c $to/empty/c; mv $to/b/c $from/b/c; echo new >$from/b/c/new`, mnt, from, to)
	round("renames between sets")
	home.insist("volume add-brick data %s force", home.nextSet())
	home.rebalance("data")
	home.wantSubtreeOnLastSet("data", "")
	round("a rebalance")
	home.sh("cd %s; rm -r t%d; mv t%d/a t%[2]d; mkdir -p t%[2]d/b/c/d/e", mnt, from, to)
	round("a subtree in place of another")
	home.checkNeverDiverged()
	home.geo("verify")
	far.geo("promote")
	far.expect("", home.tree(""))
	far.checkPlacement("copy")
}

func TestGeoBadInput(t *testing.T) {
	tier.All(t)
	home, far := newSites(t, 1, "400M")
	home.create("", 1, false)
	far.create("", 1, false)
	mnt := home.mount()
	home.sh("cd %s; %s; gofs volume set data server.root-squash on", mnt, oddFiles)
	far.sh("cp -r %s/a %s; echo mine >%[2]s/mine; umount %[2]s", mnt, far.mount())
	far.Refuses("not empty", "volume geo-replication copy invite")
	create := "volume geo-replication data " + tokenPattern.FindString(far.geo("invite force"))
	home.Refuses("invalid, used or expired", create+"x")
	home.insist("%s", create)
	home.Refuses("invalid, used or expired", create)
	home.geo("config sync-interval 3600")
	if sent := home.checkpoint(); sent > 1<<20 {
		t.Errorf("data that was already there took %d bytes", sent)
	}
	home.sh("gofs volume reset data server.root-squash")
	first, firstTree := far.status().Snapshot, home.tree("")
	far.expect("", firstTree)
	far.Refuses("last complete round", "snapshot delete "+first)

	t.Log("a brick of the secondary is written to")
	home.sh("cd %s; seq 9999 >victim; echo 1 >lost; mkdir later", mnt)
	home.checkpoint()
	far.sh("gofs volume bitrot copy disable") // or the brick itself would notice
	far.sh("echo x | dd of=%s/victim conv=notrunc", far.Path("bricks/set1"))
	home.Refuses(`"/victim" has other contents`, "volume geo-replication data verify")
	far.sh("touch %s/later/stray", far.Path("bricks/set1")) // in an older directory, it would show in first too
	home.Refuses(`"/later/stray" exists only`, "volume geo-replication data verify")
	home.geo("resync")
	home.checkpoint()
	far.sh(`gofs volume stop copy; cd %s; rm $(find . -samefile lost); gofs volume start copy`, far.Path("bricks/set1"))
	home.sh("echo 2 >>%s/lost", mnt)
	home.checkpoint()
	home.sh("gofs volume geo-replication data verify")

	t.Log("the invitation is revoked in the middle of a file")
	home.beginSlowRound(mnt)
	home.geo("config bandwidth-limit 700KB")
	home.await("half", func(st mgmt.GeoSession) bool { return st.Progress.Sent > 10<<20 || st.Sent > 20<<20 })
	far.geo("revoke")
	home.awaitProblem("revoked")
	home.geo("stop")
	home.pairWith(far, "invite")
	home.geo("config bandwidth-limit 0")
	if sent := home.checkpoint(); sent > 14<<20 {
		t.Errorf("the second half of 20 MiB took %d bytes", sent)
	}

	t.Log("the secondary is full, and is promoted all the same")
	want := home.tree("")
	far.sh("cd %s; fallocate -l $(($(df --output=avail . | tail -1) - 30000))K filler", far.Path("bricks"))
	home.sh("cd %s; rm victim; head -c 60M /dev/urandom >big", mnt)
	home.awaitProblem("is full")
	home.sh("gofs doctor | grep 'is failing'")
	promoted := far.status().Snapshot
	far.geo("promote")
	far.expect("", want)
	far.sh("rm %s/filler", far.Path("bricks"))
	far.geo("reverse")
	home.checkpoint()

	t.Log("the secondary is unreachable until the primary needs the space")
	far.switchOff()
	home.awaitProblem("cannot reach")
	home.sh("rm %s/big; cd %s; fallocate -l $(($(df --output=avail . | tail -1) - 9000))K filler", mnt,
		home.Path("bricks"))
	home.until("head -c 40M /dev/zero | dd of=%s/fits bs=1M iflag=fullblock conv=fsync", mnt)
	far.Start()
	home.checkpoint()
	far.expect("", home.tree(""))

	t.Log("the primary deletes everything, and tries to displace the older rounds")
	flood := func(rounds int) {
		for range rounds {
			home.sh("cd %s; rm -r ./*; date >ransom", mnt)
			home.checkpoint()
		}
	}
	before := strings.Count(far.sh("gofs snapshot list copy"), ".geo_")
	flood(1)
	backup := far.Path("backup")
	far.until("mount -t gofs %s:/snaps/%s/copy %s", far.Addr, far.status().Snapshot, backup)
	flood(4)
	far.sh("cat %s/ransom; umount %[1]s; gofs snapshot info %s", backup, promoted)
	flood(1)
	if rounds := far.sh("gofs snapshot list copy"); strings.Count(rounds, ".geo_") > before+4 {
		t.Errorf("the secondary keeps %s", rounds)
	}

	t.Log("the secondary is offered to any primary")
	last := far.status().Snapshot
	home.geo("stop")
	far.geo("revoke")
	home.pairWith(far, "invite force")
	flood(4)
	far.sh("gofs snapshot info %s", last)
	far.geo("promote " + first)
	far.expect("", firstTree)
}

// Random operations, with cut links, kills and rebalances on both sides: every round equals the primary's snapshot.
func TestGeoModel(t *testing.T) {
	tier.All(t)
	const replicated, dispersed = "replica 2 arbiter 1", "disperse 3 redundancy 1"
	for name, kinds := range map[string][2]string{"to-dispersed": {replicated, dispersed},
		"to-sharded": {dispersed, replicated}} {
		t.Run(name, func(t *testing.T) {
			home, far := newSites(t, 3, "2G")
			home.create(kinds[0], 1, kinds[0] == replicated)
			far.create(kinds[1], 1, kinds[1] == replicated)
			geoModel(t, home, far)
		})
	}
}

func geoModel(t *testing.T, home, far *site) {
	seed, mnt := rand.Uint64N(1e6), home.mount()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 1))
	home.sh("cd %s; %s; mkdir t; for i in 1 2; do truncate -s 32M large$i; date >>large$i; done", mnt, oddFiles)
	w := difftree.New(seed, mnt+"/t", t.TempDir())
	home.pairWith(far, "invite")
	far.geo("config keep-rounds 50")
	home.geo("config bandwidth-limit 1MB")
	faults := slices.Concat(home.faults(far, r), far.faults(home, r))
	r.Shuffle(len(faults), func(i, k int) { faults[i], faults[k] = faults[k], faults[i] })
	for home.coordinator() == nil {
		home.geo("stop force")
		home.geo("start")
		home.await("a coordinator", func(st mgmt.GeoSession) bool { return st.NodeID != "" })
	}
	home.geo("pause")
	last := home.status().Round
	for _, fault := range faults {
		if err := w.Change(30); err != nil {
			t.Fatal(err)
		}
		home.sh("cd %s; truncate -s %d a/image; dd if=/dev/urandom of=a/image bs=70001 count=20 seek=%d conv=notrunc",
			mnt, r.IntN(12<<20), r.IntN(150))
		home.awaitHealed()
		far.awaitHealed()
		home.geo("start force")
		completed := func(st mgmt.GeoSession) bool { return st.Round != last }
		far.await("the round to begin", func(st mgmt.GeoSession) bool { return st.Receiving || completed(st) })
		time.Sleep(time.Duration(r.IntN(2000)) * time.Millisecond)
		undo := fault()
		home.await("the round", completed)
		home.geo("pause force")
		undo()
		st := home.status()
		last = st.Round
		var rounds struct{ Result []mgmt.Snapshot }
		json.Unmarshal([]byte(far.insist("snapshot list --json")), &rounds)
		i := slices.IndexFunc(rounds.Result, func(n mgmt.Snapshot) bool { return n.Round == last })
		far.expect(rounds.Result[i].Name, home.tree(st.Snapshot))
	}
	home.checkpoint()
	home.checkNeverDiverged()
	home.geo("verify")
	far.geo("promote")
	far.expect("", home.tree(home.status().Snapshot))
}

// coordinator returns the node that runs the session, unless that is the first one, which the test needs.
func (s *site) coordinator() *node {
	st := s.status()
	if i := slices.IndexFunc(st.Bricks, func(b mgmt.Brick) bool { return b.NodeID == st.NodeID }); i > 0 {
		return s.nodes[i]
	}
	return nil
}

// awaitHealed waits until the site could lose any one node.
func (s *site) awaitHealed() {
	s.until("[ $(gofs volume heal %s info | grep -c 'entries: 0') = %d ]; ! gofs snapshot list --json | grep lacking",
		s.volume, len(s.nodes)*s.sets)
}

// faults returns what can happen to a site during a round. Each returns what has to follow once that is complete.
func (s *site) faults(other *site, r *rand.Rand) []func() (undo func()) {
	note := func(what string) { s.p.T.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), s.volume, what) }
	onAll := func(script string) {
		for _, n := range s.nodes {
			s.p.Sh("ns=%s; %s", n.Namespace, script)
		}
	}
	return []func() func(){
		func() func() {
			note("the link is cut, and the workers die")
			routes := func(verb string) {
				for _, n := range other.nodes {
					onAll("ip -n $ns route " + verb + " blackhole " + n.Addr)
				}
			}
			routes("add")
			s.killWorkers()
			time.Sleep(3 * time.Second)
			routes("del")
			return func() {}
		},
		func() func() {
			note("a node dies")
			n := cmp.Or(s.coordinator(), s.nodes[1+r.IntN(2)])
			n.switchOff()
			return n.Start
		},
		func() func() {
			note("a rebalance")
			s.insist("volume add-brick %s %s force", s.volume, s.nextSet())
			s.insist("volume rebalance %s start force", s.volume)
			return func() {}
		},
	}
}

func (s *site) killWorkers() {
	for _, n := range s.nodes {
		s.p.Sh(`for p in $(ip netns pids %s); do grep -qzx georep /proc/$p/cmdline && kill -9 $p; done; true`, n.Namespace)
	}
}

// shuffle makes random changes with very few names, so that they are swapped and directories turn inside out. Most of
// them may fail.
func shuffle(r *rand.Rand, root string, n int) {
	pick := func() string {
		path := fmt.Sprint(root, "/", r.IntN(40))
		for info, err := os.Lstat(path); err == nil && info.IsDir() && r.IntN(4) > 0; info, err = os.Lstat(path) {
			path = fmt.Sprint(path, "/", r.IntN(4))
		}
		return path
	}
	for range n {
		switch path := pick(); r.IntN(10) {
		case 0, 1:
			os.Remove(path)
			os.Mkdir(path, 0o755)
		case 2, 3:
			os.WriteFile(path, fmt.Appendf(nil, "%*d", r.IntN(50000), r.Int()), 0o644)
		case 4:
			os.Link(path, pick())
		case 5:
			syscall.Removexattr(path, fmt.Sprint("user.", r.IntN(2)))
			syscall.Setxattr(path, fmt.Sprint("user.", r.IntN(2)), []byte(path), 0)
		default:
			syscall.Rename(path, pick())
		}
	}
}

// The receiver is killed again and again while it moves names between replica sets.
func TestGeoInterruptedRenames(t *testing.T) {
	tier.All(t)
	t.Run("spread", func(t *testing.T) { geoInterruptedRenames(t, false) })
	t.Run("subtrees", func(t *testing.T) { geoInterruptedRenames(t, true) })
}

func geoInterruptedRenames(t *testing.T, subtrees bool) {
	home, far := newSites(t, 1, "1G")
	home.subtrees, far.subtrees = subtrees, subtrees
	home.create("", 2, false)
	far.create("replica 3", 6, false)
	home.pairWith(far, "invite")
	seed, mnt := rand.Uint64N(1e6), home.mount()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 4 {
		shuffle(r, mnt, 400)
		for range 5 {
			home.sh("touch %s; gofs volume geo-replication data config checkpoint now", mnt)
			home.geo("start force")
			far.shell("timeout 5 sh -c 'until pgrep --ns $$ --nslist net -f gofs.geore[p]; do sleep .1; done'")
			time.Sleep(time.Duration(r.IntN(1200)) * time.Millisecond)
			far.killWorkers()
		}
		home.checkpoint()
		far.expect(far.status().Snapshot, home.tree(home.status().Snapshot))
	}
	home.checkNeverDiverged()
}

// checkNeverDiverged fails if a round had to compare everything, which would hide a mistake in a difference.
func (s *site) checkNeverDiverged() {
	if out, err := s.shell("grep 'secondary lacks' %s/*/log/gofsd.log", s.p.Dir); err == nil {
		s.p.T.Errorf("a difference was incomplete: %s", out)
	}
}

// drill runs the commands in one section of docs/guide/disaster-recovery.md.
func drill(home, far *site, section string) {
	t := home.p.T
	t.Helper()
	page, err := os.ReadFile("../../docs/guide/disaster-recovery.md")
	_, text, _ := strings.Cut(string(page), "\n## "+section+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	commands, token := regexp.MustCompile(`(?m)^(\w+)# (.*)`).FindAllStringSubmatch(text, -1), ""
	if commands == nil {
		t.Fatal("no commands in section ", section, err)
	}
	for _, c := range commands {
		s := map[string]*site{"home1": home, "far1": far}[c[1]]
		t.Log(time.Now().Format(time.TimeOnly), c[0])
		out := s.sh("%s", strings.NewReplacer("home1", home.Addr, "far1", far.Addr, "TOKEN", token,
			"/srv/data", s.Path("mnt")).Replace(c[2]))
		if found := tokenPattern.FindStringSubmatch(out); found != nil {
			token = found[1]
		}
	}
}

func (s *site) postgres(script string) string {
	s.p.T.Helper()
	return s.sh(`cd /; export PGHOST=%[1]s/sockets PGDATA=%[1]s/mnt/pg PGDATABASE=postgres
		PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH; install -d -m 700 -o postgres $PGHOST $PGDATA
		as() { setpriv --reuid postgres --regid postgres --init-groups "$@"; }
		start() { rm -f $PGDATA/postmaster.pid $PGHOST/.s.*; as pg_ctl -s -w -t 300 -l $PGHOST/log start \
			-o "-k $PGHOST -c listen_addresses= -c recovery_init_sync_method=syncfs"; }
		stop() { as pg_ctl -s -w -t 300 stop; }
		%s`, s.Path(""), script)
}

// transactions counts those of pgbench, and checks that the balances add up.
func (s *site) transactions() (n int) {
	s.p.T.Helper()
	out := s.postgres(`as psql -Atc 'select sum(delta) = all(array[(select sum(abalance) from pgbench_accounts),
		(select sum(bbalance) from pgbench_branches), (select sum(tbalance) from pgbench_tellers)]), count(*)
		from pgbench_history'`)
	if _, err := fmt.Sscanf(out, "t|%d", &n); err != nil {
		s.p.T.Fatalf("the database on %s is inconsistent: %s", s.volume, out)
	}
	return n
}

func TestDisasterRecovery(t *testing.T) {
	tier.All(t)
	tier.Needs(t, "psql")
	home, far := newSites(t, 1, "3G")
	home.create("", 2, false)
	far.create("replica 2 arbiter 1", 3, false)
	home.mount()
	home.sh("chmod 755 %s", home.p.Dir)
	home.postgres("as initdb -k -N; start; as pgbench -q -i; as pgbench -n -t 9")
	drill(home, far, "Set up")
	home.postgres("as pgbench -n -c 4 -R 50 -T 3600 &>/dev/null &")
	drill(home, far, "Check")
	safe := home.transactions()
	home.checkpoint()
	far.await("the next round", func(st mgmt.GeoSession) bool { return st.Receiving })
	home.switchOff()

	drill(home, far, "Fail over")
	far.postgres("start")
	recovered := far.transactions()
	if t.Logf("%d transactions before the checkpoint, %d recovered", safe, recovered); recovered < safe {
		t.Fatal("transactions are lost")
	}
	far.postgres("as pgbench -n -t 50")
	home.Start()
	home.awaitProblem("are primaries")
	home.until("[ $(gofs volume status data | grep -c ' Y ') = 2 ]")
	drill(home, far, "Reverse")
	far.postgres("as pgbench -n -t 50; stop")
	drill(home, far, "Fail back")
	if home.postgres("start"); home.transactions() != recovered+100 {
		t.Fatalf("%d transactions are back home, want %d", home.transactions(), recovered+100)
	}
	home.postgres("stop")
	drill(home, far, "Check")
}

// One file has different data on two bricks, and one name refers to different files.
func TestGeoWithSplitBrain(t *testing.T) {
	home, far := newSites(t, 2, "400M")
	home.create("replica 2", 1, false)
	far.create("replica 2", 1, false)
	home.sh("cd %s; mkdir d; echo old | tee split d/name >good; cd; umount %[1]s", home.mount())
	home.pairWith(far, "invite")
	home.checkpoint()
	home.geo("stop")
	home.sh("gofs volume set data features.bitrot off; gofs volume stop data") // the changes would count as rot
	for i, n := range home.nodes {
		home.sh(`cd %s; gfid() { getfattr -e hex -n trusted.gfid $1 | sed -n 's/.*=0x//p'; }
			uuid() { gfid $1 | sed -E 's/(.{8})(.{4})(.{4})(.{4})/\1-\2-\3-\4-/'; }
			blame() { setfattr -n trusted.afr.data-client-%d -v $2 $1; touch .glusterfs/indices/xattrop/$(uuid $1); }
			echo version %d >split; blame split 0x000000010000000000000000
			rm $(find . -samefile d/name); echo name %[3]d >d/name; blame d 0x000000000000000000000001
			setfattr -n trusted.gfid -v 0xaaaa000000004000800000000000000%[3]d d/name
			mkdir -p .glusterfs/aa/aa; ln d/name .glusterfs/aa/aa/$(uuid d/name)`, n.Path("bricks/set1"), 1-i, i)
	}
	home.insist("volume start data force")
	home.sh("echo new >%s/good", home.mount())
	home.checkpoint()
	if got := home.status().SplitBrain; !slices.Equal(got, []string{"/d", "/split"}) {
		t.Errorf("the status names %q", got)
	}
	far.sh("cd %s; grep new good; grep old split", far.mount())

	for _, path := range []string{"/split", "/d"} {
		home.insist("volume heal data split-brain source-brick %s:%s %s", home.Addr, home.Path("bricks/set1"), path)
	}
	home.until("test $(gofs volume heal data info | grep -c 'entries: 0') = 2")
	home.checkpoint()
	far.expect("", home.tree(""))
}

// The secondary follows a primary that deletes expired files, and protects the others once it is promoted.
func TestGeoKeepsRetention(t *testing.T) {
	tier.All(t)
	home, far := newSites(t, 1, "1G")
	home.create("", 1, false)
	far.create("", 2, false)
	home.insist("volume set data features.worm-file-level on features.retention-mode enterprise " +
		"features.default-retention-period 3 features.auto-commit-period 4")
	const state = "getfattr --only-values -n glusterfs.retention kept"
	mnt := home.mount()
	want := home.sh("cd %s; echo a >kept; echo b >gone; chmod a-w *; touch -a -d '2 days' kept; %s", mnt, state)
	home.pairWith(far, "invite")
	home.checkpoint()
	home.until("rm %s/gone", mnt)
	home.checkpoint()
	far.geo("promote")
	if got := far.sh("cd %s; test ! -e gone; rm -f kept 2>&1 | grep -q Read-only; %s", far.mount(),
		state); got != want {
		t.Errorf("the secondary has %q, and the primary %q", got, want)
	}
}
