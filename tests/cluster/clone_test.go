package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// A cloning is a volume with a file called image, which also exists as twin outside it.
type cloning struct {
	*cluster
	m *mounted
}

const imageSize = 72<<20 + 1234

func startCloning(t *testing.T, lay layout, shardSize string) cloning {
	if shardSize != "" {
		lay.options = []string{"features.shard", "on", "features.shard-block-size", shardSize}
	}
	c := cloning{cluster: start(t, lay)}
	c.waitOnline()
	c.m = c.mount("")
	c.sh("head -c %d /dev/urandom >../twin; cp ../twin image; sync image", imageSize)
	c.Must("volume", "profile", "v", "start")
	return c
}

// sh runs a script in the mount, where fs is gofs fs and $v is the volume's URL.
func (c cloning) sh(format string, a ...any) string {
	c.T.Helper()
	return c.Sh(`set -e; cd %s; v=gofs://%s/v; fs() { %s fs "$@" 2>&1; }; %s`, c.m.dir, c.Addr, gofs,
		strings.ReplaceAll(fmt.Sprintf(format, a...), "../twin", c.Dir+"/twin"))
}

var transferred = regexp.MustCompile(`Data (?:Read|Written): ([0-9]+) bytes`)

// sent returns how many bytes of data have travelled to or from the bricks since the last call.
func (c cloning) sent() (bytes int) {
	for _, m := range transferred.FindAllStringSubmatch(c.Must("volume", "profile", "v", "info", "incremental"), -1) {
		n, _ := strconv.Atoi(m[1])
		bytes += n
	}
	return bytes
}

// used returns the bytes that the bricks' files take. A block that several of them share counts once.
func (c cloning) used() (bytes int) {
	for _, disk := range c.disks {
		n, _ := strconv.Atoi(strings.TrimSpace(c.Sh(`sync -f %s; find %[1]s/b -type f -size +64k ! -path '*/.glusterfs/*' |
			xargs -r -n1 xfs_io -r -c fiemap | awk '$3 ~ /\.\./ { split($3, at, /\.\./); print at[1], at[2] + 1 }' |
			sort -n | awk '$2 > end { n += $2 - ($1 > end ? $1 : end); end = $2 } END { print n * 512 }'`, disk)))
		bytes += n
	}
	return bytes
}

// free runs a script that must neither send the data of a file nor store it again.
func (c cloning) free(format string, a ...any) string {
	c.T.Helper()
	before := c.used()
	c.sent()
	out := c.sh(format, a...)
	if sent, more := c.sent(), c.used()-before; sent > 1<<20 || more > 1<<20 || before < imageSize {
		c.T.Errorf("%s has sent %d bytes, and added %d to the %d on the bricks", format, sent, more, before)
	}
	return out
}

func (c cloning) compare(names string) {
	c.T.Helper()
	c.m.remount()
	c.sh("for f in %s; do cmp ../twin $f; done", names)
}

// Copies cost neither traffic nor space. The longer tier also shows that a rebalance leaves them so.
func TestCopySharesBlocks(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, lay layout, shardSize string) {
		c := startCloning(t, lay, shardSize)
		c.free("mkdir d; for f in a b c e; do cp image d/$f; done") // these names hash to several sets
		if out := c.free("fs clone $v/d $v/tree; fs cp $v/image $v/one"); !strings.Contains(out, "288.0MB shared") {
			t.Errorf("fs clone says: %s", out)
		}
		c.sh("head -c 100000 /dev/zero | dd of=d/a bs=1M seek=33 conv=notrunc status=none; ! cmp -s d/a image")
		if c.compare("image d/b tree/a one"); !tier.IsAll() {
			return
		}

		for i := range lay.set {
			c.addDisk(lay.bricks+i, "2G")
		}
		c.Must(slices.Concat([]string{"volume", "add-brick", "v"}, c.brickNames()[lay.bricks:], []string{"force"})...)
		before := c.used()
		c.Must("volume", "rebalance", "v", "start")
		c.WaitFor(2*time.Minute, func() error { return ended(c.Must("volume", "rebalance", "v", "status")) })
		if more := c.used() - before; more > min(lay.set, 2)*(imageSize+1<<20) { // only the image may move
			t.Errorf("the rebalance has added %d bytes", more)
		}
		c.compare("d/c d/e tree/e")
		c.checkClean()
	}
	t.Run("three bricks", func(t *testing.T) { test(t, plain3, "") })
	t.Run("sharded arbiters", func(t *testing.T) { test(t, twoArbiters, "16MB") })
	t.Run("arbiters", func(t *testing.T) { tier.All(t); test(t, twoArbiters, "") })
}

