package cluster

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	library "github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/tests/delay"
	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
)

// hardDisks is a volume with the file "large", on disks that have the timing of hard disks.
type hardDisks struct {
	*cluster
	m       *mounted
	devices []string
	data    []byte // of the file
}

func startOnHardDisks(t *testing.T, lay layout, size int) *hardDisks {
	h := &hardDisks{data: make([]byte, size)}
	lay.before = func(c *cluster) {
		for _, disk := range c.disks {
			image := strings.TrimSpace(c.Sh("losetup -nO BACK-FILE $(findmnt -no SOURCE %s)", disk))
			c.Sh("umount %[1]s && ln -s %s %[1]s.img", disk, image)
			h.devices = append(h.devices, slowdisk.New(t, disk+".img", slowdisk.HardDisk()))
			c.Sh("mount -o noatime %s %s", h.devices[len(h.devices)-1], disk)
		}
		t.Cleanup(func() { // before the disks stop
			for _, m := range c.mounts {
				m.end()
			}
			c.End()
			c.Sh("for d in %s; do umount -l $d && mount -t tmpfs none $d; done", strings.Join(c.disks, " "))
		})
	}
	h.cluster = start(t, lay)
	h.m = h.mount("")
	rand.NewChaCha8([32]byte{}).Read(h.data)
	h.must(os.WriteFile(h.m.path("large"), h.data, 0o644))
	h.Sh("sync %s && sync -f %s", h.m.path("large"), strings.Join(h.disks, " "))
	return h
}

