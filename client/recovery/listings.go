package recovery

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// A Memory has the entries that each open directory has listed, so that the mount's next process can go on without
// repeating or skipping one. Offsets alone would not do: they are one brick's, and files migrate between sets.
//
// A recordListed has the directory's number, and up to listedPerRecord entries from byte 16 on. Its flags are the
// number of the listing's entries up to its last, or tooLong.

// Listed is an entry of a listing: a hash of its name, and the offset after it.
type Listed struct{ Name, Off uint64 }

const (
	listedPerRecord = 3
	// mostListed bounds the records of all listings together, which must leave room for open files and locks.
	mostListed = memoryRecords / 4
	// tooLong marks the only record of a listing that has exceeded mostListed.
	tooLong = 1<<31 - 1
)

// A listing is the records of one open directory, in order.
type listing struct {
	records []int
	count   int // of entries, or tooLong
}

// loadListings finds the listings among the records. A release that does not know them may have reused some.
func (m *Memory) loadListings(records []int) {
	slices.SortFunc(records, func(a, b int) int { return cmp.Compare(m.read(a).flags, m.read(b).flags) })
	for _, i := range records {
		r := m.read(i)
		l, count := m.listings[r.number], int64(r.flags)
		_, isOpen := m.opened[r.number]
		follows := count > 0 && (count-1)/listedPerRecord == int64(len(l.records))
		if !isOpen || !follows && count != tooLong {
			m.drop(i)
			continue
		}
		m.listings[r.number] = listing{append(l.records, i), int(count)}
		m.listed++
	}
}

// entry returns the bytes of a listing's k-th entry. mu is held.
func (m *Memory) entry(l listing, k int) []byte {
	return m.at(l.records[k/listedPerRecord])[16+16*(k%listedPerRecord):]
}

// ListFrom is called when the open directory with this number is asked for what follows an offset. It forgets the later
// entries, and returns how many are left, or -1 if this listing has not given that offset. lost says that it may have,
// but was too long to be recorded.
func (m *Memory) ListFrom(number, off uint64) (count int, lost bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.listings[number]
	if m.data == nil || off != 0 && l.count == tooLong {
		return -1, m.data != nil
	}
	if off != 0 {
		for count = l.count; count > 0 && binary.NativeEndian.Uint64(m.entry(l, count-1)[8:]) != off; {
			count--
		}
	}
	if m.shortenListing(number, count); off != 0 && count == 0 {
		return -1, false
	}
	return count, false
}

// shortenListing keeps the first count entries of a listing. mu is held.
func (m *Memory) shortenListing(number uint64, count int) {
	l, keep := m.listings[number], (count+listedPerRecord-1)/listedPerRecord
	for _, i := range slices.Backward(l.records[keep:]) {
		m.drop(i)
		m.listed--
	}
	if count == 0 {
		delete(m.listings, number)
		return
	}
	binary.NativeEndian.PutUint32(m.at(l.records[keep-1])[4:], uint32(count))
	m.listings[number] = listing{l.records[:keep], count}
}

// AddListed records the entries that follow those which ListFrom has left.
func (m *Memory) AddListed(number uint64, entries []Listed) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data == nil || len(entries) == 0 {
		return
	}
	l, order := m.listings[number], binary.NativeEndian
	for _, e := range entries {
		if l.count%listedPerRecord == 0 && !m.growListing(number, &l) {
			break
		}
		order.PutUint64(m.entry(l, l.count), e.Name)
		order.PutUint64(m.entry(l, l.count)[8:], e.Off)
		l.count++
		order.PutUint32(m.at(l.records[len(l.records)-1])[4:], uint32(l.count))
	}
	m.listings[number] = l
}

// growListing gives l another record. If there is no room, it makes l tooLong and returns false. mu is held.
func (m *Memory) growListing(number uint64, l *listing) bool {
	r := record{kind: recordListed, number: number}
	if m.listed >= mostListed {
		m.listings[number] = *l
		m.shortenListing(number, 0)
		*l, r.flags = listing{count: tooLong}, tooLong
	}
	i := m.add(&r)
	if i >= 0 {
		l.records = append(l.records, i)
		m.listed++
	}
	return i >= 0 && r.flags != tooLong
}

// ListedNames returns the set of the Listed.Name that an open directory has given.
func (m *Memory) ListedNames(number uint64) map[uint64]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l, names := m.listings[number], map[uint64]bool{}
	for k := 0; m.data != nil && l.count != tooLong && k < l.count; k++ {
		names[binary.NativeEndian.Uint64(m.entry(l, k))] = true
	}
	return names
}
