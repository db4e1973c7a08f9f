package pool

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/placement"
)

// A promise is one of docs/reference/promises.md.
type promise string

const (
	synced        promise = "1 (synced)"
	acknowledged  promise = "2 (acknowledged)"
	locked        promise = "3 (locked)"
	oneTree       promise = "4 (one tree)"
	noWrongByte   promise = "5 (no known wrong byte)"
	oneMoment     promise = "6 (snapshots)"
	repairable    promise = "7 (repairable)"
	contained     promise = "8 (contained)"
	oneFilesystem promise = "9 (one filesystem)"
)

// broke reports a broken promise, with the events that concern path. Only the first few of each promise are shown.
func (t *trial) broke(p promise, path, format string, a ...any) {
	t.T.Helper()
	if t.reported[p]++; t.reported[p] > 4 {
		return
	}
	var lines []string
	for _, e := range t.history() {
		if path != "" && e.Path == path {
			lines = append(lines, "\n"+e.String())
		}
	}
	if len(lines) > 10 { // the caller has named those that matter
		lines = nil
	}
	t.T.Errorf("promise %s is broken: %s%s", p, fmt.Sprintf(format, a...), strings.Join(lines, ""))
}

// failed is broke for the error of a read. Beyond the redundancy, errors are allowed and wrong answers are not.
func (t *trial) failed(p promise, path string, err error) {
	t.T.Helper()
	if err != nil && (!t.destroyed || errors.As(err, &wrongBytes{})) {
		t.broke(p, path, "%v", err)
	}
}

// succeeded returns the steps of one kind in which no call has failed.
func succeeded(history []event, step string) []event {
	return slices.DeleteFunc(slices.Clone(history), func(e event) bool { return e.Step != step || e.Err != "" })
}

// awaitProgress waits until each of the chosen clients has finished every kind of step anew, and drawn from every
// counter that it uses. So one that is cut off or frozen must not hold the other up for good.
func (t *trial) awaitProgress(chosen func(client int) bool) {
	since := time.Now()
	_, untroubled := os.Stat(t.Dir + "/trouble")
	var missing []event
	for i := range glusterClient + 1 {
		if !chosen(i) || t.destroyed || !t.plan.hasClient(i) {
			continue
		}
		if t.plan.has("everyday") && i < libraryClient { // the others of these programs may wait for a silent client
			missing = append(missing, event{Client: i, Step: []string{"take", "back up"}[i]})
		}
		if t.plan.has("alone") {
			continue
		}
		if t.plan.has("streams") && i < libraryClient {
			missing = append(missing, event{Client: i, Step: "stream"}, event{Client: i, Step: "follow"})
		}
		if t.plan.has("widening") && i < libraryClient {
			missing = append(missing, event{Client: i, Step: "plant"}, event{Client: i, Step: "fill"})
		}
		if t.plan.has("naps") && i == libraryHost && t.plan.hasClient(libraryClient) {
			missing = append(missing, event{Client: i, Step: "nap"})
		}
		for _, step := range []string{"sync", "overwrite", "save", "append"} {
			if (step != "overwrite" || slices.Contains(imageClients, i)) && (step != "append" || i != nfsClient) {
				missing = append(missing, event{Client: i, Step: step})
			}
		}
		for _, c := range counters() {
			if c.owner == glusterClient && !chosen(glusterClient) && t.episode.freezesGluster() {
				continue
			}
			if silent := 1 - machineOf(i); !chosen(silent) && t.episode.keepsLocks(silent) { // it may have any of them
				continue
			}
			if c.owner == i || untroubled == nil && c.isUsedBy(i) && t.plan.hasClient(c.owner) {
				missing = append(missing, event{Client: i, Step: "draw", Path: c.path()})
			}
		}
	}
	missing = append(missing, t.s3Progress()...)
	if t.await(func() bool {
		time.Sleep(time.Second)
		for _, e := range t.history() {
			missing = slices.DeleteFunc(missing, func(m event) bool {
				return e.Client == m.Client && e.Step == m.Step && (m.Path == "" || e.Path == m.Path) && e.Err == "" &&
					e.Ended.After(since)
			})
		}
		return len(missing) == 0
	}) {
		return
	}
	for _, m := range missing {
		last := "none"
		for _, e := range t.history() {
			if e.Client == m.Client && e.Step == m.Step && (m.Path == "" || e.Path == m.Path) {
				last = e.String()
			}
		}
		t.broke(contained, "", "client %d cannot %s %s any more; its last attempt: %s", m.Client, m.Step, m.Path, last)
	}
}

