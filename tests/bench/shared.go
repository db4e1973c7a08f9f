package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	sharers = 8               // mounts in the shared rows
	timeBox = 4 * time.Second // how long their programs run
)

// sharedRuns are workloads in which several mounts, with one program each, use the same directories.
func sharedRuns(prefix string) [][]step {
	return [][]step{{createTogether(prefix+"create", sharers)}, {deliverMail(prefix+"maildir", sharers)},
		{appendTogether(prefix + "append to one log")}, {webFarm(prefix + "web farm")}}
}

// errNotCounted is returned by an operation that has not failed, but does not add to the result.
var errNotCounted = errors.New("not counted")

// together returns a step in which a program on each mount repeats op for timeBox. n counts that program's calls.
func together(name, unit string, mounts int, op func(dir string, client, n int) error) step {
	return step{name: name, unit: unit, mounts: mounts, writes: true, shared: func(dirs []string) (float64, error) {
		var wg sync.WaitGroup
		var done atomic.Int64
		errs, end := make([]error, len(dirs)), time.Now().Add(timeBox)
		for client, dir := range dirs {
			wg.Go(func() {
				for n := 0; errs[client] == nil && time.Now().Before(end); n++ {
					if err := op(dir, client, n); err != errNotCounted {
						errs[client] = err
						done.Add(1)
					}
				}
			})
		}
		wg.Wait()
		return float64(done.Load()), errors.Join(errs...)
	}}
}

func createTogether(name string, mounts int) step {
	return together(name, "files/s", mounts, func(dir string, client, n int) error {
		return os.WriteFile(fmt.Sprintf("%s/f%d-%d", dir, client, n), block[:1000], 0o644)
	})
}

// deliverMail writes and syncs files in tmp, and renames them into new.
func deliverMail(name string, mounts int) step {
	w := together(name, "files/s", mounts, func(dir string, client, n int) error {
		mail := fmt.Sprintf("m%d-%d", client, n)
		f, err := os.Create(dir + "/tmp/" + mail)
		if err != nil {
			return err
		}
		_, err = f.Write(block[:1000])
		return cmp.Or(err, f.Sync(), f.Close(), syscall.Rename(f.Name(), dir+"/new/"+mail))
	})
	w.prepare = func(dir string) error { return shell(dir, "mkdir tmp new") }
	return w
}

// appendTogether opens one log, appends a line and closes it.
func appendTogether(name string) step {
	appendLine := pieces("log", os.O_APPEND, block[:96], 1)
	w := together(name, "lines/s", sharers, func(dir string, _, _ int) error {
		_, err := appendLine(dir)
		return err
	})
	w.prepare = func(dir string) error { return shell(dir, "touch log") }
	return w
}

// webFarm has one mount replace a page about 20 times a second, and counts the pages that all others read meanwhile.
func webFarm(name string) step {
	const dirs = 2
	w := together(name, "reads/s", sharers, func(root string, client, n int) error {
		page := (n*37 + client*25) % (dirs * perDir)
		dir, file := fmt.Sprintf("%s/d%d", root, page/perDir), fmt.Sprint("f", page%perDir)
		if client == 0 {
			time.Sleep(50 * time.Millisecond)
			return cmp.Or(os.WriteFile(dir+"/new", block, 0o644), syscall.Rename(dir+"/new", dir+"/"+file),
				errNotCounted)
		}
		err := readSmall(dir, file)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE) { // the page was just being replaced
			return errNotCounted
		}
		return err
	})
	w.prepare = func(dir string) error { return makeFiles(dir, dirs, nil) }
	return w
}