// Holes neither keep a clone from sharing its blocks, nor are filled.
func TestCloneOfSparseImage(t *testing.T) {
	tier.All(t)
	t.Parallel()
	for _, shardSize := range []string{"", "16MB"} {
		c := startCloning(t, plain3, shardSize)
		c.sh(`for f in image ../twin; do for at in 200 301 2000; do
			dd if=../twin of=$f bs=1M count=1 seek=$at conv=notrunc,fsync status=none; done; truncate -s 3G $f; done`)
		out := c.free("fs clone $v/image $v/a; fs clone $v/a $v/d") // cp 9.1 reads a sparse file
		if !regexp.MustCompile(`^(Cloned: [78][0-9.]+MB shared, [0-9.]+(Bytes|KB) copied\s*){2}$`).MatchString(out) {
			t.Errorf("of 75 MiB of data, fs clone says: %s", out)
		}
		c.sh(`for f in a d; do cmp -n 302M ../twin $f; cmp -i 1999M -n 3M ../twin $f
			test $(stat -c %%s $f) = %d; done`, 3<<30)
	}
}

// Bricks that cannot share blocks still do the copying.
func TestCopyWithoutReflinks(t *testing.T) {
	tier.All(t)
	t.Parallel()
	lay := plain3
	lay.before = func(c *cluster) {
		for _, disk := range c.disks {
			c.Sh("image=$(losetup -nO BACK-FILE $(findmnt -no SOURCE %s)); umount %[1]s; mkfs.ext4 -qF $image; "+
				"mount -o loop $image %[1]s", disk)
		}
	}
	for _, shardSize := range []string{"", "16MB"} {
		c := startCloning(t, lay, shardSize)
		c.sent()
		out := c.sh("cp image a; cp image b; fs clone $v/image $v/c")
		if sent := c.sent(); sent > 1<<20 || !strings.Contains(out, "72.0MB copied") {
			t.Errorf("%d bytes were sent, and fs clone says: %s", sent, out)
		}
		c.compare("a b c")
	}
}

// A copy does not follow its original to a set that is full.
func TestCopyAvoidsFullSet(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c := startCloning(t, plain3, "")
	full := c.holder()
	c.Sh("fallocate -l $(($(df -B1 --output=avail %s | tail -1) - 40000000)) %[1]s/ballast", c.disks[full])
	c.m.remount()
	c.sh("cp image a; cp image b; cp image c; fs clone $v/image $v/d")
	c.Sh(`test "$(cd %s; find * -size +1M)" = image`, c.bricks[full])
	c.compare("a b c d")
}

// A mount that dies while it copies leaves a file that ends early, and nothing that shows when that grows.
func TestInterruptedCopy(t *testing.T) {
	tier.All(t)
	t.Parallel()
	for _, shardSize := range []string{"", "16MB"} {
		c := startCloning(t, twoArbiters, shardSize)
		for i := range 8 {
			m := c.mount("")
			cp := exec.Command("cp", m.path("image"), m.path(fmt.Sprint("copy", i)))
			if err := cp.Start(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond << i)
			m.kill()
			cp.Wait()
			c.sh(`f=copy%d; touch $f; size=$(stat -c %%s $f); cmp -n $size $f ../twin
				truncate -s %d $f; cmp -i $size:0 -n $((%[2]d - size)) $f /dev/zero`, i, imageSize)
		}
	}
}

// holder returns the brick that has the image's data.
func (c cloning) holder() int {
	return slices.IndexFunc(c.bricks, func(dir string) bool {
		info, err := os.Stat(dir + "/image")
		return err == nil && info.Size() > 0
	})
}

// Clones leave a set that is being drained, like other files.
func TestDrainMovesClones(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c := startCloning(t, plain3, "")
	c.free("cp image a; cp image b; cp image c")
	holder := c.holder()
	remove := []string{"volume", "remove-brick", "v", c.brickNames()[holder]}
	c.Must(append(remove, "start")...)
	c.WaitFor(2*time.Minute, func() error { return ended(c.Must(append(remove, "status")...)) })
	c.Sh("test -z \"$(find %s -type f -size +1M)\"", c.bricks[holder])
	c.compare("image a b c")
}

