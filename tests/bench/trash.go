package main

import (
	"cmp"
	"fmt"
	"os"
	"time"
)

// trashSteps measure what the trash costs. They apply only to gofs.
func trashSteps(n sizes) (steps []volumeStep) {
	for _, sets := range []int{1, 3} {
		steps = append(steps,
			volumeStep{fmt.Sprintf("trash: rm -rf, %d sets", sets), removeIntoTrash(sets, 0, 3000)},
			volumeStep{fmt.Sprintf("trash: rm -rf, %d sets, far", sets), removeIntoTrash(sets, roundTrip, 1000)})
	}
	return append(steps, volumeStep{fmt.Sprintf("trash: purge %d files", 10*n.names), purgeMany(n.names)})
}

// removeIntoTrash has a new mount delete a tree without a trash, and another with one. The mounts are on the server, or
// a round trip away.
func removeIntoTrash(sets int, away time.Duration, files int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if _, ours := s.(*gofsSystem); !ours {
			return nil
		}
		g, err := newGrown(s, copies, sets)
		defer g.remove()
		if err == nil {
			err = cmp.Or(writeTree(g.dir()+"/off", files, sourcePerDir), writeTree(g.dir()+"/on", files, sourcePerDir))
		}
		if err != nil {
			return err
		}
		if away > 0 {
			l, err := newLink(away / 2)
			if err != nil {
				return err
			}
			defer l.close()
			defer s.mountFrom("")
			defer eventually("umount %s", g.dir()) // while it still has its link
			s.mountFrom(farNamespace)
		}
		rates := map[string]float64{}
		for _, trash := range []string{"off", "on"} {
			if err := cmp.Or(eventually("umount %s", g.dir()), sh("%s volume set g features.trash %s", g.cli(), trash),
				g.mount("g", g.dir())); err != nil {
				return err
			}
			time.Sleep(settling)
			begin := time.Now()
			if err := cmp.Or(shell(g.dir(), "rm -rf "+trash), syncFS(g.dir())); err != nil {
				return err
			}
			rates[trash] = float64(files) / time.Since(begin).Seconds()
			row(trash, rates[trash], "files/s")
		}
		row("speed kept", rates["on"]/rates["off"], "")
		return sh("test $(find %s/.trashcan -name 'file*' | wc -l) = %d", g.dir(), files)
	}
}

// purgeMany has ten times so many files expire on one brick, a tenth of them in one directory.
func purgeMany(names int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() != "gofs" {
			return nil
		}
		g, err := newGrown(s, "", 1)
		defer g.remove()
		if err == nil {
			err = cmp.Or(eventually("umount %s", g.dir()), sh("%s volume stop g", g.cli()))
		}
		if err == nil {
			err = fillBricks(expiredFiles, oneLargeDirectory(names), g.brick(0, 0))
		}
		if err == nil {
			err = sh("%s volume start g && %[1]s volume set g features.trash on", g.cli())
		}
		if err != nil {
			return err
		}
		const longest = 30 * time.Minute
		begin, peak := time.Now(), 0.0
		for ; time.Since(begin) < longest; time.Sleep(200 * time.Millisecond) {
			peak = max(peak, peakMemory(pidWith(g, g.mover())))
			if left, err := os.ReadDir(g.brick(0, 0) + "/.trashcan"); err != nil || len(left) == 0 {
				row("", float64(10*names)/time.Since(begin).Seconds(), "files/s")
				row("peak memory", peak, "MiB")
				return err
			}
		}
		return fmt.Errorf("the trash is not empty after %v", longest)
	}
}
