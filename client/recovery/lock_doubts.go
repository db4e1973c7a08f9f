package recovery

import (
	"encoding/binary"

	"github.com/gofs/gofs/xlators/fop"
)

// A Memory has the programs' locks, but not under which listings the bricks have granted them
// (xlators/brick/locks/reclaim.go). A brick that has restarted takes the next process's word that they were valid until
// then. So the Memory counts the reasons to doubt that: reclaims that are under way, and any that has been refused.

// AddLockDoubts changes that count. It is an xlator.Env.AddLockDoubts.
func (m *Memory) AddLockDoubts(delta int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data != nil {
		count := m.data[memoryLockDoubts:]
		binary.NativeEndian.PutUint64(count, binary.NativeEndian.Uint64(count)+uint64(delta))
	}
}

// BeginReclaims is called before the front end reclaims the previous process's locks. It counts as the only doubt,
// until the front end takes that back with AddLockDoubts.
func (c *Client) BeginReclaims() {
	m := c.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	c.inheritedDoubt = binary.NativeEndian.Uint64(m.data[memoryLockDoubts:]) != 0
	binary.NativeEndian.PutUint64(m.data[memoryLockDoubts:], 1)
}

// InheritedListing returns the fop.LkReq.Listing for such a reclaim. A brick that has gone since this process began may
// have listed the mount for another lock, before it could refuse this one.
func (c *Client) InheritedListing() uint64 {
	if c.inheritedDoubt || c.opts.Connections.disconnects() != 0 {
		return fop.NoListing
	}
	return 0
}