// What the bricks cannot copy goes through the client.
func TestCopyWithOfflineBrick(t *testing.T) {
	tier.All(t)
	t.Parallel()
	for _, shardSize := range []string{"", "16MB"} {
		lay := twoArbiters
		lay.heals = true
		c := startCloning(t, lay, shardSize)
		for _, i := range []int{0, 4} {
			c.Must("volume", "reset-brick", "v", c.brickNames()[i], "start")
		}
		c.sh("for f in a b c; do cp image $f; done; fs clone $v/image $v/d")
		c.compare("a b c d")
		for _, i := range []int{0, 4} {
			c.Must("volume", "reset-brick", "v", c.brickNames()[i], c.brickNames()[i], "commit", "force")
		}
		c.WaitFor(2*time.Minute, c.unclean)
	}
}

func TestCloneLimitsAndRefusals(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c := startCloning(t, plain3, "16MB")
	c.Must("snapshot", "create", "before", "v", "no-timestamp")
	c.sh("mkdir small; fs clone $v/image $v/clone; echo changed | dd of=image conv=notrunc status=none")
	c.Must("volume", "quota", "v", "enable")
	c.Must("volume", "quota", "v", "limit-usage", "/small", "20MB")
	for command, says := range map[string]string{
		"$v/image $v/clone":     "the destination exists",
		"$v/image $v/small":     "the destination exists",
		"$v/missing $v/new":     "no such file",
		"$v/image local":        "same servers and volume",
		"$v/small $v/small/in":  "into itself",
		"$v/image $v/small/big": "quota",
		"$v/image $v/a $v/b":    "more than one source",
	} {
		if out := c.sh("! fs clone %s", command); !strings.Contains(out, says) {
			t.Errorf("fs clone %s says: %s", command, out)
		}
	}
	if out, err := gofsd.Shell(time.Minute, "cd %s && cp image small/big", c.m.dir); err == nil {
		t.Errorf("cp has exceeded the quota: %s", out)
	}
	c.sh("fs clone $v/.snaps/before/image $v/old; cp .snaps/before/image older")
	c.compare("clone old older")
}

// WORM lets a new file be filled, wherever that has to go for it, and keeps a copy from changing an old one.
func TestCopyUnderWORM(t *testing.T) {
	tier.All(t)
	t.Parallel()
	for _, option := range []string{"features.worm", "features.worm-file-level"} {
		c := startCloning(t, plain3, "")
		c.Must("volume", "set", "v", option, "on")
		c.m.remount()
		c.sh("chmod a-w image || :; echo old >old; chmod a-w old || :")
		c.free("for f in a b c d; do cp image $f; done")
		c.sh("if cp image old; then false; fi; test $(cat old) = old")
		c.compare("a b c d")
	}
}

// Copies of ranges between sparse files give the same as on a local filesystem, whichever shards exist.
func TestCopyRangesOfShards(t *testing.T) {
	t.Parallel()
	const shard = 4 << 20
	lay := plain3
	lay.options = []string{"features.shard", "on", "features.shard-block-size", "4MB"}
	c := start(t, lay)
	m, r := c.mount(""), rand.New(rand.NewPCG(9, 0))
	var files [2][2]*os.File // by filesystem
	for i, dir := range []string{m.dir, c.Dir} {
		for k := range 2 {
			f, err := os.Create(fmt.Sprint(dir, "/file", k))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			files[i][k] = f
		}
	}
	for step := range 60 {
		k, within := r.IntN(2), []int64{0, r.Int64N(shard) &^ 4095, r.Int64N(shard)}[r.IntN(3)]
		src, dst, n, kind := r.Int64N(3)*shard+within, r.Int64N(4)*shard+within, r.IntN(3*shard), r.IntN(5)
		for _, f := range files {
			var err error
			switch from, to := src, dst; kind {
			case 0:
				err = f[k].Truncate(dst)
			case 1, 2:
				_, err = f[k].WriteAt(slices.Repeat([]byte{byte(step + 1)}, n/100), dst)
			default:
				for done := 1; err == nil && done > 0 && from < src+int64(n); {
					done, err = unix.CopyFileRange(int(f[k].Fd()), &from, int(f[1-k].Fd()), &to, n-int(from-src), 0)
				}
			}
			if err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
		}
		if kind > 2 {
			c.Sh("cmp %s %s", files[0][1-k].Name(), files[1][1-k].Name())
		}
	}
}
