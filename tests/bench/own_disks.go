package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// makeHardDisks makes n emulated hard disks for the bricks that the volume is going to have: three that all sets share,
// or one for each brick. The caller calls remove, also after an error.
func (g *grown) makeHardDisks(n int) (remove func(), err error) {
	d := &disks{layout: layout{medium: hardDisks()}}
	g.disks = work + "/own"
	remove = func() {
		d.remove()
		os.RemoveAll(g.disks)
	}
	err = os.Mkdir(g.disks, 0o755)
	for k := 0; err == nil && k < n; k++ {
		dir := g.brick(k%3, k/3)
		if n == 3 {
			dir = filepath.Dir(dir)
		}
		err = d.add(fmt.Sprintf("%s/disk%d.img", g.disks, k), dir)
	}
	return remove, err
}

// separateTrees are workloads in which each of several mounts writes and syncs files in a tree of its own.
func separateTrees(prefix string) [][]step {
	files := func(name string, size int) []step {
		content := make([]byte, size)
		return []step{together(prefix+name, "files/s", sharers, func(dir string, client, n int) error {
			dir = fmt.Sprintf("%s/client%d/d%d", dir, client, n/perDir)
			if n%perDir == 0 {
				if err := os.MkdirAll(dir, 0o755); err != nil {
					return err
				}
			}
			f, err := os.Create(fmt.Sprint(dir, "/f", n))
			if err != nil {
				return err
			}
			_, err = f.Write(content)
			return cmp.Or(err, f.Sync(), f.Close())
		})}
	}
	return [][]step{files("synced files of 4 KiB", 4<<10), files("synced files of 4 MiB", 4<<20)}
}