// writtenBack is how long it takes until Linux has written its page cache, and an outage has ended.
const writtenBack = time.Minute

// mayBeForgotten reports whether a fault has come so soon after an unsynced change that it may have lost it.
func (t *trial) mayBeForgotten(e event) bool {
	if e.Client == nfsClient { // its close is a sync
		return false
	}
	return slices.ContainsFunc(t.forgot, func(f forgetting) bool {
		isOwn := f.client == machineOf(e.Client) && e.Client != glusterClient // which buffers no writes
		return (f.client < 0 || isOwn) && f.at.After(e.Began) && f.at.Before(e.Ended.Add(writtenBack))
	})
}

// wasReported reports whether the client has since logged a change to this path as lost, or as kept in a conflict file.
func (t *trial) wasReported(e event) bool {
	log, _ := os.ReadFile(t.logOf(e.Client))
	return slices.ContainsFunc(strings.Split(string(log), "\n"), func(line string) bool {
		words := strings.Fields(line + " -")
		at, _ := time.Parse("time="+time.RFC3339, words[0])
		isLater := at.Add(time.Millisecond).After(e.Began) || t.plan.hasTraits() // whose logs have wrong times
		return isLater && slices.Contains(words, "level=ERROR") &&
			(slices.Contains(words, "path="+e.Path) || slices.Contains(words, "path="+e.Path+".tmp"))
	})
}

// mayFail reports whether an episode explains a step's error. An error can be reported long after its cause, but not
// once the same calls have succeeded again.
func (t *trial) mayFail(e event, history []event) bool {
	hits := t.clients[machineOf(e.Client)].hits
	if e.Client == glusterClient {
		if hits = t.gluster.hits; t.gluster.endsWait(e) {
			return true
		}
	}
	if isS3Client(e.Client) {
		hits = t.s3.hits[e.Client-firstS3Client]
	}
	var last period
	for _, hit := range hits {
		if hit.began.Before(e.Ended) {
			last = hit
		}
	}
	if last.began.IsZero() || t.destroyed {
		return t.destroyed
	}
	if isS3Client(e.Client) && last.ended.IsZero() { // the fault of its server lasts forever
		return true
	}
	return !slices.ContainsFunc(succeeded(history, e.Step), func(good event) bool {
		alike := good.Path == e.Path || e.Step == "save" || e.Step == "prepare" || e.Step == "edit" ||
			e.Step == "idle" || e.Step == "plant" || e.Step == "fill" || e.Step == "sync" && good.N%2 == e.N%2 ||
			isS3Client(e.Client)
		return good.Client == e.Client && alike && good.Began.After(last.ended) && good.Ended.Before(e.Began)
	})
}

// checkWithoutMinority checks that a new mount finds all files although a fault has not ended. Only then is the fault
// ended, so that the other checks can look at all bricks.
func (t *trial) checkWithoutMinority() {
	if t.relent == nil {
		return
	}
	c := t.clients[0]
	t.mountOn(c, "vol", "")
	t.checkFiles(c.mountPoint(), t.history())
	t.Sh("umount %s", c.mountPoint())
	t.relent()
}

