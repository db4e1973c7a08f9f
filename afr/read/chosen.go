package read

import (
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Chosen holds the copies that users chose to read in a split-brain. The choices exist only in this client's memory. It
// is safe for concurrent use.
type Chosen struct {
	mu      sync.Mutex
	timeout time.Duration       // guarded by mu; 0: defaultChoice
	made    map[fop.GFID]choice // guarded by mu
}

type choice struct {
	child int
	until time.Time
}

const (
	defaultChoice = 5 * time.Minute
	// maxChoices bounds what users may make this client remember.
	maxChoices = 1024
)

// Of returns the chosen child as a set, empty if there is none.
func (c *Chosen) Of(g fop.GFID) set {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m, ok := c.made[g]; ok && time.Now().Before(m.until) {
		return quorum.Of(m.child)
	}
	return 0
}

// Choose records a choice, or clears it if child is -1. It returns ENOSPC if there are too many.
func (c *Chosen) Choose(g fop.GFID, child int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.made, g)
	if child < 0 {
		return nil
	}
	now := time.Now()
	for old, m := range c.made {
		if now.After(m.until) {
			delete(c.made, old)
		}
	}
	if len(c.made) >= maxChoices {
		return syscall.ENOSPC
	}
	if c.made == nil {
		c.made = map[fop.GFID]choice{}
	}
	timeout := c.timeout
	if timeout == 0 {
		timeout = defaultChoice
	}
	c.made[g] = choice{child, now.Add(timeout)}
	return nil
}

// SetTimeout sets the lifetime of future choices. It returns EINVAL unless that is between a minute and a year.
func (c *Chosen) SetTimeout(minutes string) error {
	n, err := strconv.Atoi(minutes)
	if err != nil || n < 1 || n > 60*24*365 {
		return syscall.EINVAL
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeout = time.Duration(n) * time.Minute
	return nil
}
