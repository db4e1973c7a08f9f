package pool

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
)

// The promise test checks the promises of docs/reference/promises.md with real processes, in the manner of Jepsen. A
// trial:
//
//  1. builds the volume that a plan describes (promise_plan_test.go), on three servers (promise_machines_test.go);
//  2. starts programs on two clients, which record what they were told in a history (promise_programs_test.go),
//     and some more that use the Go library instead of a mount (promise_library_test.go), NFS
//     (promise_nfs_test.go), GlusterFS's mount (promise_gluster_test.go) or S3 (promise_s3_test.go), or that act as
//     people do (promise_everyday_test.go);
//  3. has a nemesis cause the plan's faults, which overlap (promise_faults_test.go);
//  4. does what gofs doctor says after each episode, until it is content (promise_repair_test.go);
//  5. compares the history with what a new mount finds (promise_checks_test.go).
//
// A plan fixes the faults but not their timing, so a failure may take a few runs to come back. A trial that fails
// prints its plan, what was done when, and each broken promise with the steps that show it. make test runs some fixed
// plans, and make soak draws new ones from seeds, or takes one from SEED or PLAN.
//
// The programs, and the promises that they check:
//
//   - A file is written slowly, gets an mtime, and is synced. If all calls succeeded, it is whole (1). With
//     idle-writers, the writer waits in the middle until the faults have ended.
//   - Blocks of a sparse image are overwritten, synced and read. None is older than its last sync (1, 5).
//   - With streams, the same holds for a large file that one client overwrites as fast as it can, and the other reads.
//   - Files are saved by renaming or linking, and a shared log is appended to, without syncing. Each arrives once,
//     unless the mount's log names it (2).
//   - Numbers are drawn from counters under flock and fcntl locks. None is drawn twice (3).
//   - All clients move two directories into each other. There is no loop, and the sets have equal trees (4).
//   - With widening, directories are filled with synced files until they outgrow their set, and renamed meanwhile.
//     Each has one name, and all its files (1, 4).
//   - With naps, a client that has closed its idle connections reads what another has written since (5).
//   - An archive whose copies rot is read. No byte is wrong (5).
//   - A number is written into one file after another. Every snapshot and every round at the secondary has them in
//     order (6).
//   - With everyday, programs use flock(1) and names as locks (3), and run rsync --delete to a backup, which never
//     loses a file (5). They also replace a file that the other client has just renamed, claim the same jobs, append to
//     one file, and run sed -i and cp -a on a file with an ACL (9).
//   - With s3, objects are uploaded through each server. Every confirmed one is whole, and no other is partial (1, 5).
//     The clients also race to read, replace and delete a few objects under conditions, which is linearizable (9).
//   - Doctor's commands end its findings, and the volume can then be read without either data server (7).
//   - No brick is ejected while all servers are well, and a client that has a quorum makes progress without errors,
//     whatever happens to the other (8).
//
// The library runs the programs of promises 1 to 4, except the image, on the machine of client 0. The NFS client syncs,
// saves and counts on that of client 1, through a floating address that is moved to the first server that each episode
// hits. GlusterFS's mount runs those of promises 1 to 3 there, and begins with the gateway of server 0. It may get
// errors when its gateway is killed, frozen or cut off. A stop and maintenance excuse only ENOLCK for a call that has
// waited 3 s for a lock.
//
// A trial has blind spots. With rot or a lost disk on one server and any fault on another, it accepts errors, and
// judges only the bytes that are read, and that a lost disk can be replaced. A logged loss excuses all earlier changes
// of that client to that path. syncfs is tried only where the kernel passes it on. The images in a snapshot are checked
// for what they lack, not for later writes. A split can exceed the time that a trial allows, since it competes with
// programs that never pause, and that go on making directories.

var (
	soakTime  = flag.Duration("soak", 0, "how long TestSoak begins trials with fresh seeds")
	soakLanes = flag.Int("lanes", 1, "how many trials TestSoak runs at a time")
	soakPlan  = flag.String("plan", "", "the plan of a single trial for TestSoak")
	soakWith  = flag.String("with", "", "words that each plan of TestSoak has, such as a feature or a fault")
)

// Each of these is the worst day of some features. They are separate tests so that the runner can spread them out.

