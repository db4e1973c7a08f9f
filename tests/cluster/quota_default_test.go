package cluster

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/client/fstool"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

func (c *cluster) quotas(paths string) mgmt.Quotas {
	c.T.Helper()
	var answer struct{ Result mgmt.Quotas }
	if out := c.quota("list --json " + paths); json.Unmarshal([]byte(out), &answer) != nil {
		c.T.Fatal(out)
	}
	return answer.Result
}

// full is a shell function that succeeds if a directory has room for 1 MiB, and no more.
const full = `full() { truncate -s 1M $1/f; ! truncate -s 1025K $1/f; }; `

func TestDefaultQuota(t *testing.T) {
	t.Parallel()
	twoSets := arbiter
	twoSets.bricks = 6
	c := start(t, twoSets)
	m, other := c.mount(""), c.mount("")
	c.Sh("cd %s; mkdir -p home/old home/own; truncate -s 2M home/old/f; sync -f .", m.dir)
	c.quota("enable")
	c.Refuses("give that path to default-usage", "volume", "quota", c.vol, "limit-usage", "/home/*", "1MB")
	c.Refuses("has no directory /hmoe. Give", "volume", "quota", c.vol, "default-usage", "/hmoe", "1MB")
	if out := c.quota("default-usage /home 1MB"); !strings.Contains(out, "/home/old already uses") {
		t.Errorf("no warning in %q", out)
	}
	c.quota("limit-usage /home/own 3MB")
	c.Refuses("the default of /home", "volume", "quota", c.vol, "remove", "/home/old")

	c.Sh(full+`set -e; cd %s; mkdir home/new; full home/new; mkdir home/far; full %s/home/far
		mkdir moved; touch moved/f; mv moved home/; full home/moved; truncate -s 3M home/own/f`, m.dir, other.dir)
	c.awaitQuotaCounts(m, 5)
	if all := c.quotas(""); len(all.Defaults) != 1 || !all.Limits[0].Bytes.Default || all.Limits[4].Bytes.Default {
		t.Errorf("listed %+v", all)
	}
	for words, want := range map[string]string{"list": "/home/* ",
		"list /home": "Limit not set; it has 8.0MB in 5 files"} {
		if out := c.quota(words); !strings.Contains(out, want) {
			t.Errorf("%s lacks %q:\n%s", words, want, out)
		}
	}
	c.Sh("cd %s; mkdir $(seq %d); sync .", m.path("home"), mgmt.FullestQuotas) // more than a brick reports
	if out, _ := c.Try("doctor"); !strings.Contains(out, "/home/moved") {
		t.Errorf("doctor does not name a full directory:\n%s", out)
	}

	c.Must("--mode=script", "volume", "stop", c.vol)
	c.Must("volume", "start", c.vol)
	m = c.mount("")
	c.Sh(full+"set -e; cd %s; full home/new; mv home people; mkdir people/last; full people/last", m.dir)
	c.quota("remove-default /people")
	c.Sh("truncate -s 2M %s", m.path("people/last/f"))
	c.awaitQuotaCounts(m, 1)
}

func TestDefaultQuotaForThousands(t *testing.T) {
	tier.All(t) // for its cost; TestDefaultQuota has 500
	t.Parallel()
	const children = 3000
	c := start(t, arbiter)
	m := c.mount("")
	c.Sh("mkdir %s; sync -f %[1]s", m.path("home"))
	c.quota("enable")
	c.quota("default-usage /home 1MB")
	for batch := 0; batch < children; batch += 500 {
		c.Sh(`set -e; cd %s; seq %d %d | xargs mkdir; seq %[2]d %[3]d | sed 's,$,/f,' | xargs truncate -s 1M; sync -f .`,
			m.path("home"), batch, batch+499)
	}
	c.Sh(full+"set -e; cd %s; full 0; full %d", m.path("home"), children-1)
	c.awaitQuotaCounts(m, children)
}

// du checks that fs du finds the same with and without a walk, and that it walks only if it has to.
func (c *cluster) du(path string, walks bool) {
	c.T.Helper()
	c.WaitFor(time.Minute, func() error {
		var sums [2][]fstool.Usage
		for i, flag := range []string{"--walk=false", "--walk"} {
			out, err := gofsd.Shell(time.Minute, "%s fs du --json %s gofs://%s/v%s", gofs, flag, c.Addr, path)
			if err != nil || json.Unmarshal([]byte(out), &sums[i]) != nil {
				return fmt.Errorf("%v: %s", err, out)
			}
		}
		got, want := sums[0][0], sums[1][0]
		if got.Walked != walks {
			return fmt.Errorf("%+v", got)
		}
		const slack = 256 << 10 // blocks of xattrs, and those behind a file's end
		if got.Files != want.Files || got.Directories != want.Directories || got.Size != want.Size ||
			max(got.Allocated-want.Allocated, want.Allocated-got.Allocated) > slack {
			return fmt.Errorf("the total is %+v, but a walk finds %+v", got, want)
		}
		return nil
	})
}

func TestDiskUsageFromTotals(t *testing.T) {
	t.Parallel()
	twoSets := arbiter
	twoSets.bricks = 6
	for name, lay := range map[string]layout{"two sets": twoSets, "subtrees": together(twoSets),
		"sharded and dispersed": sharded(dispersed3)} {
		t.Run(name, func(t *testing.T) {
			if lay.redundancy > 0 {
				tier.All(t) // for the cost of a second volume
			}
			t.Parallel()
			c := start(t, withTrash(lay))
			m := c.mount("")
			c.Sh(`set -e; cd %s; mkdir -p d/e f/g/h i/j/k; cd d; echo odd >a; head -c 9000001 /dev/urandom >e/b
				ln e/b b; ln a ../a
				truncate -s 1G sparse; ln -s a link; mkfifo pipe; echo gone | tee gone >later; rm gone; sync -f .`, m.dir)
			c.du("/d", true)
			c.quota("enable")
			c.du("/d", false)
			c.Sh("cd %s; echo more >>a; mv e/b c; rm later; sync -f .", m.path("d"))
			c.du("/d/e", false)
			c.du("/", false)
			c.du("/.trashcan", true)
		})
	}
}

// The brick that has missed the deletion still counts the file.
func TestDiskUsageWalksDuringHeal(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	c.quota("enable")
	c.Sh("cd %s; mkdir d; echo text | tee d/a d/b; sync -f .", m.dir)
	c.du("/d", false)
	release := c.hold(0)
	c.Sh("cd %s; rm d/a; sync -f .", m.dir)
	release()
	c.WaitFor(time.Minute, func() error {
		if q := c.quotas("/d").Limits[0]; q.Inodes.Used != 3 {
			return fmt.Errorf("the brick is not back: %+v", q)
		}
		return nil
	})
	c.du("/d", true)
}
