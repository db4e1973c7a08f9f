package main

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// The size of the S3 workloads at -scale 1.
const (
	s3Period      = 3 * time.Second
	smallObject   = 4 << 10
	listedObjects = 10000
	unlimited     = math.MaxInt
	untimed       = time.Hour
)

const (
	singleRow = "PUT 4 KiB, 1 client"
	flushRow  = singleRow + ", flushes of all disks"
)

// A bounded run has so many workers, which begin requests for a period, and at most limit in all.
type bounded struct {
	workers, limit int
	period         time.Duration
}

// run calls f with the numbers from 0 on, and returns how many it has used. Each worker makes at least one request,
// if the limit allows.
func (b bounded) run(f func(worker, i int) error) (int, error) {
	var wg sync.WaitGroup
	var next atomic.Int64
	errs, end := make([]error, b.workers), time.Now().Add(b.period)
	for w := range b.workers {
		wg.Go(func() {
			for i := int(next.Add(1) - 1); i < b.limit; i = int(next.Add(1) - 1) {
				if errs[w] = f(w, i); errs[w] != nil || time.Now().After(end) {
					return
				}
			}
		})
	}
	wg.Wait()
	return min(int(next.Load()), b.limit), cmp.Or(errs...)
}

// objects are a directory of numbered objects of one size, and the clients that use it.
type objects struct {
	prefix  string
	size    int
	clients []*s3Client
	bodies  [][]byte // one for each client, made by allocate
	count   int      // how many exist
}

func newObjects(prefix string, size, clients int) *objects {
	o := &objects{prefix: prefix + "/", size: size}
	for range clients {
		o.clients = append(o.clients, newS3Client())
	}
	return o
}

func (o *objects) allocate(string) error {
	if o.bodies == nil {
		random := make([]byte, o.size)
		rand.Read(random)
		for range o.clients {
			o.bodies = append(o.bodies, slices.Clone(random))
		}
	}
	return nil
}

func (o *objects) key(i int) string { return fmt.Sprintf("%s%08d", o.prefix, i) }

// body returns the contents of an object, which has its number in every block so that no system can deduplicate it.
func (o *objects) body(client, i int) []byte {
	b := o.bodies[client]
	for at := 0; at+8 <= len(b); at += smallObject {
		binary.LittleEndian.PutUint64(b[at:], uint64(i))
	}
	return b
}

// upload makes the objects, through the nodes in turn.
func (o *objects) upload(limit int, period time.Duration) (_ int, err error) {
	o.count, err = bounded{len(o.clients), limit, period}.run(func(c, i int) error {
		return o.clients[c].put(node(i%s3Nodes), o.key(i), o.body(c, i))
	})
	return o.count, err
}

// download verifies the objects, each through another node than the one that took it.
func (o *objects) download(limit int, period time.Duration) (int, error) {
	return bounded{len(o.clients), limit, period}.run(func(c, i int) error {
		i %= o.count
		return o.clients[c].verify(node((i+1)%s3Nodes), o.key(i), o.body(c, i))
	})
}

// remove deletes objects until none is left or the period is over.
func (o *objects) remove(period time.Duration) (int, error) {
	gone, err := bounded{len(o.clients), o.count, period}.run(func(c, i int) error {
		return o.clients[c].delete(node(i%s3Nodes), o.key(i))
	})
	o.count -= gone
	return gone, err
}

// list has one client list all objects, again and again.
func (o *objects) list(period time.Duration) (int, error) {
	times, err := bounded{1, unlimited, period}.run(func(c, i int) error {
		_, err := o.clients[c].list(node(i%s3Nodes), o.prefix, o.count)
		return err
	})
	return times * o.count, err
}

// settle waits until each node lists just the objects that exist. SeaweedFS's nodes learn of each other's changes late.
func (o *objects) settle(string) error {
	return onEachNode(func(n node) error {
		return patiently(func() error {
			_, err := o.clients[0].list(n, o.prefix, o.count)
			return err
		})
	})
}

// stock returns an action that uploads objects, unless an earlier row has.
func (o *objects) stock(limit int, period time.Duration) action {
	return func(string) error {
		if o.count > 0 {
			return nil
		}
		o.allocate("")
		_, err := o.upload(limit, period)
		return cmp.Or(err, o.settle(""))
	}
}

// s3Steps returns the rows of all systems on a medium.
func s3Steps(m medium, scale float64) []step {
	period, mib := time.Duration(scale*float64(s3Period)), scaled(largeMiB, scale)
	times := func(each int, f func() (int, error)) func(string) (float64, error) {
		return func(string) (float64, error) {
			n, err := f()
			return float64(n * each), err
		}
	}
	put := func(name, unit string, each int, o *objects) step {
		return step{name: name, unit: unit, prepare: o.allocate, check: o.settle,
			run: times(each, func() (int, error) { return o.upload(unlimited, period) })}
	}
	get := func(name, unit string, each int, o *objects) step {
		return step{name: name, unit: unit, prepare: o.stock(unlimited, period), fromDisk: m.isEmulated(),
			run: times(each, func() (int, error) {
				if m.isEmulated() { // a second read would come from the servers' caches
					return o.download(o.count, period)
				}
				return o.download(unlimited, period)
			})}
	}
	small, large := newObjects("small", smallObject, 16), newObjects("large", mib<<20, 4)
	steps := []step{
		put(singleRow, "objects/s", 1, newObjects("single", smallObject, 1)),
		put("PUT 4 KiB, 16 clients", "objects/s", 1, small),
		get("GET 4 KiB, 16 clients", "objects/s", 1, small),
		{name: "DELETE, 16 clients", unit: "objects/s", prepare: small.stock(unlimited, period), check: small.settle,
			run: times(1, func() (int, error) { return small.remove(period) })},
		put(fmt.Sprintf("PUT %d MiB, 4 clients", mib), "MiB/s", mib, large),
		get(fmt.Sprintf("GET %d MiB, 4 clients", mib), "MiB/s", mib, large),
	}
	if m.isEmulated() { // uploading the listing's objects would take minutes
		return steps
	}
	listed, count := newObjects("listed", 8, 32), scaled(listedObjects, scale)
	return append(steps, step{name: fmt.Sprintf("list %d", count), unit: "objects/s",
		prepare: listed.stock(count, untimed), run: times(1, func() (int, error) { return listed.list(period) })})
}