func TestPromisesOfArbiter(t *testing.T) {
	runTrial(t, "arbiter write-back quota slow-link relay: slow-server 2 + lost-disk 1 + kill-mount 1, "+
		"move around cut-client 0 around snapshot, stop 0 + power 1, power 0 + power 1 + power 2")
}

const faultsOfDisks = "ext4 shard trash: hung-disk 0 + stranger, rot 1 + freeze-client 1 + grow, full 0 + dead-disk 2"

func TestPromisesOfSeveralSets(t *testing.T) { runTrial(t, "replica3 sets=2 subtrees "+faultsOfDisks) }

func TestPromisesOfWideDirectories(t *testing.T) {
	tier.All(t)
	runTrial(t, "replica3 sets=2 "+faultsOfDisks)
}

func TestPromisesOfSubtrees(t *testing.T) {
	runTrial(t, "arbiter sets=2 widening naps write-back quota: power 0 + grow, crash-client 1 + stop 1")
}

func TestPromisesOfDispersal(t *testing.T) {
	runTrial(t, "2+1 write-back sync-page secondary: rot 0 + crash-client 1, "+
		"move around cut-client 0 around set-option, stop 2 + power 0")
}

// The frozen client wakes up with the old list of bricks.
func TestPromisesOfAutoRepair(t *testing.T) {
	runTrial(t, "arbiter write-back auto-repair worm: snapshot around lost-disk 1 around freeze-client 1")
}

// The second episode goes back to the first release.
func TestPromisesOfUpgrades(t *testing.T) {
	runTrial(t, "arbiter write-back: upgrade + upgrade-mount 0 + kill-mount 1, power 1 + upgrade-mount 0")
}

// The frozen server wakes up as the holder of its client's locks.
func TestPromisesOfNFS(t *testing.T) {
	runTrial(t, "arbiter nfs trash: freeze-server 0 + set-option, power 0 around crash-client 1, "+
		"power 0 + power 1 + power 2")
}

// A frozen S3 server wakes up in the middle of its requests. In the end, all servers lose power.
func TestPromisesOfS3(t *testing.T) {
	tier.All(t)
	runTrial(t, "arbiter s3: power 0 + set-option, freeze-server 1 + crash-client 0, power 0 + power 1 + power 2")
}

// The mount is new before each fault of server 0, so that is the one that it uses.
func TestPromisesOfGlusterMount(t *testing.T) {
	runTrial(t, "arbiter gluster: power 0, crash-client 1, stop 0 + set-option, cut-client 1")
}

// Client 0 resumes with its locks after the first cut, and is evicted after the second.
func TestPromisesOfEveryday(t *testing.T) {
	runTrial(t, "arbiter sets=2 write-back everyday alone: cut-client 0, freeze-set, long-cut 0")
}

// Either brick of a set serves alone, whichever way the other has failed.
func TestPromisesOfTwoCopies(t *testing.T) {
	runTrial(t, "replica2 write-back: size + power 0 + kill-mount 1, freeze-server 1, dead-disk 2, stop 0 + power 1")
}

// Two servers come back from a blackout, and client 0 works with them for most of a minute until the third does.
func TestPromisesOfLateBrick(t *testing.T) {
	tier.All(t)
	runTrial(t, "replica3 write-back: power 2 around long-cut 1 around power 0 around power 1")
}

func TestPromisesOfSplit(t *testing.T) {
	tier.All(t)
	runTrial(t, "replica3 write-back: split + power 0 + kill-bricks 1 + cut-client 1")
}

// The disks of servers 0 and 1 come back without their last writes, which an old kernel makes hard to notice.
func TestPromisesOfOldMachines(t *testing.T) {
	tier.All(t)
	runTrial(t, "arbiter write-back old-kernel clocks trash: dead-disk 0 + dead-disk 1 + dead-disk 2, "+
		"jump-server 0 + cut-client 1, jump-client 0 around snapshot, freeze-server 1 forever, long-cut 0")
}

// No other copy shows that a disk has come back without its last writes.
func TestPromisesOfOneCopy(t *testing.T) {
	tier.All(t)
	runTrial(t, "distribute old-kernel idle-writers: dead-disk 0, dead-disk 1 + dead-disk 2")
}