func (c *cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// cold empties the page caches, and calls read. It returns how many MiB each disk has delivered meanwhile.
func (h *hardDisks) cold(what string, read func()) (mib []float64) {
	h.Sh("find %s %s -type f -size +0 -exec dd if={} iflag=nocache count=0 status=none ';'", h.m.path("large"),
		strings.Join(h.disks, " "))
	delivered := func(device string) (sectors float64) {
		stat, err := os.ReadFile("/sys/block/" + strings.TrimPrefix(device, "/dev/") + "/stat")
		h.must(err)
		fmt.Sscan(string(stat), new(int), new(int), &sectors)
		return sectors / 2048
	}
	for _, d := range h.devices {
		mib = append(mib, -delivered(d))
	}
	began := time.Now()
	read()
	for i, d := range h.devices {
		mib[i] += delivered(d)
	}
	h.T.Logf("%-22s %5.2f s, MiB by disk %.1f", what, time.Since(began).Seconds(), mib)
	return mib
}

// compare reads all of r, which must have the file's data.
func (h *hardDisks) compare(r io.ReadCloser, err error) {
	h.must(err)
	defer r.Close()
	buf := make([]byte, 1<<20)
	for want := range slices.Chunk(h.data, len(buf)) {
		if _, err := io.ReadFull(r, buf); err != nil || !bytes.Equal(buf, want) {
			h.T.Fatalf("wrong data, or %v", err)
		}
	}
}

func (h *hardDisks) compareMapped(name string) {
	f, err := os.Open(name)
	h.must(err)
	defer f.Close()
	mapped, err := unix.Mmap(int(f.Fd()), 0, len(h.data), unix.PROT_READ, unix.MAP_SHARED)
	h.must(err)
	defer unix.Munmap(mapped)
	if !bytes.Equal(mapped, h.data) {
		h.T.Fatal("wrong data in the mapping")
	}
}

// scatter reads n blocks of 4 KiB, 16 at once.
func (h *hardDisks) scatter(name string, n int) {
	f, err := os.Open(name)
	h.must(err)
	defer f.Close()
	var readers sync.WaitGroup
	for range 16 {
		readers.Go(func() {
			for buf := range slices.Chunk(make([]byte, n/16*4096), 4096) {
				off := rand.IntN(len(h.data)/4096) * 4096
				if _, err := f.ReadAt(buf, int64(off)); err != nil || !bytes.Equal(buf, h.data[off:off+4096]) {
					h.T.Errorf("wrong data at %d, or %v", off, err)
				}
			}
		})
	}
	readers.Wait()
}

// wantSpread checks that all disks have helped, and delivered at most most MiB. Their parts depend on the CPU to spare.
func (h *hardDisks) wantSpread(mib []float64, most float64) {
	h.T.Helper()
	var sum float64
	for _, n := range mib {
		sum += n
	}
	if sum > most || slices.Min(mib) <= sum/40 || slices.Max(mib) > sum*0.8 {
		h.T.Errorf("the disks have delivered %.1f MiB; want a part each of at most %.1f", mib, most)
	}
}

// TestReadsUseAllDisks counts what each disk delivers. With -v it also shows the times, and those of one local disk.
func TestReadsUseAllDisks(t *testing.T) {
	tier.All(t)
	const size, scattered = 512, 2000 // MiB, reads
	two := layout{words: "replica 2", bricks: 2, set: 2}
	shards := replica3
	shards.words = "stripe 2 " + shards.words
	layouts := map[string]layout{"two": two, "three": replica3, "sharded": shards, "dispersed": dispersed3}
	for name, lay := range layouts {
		t.Run(name, func(t *testing.T) {
			h := startOnHardDisks(t, lay, size<<20)
			large := h.m.path("large")
			if name == "two" {
				h.cold("one local disk", func() { h.compare(os.Open(h.bricks[0] + "/large")) })
				h.cold("scattered, local", func() { h.scatter(h.bricks[0]+"/large", scattered) })
			}
			v, err := library.Dial(t.Context(), "gofs://"+h.Addr+"/v", nil)
			h.must(err)
			defer v.Close()
			for what, read := range map[string]func(){
				"mount":   func() { h.compare(os.Open(large)) },
				"mmap":    func() { h.compareMapped(large) },
				"library": func() { h.compare(v.Open("large")) },
			} {
				mib := h.cold(what, read)
				if lay.redundancy > 0 { // a long run needs the same K fragments throughout
					mib = slices.Sorted(slices.Values(mib))[lay.redundancy:]
				}
				h.wantSpread(mib, size*1.1)
			}
			h.wantSpread(h.cold("scattered", func() { h.scatter(large, scattered) }), scattered*64.0/1024)
		})
	}
}

// mountAway mounts the volume as on another machine, from which a round trip takes that long.
func (c *cluster) mountAway(roundTrip time.Duration, opts string) *mounted {
	n := clusters.Add(1)
	name := fmt.Sprintf("away%d-%d", os.Getpid()%1e5, n)
	near, err := delay.NewTunnel(name + "n")
	c.must(err)
	far, err := delay.NewTunnel(name + "f")
	c.must(err)
	var carriers sync.WaitGroup
	carriers.Go(func() { delay.Carry(near, far, delay.Always(roundTrip/2)) })
	carriers.Go(func() { delay.Carry(far, near, delay.Always(roundTrip/2)) })
	network := c.Dir + "/" + name
	c.Sh(`touch %[1]s && unshare --net=%[1]s true && ip link set %[2]sf netns %[1]s &&
echo 1 >/proc/sys/net/ipv4/conf/%[2]sn/route_localnet && ip link set %[2]sn mtu 65000 up &&
ip route add %[3]s dev %[2]sn && nsenter --net=%[1]s sh -ec 'echo 1 >/proc/sys/net/ipv4/conf/%[2]sf/route_localnet
ip addr add %[3]s dev %[2]sf; ip link set %[2]sf mtu 65000 up; ip route add %[4]s dev %[2]sf'`,
		network, name, fmt.Sprintf("10.98.%d.%d", n>>8, n&255), c.Addr)
	var m *mounted
	c.T.Cleanup(func() {
		if m != nil {
			m.end()
		}
		near.Close()
		far.Close()
		carriers.Wait()
		syscall.Unmount(network, syscall.MNT_DETACH)
	})
	invite := regexp.MustCompile(`invite=\S+`).FindString(c.Must("client", "invite", name))
	m = c.mountIn(network, strings.TrimSuffix(invite+",credential="+network+".credential,"+opts, ","))
	return m
}

// TestReadAcrossDelay reads a file that the bricks have cached. With -v it shows the times.
func TestReadAcrossDelay(t *testing.T) {
	tier.All(t)
	c := start(t, replica3)
	large := c.mount("").path("large")
	c.Sh("head -c 256M /dev/urandom >%s && sync %[1]s", large)
	for _, roundTrip := range []time.Duration{0, 2900 * time.Microsecond, 20 * time.Millisecond} {
		m := c.mountAway(roundTrip, "")
		t.Log(roundTrip, "away:", c.Sh("dd if=%s of=/dev/null bs=1M 2>&1 | tail -1", m.path("large")))
		c.Sh("dd if=%s iflag=nocache count=0 status=none && cmp %[1]s %s", m.path("large"), large)
	}
}

// TestReadAheadIsNeverStale changes what a sequential reader is about to read, in every way and from both mounts.
func TestReadAheadIsNeverStale(t *testing.T) {
	t.Parallel()
	t.Run("sharded", func(t *testing.T) { testReadAheadIsNeverStale(start(t, sharded(arbiter))) })
	t.Run("replicated", func(t *testing.T) { tier.All(t); testReadAheadIsNeverStale(start(t, replica3)) })
	t.Run("dispersed", func(t *testing.T) { tier.All(t); testReadAheadIsNeverStale(start(t, dispersed3)) })
}

func testReadAheadIsNeverStale(c *cluster) {
	const size, at, n = 8 << 20, 5 << 20, 128 << 10
	// No kernel cache hides what the reader's mount answers.
	reader, writer := c.mountAway(time.Millisecond, "direct-io-mode=yes"), c.mount("")
	old, zeros := bytes.Repeat([]byte("o"), size), make([]byte, n)
	write := func(f *os.File) ([]byte, error) {
		data := bytes.Repeat([]byte("n"), n)
		_, err := f.WriteAt(data, at)
		return data, err
	}
	changes := []struct {
		name  string
		flags int
		do    func(*os.File) (want []byte, err error)
	}{
		{"write", 0, write},
		{"direct write", syscall.O_DIRECT, write},
		{"hole", 0, func(f *os.File) ([]byte, error) {
			return zeros, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, n)
		}},
		{"truncation", 0, func(f *os.File) ([]byte, error) { c.must(f.Truncate(at)); return zeros, f.Truncate(size) }},
	}
	for _, change := range changes {
		for k, by := range []*mounted{reader, writer} {
			name := fmt.Sprint(change.name, k)
			c.must(os.WriteFile(reader.path(name), old, 0o644))
			c.Sh("sync '%s'", reader.path(name))
			r, err := os.Open(reader.path(name))
			c.must(err)
			got := make([]byte, n)
			for range at / n {
				_, err = io.ReadFull(r, got)
				c.must(err)
			}
			w, err := os.OpenFile(by.path(name), os.O_RDWR|change.flags, 0)
			c.must(err)
			want, err := change.do(w)
			c.must(err)
			if _, err := io.ReadFull(r, got); err != nil || !bytes.Equal(got, want) {
				c.T.Errorf("after a %s on %s the reader gets %q…, %v", change.name, by.dir, got[:4], err)
			}
			c.must(r.Close())
			c.must(w.Close())
		}
	}
}

// TestReadAheadOutlastsEvents has things happen while chunks are on their way from all copies.
func TestReadAheadOutlastsEvents(t *testing.T) {
	tier.All(t)
	const part = 32 << 20
	h := startOnHardDisks(t, replica3, 5*part)
	other := h.mount("")
	h.cold("with events", func() {
		f, err := os.Open(h.m.path("large"))
		h.must(err)
		defer f.Close()
		got := make([]byte, part)
		for k, event := range []func(){
			func() {},
			func() { h.Must("volume", "set", h.vol, "cluster.lookup-optimize", "off") }, // a graph switch
			func() { h.kill(1) },
			func() { h.Sh("chmod 600 %s", other.path("large")) },
			func() { h.must(os.Remove(h.m.path("large"))) },
		} {
			event()
			if _, err := io.ReadFull(f, got); err != nil || !bytes.Equal(got, h.data[k*part:][:part]) {
				t.Fatalf("wrong data after event %d, or %v", k, err)
			}
		}
	})
}
