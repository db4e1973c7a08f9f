package fop

// A SnapshotID numbers a snapshot within its volume. Later snapshots have higher numbers, and none is used twice.
type SnapshotID = uint64

// Present stands for the current state of a brick that nobody is changing, where a SnapshotID is expected.
const Present SnapshotID = 1<<64 - 1

// An InodeState is everything that one brick stores for an inode, except for its data and its directory entries.
// If the inode does not exist, only the GFID is set, and Known returns false.
type InodeState struct {
	Iatt
	// Xattrs are sorted by their names on disk. Those that only repeat the other fields are left out.
	Xattrs  []Xattr
	Links   []Link
	Target  string // of a symlink
	LogSize int64  // the length of a fragment's redo log, in bytes
}

// A Stream is one of the byte sequences that a brick stores for a regular file.
type Stream int

const (
	// DataStream is the file's contents, or its fragment.
	DataStream Stream = iota
	// LogStream is a fragment's redo log.
	LogStream
	// Streams is the number of streams.
	Streams
)

// Length returns the length of a stream in bytes, which is 0 for anything but a regular file.
func (s *InodeState) Length(of Stream) int64 {
	switch {
	case s.Type != TypeReg:
		return 0
	case of == LogStream:
		return s.LogSize
	}
	return int64(s.Size)
}

// A Binding says which inode a name in a directory refers to. A zero GFID means that there is no such name.
type Binding struct {
	Name string
	GFID GFID
}

// An Import gives a brick one inode of a snapshot that it lacks, as the difference from the next newer snapshot.
// A large inode takes several, in order, which all have the same State and Rewritten.
type Import struct {
	State       InodeState
	First, Last bool
	// Rewritten says that the data is not simply a prefix of that in the newer snapshot. Pieces replace parts of it.
	Rewritten bool
	Pieces    []Piece
	// Names are the entries of a directory that differ from those in the newer snapshot.
	Names []Binding
}

// Weight returns roughly how many bytes the state takes in a message.
func (s *InodeState) Weight() int {
	n := 200 + len(s.Target) + 300*len(s.Links)
	for _, x := range s.Xattrs {
		n += len(x.Name) + len(x.Value)
	}
	return n
}