func TestPromisesOfBtrfs(t *testing.T) {
	tier.All(t)
	runTrial(t, "replica3 btrfs write-back quota: stop 1 + power 0 + power 2, full 0 + snapshot, dead-disk 1, "+
		"hung-disk 2 forever")
}

func TestPromisesOfSlowDisks(t *testing.T) {
	tier.All(t)
	runTrial(t, "arbiter write-back hard-disks sd-cards: scatter 0, power 0 + kill-mount 1")
}

func TestPromisesOfStreams(t *testing.T) {
	tier.All(t)
	runTrial(t, "replica3 write-back relay streams: kill-bricks 0 + kill-mount 1, freeze-server 1 + cut-client 0, "+
		"power 0 + power 1 + power 2")
}

func TestPromisesOfShardedStreams(t *testing.T) {
	tier.All(t)
	runTrial(t, "2+1 write-back shard streams: power 2 + crash-client 1, snapshot around cut-server 0")
}

// One server loses its system disk, and then all three do.
func TestPromisesOfImport(t *testing.T) {
	tier.All(t) // it takes two minutes
	runTrial(t, "arbiter write-back quota trash: snapshot + system-disk 1 + kill-mount 0, "+
		"system-disk 0 + system-disk 1 + system-disk 2")
}

func TestPromisesOfImportOnSlowBtrfs(t *testing.T) {
	tier.All(t) // likewise
	runTrial(t, "replica3 btrfs hard-disks: size + system-disk 0, system-disk 0 + system-disk 1 + system-disk 2")
}

// TestSoak is "make soak".
func TestSoak(t *testing.T) {
	if *seed != 0 || *soakPlan != "" {
		runTrial(t, cmp.Or(*soakPlan, drawPlan(*seed)))
		return
	}
	if *soakTime == 0 {
		t.Skip("runs in make soak")
	}
	for seed := uint64(0); !hasWords(drawPlan(seed), *soakWith); seed++ {
		if seed == 10000 {
			t.Fatalf("no plan has %q; see promise_plan_test.go for the words", *soakWith)
		}
	}
	end := time.Now().Add(*soakTime)
	for range *soakLanes {
		t.Run("lane", func(t *testing.T) {
			t.Parallel()
			for time.Now().Before(end) {
				seed := uint64(1 + rand.Uint32())
				if plan := drawPlan(seed); hasWords(plan, *soakWith) {
					t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { runTrial(t, plan) })
				}
			}
		})
	}
}

// A trial is one run of a plan. Only the test's goroutine uses it.
type trial struct {
	*pool     // the volume's three servers
	plan      plan
	clients   []*clientMachine
	spares    []*node // servers for automatic repairs and splits
	outsider  *node   // a machine that was never invited
	secondary *site   // nil unless the plan has one
	releases  releases
	gluster   glusterEpisodes
	s3        s3Service
	disks     map[*node][]string // the images or devices that each server has had
	tornDown  bool

	episode   episode // the current or last one
	relent    func()  // ends the fault that lasts forever, if one has begun
	sets      int     // how many have been given names
	grown     bool    // a rebalance may be running
	lightened bool    // the ballast has been deleted
	emptied   []*node // servers with a new disk, whose bricks have yet to be replaced
	snapshots []snapshot
	forgot    []forgetting
	// reinstalled is how many servers wait for an import.
	reinstalled int
	// destroyed says that the faults have exceeded the redundancy, so that some files may be gone for good.
	destroyed bool
	reported  map[promise]int // how many violations of each there were
}

// A forgetting is a fault that may lose unsynced changes without breaking a promise.
type forgetting struct {
	at     time.Time
	client int // whose changes; -1: everybody's
}

// A clientMachine has a mount, and programs that use it.
type clientMachine struct {
	*node
	boot     int
	hits     []period  // the episodes that did not spare it, each with its repairs
	programs *exec.Cmd // nil while the machine is off
}

type period struct{ began, ended time.Time }

func (c *clientMachine) mountPoint() string { return c.Path("mnt") }

// patience is how long a trial waits for something that has to happen.
const patience = 2 * time.Minute

