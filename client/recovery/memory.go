package recovery

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// Memory is the state that a mount's process leaves to its successor if it dies. A supervisor keeps the connection to
// the kernel open, so programs keep their open files and locks, and the successor has to know of them. Memory is a
// mapped memfd: a record costs a few stores, and survives even if the process is killed right after. This file has the
// layout, and each kind of record is handled beside the code that uses it.
//
// Only this machine reads it, so numbers are in its byte order. It begins with a head of memoryHead bytes:
//
//	0  magic                                     40   how many records were ever used
//	8  length of the handshake                   48   the handshake
//	16 key of GFIDs                              1024 exchanges of names
//	32 number of the newest graph                3584 the front end's area
//	                                             4064 doubts about locks
//	                                             4072 when it was created, in seconds since 1970
//	                                             4080 1 if a brick's crash is still to be handled
//	                                             4088 the filesystem's device number
//
// Records of recordSize bytes follow:
//
//	0  kind, written last; 0: free     16 GFID            48 end of a lock
//	4  flags of open(2), or an errno   32 owner of a lock 56 its process
//	8  number of the open file         40 start of a lock 60 its fop.LkType; 61: 1 for flock
//
// Two filters take the place of the last records (unnamed.go). They are followed by the replay log
// (noteUnsent), the requests that await an answer (SaveRequest), and the NamesArea.
//
// Safe for concurrent use.
type Memory struct {
	mu   sync.Mutex
	data []byte
	free []int // guarded by mu: records below top that are free
	top  int   // guarded by mu: records from here on were never used

	// Write-behind sends buffered writes straight from the mapping, which therefore outlasts Close until they are done.
	users  int    // guarded by mu: how many such writes there are
	closed []byte // guarded by mu: the mapping, after Close

	gfids  cipher.Block
	graphs int // guarded by mu: how many this process has had

	opened map[uint64]int    // guarded by mu: records of open files and directories, by number
	locks  map[lockKey][]int // guarded by mu: records of locks; several only if a process died in ChangeLocks
	losses map[fop.GFID]int  // guarded by mu: records of losses
	bricks map[fop.GFID]int  // guarded by mu: records of bricks

	listings map[uint64]listing // guarded by mu: by the number of the open directory
	listed   int                // guarded by mu: how many records they have

	onCrash func() // guarded by mu: see watchCrashes
}

const (
	memoryMagic = 0x676f6673_00000001
	memoryHead  = 4096
	memoryGraph = 32 // where the number of the newest graph is
	memoryTop   = 40 // where the count of records ever used is: reading the others would allocate their memory
	memoryFirst = 48 // where the handshake is
	// memoryExchanges is where exchanges of names are: the request's number, and the GFIDs that the names had before
	// it. 64 is more than a mount has under way.
	memoryExchanges = 1024
	exchangeSize    = 8 + 2*16
	exchanges       = 64
	recordSize      = 64
	// memoryRecords bounds what is remembered; files and locks beyond it are lost with the process.
	memoryRecords = 1 << 20
	// memoryFrontEnd is where the FrontEndArea is.
	memoryFrontEnd, frontEndSize = memoryExchanges + exchanges*exchangeSize, 256
	// memoryLockDoubts is where AddLockDoubts counts.
	memoryLockDoubts = memoryHead - 32
	// memoryCreated is where the time of creation is.
	memoryCreated = memoryHead - 24
	// memoryCrashed is where a crash is noted until the function of watchCrashes has returned.
	memoryCrashed = memoryHead - 16
	// memoryDev is where the device number is.
	memoryDev = memoryHead - 8
)

// kinds of records
const (
	recordFile = iota + 1
	recordDir
	recordLock
	recordLoss     // of which no program has heard
	recordBrick    // its GFID is a hash of the brick's name, and its number that of the brick's last crash
	recordUnsynced // an inode on the unsyncedList
	recordListed   // see listings.go
)

// record is an open file, an open directory, a lock, a loss, a brick, or an unsynced inode.
type record struct {
	kind   uint32
	flags  uint32
	number uint64
	gfid   fop.GFID
	lock   fop.LkReq
}

