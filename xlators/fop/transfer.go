package fop

// A Batch is one message of the stream that copies a running brick to another directory
// (xlators/brick/snapshot/send.go). The receiver applies its fields in their order.
type Batch struct {
	Deleted []SnapshotID // snapshots that the receiver is to delete, if it has them
	// Take, if not nil, says that the receiver now equals this snapshot, and is to take it.
	Take    *Taken
	Updates []Update
	Entries []Entry
	// RoundEnds says that the sender has nothing more to send for the changes that it has looked at.
	RoundEnds bool
	// Live says that it has sent all snapshots, and is following the brick's present state.
	Live bool
	// Final, if not nil, says that the receiver equals the brick, unless that changes again.
	Final *Final
}

// NeedsAnswer reports whether the sender cannot go on before it knows which inodes the receiver has had to create.
func (b *Batch) NeedsAnswer() bool { return len(b.Entries) > 0 || b.RoundEnds }

// DataSize is how many bytes of files it has.
func (b *Batch) DataSize() (size uint64) {
	for _, u := range b.Updates {
		for _, e := range u.Extents {
			size += uint64(len(e.Data))
		}
	}
	return size
}

// Taken describes a snapshot. Blamed are the inodes that keep their blame in it.
type Taken struct {
	ID     SnapshotID
	Blamed []GFID
}

// Final has what is sent only at the end.
type Final struct {
	Suspects []Suspect
	// Inherited is what the brick's process leaves to the next. The process adds it once it has stopped serving.
	Inherited []InheritedFile
}

// A Suspect is a file whose data must not be served from a snapshot.
type Suspect struct {
	Snapshot SnapshotID
	File     GFID
}

// An InheritedFile is one of a brick's own files.
type InheritedFile struct {
	Path    string // below HiddenDir
	Content []byte
}

// An Update brings one inode up to date, or a part of it. A State that is not Known says that the inode is gone, and
// an Nlink of 0 that it is deleted but still open.
type Update struct {
	State   InodeState
	Extents []Extent
	Last    bool // no more data follows, so the attributes can be set
}

// An Extent is a range of one stream of a file.
type Extent struct {
	Stream Stream
	Span
	Data []byte // nil for a hole
	// Allocated says that a hole has blocks, as after fallocate.
	Allocated bool
	// Checksum is set only for a single block that contradicts it. The copy must not pass for good.
	Checksum uint32
}

// An Entry says which inode has a name. Inode has just what it takes to create that, and is not Known if the name does
// not exist.
type Entry struct {
	Link
	Inode InodeState
}
