package recovery

import (
	"bytes"
	"encoding/binary"
)

// This part of a Memory has the front end's requests that a process has left unanswered in a live upgrade. It
// begins with the number of bytes in use, in 8 bytes. Each request follows its own length, also in 8 bytes.
const (
	savedAt   = unsentRing + ringSize
	savedSize = 256 << 20
)

// namesAt is where the NamesArea is.
const namesAt, namesSize = savedAt + savedSize, 128 << 20

// NamesArea returns bytes, zero at first, in which the front end may keep the names that its kernel has cached, until
// Close. It is nil if the Memory is private, or an older version has created it.
func (m *Memory) NamesArea() []byte {
	if len(m.data) < namesAt+namesSize {
		return nil
	}
	return m.data[namesAt : namesAt+namesSize]
}

// savedArea returns the count at the beginning of the area, and the bytes behind it. mu is held.
func (m *Memory) savedArea() (count, area []byte) {
	if len(m.data) < savedAt+8 { // closed, or private
		return make([]byte, 8), nil
	}
	return m.data[savedAt:], m.data[savedAt+8 : min(len(m.data), namesAt)]
}

// SaveRequest keeps a request for the next process. It returns false if there is no room.
func (m *Memory) SaveRequest(q []byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	count, area := m.savedArea()
	used := binary.NativeEndian.Uint64(count)
	if used > uint64(len(area)) || len(area[used:]) < 8+len(q) {
		return false
	}
	binary.NativeEndian.PutUint64(area[used:], uint64(len(q)))
	copy(area[used+8:], q)
	binary.NativeEndian.PutUint64(count, used+8+uint64(len(q)))
	return true
}

// TakeRequests returns what SaveRequest has kept, in that order, and forgets it.
func (m *Memory) TakeRequests() (all [][]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	count, area := m.savedArea()
	for rest := area[:min(binary.NativeEndian.Uint64(count), uint64(len(area)))]; len(rest) >= 8; {
		n := min(binary.NativeEndian.Uint64(rest), uint64(len(rest)-8))
		all, rest = append(all, bytes.Clone(rest[8:8+n])), rest[8+n:]
	}
	binary.NativeEndian.PutUint64(count, 0)
	return all
}