// NewMemory creates an empty file to be given to OpenMemory.
func NewMemory() (*os.File, error) {
	fd, err := unix.MemfdCreate("gofs-mount", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	f := os.NewFile(uintptr(fd), "gofs-mount")
	if err := f.Truncate(namesAt + namesSize); err != nil { // takes no memory until it is used
		f.Close()
		return nil, err
	}
	return f, nil
}

// OpenMemory maps what NewMemory made, and reads what an earlier process left in it.
func OpenMemory(f *os.File) (*Memory, error) {
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if st.Size() < unsentRing+ringSize {
		return nil, errors.New("the saved state of the previous mount process is truncated")
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("mmap: %w", err)
	}
	return loadMemory(data)
}

// privateMemory returns a Memory for a mount that ends with its process. Like make, it panics if there is no memory.
func privateMemory() (m *Memory) {
	data, err := unix.Mmap(-1, 0, unsentRing+ringSize, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err == nil {
		m, err = loadMemory(data)
	}
	if err != nil {
		panic(err)
	}
	return m
}

// loadMemory reads a mapping, which then belongs to the Memory.
func loadMemory(data []byte) (m *Memory, err error) {
	m = &Memory{data: data, opened: map[uint64]int{}, locks: map[lockKey][]int{}, losses: map[fop.GFID]int{},
		bricks: map[fop.GFID]int{}, listings: map[uint64]listing{}}
	switch binary.NativeEndian.Uint64(data) {
	case 0:
		rand.Read(data[16:32])
		binary.NativeEndian.PutUint64(data[memoryCreated:], uint64(time.Now().Unix()))
		binary.NativeEndian.PutUint64(data, memoryMagic)
	case memoryMagic:
	default:
		unix.Munmap(data)
		return nil, errors.New("the saved state of the previous mount process is from a different version")
	}
	if m.gfids, err = aes.NewCipher(data[16:32]); err != nil {
		return nil, err
	}
	var listed []int
	for top := int(binary.NativeEndian.Uint64(data[memoryTop:])); m.top < top && m.at(m.top) != nil; m.top++ {
		switch r := m.read(m.top); r.kind {
		case recordFile, recordDir:
			m.opened[r.number] = m.top
		case recordLock:
			key := keyOf(r.gfid, &fop.HeldLock{Handle: r.number, LkReq: r.lock})
			m.locks[key] = append(m.locks[key], m.top)
		case recordLoss:
			m.losses[r.gfid] = m.top
		case recordBrick:
			m.bricks[r.gfid] = m.top
		case recordListed:
			listed = append(listed, m.top)
		case recordUnsynced:
		default:
			m.free = append(m.free, m.top)
		}
	}
	m.loadListings(listed)
	return m, nil
}

// Close unmaps the file, which keeps its contents.
func (m *Memory) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data != nil {
		m.closed, m.data = m.data, nil
	}
	return m.unmapIfUnused()
}

// unmapIfUnused finishes Close. mu is held.
func (m *Memory) unmapIfUnused() error {
	data := m.closed
	if data == nil || m.users > 0 {
		return nil
	}
	m.closed = nil
	return unix.Munmap(data)
}

// at returns the bytes of record i, nil if there are no more.
func (m *Memory) at(i int) []byte {
	off := memoryHead + i*recordSize
	if off+recordSize > min(len(m.data), int(droppedFilter)) {
		return nil
	}
	return m.data[off : off+recordSize]
}

func (m *Memory) read(i int) record {
	b, le := m.at(i), binary.NativeEndian
	r := record{kind: le.Uint32(b), flags: le.Uint32(b[4:]), number: le.Uint64(b[8:]), gfid: fop.GFID(b[16:32])}
	if r.kind == recordLock {
		r.lock = fop.LkReq{Cmd: fop.LkSet, Owner: fop.LkOwner(le.Uint64(b[32:])), Start: le.Uint64(b[40:]),
			End: le.Uint64(b[48:]),
			PID: le.Uint32(b[56:]), Type: fop.LkType(b[60]), Flock: b[61] != 0}
	}
	return r
}

// add writes a record and returns its place, -1 if there is none. mu is held.
func (m *Memory) add(r *record) int {
	i := m.top
	if n := len(m.free); n > 0 {
		i, m.free = m.free[n-1], m.free[:n-1]
	} else if m.at(i) == nil {
		return -1
	} else {
		m.top++
		binary.NativeEndian.PutUint64(m.data[memoryTop:], uint64(m.top))
	}
	b, le := m.at(i), binary.NativeEndian
	le.PutUint32(b[4:], r.flags)
	le.PutUint64(b[8:], r.number)
	copy(b[16:], r.gfid[:])
	le.PutUint64(b[32:], uint64(r.lock.Owner))
	le.PutUint64(b[40:], r.lock.Start)
	le.PutUint64(b[48:], r.lock.End)
	le.PutUint32(b[56:], r.lock.PID)
	b[60], b[61] = byte(r.lock.Type), 0
	if r.lock.Flock {
		b[61] = 1
	}
	le.PutUint32(b, r.kind)
	return i
}

// drop frees a record. mu is held.
func (m *Memory) drop(i int) {
	binary.NativeEndian.PutUint32(m.at(i), 0)
	m.free = append(m.free, i)
}

// created returns when the first process began.
func (m *Memory) created() fop.Time {
	return fop.Time{Sec: int64(binary.NativeEndian.Uint64(m.data[memoryCreated:]))}
}

// NextGraph numbers the graphs of a process. The next process's first graph has the number of this one's last, and so
// reclaims what is open on it. What is still open on an older graph is lost for the next process.
func (m *Memory) NextGraph() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.data[memoryGraph : memoryGraph+8]
	if m.graphs++; m.graphs > 1 || binary.NativeEndian.Uint64(b) == 0 {
		binary.NativeEndian.PutUint64(b, binary.NativeEndian.Uint64(b)+1)
	}
	return binary.NativeEndian.Uint64(b)
}

