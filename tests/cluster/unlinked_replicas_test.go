package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestUnlinkedFilesOutlastNewReplicas changes the bricks of replica sets while programs have removed files open. One
// mount has each file open for writing, and another one has every second. They go on. A third brick waits until files
// that are only on the first have been closed.
func TestUnlinkedFilesOutlastNewReplicas(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string][]string{ // @ is where bricks are
		"1 to 2":               {"create w @0", "add-brick w replica 2 @1"},
		"1 to 3":               {"create w @0", "add-brick w replica 3 @1 @2"},
		"two sets":             {"create w @0 @1", "add-brick w replica 2 @2 @3", "add-brick w replica 3 @4 @5"},
		"1 to arbiter":         {"create w @0", "add-brick w replica 2 @1", "add-brick w replica 3 arbiter 1 @2"},
		"1 to arbiter at once": {"create w @0", "add-brick w replica 3 arbiter 1 @1 @2"},
		"2 to 3":               {"create w replica 2 @0 @1", "add-brick w replica 3 @2"},
		"3 to 1":               {"create w replica 3 @0 @1 @2", "remove-brick w replica 1 @0 @1"},
		"replace of 2":         {"create w replica 2 @0 @1", "replace-brick w @0 @2 commit"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, layout{bricks: 1, set: 1})
			do := func(step string) {
				c.Must(strings.Fields("volume " + strings.ReplaceAll(step, "@", c.Addr+":"+c.Dir+"/w") + " force")...)
			}
			do(steps[0])
			do("start w")
			c.vol = "w"
			defer func() { c.vol = "v" }()
			mounts := []*mounted{c.mount(""), c.mount("")}
			var files [4][]*os.File
			for i := range files {
				for _, m := range mounts[:1+i%2] {
					f, err := os.OpenFile(m.path(fmt.Sprint("f", i)), os.O_CREATE|os.O_RDWR, 0o644)
					if err != nil {
						t.Fatal(err)
					}
					defer f.Close()
					if _, err := f.WriteString("before"); err != nil || f.Sync() != nil {
						t.Fatal("it cannot be written:", err)
					}
					files[i] = append(files[i], f)
				}
			}
			c.Sh("rm %s/f* && sync %[1]s", mounts[0].dir)
			allJoined := func() error {
				info, _ := c.Try("volume", "heal", "w", "info") // refused for single copies
				if strings.Count(info, "Status: Connected") != strings.Count(info, "Status:") {
					return errors.New(info)
				}
				return nil
			}
			for _, step := range steps[1:] {
				do(step)
				c.WaitFor(time.Minute, func() error {
					if strings.Contains(steps[0], "replica") || !strings.Contains(step, "replica 3") {
						return allJoined()
					}
					if status := c.Must("volume", "status", "w", "--json"); !strings.Contains(status, fmt.Sprint("-",
						mounts[0].pid)) {
						return fmt.Errorf("the holder is not named:\n%s", status)
					}
					return nil
				})
				time.Sleep(3 * time.Second) // the mounts connect to the new bricks
			}
			for i, same := range files {
				writer, reader := same[0], same[len(same)-1]
				_, err := writer.WriteString(", after")
				err = errors.Join(err, writer.Sync(), syscall.Flock(int(reader.Fd()), syscall.LOCK_SH))
				got, rerr := io.ReadAll(io.NewSectionReader(reader, 0, 100))
				_, serr := reader.Stat()
				if err = errors.Join(err, rerr, serr); err != nil || string(got) != "before, after" {
					t.Errorf("file %d has %q, %v", i, got, err)
				}
			}
			if names, err := os.ReadDir(mounts[0].dir); err != nil || len(names) > 0 {
				t.Errorf("the volume has %v, %v", names, err)
			}
			for _, f := range slices.Concat(files[:]...) {
				f.Close()
			}
			c.WaitFor(time.Minute, allJoined)
		})
	}
}