// check compares the history with what is on the volume.
func (t *trial) check() {
	history := t.history()
	t.summarize(history)
	for _, e := range history {
		if e.Wrong {
			t.broke(noWrongByte, "", "%v", e)
		} else if e.Err != "" && e.Step != "move" && !t.mayFail(e, history) { // only one of two moves can succeed
			t.broke(contained, "", "a call has failed although the client had a quorum: %v", e)
		}
	}
	t.checkCounters(history)
	t.repair()
	t.awaitRebalance()
	t.checkS3(history)
	t.checkCopies()
	c := t.clients[0]
	t.mountOn(c, "vol", "")
	t.checkKept(c.mountPoint(), history)
	t.checkFiles(c.mountPoint(), history)
	t.checkTree(c.mountPoint(), history)
	t.checkWidened(c.mountPoint(), history)
	t.checkEveryday(c.mountPoint(), history)
	t.Sh("umount %s", c.mountPoint())
	for _, s := range t.snapshots {
		t.checkSnapshot(s, history)
	}
	if t.secondary != nil && !t.destroyed {
		t.checkSecondary(history)
	}
	t.checkRedundancy(history)
}

func (t *trial) summarize(history []event) {
	good, all := map[string]int{}, map[string]int{}
	for _, e := range history {
		if e.Client >= 0 {
			if all[e.Step]++; e.Err == "" {
				good[e.Step]++
			}
		}
	}
	text := "steps that succeeded:"
	for _, step := range slices.Sorted(maps.Keys(all)) {
		text += fmt.Sprintf(" %s %d of %d,", step, good[step], all[step])
		if good[step] == 0 && !t.destroyed {
			t.broke(contained, "", "no %s has succeeded", step)
		}
	}
	t.note("%s", strings.TrimSuffix(text, ","))
}

// checkCounters checks that no number was drawn twice.
func (t *trial) checkCounters(history []event) {
	type number struct {
		path string
		n    int
	}
	drawn := map[number]event{}
	for _, e := range succeeded(history, "draw") {
		first, twice := drawn[number{e.Path, e.N}]
		if twice && !(strings.Contains(e.Path, "quick") && t.mayBeForgotten(first)) {
			t.broke(locked, "", "a number was drawn twice:\n%v\n%v", first, e)
		}
		drawn[number{e.Path, e.N}] = e
	}
}

func (t *trial) checkFiles(mount string, history []event) {
	t.checkSynced(synced, mount, history)
	for _, e := range succeeded(history, "save") {
		if !t.mayBeForgotten(e) && !t.wasReported(e) {
			t.failed(acknowledged, e.Path, checkContent(mount, e.Path, unsyncedSize))
		}
	}
	log, err := os.ReadFile(mount + "/log")
	if t.failed(acknowledged, "", err); err != nil {
		return
	}
	for _, e := range history {
		if e.Step != "append" {
			continue
		}
		n := strings.Count(string(log), logRecord(e.Client, e.N))
		if n > 1 || n == 0 && e.Err == "" && !t.mayBeForgotten(e) && !t.wasReported(e) {
			t.broke(acknowledged, "", "a record is in the log %d times: %v", n, e)
		}
	}
}

// checkSynced checks that a mount has all that the history says was synced.
func (t *trial) checkSynced(p promise, mount string, history []event) {
	for i := range archiveFiles {
		t.failed(noWrongByte, "", checkContent(mount, archiveFile(i), archiveSize))
	}
	for _, path := range t.plan.ballast() {
		if !t.lightened {
			t.failed(p, "", checkContent(mount, path, ballastSize))
		}
	}
	for _, e := range succeeded(history, "sync") {
		err := checkContent(mount, e.Path, syncedSize)
		if st, _ := os.Stat(mount + e.Path); err == nil && st != nil && !st.ModTime().Equal(syncedTime(e.N)) {
			err = wrongBytes{fmt.Errorf("%s has the mtime %v, not %v", e.Path, st.ModTime(), syncedTime(e.N))}
		}
		t.failed(p, e.Path, err)
	}
	for _, e := range succeeded(history, "idle") {
		t.failed(p, e.Path, checkContent(mount, e.Path, idleSize))
	}
	for _, e := range succeeded(history, "upload") {
		t.failed(p, e.Path, checkContent(mount, e.Path, objectSize))
	}
	lastStream := map[string]int{}
	for _, e := range succeeded(history, "stream") {
		lastStream[e.Path] = e.N
	}
	for path, n := range lastStream {
		_, err := checkStream(mount+path, n)
		t.failed(p, "", err)
	}
	for _, client := range imageClients {
		var last [imageBlocks]int
		for _, e := range succeeded(history, "overwrite") {
			for _, block := range blocksOfStep(e.N) {
				if e.Client == client {
					last[block] = e.N
				}
			}
		}
		for block, n := range last {
			t.failed(p, "", checkBlock(fmt.Sprint(mount, "/image", client), block, t.plan.blockSize(), n))
		}
	}
}