// Handshake returns what SetHandshake has kept, or nil. The caller must not change it.
func (m *Memory) Handshake() []byte {
	n := binary.NativeEndian.Uint64(m.data[8:])
	if n == 0 || n > memoryExchanges-memoryFirst {
		return nil
	}
	return m.data[memoryFirst : memoryFirst+n]
}

// SetHandshake keeps the message with which the front end's connection began, unless it has over 976 bytes.
func (m *Memory) SetHandshake(q []byte) {
	if len(q) <= memoryExchanges-memoryFirst {
		copy(m.data[memoryFirst:], q)
		binary.NativeEndian.PutUint64(m.data[8:], uint64(len(q)))
	}
}

// FrontEndArea returns 256 bytes, aligned for any type and zero at first, that the front end may use as it likes until
// Close. A system call can write there, so that no crash comes between receiving something and recording it.
func (m *Memory) FrontEndArea() []byte {
	return m.data[memoryFrontEnd : memoryFrontEnd+frontEndSize : memoryFrontEnd+frontEndSize]
}

// IsSynced reports whether the previous process has left nothing for SyncFS to do or to report. No Client may be using
// m yet.
func (m *Memory) IsSynced() bool { return !m.HasUnsent() && len(m.unsynced())+len(m.untold()) == 0 }

// Dev returns what SetDev has kept, or 0.
func (m *Memory) Dev() uint64 { return binary.NativeEndian.Uint64(m.data[memoryDev:]) }

// DevOf is Memory.Dev for a file of NewMemory that is not mapped.
func DevOf(memory *os.File) uint64 {
	var dev [8]byte
	memory.ReadAt(dev[:], memoryDev) // else it is not known
	return binary.NativeEndian.Uint64(dev[:])
}

// SetDev keeps the filesystem's device number.
func (m *Memory) SetDev(dev uint64) {
	binary.NativeEndian.PutUint64(m.data[memoryDev:], dev)
}
