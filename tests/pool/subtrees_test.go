package pool

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/nfsclient"
	"github.com/gofs/gofs/tests/placement"
	"github.com/gofs/gofs/tests/tier"
)

// makeSubtrees is a script that makes the trees t0 to t11. Placement deals them to the sets.
const (
	subtreeCount = 12
	makeSubtrees = `for t in $(seq 0 11); do mkdir -p t$t/a/b/c t$t/a/empty; seq $t 99999 >t$t/a/b/large
		for f in 1 2 3; do echo $t $f >t$t/a/b/c/$f; done; ln -s 1 t$t/a/b/c/symlink; done`
)

// subvolumes returns the sets of a plain or replicated volume that has never lost one.
func (n *node) subvolumes(vol string) (subs []placement.Subvolume) {
	n.T.Helper()
	list, err := call(n, mgmt.VolumeInfo, &mgmt.NameReq{Name: vol})
	if err != nil {
		n.T.Fatal(err)
	}
	kind, size := "client", max(list[0].Replica, 1)
	if size > 1 {
		kind = "replicate"
	}
	for set := range slices.Chunk(list[0].Bricks, size) {
		subs = append(subs, placement.Subvolume{Name: fmt.Sprintf("%s-%s-%d", vol, kind, len(subs)),
			Brick: set[0].Path})
	}
	return subs
}

func (n *node) checkPlacement(vol string) {
	n.T.Helper()
	if err := placement.Check(n.subvolumes(vol)); err != nil {
		n.T.Error(err)
	}
}

// homesOfSubtrees checks that what makeSubtrees has made in dir is sole, and on several sets. It returns the set of
// each tree.
func (n *node) homesOfSubtrees(vol, dir string) (homes []int) {
	n.T.Helper()
	subs := n.subvolumes(vol)
	for i := range subtreeCount {
		home, err := placement.SoleOn(subs, path.Join(dir, fmt.Sprint("t", i), "a/b"))
		if err != nil {
			n.T.Fatal(err)
		}
		homes = append(homes, home)
	}
	if slices.Min(homes) == slices.Max(homes) {
		n.T.Fatalf("all subtrees are on set %d", homes[0])
	}
	return homes
}

func (n *node) rebalance(vol string) {
	n.T.Helper()
	n.Do("volume rebalance %s start", vol)
	n.prints("volume rebalance "+vol+" watch", "completed:")
}

// wantSubtreeOnLastSet checks that a rebalance has moved some of what makeSubtrees has made in dir to the newest set.
func (n *node) wantSubtreeOnLastSet(vol, dir string) {
	n.T.Helper()
	subs := n.subvolumes(vol)
	n.p.Sh("find %s -path '*/t*/a/b/*' -type f -size +1 | grep .", filepath.Join(subs[len(subs)-1].Brick, dir))
}

