package pool

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// someMoved matches a status table in which a node has moved files.
var someMoved = regexp.MustCompile(`(?m)^ +\S+ +[1-9]\d* .*in progress`)

// TestDrainWithoutNode: a node dies in the middle of a drain, with its mover and a brick of each replica set. The other
// nodes end the drain while a program works. The node comes back, is healed, and the drained bricks are removed.
func TestDrainWithoutNode(t *testing.T) {
	t.Parallel()
	for dead, name := range []string{"first data bricks", "second data bricks", "arbiters"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			drainWithoutNode(newPool(t, 3), dead)
		})
	}
}

func drainWithoutNode(p *pool, dead int) {
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	p.sh("mkdir %[1]s/tree && cd %[1]s/tree && for d in $(seq 8); do mkdir $d && ln -s 1 $d/link && "+
		"head -c 1500000 /dev/urandom > $d/large && for f in $(seq 25); do seq $f 999 > $d/$f; done; done && "+
		"cp -a . %[2]s/tree && sync -f %[2]s", p.dir, p.mnt)
	bricks := func(dir string) (names []string) {
		for _, n := range p.nodes {
			names = append(names, n.addr+":"+n.path("bricks/"+dir))
		}
		return names
	}
	admin := p.nodes[(dead+1)%3]
	remove := func(what string) []string {
		return slices.Concat([]string{"volume", "remove-brick", "vol"}, bricks("vol"), []string{what})
	}
	awaitStatus := func(is func(table string) bool) {
		p.t.Helper()
		p.eventually(2*time.Minute, func() string {
			if out, _, err := admin.try(remove("status")...); err != nil || !is(out) {
				return fmt.Sprint(err, "\n", out)
			}
			return ""
		})
	}
	admin.must(slices.Concat([]string{"volume", "add-brick", "vol"}, bricks("new"), []string{"force"})...)
	end := p.work()
	admin.must(remove("start")...)
	admin.must("volume", "rebalance", "vol", "throttle", "aggressive", "1MB")
	awaitStatus(someMoved.MatchString)

	p.nodes[dead].end()
	p.eventually(time.Minute, func() string { // the pool may have lost its leader
		if out, _, err := admin.try("volume", "rebalance", "vol", "throttle", "aggressive"); err != nil {
			return out
		}
		return ""
	})
	awaitStatus(func(table string) bool { return strings.Count(table, "completed") == len(p.nodes) })
	end()
	p.sh("diff -r --no-dereference %s/tree %s/tree", p.dir, p.mnt)

	p.nodes[dead].start()
	p.connected()
	p.healed("vol")
	admin.must(remove("commit")...)
	p.sh("diff -r --no-dereference %s/tree %s/tree", p.dir, p.mnt)
}
