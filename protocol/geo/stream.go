package geo

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/klauspost/compress/zstd"
	xdr "github.com/stellar/go-xdr/xdr3"

	"github.com/gofs/gofs/xlators/fop"
)

// An Op is the kind of a Request. Each describes a state rather than a change, so repeating one is harmless.
type Op uint32

// The operations, with the fields that they use.
const (
	// Lookup returns the Entries, one or none, with the name At.
	Lookup Op = iota + 1
	// List returns Entries of directory GFID from Off on, and the Off at which to continue, or 0.
	List
	// Park moves the name At into the trash directory, and Unlink removes it, if it refers to GFID.
	Park
	Unlink
	// Bind makes the name At refer to GFID, by a link or by moving a directory, and parks what was there. Without
	// Create, it answers Missing if there is no such inode, and in Off the size of the file that could Seed it.
	Bind
	// Purge deletes the trash directory.
	Purge
	// Resize gives a file its Size, and returns the former one in Off, and its Bookmark in Data.
	Resize
	// Compare takes the SHA-256 of each Block of Len bytes at Off. It returns a byte for each, 1 if it differs.
	Compare
	// Write writes Data at Off, and Punch makes a hole of Len bytes.
	Write
	Punch
	// Bookmark makes everything durable, and then stores Data with the file.
	Bookmark
	// SetAttrs gives an inode its owner, mode, times and xattrs. Like Bind, it sets Differs if the volume cannot store
	// all user xattrs.
	SetAttrs
	// Check says in Differs how the name At and its attributes differ, and CheckHole the same of Len zeros at Off.
	Check
	CheckHole
	// End makes everything durable, and closes the stream.
	End
)

const (
	// Block is the unit of comparison, and Chunk the most that one request compares or writes, in bytes.
	Block, Chunk = 16 << 10, 1 << 20
	// MaxMessage bounds an encoded message, in bytes.
	MaxMessage = 4 << 20
	// Heartbeat is how often a receiver sends a Reply without an ID. After Silence it is taken for lost.
	Heartbeat, Silence = 2 * time.Second, 20 * time.Second

	window = 1 << 20 // of the compression
)

// An Inode has what is replicated of one, apart from data and entries.
type Inode struct {
	GFID           fop.GFID
	Type           fop.FileType
	Mode, UID, GID uint32
	Rdev           uint64
	Size           int64 // of a regular file
	Atime, Mtime   fop.Time
	Target         string      // of a symlink
	Xattrs         []fop.Xattr // sorted
}

// A Request goes from the primary to the secondary. Those for one GFID are performed in order.
type Request struct {
	ID uint64
	Op Op
	At fop.Link
	Inode
	Off, Len int64
	Data     []byte
	// Create lets Bind create the inode, with Data as its content. Fresh promises that it does not exist yet. Seed
	// asks to fill it from a file that had the same path.
	Create, Fresh, Seed bool
}

// A Reply answers the Request with the same ID. An Error ends the stream.
type Reply struct {
	ID      uint64
	Error   string
	Missing bool // the inode or its parent does not exist
	Created bool
	Entries []Entry
	Off     int64
	Data    []byte
	Differs string
}

// An Entry is one of a directory.
type Entry struct {
	Name string
	GFID fop.GFID
	Type fop.FileType
}

// WriteAll sends the messages from a channel until that is closed: each as its length and its XDR encoding, all in one
// Zstandard stream. It flushes whenever the channel is empty.
func WriteAll[M Request | Reply](w io.Writer, messages <-chan *M) error {
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(window),
		zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	var b bytes.Buffer
	for m := range messages {
		b.Reset()
		b.WriteString("size")
		n, err := xdr.Marshal(&b, m)
		if err = cmp.Or(err, checkSize(uint32(n))); err != nil {
			return err
		}
		binary.BigEndian.PutUint32(b.Bytes(), uint32(n))
		if _, err = z.Write(b.Bytes()); err == nil && len(messages) == 0 {
			err = z.Flush()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func checkSize(n uint32) error {
	if n > MaxMessage {
		return fmt.Errorf("a message has %d bytes, and the limit is %d", n, MaxMessage)
	}
	return nil
}

// ReadAll calls f with each message that WriteAll has sent and its encoded size, until f returns false. Its memory is
// bounded whatever r contains.
func ReadAll[M Request | Reply](r io.Reader, f func(m *M, size int) bool) error {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window),
		zstd.WithDecodeBuffersBelow(0))
	if err != nil {
		return err
	}
	defer z.Close()
	for b := new(bytes.Buffer); ; b.Reset() {
		var size uint32
		err := binary.Read(z, binary.BigEndian, &size)
		if err = cmp.Or(err, checkSize(size)); err == nil {
			_, err = io.CopyN(b, z, int64(size))
		}
		m := new(M)
		if err == nil {
			_, err = xdr.UnmarshalWithOptions(b, m, xdr.DecodeOptions{MaxMemoryBytes: 2 * MaxMessage})
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return errors.New("the other site has closed the connection; its daemon's log may say why")
		} else if err != nil {
			return fmt.Errorf("cannot read the stream from the other site (%.200v); check that both run the same "+
				"version of gofs", err)
		} else if !f(m, int(size)) {
			return nil
		}
	}
}

// Refuse answers a stream with nothing but an error, as far as it can still be written to.
func Refuse(w io.Writer, why error) {
	only := make(chan *Reply, 1)
	only <- &Reply{Error: why.Error()}
	close(only)
	_ = WriteAll(w, only)
}
