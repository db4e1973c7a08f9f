package fuse_test

import (
	"fmt"
	"maps"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A wideVolume distributes over bricks in memory. They grant no delegations, as when many clients share a directory.
type wideVolume struct {
	t      *testing.T
	bricks []xlator.Xlator

	mu       sync.Mutex
	requests map[int]int // guarded by mu; by brick
}

func newWideVolume(t *testing.T, sets int) *wideVolume {
	tier.Root(t)
	v := &wideVolume{t: t, requests: map[int]int{}}
	for range sets {
		brick := must(locks.New(xlator.Env{}, nil, []xlator.Xlator{memBrick(t, xlator.Env{})}))
		v.bricks = append(v.bricks, brick)
	}
	return v
}

// mount returns the directory of a new mount that caches attributes for so long, and names for the whole test.
func (v *wideVolume) mount(timeout time.Duration) string {
	var links []xlator.Xlator
	for i, brick := range v.bricks {
		link := must(faults.New(xlator.Env{}, nil, []xlator.Xlator{brick})).(*faults.Faults)
		link.SetRule(func(_ fop.Fop, q any) faults.Action {
			switch q.(type) {
			case *fop.StatfsReq, *fop.ForgetReq: // these go by the clock
			default:
				v.mu.Lock()
				defer v.mu.Unlock()
				v.requests[i]++
			}
			return faults.Action{}
		})
		links = append(links, link)
	}
	opts, dir := fuse.DefaultOptions(), v.t.TempDir()
	opts.AttrTimeout, opts.EntryTimeout = timeout, time.Hour
	opts.Delegation = func(dir fop.GFID) uint64 { // the mounts share other directories, but not the root
		if dir == fop.RootGFID {
			return 1
		}
		return 0
	}
	top := must(dht.New(xlator.Env{Name: "v-dht"}, nil, links))
	b := fuse.New(top, opts)
	m := must(b.Mount(dir, fuse.MountOptions{Source: "server1:/v"}))
	v.t.Cleanup(func() {
		v.check(m.Unmount())
		m.Wait()
		b.Close()
		top.Close()
	})
	return dir
}

func (v *wideVolume) check(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

// sent returns the number of requests since the last call, and of the bricks that got them.
func (v *wideVolume) sent() (requests, bricks int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer clear(v.requests)
	for _, n := range v.requests {
		requests += n
	}
	return requests, len(v.requests)
}

// Two mounts take turns in one directory. Their system calls, with all the lookups and getattrs that the kernel adds,
// involve only the sets of the names and the data, and in the worst case cost as much on 16 sets as on 4.
func TestFileOperationsIgnoreWidth(t *testing.T) {
	worst := func(sets int) map[string]int {
		v, worst := newWideVolume(t, sets), map[string]int{}
		dirs := []string{v.mount(time.Hour) + "/d", v.mount(time.Hour) + "/d"}
		v.check(os.Mkdir(dirs[0], 0o755))
		for _, dir := range dirs {
			defer must(os.Open(dir)).Close() // so the kernel cannot evict it
		}
		v.sent()
		for i := range 20 {
			dir := dirs[i%2]
			did := func(op string, mostSets int, err error) {
				v.check(err)
				must(os.Stat(dir))
				requests, asked := v.sent()
				if worst[op] = max(worst[op], requests); asked > mostSets {
					t.Fatalf("%s has involved %d of %d sets, want at most %d", op, asked, sets, mostSets)
				}
			}
			f := fmt.Sprint(dir, "/f", i)
			did("create", 1, syscall.Mknod(f, syscall.S_IFREG|0o644, 0))
			did("rename", 2, syscall.Rename(f, f+"-renamed"))
			did("link", 3, syscall.Link(f+"-renamed", f+"-link"))
			did("unlink", 2, syscall.Unlink(f+"-link"))
		}
		return worst
	}
	if narrow, wide := worst(4), worst(16); !maps.Equal(narrow, wide) {
		t.Errorf("requests on 4 sets: %v, on 16: %v", narrow, wide)
	}
}

// The attributes that a mount puts together from its cache and one set's reply are those that all sets would give.
func TestDirectoryAttributesFromOneSet(t *testing.T) {
	v := newWideVolume(t, 4)
	cached, uncached := v.mount(time.Hour)+"/d", v.mount(0)+"/d"
	v.check(os.Mkdir(cached, 0o755))
	future := time.Now().Add(time.Hour)
	for i, meanwhile := range []func() error{
		func() error { return nil },
		func() error { return os.Chtimes(cached, future, future) },
		func() error { return os.Chmod(uncached, 0o700) },
		func() error { return os.Mkdir(uncached+"/sub", 0o755) },
		func() error { return os.Remove(cached + "/sub") },
	} {
		v.check(meanwhile())
		v.check(os.Symlink("x", fmt.Sprint(cached, "/", i)))
		var got, want syscall.Stat_t
		v.check(syscall.Stat(cached, &got))
		v.check(syscall.Stat(uncached, &want))
		if want.Dev = got.Dev; got != want {
			t.Errorf("step %d: got %+v, want %+v", i, got, want)
		}
	}
}

// A mount that keeps changing one name still consults the other sets when the attribute timeout has passed.
func TestBusyDirectoryExpires(t *testing.T) {
	v := newWideVolume(t, 4)
	dir := v.mount(200*time.Millisecond) + "/d"
	v.check(os.Mkdir(dir, 0o755))
	d := must(os.OpenRoot(dir)) // a path would revalidate the root too
	defer d.Close()
	v.sent()
	for end, asked := time.Now().Add(time.Minute), 0; asked < 4; _, asked = v.sent() {
		if time.Now().After(end) {
			t.Fatal("the directory's attributes never expire")
		}
		v.check(d.Symlink("x", "link"))
		v.check(d.Remove("link"))
	}
}
