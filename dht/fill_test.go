package dht

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A filling is a workload on four sets, at the scale of a placer.
type filling struct {
	placer
	*rand.Rand
	left int // bytes to write
	all  []fop.GFID
}

const fillSets, fillSetSize = 4, 24 << 20

func (f *filling) dir(parent fop.GFID, name ...any) fop.GFID {
	f.all = append(f.all, f.mkdir(parent, fmt.Sprint(name...)))
	return f.all[len(f.all)-1]
}

// spend accounts for a file. A set would fill in ten minutes, as one of 24 GB does at 40 MB/s.
func (f *filling) spend(size int) int {
	size = (size + 4095) &^ 4095
	f.left -= size
	time.Sleep(10 * time.Minute * time.Duration(size) / fillSetSize)
	return size
}

// between returns a number whose logarithm is evenly distributed.
func (f *filling) between(low, high float64) int { return int(low * math.Pow(high/low, f.Float64())) }

// subtree writes about so many bytes of small files in and below dir.
func (f *filling) subtree(dir fop.GFID, bytes int) {
	for i := range f.between(2, 20) {
		if bytes > 0 && f.left > 0 {
			size := f.spend(f.between(1<<10, 16<<10))
			f.put(dir, fmt.Sprint("f", i, ".c"), size)
			bytes -= size
		}
	}
	for i := 0; bytes > 0 && f.left > 0; i++ {
		part := max(bytes/f.between(2, 12), 32<<10)
		f.subtree(f.dir(dir, "d", i), part)
		bytes -= part
	}
}

func (f *filling) sourceTrees() {
	src := f.dir(fop.RootGFID, "src")
	for i := 0; f.left > 0; i++ {
		f.subtree(f.dir(src, "project", i), f.between(64<<10, 8<<20))
	}
}

func (f *filling) oneDeepTree() { f.subtree(f.mkdir(fop.RootGFID, "a", "b", "c", "d"), 2*f.left) }

// maildirs are all made at once. The busiest get ten times the mail of the quietest.
func (f *filling) maildirs() {
	mail, boxes := f.dir(fop.RootGFID, "mail"), make([][3]fop.GFID, 200)
	for i := range boxes {
		boxes[i] = f.makeMaildir(mail, fmt.Sprint("user", i))
		f.all = append(f.all, boxes[i][:]...)
	}
	for i := 0; f.left > 0; i++ {
		f.deliver(boxes[f.between(22, 222)-22], fmt.Sprint("m", i), f.spend(f.between(4<<10, 64<<10)))
	}
}

func (f *filling) photos() {
	photos := f.dir(fop.RootGFID, "photos")
	for y := 0; f.left > 0; y++ {
		year := f.dir(photos, 2000+y)
		for e := range 20 {
			event := f.dir(year, "event", e)
			for i := f.between(5, 150); i > 0 && f.left > 0; i-- {
				f.put(event, fmt.Sprint("IMG_", y, e, i, ".jpg"), f.spend(f.between(4<<10, 24<<10)))
			}
		}
	}
}

func (f *filling) images() {
	images := f.dir(fop.RootGFID, "images")
	for i := 0; f.left > 0; i++ {
		f.put(images, fmt.Sprint("vm", i, ".img"), f.spend(f.between(256<<10, 1<<20)))
	}
}

func (f *filling) imagesApart() {
	vms := f.dir(fop.RootGFID, "vms")
	for i := 0; f.left > 0; i++ {
		f.put(f.dir(vms, "vm", i), "disk.img", f.spend(f.between(256<<10, 1<<20)))
	}
}

// run fills a volume to a share of its size, and returns the shares of the sets that are used.
func (f *filling) run(t *testing.T, share float64, workload func(*filling)) (fills []float64) {
	f.placer = newPlacer(t, newSmallSubs(t, slices.Repeat([]string{fmt.Sprint(fillSetSize)}, fillSets)...))
	f.Rand, f.left = rand.New(rand.NewPCG(1, 2)), int(share*fillSets*fillSetSize)
	gfids := rand.NewChaCha8([32]byte{})
	f.newGFID = func() (g fop.GFID) {
		gfids.Read(g[:])
		g[6] = 0x40 // version 4
		return g
	}
	workload(f)
	for _, s := range f.vol.AskSpace(ctx, new(req())) {
		fills = append(fills, 1-float64(s.Bavail)/float64(s.Blocks))
	}
	return fills
}

// TestSetsFillEvenly: without a rebalance, the emptiest set ends within 10 % of the fullest.
func TestSetsFillEvenly(t *testing.T) {
	for _, c := range []struct {
		name     string
		workload func(*filling)
		narrow   float64 // the share of directories that is, at least
	}{
		{"source trees", (*filling).sourceTrees, 0.9},
		{"one deep tree", (*filling).oneDeepTree, 0.9},
		{"maildirs", (*filling).maildirs, 0.7},
		{"photos", (*filling).photos, 0.2},
		{"images", (*filling).images, 0},
		{"images in their own directories", (*filling).imagesApart, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &filling{}
				fills := f.run(t, 0.75, c.workload) // well before min-free-disk has a say
				narrow := 0.0
				for _, g := range f.all {
					if f.home(g) >= 0 {
						narrow += 1 / float64(len(f.all))
					}
				}
				t.Logf("the sets are %.3f full, and %.2f of %d directories are narrow", fills, narrow, len(f.all))
				if slices.Min(fills) < 0.9*slices.Max(fills) || narrow < c.narrow {
					t.Errorf("want them within 10 %%, and %.2f narrow", c.narrow)
				}
			})
		})
	}
}

// TestOneTreeFillsTheVolume: no operation fails while a set has room, even if it fills between two statfs requests.
func TestOneTreeFillsTheVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlacer(t, newSmallSubs(t, "2MB", "2MB", "2MB"))
		top := p.mkdir(fop.RootGFID, "tree")
		box := p.makeMaildir(top, "mail")
		const rounds = 180 // 94 % of the volume
		for i := range rounds {
			p.put(p.mkdir(top, fmt.Sprint("d", i)), "f", 16<<10)
			p.deliver(box, fmt.Sprint("m", i), 16<<10)
		}
		if got := list(t, p.distribute, box[2]); len(got) != rounds {
			t.Errorf("%d messages, want %d", len(got), rounds)
		}
	})
}