// yieldingPatience is that for a scrub, a move or a rebalance. Beside programs that never pause they get a sixth of the
// time or less, which on a busy machine is about ten files a second.
const yieldingPatience = 5 * patience

func runTrial(test *testing.T, text string) {
	test.Cleanup(func() { test.Logf("to repeat this trial: make soak PLAN='%s'", text) })
	plan, err := parsePlan(text)
	if err != nil {
		test.Fatal(err)
	}
	if plan.has("gluster") {
		tier.Needs(test, "mount.glusterfs")
	}
	t := &trial{pool: newPool(test, 0), plan: plan, reported: map[promise]int{}, disks: map[*node][]string{}}
	test.Cleanup(t.tearDown)
	t.buildForMachines()
	t.prepareUpgrades()
	t.installS3()
	t.startServers()
	t.createVolume()
	t.startClients()
	t.expectRelaying()
	t.expectWidening()
	t.expectNaps()
	for _, e := range plan.episodes {
		if e.causes("system-disk") { // each time, since the pool's secret changes when a server is replaced
			t.nodes[0].Do("pool backup %s", t.backup())
		}
		ejected := len(t.ejections())
		t.cause(e)
		t.checkEjections(ejected)
		t.noteRelaying()
		if t.relent == nil {
			t.scrub()
			t.repair()
			t.finishUpgrade()
			t.finishSplit()
		}
		t.resume()
	}
	t.stopPrograms()
	t.checkWithoutMinority()
	t.endAutoRepair()
	t.check()
}

// newSet returns the names of the bricks for one more set. Smaller sets come in threes, one on each server or pair.
func (t *trial) newSet() (bricks []string) {
	perServer := volumeKinds[t.plan.kind].perServer
	if t.plan.kind == "replica2" {
		perServer = 2
	}
	for i := range perServer {
		bricks = append(bricks, bricksOn(fmt.Sprint("set", t.sets, "-", i), t.nodes...)...)
	}
	t.sets++
	return bricks
}

func (t *trial) startServers() {
	for i := range hitsServer.count() {
		t.nodes = append(t.nodes, t.startServer(i+1))
	}
	t.probeAll()
}

// startServer starts a machine with an empty disk.
func (t *trial) startServer(number int) *node {
	n := t.addMachine(number)
	t.Sh("mkdir -p %s", n.Path("bricks"))
	t.formatDisk(n)
	if t.plan.causes("system-disk") {
		n.isolate()
	}
	n.Start()
	if t.plan.has("sd-cards") {
		n.slowSystemDisk(slowdisk.SDCard())
		t.T.Cleanup(t.tearDown) // before the disk goes
	}
	return n
}

func (t *trial) createVolume() {
	first := t.nodes[0]
	if t.plan.causes("split") {
		t.createBySize()
	} else {
		t.createFromBricks()
	}
	if len(t.bricks()) > 1 && !t.plan.has("subtrees") && !t.plan.has("widening") {
		first.Must("volume", "set", "vol", "cluster.subvols-per-directory", "100")
	}
	if t.plan.has("naps") {
		first.Must("volume", "set", "vol", "network.idle-timeout", "1")
	}
	if t.plan.has("shard") {
		first.Must("volume", "set", "vol", "features.shard", "on", "features.shard-block-size", "4MB")
	}
	if t.plan.has("quota") {
		first.Must("volume", "quota", "vol", "enable")
		first.Must("volume", "quota", "vol", "limit-usage", "/", "100GB")
	}
	if t.plan.has("relay") { // these links are too fast for it to pay
		first.Must("volume", "set", "vol", "network.relay-writes", "always")
	}
	t.startKeeping()
	if t.plan.has("auto-repair") {
		t.startAutoRepair()
	}
	if t.plan.has("nfs") {
		t.exportVolume()
	}
	if t.plan.has("gluster") {
		first.Do("volume set vol gluster-clients on auth.allow 10.99.0.%d", 101+glusterHost)
	}
	if t.plan.has("s3") {
		t.createBucket()
	}
	if t.plan.has("secondary") {
		t.createSecondary()
	}
}

func (t *trial) createFromBricks() {
	words := strings.Fields("volume create vol " + volumeKinds[t.plan.kind].words)
	for range t.plan.sets {
		words = append(words, t.newSet()...)
	}
	t.nodes[0].Must(append(words, "force")...)
	t.nodes[0].Must("volume", "start", "vol")
}

