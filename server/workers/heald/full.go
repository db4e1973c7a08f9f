package heald

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// No mark would lead the next heal daemon to what an unfinished heal full has not reached. So a file on the brick says
// that one is due. The next heal daemon begins it anew.

func (c *crawler) dueFile() string { return filepath.Join(c.dir(), fop.HiddenDir, fop.FullHealFile) }

// orderFull is volume heal full. A brick without space for the file is healed all the same.
func (c *crawler) orderFull() {
	c.mu.Lock()
	err := durable.WriteFile(c.dueFile(), nil, 0o600)
	c.full = true // under the lock, or a crawl that ends now would remove the file
	c.mu.Unlock()
	if err != nil {
		c.s.log.Warn("this full heal will not resume if the heal daemon restarts",
			"brick", c.s.bricks[c.child], "error", err)
	}
	c.wake(false)
}

// fullIsDue tells whether a heal full was ordered, and has not ended.
func (c *crawler) fullIsDue() bool {
	_, err := os.Lstat(c.dueFile())
	return err == nil
}

// fullHasEnded notes that no heal full is due; mu is held.
func (c *crawler) fullHasEnded() {
	if err := os.Remove(c.dueFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.s.log.Info("this full heal will be repeated when the heal daemon restarts",
			"brick", c.s.bricks[c.child], "error", err)
	}
}
