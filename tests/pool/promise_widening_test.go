package pool

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofs/gofs/tests/brickdiff"
)

// The promise test's part for directories that are widened while they are filled and moved.

const (
	widenNames   = 6 // the mounts' limit
	widenedFiles = 2 * widenNames
	widenedSize  = 3000
)

// fillAndMove syncs files into a new directory until that has outgrown its set, and renames it halfway.
func (p *programs) fillAndMove() {
	for round := range p.numbers(time.Second) {
		top := fmt.Sprintf("/widened/%d-%d", p.Client, round)
		var dir *os.Root
		ok := p.step("plant", top, &round, func(top string) (err error) {
			err = errors.Join(os.MkdirAll(top+"/from/d", 0o755), os.Mkdir(top+"/to", 0o755))
			for _, parent := range []string{top + "/from", top, filepath.Dir(top)} {
				err = errors.Join(err, withFile(parent, os.O_RDONLY, (*os.File).Sync))
			}
			if err == nil {
				dir, err = os.OpenRoot(top + "/from/d")
			}
			return err
		})
		for n := 0; ok && n < widenedFiles; n++ {
			ok = p.step("fill", top, &n, func(path string) error {
				if n == widenNames {
					if err := p.files.Rename(path+"/from/d", path+"/to/d"); err != nil {
						return err
					}
				}
				return syncInto(dir, fmt.Sprint(n), content(fmt.Sprint(n), widenedSize))
			})
			time.Sleep(250 * time.Millisecond)
		}
		if dir != nil {
			dir.Close()
		}
	}
}

// syncInto writes a file, and syncs it and its name.
func syncInto(dir *os.Root, name string, data []byte) error {
	sync := func(name string, flags int, data []byte) error {
		f, err := dir.OpenFile(name, flags, 0o644)
		if err != nil {
			return err
		} else if data != nil {
			err = writeAt(f, data, 0)
		}
		return errors.Join(err, f.Sync(), f.Close())
	}
	return inOrder(func() error { return sync(name, os.O_CREATE|os.O_WRONLY, data) },
		func() error { return sync(".", os.O_RDONLY, nil) })
}

// checkWidened checks that each of those directories has one name, and lists each synced file once.
func (t *trial) checkWidened(mount string, history []event) {
	files := map[string][]string{}
	for _, e := range succeeded(history, "fill") {
		files[e.Path] = append(files[e.Path], fmt.Sprint(e.N))
	}
	for top, names := range files {
		dirs, _ := filepath.Glob(mount + top + "/*/d")
		if len(dirs) != 1 {
			t.failed(oneTree, top, fmt.Errorf("the directory in %s has the names %q", top, dirs))
			continue
		}
		entries, err := os.ReadDir(dirs[0])
		var listed []string
		for _, e := range entries {
			listed = append(listed, e.Name())
		}
		if t.failed(oneTree, top, err); len(slices.Compact(slices.Clone(listed))) != len(listed) {
			t.broke(oneTree, top, "%s lists %q", dirs[0], listed)
		}
		for _, name := range names {
			if t.failed(synced, top, checkContent(dirs[0]+"/", name, widenedSize)); !slices.Contains(listed, name) {
				t.failed(synced, top, fmt.Errorf("%s does not list %s", dirs[0], name))
			}
		}
	}
}

// expectWidening makes sure that the faults will find directories that are widened.
func (t *trial) expectWidening() {
	hasFiles := func(set []brickdiff.Brick, dir string) bool {
		found, _ := filepath.Glob(set[0].Dir + dir + "/*/d/*")
		return len(found) > 0
	}
	sets := t.bricks()
	if t.plan.has("widening") && len(sets) > 1 && !t.await(func() bool {
		return slices.ContainsFunc(succeeded(t.history(), "plant"), func(e event) bool {
			return hasFiles(sets[0], e.Path) && hasFiles(sets[1], e.Path)
		})
	}) {
		t.T.Fatal("no directory is widened")
	}
}
