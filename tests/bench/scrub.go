package main

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/protocol/mgmt"
)

// scrubSteps compare a scrub with reading the same files directly from both data bricks at once.
// A disk in memory is limited by the processors alone, so one row uses a real one.
func scrubSteps(realDisk string) []volumeStep {
	return []volumeStep{
		{"scrub: large files", scrub(fillLarge(1024), "")},
		{"scrub: small files", scrub(fillSmall, "")},
		{"scrub: real disk", scrub(fillLarge(1024), realDisk)},
	}
}

func scrub(fill func(dir string) error, realDisk string) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) (err error) {
		if _, ours := s.(*gofsSystem); !ours {
			return nil // GlusterFS takes minutes to sign the files first
		}
		g := &grown{replicated: s, kind: copies, disks: work}
		if realDisk != "" {
			if g.disks, err = os.MkdirTemp(realDisk, "gofs-bench"); err != nil {
				return err
			}
			defer os.RemoveAll(g.disks)
		}
		if err := g.create(1); err != nil {
			return err
		}
		defer g.remove()
		if err := cmp.Or(g.enableChecksums(), fill(g.dir()+"/files"), syncFS(g.dir()),
			sh("%s volume bitrot g scrub ondemand", g.cli())); err != nil {
			return err
		}
		var j mgmt.Job
		for begin := time.Now(); j.State != mgmt.JobCompleted; time.Sleep(time.Second) {
			if j, err = g.job(); err != nil || time.Since(begin) > enoughHealing {
				return cmp.Or(err, fmt.Errorf("the scrub has not completed: %+v", j))
			}
		}
		mib, begin := float64(j.Total.Bytes)/(1<<20), time.Now()
		if err := readDisks(g.brick(0, 0), g.brick(1, 0)); err != nil {
			return err
		}
		row("", mib/j.Total.Took.Seconds(), "MiB/s")
		row("the disks alone", mib/time.Since(begin).Seconds(), "MiB/s")
		return nil
	}
}

// readDisks reads the files of some bricks with O_DIRECT.
func readDisks(bricks ...string) error {
	var group errgroup.Group
	for _, brick := range bricks {
		buf := make([]byte, 4<<20) // large allocations are aligned
		group.Go(func() error {
			return filepath.WalkDir(brick, func(path string, e fs.DirEntry, err error) error {
				if err == nil && e.Name() == ".glusterfs" {
					return fs.SkipDir
				} else if err != nil || e.IsDir() {
					return err
				}
				fd, err := syscall.Open(path, syscall.O_DIRECT, 0)
				defer syscall.Close(fd)
				var st syscall.Stat_t
				err = cmp.Or(err, syscall.Fstat(fd, &st))
				for left := (st.Size + 4095) &^ 4095; err == nil && left > 0; left -= int64(len(buf)) {
					_, err = syscall.Read(fd, buf[:min(left, int64(len(buf)))])
				}
				return err
			})
		})
	}
	return group.Wait()
}

func (g *grown) enableChecksums() error {
	return sh("%s volume bitrot g enable", g.cli())
}