// checkTree checks that the files of the moved directories can be reached once, and that the sets have one tree.
func (t *trial) checkTree(mount string, history []event) {
	found := map[string][]string{} // the names of the files, by round
	t.failed(oneTree, "", filepath.WalkDir(mount, func(path string, d fs.DirEntry, err error) error {
		parts := strings.Split(strings.TrimPrefix(path, mount), "/")
		if len(parts) > 20 {
			return wrongBytes{fmt.Errorf("the directories form a loop: %s", path)}
		}
		if err == nil && !d.IsDir() && parts[1] == "moves" {
			found["/moves/"+parts[2]] = append(found["/moves/"+parts[2]], d.Name())
		}
		t.failed(oneTree, "", err)
		return nil
	}))
	for _, e := range succeeded(history, "prepare") {
		if slices.Sort(found[e.Path]); !slices.Equal(found[e.Path], []string{"x", "y"}) && !t.mayBeForgotten(e) {
			t.failed(oneTree, e.Path, fmt.Errorf("%s has the files %v, not x and y", e.Path, found[e.Path]))
		}
	}
	t.checkDirectoryCopies()
}

// checkDirectoryCopies checks that each moved directory is either sole, or the same on all sets.
func (t *trial) checkDirectoryCopies() {
	var first map[string]string
	copies, sole := map[string]int{}, map[string]string{} // by GFID
	for _, set := range t.bricks() {
		dirs := map[string]string{}
		t.failed(oneTree, "", brickdiff.Walk(set[0].Dir, func(rel string, d fs.DirEntry) {
			if !d.IsDir() || !strings.HasPrefix(rel, "moves/") && !strings.HasPrefix(rel, "widened/") {
				return
			}
			dir := filepath.Join(set[0].Dir, rel)
			gfid := fmt.Sprintf("%x", brickdiff.Xattr(dir, "trusted.gfid"))
			if copies[gfid]++; placement.IsSole(dir) {
				sole[gfid] = rel
			} else {
				dirs[rel] = gfid
			}
		}))
		if first == nil {
			first = dirs
		} else if !maps.Equal(first, dirs) {
			t.failed(oneTree, "", fmt.Errorf("the sets have different trees: %s", brickdiff.Differences(first, dirs)))
		}
	}
	for gfid, rel := range sole {
		if copies[gfid] != 1 {
			t.failed(oneTree, "", fmt.Errorf("%s is marked as sole, but has %d copies", rel, copies[gfid]))
		}
	}
}

// bricks returns the volume's sets.
func (t *trial) bricks() (sets [][]brickdiff.Brick) {
	var all []brickdiff.Brick
	for line := range strings.Lines(t.nodes[0].Must("volume", "info", "vol")) {
		if _, dir, ok := strings.Cut(line, ":/"); ok && strings.HasPrefix(line, "Brick") {
			all = append(all, brickdiff.Brick{Dir: "/" + strings.Fields(dir)[0],
				Arbiter: strings.Contains(line, "(arbiter)")})
		}
	}
	switch t.plan.kind {
	case "distribute":
		return slices.Collect(slices.Chunk(all, 1))
	case "replica2":
		return slices.Collect(slices.Chunk(all, 2))
	}
	return slices.Collect(slices.Chunk(all, len(t.nodes)*volumeKinds[t.plan.kind].perServer))
}