// The handles of files and directories in subtrees outlast a restart of the NFS server, which then knows no set for
// them, and a rebalance that takes them to another set.
func TestNFSHandlesInSubtrees(t *testing.T) {
	tier.All(t)
	p := newPool(t, 3)
	s1 := p.nodes[0]
	p.probeAll()
	p.create("vol")
	s1.addSet("second", p.nodes...)
	p.mount("vol")
	p.Sh("set -e; cd %s; %s; sync -f .", p.mnt, makeSubtrees)
	s1.homesOfSubtrees("vol", "")
	s1.Do("volume set vol nfs.disable off nfs.ports-insecure on nfs.rpc-auth-allow 10.99.0.100")
	c := p.nfsMount(s1.Addr)

	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	handles, files, texts := map[string][]byte{}, map[int]*nfsclient.File{}, map[int]string{}
	for i := range subtreeCount {
		var err error
		for _, name := range []string{"a", "a/empty", "a/b", "a/b/large", "a/b/c", "a/b/c/2"} {
			name = fmt.Sprintf("t%d/%s", i, name)
			handles[name], err = c.Lookup(name)
			must(err)
		}
		files[i], err = c.Open(fmt.Sprintf("t%d/a/b/c/1", i), 0)
		must(err)
		texts[i] = fmt.Sprintln(i, 1)
	}
	useFile := func(when string, i int) {
		t.Helper()
		got := make([]byte, 1000)
		n, err := files[i].ReadAt(got, 0)
		if err != io.EOF || string(got[:n]) != texts[i] {
			t.Fatalf("%s, the file in t%d has %q (%v), want %q", when, i, got[:n], err, texts[i])
		}
		_, err = files[i].WriteAt([]byte(when+"\n"), int64(n))
		must(cmp.Or(err, files[i].Sync()))
		texts[i] += when + "\n"
	}
	useDirectories := func(when string, i int) {
		t.Helper()
		for _, step := range [][2]string{{"a/b/c", ".."}, {"a/b/c", "2"}, {"a/empty", ".."}, {"a/b", "large"}} {
			dir := fmt.Sprintf("t%d/%s", i, step[0])
			got, err := c.LookupAt(handles[dir], step[1])
			if want := handles[path.Join(dir, step[1])]; err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s, %s in %s has the handle %x (%v), want %x", when, step[1], dir, got, err, want)
			}
		}
	}
	useAll := func(when string) {
		t.Helper()
		for i := range subtreeCount { // whichever comes first tells the server where the subtree is
			if i < subtreeCount/2 {
				useFile(when, i)
			}
			useDirectories(when, i)
			useFile(when, i)
		}
	}
	restart := func() {
		pids := gofsd.Running(s1.Path("run/vols/gofs.nfs/gofs.nfs.pid"))
		if len(pids) != 1 {
			t.Fatalf("the NFS server's processes: %v", pids)
		}
		gofsd.Kill(pids...)
	}

	restart()
	useAll("after a restart")
	s1.homesOfSubtrees("vol", "")
	s1.addSet("third", p.nodes...)
	s1.rebalance("vol")
	s1.wantSubtreeOnLastSet("vol", "")
	useAll("after a rebalance")
	restart()
	useAll("after a rebalance and a restart")
	for i, want := range texts {
		if got, err := os.ReadFile(fmt.Sprintf("%s/t%d/a/b/c/1", p.mnt, i)); string(got) != want {
			t.Errorf("on a mount, the file in t%d has %q (%v), want %q", i, got, err, want)
		}
	}
}

// A client is confined to a sole directory. Its trash is on all sets, which need directories that it may not make.
func TestTrashOfClientInSubtree(t *testing.T) {
	tier.All(t)
	t.Parallel()
	const top = "home/staff/unit/anna"
	p := withVolume(t, "mkdir -p "+top+"; chown 7:7 "+top)
	first := p.nodes[0]
	first.Do("volume set v features.trash on server.root-squash on")
	p.Sh("cp %s %s/gofs", gofs, p.Dir)
	p.mountWith(first.Addr+":/v/"+top, p.invite("v:/"+top))
	p.wantSays("7", "mkdir src; cd src; "+makeSubtrees+"; sync -f .; echo done", "done")
	if _, err := placement.SoleOn(first.subvolumes("v"), top); err != nil {
		t.Fatal(err)
	}
	const describe = `find src -printf '%p %M %U %l\n' | sort; find src -type f | sort | xargs cksum`
	want := p.says("7", describe)
	if strings.Count(want, "/large") != 2*subtreeCount {
		t.Fatal(want)
	}

	p.wantSays("7", "rm -r src; sync -f .; test ! -e src; echo gone", "gone")
	p.wantSays("7", "cat .trashcan/user-7/src/t*/a/b/c/[123]_* | sort -u | wc -l", fmt.Sprint(3*subtreeCount))
	p.wantSays("8", "ls .trashcan/user-7", "Permission denied")
	p.wantSays("7", p.Dir+"/gofs fs restore src; echo done", "done")
	p.awaitSays("7", describe, want) // the kernel may remember for a second that there was no src
	first.prints("volume trash v list", "Entries: 0")

	p.wantSays("7", "rm src/t0/a/b/large; sync -f .; echo done", "done")
	first.prints("volume trash v list", "/"+top+"/src/t0/a/b/large", "Entries: 1")
	first.Do("volume trash v restore /%s/src/t0/a/b/large", top)
	p.awaitSays("7", describe, want)
	first.checkPlacement("v")
}
