package recovery

import (
	"encoding/binary"

	"github.com/gofs/gofs/xlators/fop"
)

// The unsyncedList and the losses are bounded. What they have no room for goes into two Bloom filters in the Memory,
// which never miss an inode. With 100,000 inodes in it, a filter takes one in 200,000 others for one of them. Its first
// byte says whether it has any, so that an empty one takes no memory.

// A filter is the place of one in the Memory.
type filter int

const (
	filterSize = 1 << 20

	droppedFilter filter = unsentAt - 2*filterSize // unsynced inodes, for which the zero GFID is on the unsyncedList
	lostFilter    filter = unsentAt - filterSize   // inodes that may have lost a change
)

// bitsOf returns the bits that stand for g in a filter.
func bitsOf(g fop.GFID) (bits [4]uint32) {
	for i := range bits {
		bits[i] = 8 + binary.LittleEndian.Uint32(g[4*i:])%(8*(filterSize-1))
	}
	return bits
}

// used returns the bytes of a filter, or nil if it is empty. mu is held.
func (m *Memory) used(f filter) []byte {
	if m.data == nil || m.data[f] == 0 {
		return nil
	}
	return m.data[f : f+filterSize]
}

// addTo adds g to a filter.
func (m *Memory) addTo(f filter, g fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data == nil {
		return
	}
	m.data[f] = 1
	for _, bit := range bitsOf(g) {
		m.data[f+filter(bit/8)] |= 1 << (bit % 8)
	}
}

// mayHave reports whether g may have been added to a filter.
func (m *Memory) mayHave(f filter, g fop.GFID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.used(f)
	for _, bit := range bitsOf(g) {
		if b == nil || b[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

// isEmpty reports whether nothing has been added to a filter.
func (m *Memory) isEmpty(f filter) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used(f) == nil
}

// clearDropped empties the droppedFilter.
func (m *Memory) clearDropped() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.used(droppedFilter))
}

// loseDropped adds all of the droppedFilter to the lostFilter.
func (m *Memory) loseDropped() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, b := range m.used(droppedFilter) {
		m.data[lostFilter+filter(i)] |= b
	}
}