// checkCopies checks that the bricks of each set become equal, except for the contents of fragments.
func (t *trial) checkCopies() {
	if t.destroyed {
		return
	}
	if err := gofsd.Eventually(patience, func() (err error) {
		for _, set := range t.bricks() {
			err = errors.Join(err, brickdiff.Differ(set, !strings.Contains(t.plan.kind, "+")))
		}
		return err
	}); err != nil {
		t.broke(repairable, "", "doctor is content, but the copies differ: %v", err)
	}
}

// checkRedundancy reads everything once more without each server in turn, so that every copy has to be right.
func (t *trial) checkRedundancy(history []event) {
	if t.destroyed || t.T.Failed() || redundancy(t.plan.kind) == 0 {
		return
	}
	c := t.clients[0]
	for _, n := range slices.Concat(t.nodes[:2], t.spares) {
		t.Sh("ip -n %s route add unreachable %s", c.Namespace, n.Addr)
		t.mountOn(c, "vol", "")
		t.note("reading without server %d", n.number-1)
		t.checkSynced(repairable, c.mountPoint(), history)
		t.Sh("umount %s && ip -n %s route del unreachable %s", c.mountPoint(), c.Namespace, n.Addr)
	}
}

// checkSnapshot checks that a snapshot has what was synced before it, nothing from after it, and shows one moment.
func (t *trial) checkSnapshot(s snapshot, history []event) {
	if t.destroyed {
		return
	}
	c := t.clients[0]
	t.nodes[0].Must("snapshot", "activate", s.name)
	t.mountOn(c, "snaps/"+s.name+"/vol", "")
	defer t.Sh("umount %s", c.mountPoint())
	before := slices.DeleteFunc(slices.Clone(history), func(e event) bool { return e.Ended.After(s.began) })
	t.checkSynced(oneMoment, c.mountPoint(), before)
	t.checkChain(c.mountPoint(), "snapshot "+s.name)
	for _, e := range history {
		if e.Step != "sync" || e.Began.Before(s.ended) {
			continue
		}
		if _, err := os.Stat(c.mountPoint() + e.Path); err == nil {
			t.broke(oneMoment, e.Path, "snapshot %s has a file that was created later", s.name)
		}
	}
}

// checkChain checks that the files of writeChain are from one moment.
func (t *trial) checkChain(mount, what string) {
	var numbers []int
	for i := range chainLinks {
		t.failed(oneMoment, "", withFile(mount+chainLink(i), os.O_RDONLY, func(f *os.File) error {
			n, err := readNumber(f)
			numbers = append(numbers, n)
			return err
		}))
	}
	if !slices.IsSortedFunc(numbers, func(a, b int) int { return b - a }) {
		t.broke(oneMoment, "", "in %s the chain has the numbers %v, which it never had", what, numbers)
	}
}

// checkSecondary checks that the secondary catches up, and that the rounds which it has kept show one moment each.
func (t *trial) checkSecondary(history []event) {
	home := &site{node: t.nodes[0], volume: "vol"}
	home.geo("config checkpoint now")
	if !t.await(func() bool { return strings.Contains(home.geo("status detail"), "Yes") }) {
		t.broke(oneMoment, "", "the secondary does not catch up:\n%s", home.geo("status detail"))
		return
	}
	home.geo("stop")
	far, mount := t.secondary, t.secondary.Path("mnt")
	far.sh("mount -t gofs %s:/copy %s", far.Addr, mount)
	t.checkSynced(oneMoment, mount, history)
	far.sh("umount %s", mount)
	for round := range strings.FieldsSeq(far.insist("snapshot list copy")) {
		far.sh("gofs snapshot activate %s || true; mount -t gofs %s:/snaps/%[1]s/copy %[3]s", round, far.Addr, mount)
		if st, err := os.Stat(mount + chainLink(chainLinks-1)); err == nil && st.Size() > 0 { // or it precedes them
			t.checkChain(mount, "round "+round)
		}
		far.sh("umount %s", mount)
	}
}
