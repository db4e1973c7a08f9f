package brick

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// rollbackCheck keeps a brick from serving when its disk was set back to an older state: it was restored from a backup,
// or lost what it had acknowledged. The other bricks do not blame it for that, so its old content would be taken for
// the truth.
//
// The health check writes the time to the brick's disk, and never an earlier one than is there. A file on the machine's
// own disk has a copy of it. That is never later than the original, unless the disk was set back.
type rollbackCheck struct {
	file   string // says until when the brick served; "": none is kept
	dir    string // the brick's
	volume string // volume-id
	id     string // brick-id, see package brickid
	shared bool   // the brick is in a shared process
}

// brick names the brick in the record.
func (c *rollbackCheck) brick() string { return c.volume + " " + c.id }

// counts tells whether a record says how old this disk may be. With force, reset-brick takes a backup as it is, and
// only its root is healed. So the record from before a reset counts, too, unless the directory was emptied.
func (c *rollbackCheck) counts(s served) bool {
	return s.Brick == c.brick() || withoutDisk(s.Brick) == withoutDisk(c.brick()) && !c.onDisk().IsZero()
}

// isOtherBrick tells whether the directory is no brick, or another one. Then posix says so when it starts.
func (c *rollbackCheck) isOtherBrick() bool {
	id, err := brickid.Read(c.dir)
	if err != nil || id != "" && id != c.id {
		return true
	}
	_, err = unix.Lgetxattr(c.dir, fop.VolumeIDXattr, nil)
	return err != nil
}

// served is the content of the file.
type served struct {
	Brick string    `json:"brick"`
	Until time.Time `json:"until"`
}

// recordEvery is how often the time of the last health check is copied to the file.
// Each copy takes three syncs, so the hundreds of bricks in a shared process make theirs less often.
const recordEvery, sharedRecordEvery = 5 * time.Second, 5 * time.Minute

func (c *rollbackCheck) healthFile() string {
	return filepath.Join(c.dir, fop.HiddenDir, "health_check")
}

// onDisk returns the time of the last health check on the brick's disk, zero if there is none.
func (c *rollbackCheck) onDisk() time.Time {
	text, err := os.ReadFile(c.healthFile())
	if err != nil {
		return time.Time{} // a new brick; posix reports all other errors
	}
	t, err := time.Parse("2006-01-02 15:04:05 -0700", string(text))
	if err != nil {
		return time.Time{} // written by GlusterFS, in another format
	}
	return t
}

// readRecord returns the content of the file, zero if it does not count.
func (c *rollbackCheck) readRecord() (served, error) {
	var s served
	text, err := os.ReadFile(c.file)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, fmt.Errorf("read when the brick was last online: %w", err)
	}
	if json.Unmarshal(text, &s) != nil || !c.counts(s) {
		return served{}, nil // a torn record is as good as none
	}
	return s, nil
}

// check refuses a disk that is too old.
func (c *rollbackCheck) check() error {
	if c.file == "" || c.isOtherBrick() {
		return nil
	}
	s, err := c.readRecord()
	if err != nil {
		return err
	}
	t, mark := c.onDisk(), filepath.Join(c.dir, fop.HiddenDir, brickid.SetBackFile)
	if t.Before(s.Until) {
		os.WriteFile(mark, nil, 0o600) // the refusal matters more than this error, and comes again
		has := "no time at all"
		if !t.IsZero() {
			has = t.UTC().Format(time.DateTime)
		}
		return fmt.Errorf("brick %s was online until %s, but its disk records %s: "+mgmt.RolledBack+
			", and its stale data would be treated as current. Empty it and rebuild it with "+
			"gofs volume reset-brick, which loses any data that no other brick has; "+
			"if all replicas were restored together, remove %s",
			c.dir, s.Until.UTC().Format(time.DateTime), has, c.file)
	}
	os.Remove(mark) // there is rarely one
	return nil
}

// record brings the file up to date.
func (c *rollbackCheck) record() error {
	t := c.onDisk()
	if c.file == "" || t.IsZero() {
		return nil
	}
	if s, err := c.readRecord(); err == nil && s.Brick == c.brick() && s.Until.Equal(t) {
		return nil
	}
	if err := c.syncHealthFile(); err != nil {
		return err
	}
	text, err := json.Marshal(served{c.brick(), t})
	if err == nil {
		err = os.MkdirAll(filepath.Dir(c.file), 0o755)
	}
	if err == nil {
		err = durable.WriteFile(c.file, text, 0o644)
	}
	return err
}

// syncHealthFile puts the time of the health check on the brick's disk. It may have been read before it was there.
// After a loss of power the file would then be later than the disk, and the brick would be refused for no reason.
func (c *rollbackCheck) syncHealthFile() error {
	f, err := os.Open(c.healthFile())
	if err != nil {
		return err
	}
	return errors.Join(durable.Sync(f), f.Close())
}

// run records until ctx ends, and once more then.
func (c *rollbackCheck) run(ctx context.Context, log *slog.Logger) {
	tick := time.NewTicker(recordEvery)
	defer tick.Stop()
	said := ""
	for ended := false; !ended; {
		select {
		case <-ctx.Done():
			ended = true
		case <-tick.C:
		}
		if c.shared {
			tick.Reset(sharedRecordEvery)
		}
		if err := c.record(); err != nil && err.Error() != said {
			said = err.Error()
			log.Warn("cannot record when the brick was last online", "file", c.file, "error", err)
		}
	}
}