// addSpare adds a server with a device of that size, which no fault hits.
func (t *trial) addSpare(size string) {
	n := t.startServer(5 + len(t.spares))
	t.spares = append(t.spares, n)
	t.nodes[0].Must("peer", "probe", n.Addr)
	n.addDevice("bricks", "size", size)
}

// startAutoRepair adds two spares. The delays are so short that most faults of a server begin a repair, and the old
// brick comes back in the middle of it.
func (t *trial) startAutoRepair() {
	t.addSpare("10G")
	t.addSpare("10G")
	t.nodes[0].Do("volume set vol cluster.auto-repair-disk-delay 1 cluster.auto-repair-node-delay 1")
}

// createSecondary starts geo-replication to a pool of one server.
func (t *trial) createSecondary() {
	far := t.addMachine(4)
	far.ownDisk("1G")
	far.Start()
	t.secondary = &site{node: far, nodes: []*node{far}, volume: "copy"}
	t.secondary.insist("volume create copy %s:%s force", far.Addr, far.Path("bricks/copy"))
	t.secondary.insist("volume start copy")
	invitation := strings.Fields(t.secondary.geo("invite"))
	home := &site{node: t.nodes[0], volume: "vol"}
	home.geo(far.Addr + "::copy create token " + invitation[slices.Index(invitation, "token")+1])
	home.geo("config sync-interval 20")
	home.geo("start")
}

func (t *trial) startClients() {
	t.outsider = t.join(200)
	for i := range hitsClient.count() {
		c := &clientMachine{node: t.addMachine(101 + i)}
		t.clients = append(t.clients, c)
		t.Sh("mkdir -p %s %s", c.mountPoint(), c.Path("log"))
		if t.plan.has("slow-link") {
			t.Sh("tc -n %s qdisc add dev eth0 root tbf rate 20mbit burst 64kb latency 200ms", c.Namespace)
		}
		line := strings.Fields(t.nodes[0].Must("client", "invite", fmt.Sprint("client", i)))
		t.mountOn(c, "vol", ","+line[slices.Index(line, "-o")+1])
	}
	t.createFiles(t.clients[0].mountPoint())
	for i := range t.clients {
		t.startPrograms(i)
	}
	t.awaitProgress(func(int) bool { return true })
}

// endAutoRepair keeps the bricks where they are, since the checks stop servers.
func (t *trial) endAutoRepair() {
	if t.plan.has("auto-repair") {
		t.nodes[0].Do("volume set vol cluster.auto-repair off")
		t.note("the pool's events:\n%s", t.nodes[0].Do("events"))
	}
}

// relays reports whether the bricks are to pass the blocks of the images on to each other.
func (t *trial) relays() bool {
	return t.plan.has("relay") && strings.HasPrefix(volumeKinds[t.plan.kind].words, "replica")
}

// expectRelaying makes sure that the faults will find writes that are relayed.
func (t *trial) expectRelaying() {
	fetches := func(n *node) bool { return n.fetched() > 0 } // the images' sets may leave out a server
	if t.relays() && !t.await(func() bool { return slices.ContainsFunc(t.nodes, fetches) }) {
		t.T.Fatal("no write is relayed")
	}
}

// noteRelaying records what the faults have done to relayed writes.
func (t *trial) noteRelaying() {
	for i, n := range t.nodes {
		if t.relays() && i > 0 {
			t.note("the bricks of server %d have fetched %d bytes, and missed %d writes", i, n.fetched(), n.missed())
		}
	}
}

// mountOn mounts a volume or a snapshot.
func (t *trial) mountOn(c *clientMachine, source, options string) {
	mode := "never"
	if t.plan.has("write-back") {
		mode = "always" // these machines have no systemd
	}
	if t.plan.has("sync-page") {
		options += ",sync-page=yes"
	}
	if t.plan.has("widening") {
		options += fmt.Sprint(",xlator-option=*-dht.widen-names=", widenNames)
	}
	t.eventually(patience, func() string {
		out, err := gofsd.In(t.T.Context(), c.Namespace, c.Program, "mount", "-o", fmt.Sprintf(
			"log-file=%s,credential=%s,run-dir=%s,write-back=%s%s", c.Path("log/mount.log"), c.Path("credential"),
			c.Path("run"), mode, options),
			fmt.Sprintf("%s,%s,%s:/%s", t.nodes[0].Addr, t.nodes[1].Addr, t.nodes[2].Addr, source),
			c.mountPoint()).CombinedOutput()
		if err != nil {
			return fmt.Sprintf("mount %s: %v\n%s", source, err, out)
		}
		return ""
	})
}

