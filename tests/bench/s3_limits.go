package main

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"time"
)

// The rows in which gofs's S3 server is measured against its own aims, and their size at -scale 1.
const (
	crowdUploads = 100
	crowdMiB     = 16
	hugeNames    = 300000
)

// s3LimitSteps returns those rows. The one for memory is first, so that it finds new processes.
func s3LimitSteps(s *objectStore, scale float64) []step {
	mib, huge := scaled(crowdMiB, scale), &hugeDirectory{store: s, names: scaled(hugeNames, scale)}
	page := func(which string, of func(ms []float64) float64) step {
		return step{name: fmt.Sprintf("%s page of %d names", which, huge.names), unit: "ms", rated: true,
			prepare: huge.fill, run: func(string) (float64, error) {
				if err := huge.list(); err != nil {
					return 0, err
				}
				return of(huge.pages), nil
			}}
	}
	return []step{
		{name: fmt.Sprintf("peak memory, %d uploads of %d MiB", crowdUploads, mib), unit: "MiB", rated: true,
			run: func(string) (float64, error) { return crowdMemory(s, mib) }},
		page("first", func(ms []float64) float64 { return ms[0] }),
		page("later", func(ms []float64) float64 { return median(ms[1:]) }),
	}
}

// crowdMemory sends all uploads to one node at once, and returns the most MiB that an S3 server has had resident.
func crowdMemory(s *objectStore, mib int) (peak float64, _ error) {
	crowd, body := newObjects("crowd", 0, crowdUploads), make([]byte, mib<<20)
	rand.Read(body)
	var err error
	crowd.count, err = bounded{crowdUploads, crowdUploads, 0}.run(func(c, i int) error {
		return crowd.clients[c].put(0, crowd.key(i), body)
	})
	if err != nil {
		return 0, err
	}
	for _, pid := range running(s.commands()[1:]) {
		peak = max(peak, peakMemory(pid))
	}
	return peak, crowd.settle("")
}

// A hugeDirectory is filled and listed once, for both of its rows.
type hugeDirectory struct {
	store  *objectStore
	names  int
	filled bool
	pages  []float64 // in ms
}

// fill makes empty files through a mount.
func (h *hugeDirectory) fill(string) error {
	if h.filled {
		return nil
	}
	const top, dir = work + "/mnt", work + "/mnt/" + s3Bucket + "/huge"
	first, start, before := node(0), time.Now(), cpuTime(h.store)
	if err := sh("%s volume set v %s && %s%s mount %s:/v %s", h.store.gofsOn(first), writeBack, first.in(),
		h.store.programs[0], first.address(), top); err != nil {
		return err
	}
	err := os.Mkdir(dir, 0o755)
	if err == nil {
		_, err = bounded{1, h.names, untimed}.run(func(_, i int) error {
			return os.WriteFile(fmt.Sprintf("%s/%08d", dir, i), nil, 0o644)
		})
	}
	h.filled = true
	err = cmp.Or(err, syncFS(top), eventually("umount %s", top))
	fmt.Fprintf(os.Stderr, "  making %d files took %v, and %.0f s of CPU\n", h.names,
		time.Since(start).Round(time.Second), cpuTime(h.store)-before)
	return err
}

func (h *hugeDirectory) list() error {
	if h.pages != nil {
		return nil
	}
	c := newS3Client()
	defer c.close()
	pages, err := c.list(0, "huge/", h.names)
	for _, took := range pages {
		h.pages = append(h.pages, took.Seconds()*1000)
	}
	return err
}
