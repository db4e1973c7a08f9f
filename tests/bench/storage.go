package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// These workloads wait for disks: synced writes, and reads that no cache has. They run through any interface.

// A store is a directory, as one interface shows it.
type store interface {
	open(name string, flags int) (handle, error) // os.O_CREATE is only for a new file
	rename(from, to string) error
}

// A handle is an open file. sync need not cover the file's times.
type handle interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
}

// An access returns the store for a directory on a mount.
type access func(dir string) store

// directory is the store of the system calls.
type directory string

func throughMount(dir string) store { return directory(dir) }

func (d directory) rename(from, to string) error {
	return unix.Rename(filepath.Join(string(d), from), filepath.Join(string(d), to))
}

func (d directory) open(name string, flags int) (handle, error) {
	f, err := os.OpenFile(filepath.Join(string(d), name), flags, 0o644)
	return dataSynced{f}, err
}

type dataSynced struct{ *os.File }

func (f dataSynced) Sync() error { return os.NewSyscallError("fdatasync", unix.Fdatasync(int(f.Fd()))) }

// withFile calls use with an open file.
func withFile(s store, name string, flags int, use func(handle) error) error {
	f, err := s.open(name, flags)
	if err != nil {
		return err
	}
	return cmp.Or(use(f), f.Close())
}

const (
	pageSize       = 4 << 10
	pieceSize      = 1 << 20 // of large reads and writes
	tableSize      = 8 << 20 // of the file that is overwritten
	mailWriters    = 4
	scatterReaders = 16
	longestRead    = 4 * time.Second
)

// storageSteps are the workloads for one interface.
type storageSteps struct {
	overwrites, maildir, scattered, read, write step
}

// storage returns the workloads, with an image of so many MiB. Those without a size run for a period.
func (o originals) storage(via access, mib int, period time.Duration) storageSteps {
	return storageSteps{overwrites: syncedOverwrites(via, period), maildir: maildir(via, period),
		scattered: o.scatteredReads(via, mib, period), read: o.readImage(via, mib), write: o.writeImage(via, mib)}
}

// syncedOverwrites writes pages at random places of a file without holes, as a database does.
func syncedOverwrites(via access, period time.Duration) step {
	const pages = tableSize / pageSize
	order, written := rand.Perm(pages), map[string]int{} // how many writes each directory has had
	page := func(i int) []byte { return settings(i + 1) }
	return step{name: "synced overwrites", unit: "writes/s",
		prepare: script("head -c %d /dev/urandom | dd of=table bs=1M iflag=fullblock conv=fsync status=none",
			tableSize),
		run: func(dir string) (float64, error) {
			err := withFile(via(dir), "table", os.O_RDWR, func(f handle) (err error) {
				written[dir], err = repeat(period, pages, func(i int) error {
					_, err := f.WriteAt(page(i), int64(order[i])*pageSize)
					return cmp.Or(err, f.Sync())
				})
				return err
			})
			return float64(written[dir]), err
		},
		check: func(dir string) error {
			table, err := os.ReadFile(dir + "/table")
			for i := 0; i < written[dir] && err == nil; i++ {
				if !bytes.HasPrefix(table[min(order[i]*pageSize, len(table)):], page(i)) {
					err = fmt.Errorf("the file lacks write %d", i)
				}
			}
			return err
		}}
}

// maildir has several writers deliver mails: each is written, synced and renamed.
func maildir(via access, period time.Duration) step {
	delivered := map[string]int{} // by directory
	return step{name: "Maildir", unit: "mails/s", writes: true, prepare: script("mkdir tmp new"),
		run: func(dir string) (float64, error) {
			var next atomic.Int64
			n, err := inParallel(mailWriters, period, manyTimes, func() error {
				name := fmt.Sprint(next.Add(1))
				err := withFile(via(dir), "tmp/"+name, os.O_WRONLY|os.O_CREATE, func(f handle) error {
					_, err := f.WriteAt(block, 0)
					return cmp.Or(err, f.Sync())
				})
				return cmp.Or(err, via(dir).rename("tmp/"+name, "new/"+name))
			})
			delivered[dir] = n
			return float64(n), err
		},
		check: func(dir string) error {
			for i := range delivered[dir] {
				if err := readSmall(dir+"/new", fmt.Sprint(i+1)); err != nil {
					return err
				}
			}
			return holdsOnly(dir + "/tmp")
		}}
}