// createFiles creates and syncs what the programs expect to find.
func (t *trial) createFiles(mount string) {
	t.Sh("cd %s && mkdir -p {synced,unsynced}/{0..4} moves chain archive kept widened && "+
		"truncate -s %d image{0,1,4}", mount, imageBlocks*imageStride)
	files := map[string][]byte{"/log": nil}
	for _, c := range counters() {
		files[c.path()] = numberText(0)
	}
	for i := range chainLinks {
		files[chainLink(i)] = numberText(0)
	}
	for i := range archiveFiles {
		files[archiveFile(i)] = content(archiveFile(i), archiveSize)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := os.WriteFile(mount+name, files[name], 0o644); err != nil {
			t.T.Fatal(err)
		}
	}
	t.writeBallast(mount)
	t.createEverydayFiles(mount)
	t.Sh("find %s -exec sync {} +", mount)
}

func (t *trial) startPrograms(i int) {
	c := t.clients[i]
	if i == glusterHost && t.plan.has("gluster") {
		t.mountGluster()
	}
	log, _ := os.ReadFile(c.Path("log/mount.log"))
	settings, _ := json.Marshal(programs{Client: i, Boot: c.boot, Mount: c.mountPoint(), Dir: t.Dir,
		FullSync: bytes.Contains(log, []byte("barriers=true")), Library: t.libraryOn(i), BlockSize: t.plan.blockSize(),
		NFS: i == nfsHost && t.plan.has("nfs"), Gluster: t.glusterMountPoint(), Protection: t.plan.protection(),
		Everyday: t.plan.has("everyday"), Alone: t.plan.has("alone"), Idle: t.plan.has("idle-writers"),
		Streams: t.plan.has("streams"), Widening: t.plan.has("widening"), Naps: t.plan.has("naps"), S3: t.s3On(i)})
	self, err := os.Executable()
	if err == nil {
		c.programs = gofsd.In(t.T.Context(), c.Namespace, self)
		c.programs.Env = append(os.Environ(), programsVariable+"="+string(settings))
		err = gofsd.Start(c.programs, c.Path("log/programs.log"))
	}
	if err != nil {
		t.T.Fatal(err)
	}
}

// switchOff cuts a client's power.
func (t *trial) switchOff(c *clientMachine) {
	t.powerOff(c.node)
	t.Sh("umount -lc %s %s; true", c.mountPoint(), c.Path("gluster"))
	if c.programs != nil {
		c.programs.Wait()
		c.programs = nil
	}
}

// cause is the nemesis. It returns when all faults of the episode have ended.
func (t *trial) cause(e episode) {
	const gap = 3 * time.Second // between two steps
	const longerThanTimeouts = 2 * time.Minute
	t.episode, t.destroyed = e, t.destroyed || e.exceeds(destroysData)
	for i, c := range t.clients {
		if !e.spares(i) {
			c.hits = append(c.hits, period{began: time.Now()})
		}
	}
	began := time.Now()
	t.aimAtNFS(e)
	t.exposeS3(e)
	sparesGluster := t.exposeGluster(e, began)
	var ends []func()
	for _, f := range e.faults {
		t.note("%v begins", f)
		end, until := f.begin(t, f.target), time.Now().Add(f.lasts)
		if e.exceeds(dropsUnsynced) {
			t.forgot = append(t.forgot, forgetting{time.Now(), -1})
		}
		t.Sh("touch %s/trouble", t.Dir)
		time.Sleep(gap)
		finish := func() { time.Sleep(time.Until(until)); end(); t.note("%v has ended", f) }
		if f == e.endless {
			t.relent, until = finish, time.Now().Add(longerThanTimeouts)
		} else if end != nil {
			ends = append(ends, finish)
		}
	}
	t.awaitProgress(func(client int) bool {
		return e.spares(machineOf(client)) && (client != glusterClient || sparesGluster)
	})
	if e.nested {
		slices.Reverse(ends)
	}
	for _, end := range ends {
		end()
		time.Sleep(gap)
	}
}

// resume starts the clients that have crashed, and waits until all programs work again.
func (t *trial) resume() {
	for i, c := range t.clients {
		if !t.episode.spares(i) {
			c.hits[len(c.hits)-1].ended = time.Now()
		}
	}
	t.awaitGlusterMove()
	t.gluster.end()
	t.relieveS3()
	for i, c := range t.clients {
		if c.programs == nil {
			t.mountOn(c, "vol", "")
			t.startPrograms(i)
		}
	}
	t.awaitProgress(func(int) bool { return true })
	t.Sh("rm %s/trouble", t.Dir)
	time.Sleep(5 * time.Second) // until the counters' owners have them to themselves again
}

func (t *trial) stopPrograms() {
	t.Sh("touch %s/stop", t.Dir)
	for i, c := range t.clients {
		hung := time.AfterFunc(patience, func() { t.signalAll(c.node, "KILL") })
		err := c.programs.Wait()
		if c.programs = nil; err == nil {
			err = exec.Command("umount", c.mountPoint()).Run()
		}
		if err == nil && i == glusterHost && t.plan.has("gluster") {
			err = exec.Command("umount", t.glusterMountPoint()).Run()
		}
		if !hung.Stop() || err != nil {
			t.broke(contained, "", "client %d cannot finish and unmount: %v\n%s", i, err,
				tail(c.Path("log/programs.log")))
			t.T.FailNow()
		}
	}
}

// tearDown ends all processes, and keeps the history of a trial that has failed beside its logs.
func (t *trial) tearDown() {
	if t.tornDown {
		return
	}
	t.tornDown = true
	t.checkInvariants()
	for _, e := range t.history() {
		if e.Client < 0 {
			t.T.Log(e)
		}
	}
	if t.T.Failed() {
		t.Keep("history", textOf(t.history()))
		t.T.Logf("the logs and the whole history are in %s", t.Artifacts)
		for i, c := range t.clients {
			t.T.Logf("warnings and errors of client %d:\n%s", i, complaintsIn(c.Path("log/mount.log")))
		}
	}
	for _, c := range t.clients {
		t.switchOff(c)
	}
	if t.secondary != nil {
		t.secondary.switchOff()
	}
	for _, n := range slices.Concat(t.nodes, t.spares) {
		t.signalAll(n, "KILL")
		t.Sh("fsfreeze -u %s; umount -l %[1]s; true", n.Path("bricks"))
	}
}

// complaintsIn returns the first lines of a log that are more than information.
func complaintsIn(path string) string {
	log, _ := os.ReadFile(path)
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(string(log))), func(line string) bool {
		return strings.Contains(line, "level=INFO")
	})
	return strings.Join(lines[:min(len(lines), 20)], "")
}

// await reports whether something has happened before the patience ran out.
func (t *trial) await(happened func() bool) bool {
	return gofsd.Eventually(patience, func() error {
		if happened() {
			return nil
		}
		return os.ErrDeadlineExceeded
	}) == nil
}

// note enters what the nemesis or the administrator has done into the history. Only tearDown logs it, since
// the summary of a run has just the first message of a test, and that has to be its failure.
func (t *trial) note(format string, a ...any) {
	t.T.Helper()
	e := event{Ended: time.Now(), Client: -1, Step: fmt.Sprintf(format, a...)}
	line, _ := json.Marshal(e)
	t.need(withFile(t.Dir+"/history", os.O_CREATE|os.O_WRONLY|os.O_APPEND, func(f *os.File) error {
		_, err := f.Write(append(line, '\n'))
		return err
	}))
}

// history returns the events so far, in the order in which they ended.
func (t *trial) history() (events []event) {
	text, _ := os.ReadFile(t.Dir + "/history")
	for line := range bytes.Lines(text) {
		var e event
		if json.Unmarshal(line, &e) == nil { // the last line may be incomplete
			events = append(events, e)
		}
	}
	return events
}