// inParallel is repeat in so many threads, each of which makes at most limit calls. It returns the number of all.
func inParallel(threads int, period time.Duration, limit int, do func() error) (int, error) {
	var all errgroup.Group
	var total atomic.Int64
	for range threads {
		all.Go(func() error {
			n, err := repeat(period, limit, func(int) error { return do() })
			total.Add(int64(n))
			return err
		})
	}
	err := all.Wait()
	return int(total.Load()), err
}

// withImage calls use with the open file image, and with its original.
func (o originals) withImage(s store, flags int, use func(image handle, original io.ReaderAt) error) error {
	original, err := os.Open(o.image())
	if err != nil {
		return err
	}
	defer original.Close()
	return withFile(s, "image", flags, func(f handle) error { return use(f, original) })
}

// readChecked fills buf from the image. It compares only the end with the original, which takes next to no time.
func readChecked(image, original io.ReaderAt, buf []byte, off int64) error {
	var want [64]byte
	if n, err := image.ReadAt(buf, off); n < len(buf) {
		return fmt.Errorf("reading at %d: %w", off, err)
	}
	_, err := original.ReadAt(want[:], off+int64(len(buf)-len(want)))
	if err == nil && !bytes.HasSuffix(buf, want[:]) {
		return fmt.Errorf("the data at %d is not that of the original", off)
	}
	return err
}

func (o originals) putImage() action {
	return script("dd if=%s of=image bs=1M conv=fsync status=none", o.image())
}

// scatteredReads reads at most a sixteenth of the pages, each once, so that read-ahead seldom has them already.
func (o originals) scatteredReads(via access, mib int, period time.Duration) step {
	order := rand.Perm(mib << 20 / pageSize)
	return step{name: "scattered reads", unit: "reads/s", fromDisk: true, prepare: o.putImage(),
		run: func(dir string) (float64, error) {
			var n int
			var next atomic.Int64
			err := o.withImage(via(dir), os.O_RDONLY, func(image handle, original io.ReaderAt) (err error) {
				n, err = inParallel(scatterReaders, period, len(order)/16/scatterReaders, func() error {
					return readChecked(image, original, make([]byte, pageSize), int64(order[next.Add(1)])*pageSize)
				})
				return err
			})
			return float64(n), err
		}}
}

// readImage reads the image in order. A slow system gets only as far as it can in longestRead.
func (o originals) readImage(via access, mib int) step {
	return step{name: "large read", unit: "MiB/s", fromDisk: true, prepare: o.putImage(),
		run: func(dir string) (float64, error) {
			n, buf := 0, make([]byte, pieceSize)
			err := o.withImage(via(dir), os.O_RDONLY, func(image handle, original io.ReaderAt) (err error) {
				n, err = repeat(longestRead, mib, func(i int) error {
					return readChecked(image, original, buf, int64(i)*pieceSize)
				})
				return err
			})
			return float64(n), err
		}}
}

// writeImage is writeLarge with the image.
func (o originals) writeImage(via access, mib int) step {
	w := o.writeLarge(mib)
	w.check = script("cmp %s image >&2", o.image())
	w.run = counted(mib, func(dir string) error {
		return o.withImage(via(dir), os.O_WRONLY|os.O_CREATE, func(image handle, original io.ReaderAt) (err error) {
			buf := make([]byte, pieceSize)
			for off := int64(0); off < int64(mib)*pieceSize && err == nil; off += pieceSize {
				if _, err = original.ReadAt(buf, off); err == nil {
					_, err = image.WriteAt(buf, off)
				}
			}
			return cmp.Or(err, image.Sync())
		})
	})
	return w
}
