package snap

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A brick moves through two streams of kind mgmt.KindMove. Its daemon pulls from it on the admin socket, and pushes to
// the daemon of the new directory, which connects the stream to a Receive task:
//
//	brick ←── Pull ─── its daemon ── Opening, Chunk ───→ the other daemon ──→ task
//	      ─── Chunk ──→           ←────── Receipt ──────
//
// A message is JSON, after its length as four big-endian bytes. The Batch of a Chunk follows it in the same way.

// LastRoundTime is how long a brick that has stopped serving waits for its move to end. It is killed after 15 s.
const LastRoundTime = 12 * time.Second

// A Pull asks a brick for the next Chunk.
type Pull struct {
	Skip    []fop.SnapshotID // those that are incomplete there; only the first Pull counts
	Created []fop.GFID       // from the last Receipt
	Stage   Stage
	// Throttle is as cluster.rebal-throttle, and "" while the copy has to catch up.
	Throttle string
}

// Stage is how far the brick's daemon is with a move.
type Stage int

const (
	// Copying: a brick that stops ends the stream.
	Copying Stage = iota
	// Leaving: a brick that stops keeps the stream, since the daemon is about to stop it.
	Leaving
	// Finishing: the daemon is not going to start the brick again. That answers once it has stopped serving, and ends
	// with a Chunk.Last. So that proves that no client has changed the brick afterwards.
	Finishing
)

// An Opening names the job for which a daemon opens a stream to another.
type Opening struct {
	Volume, Job string
	Index       uint64 // of the log, which the other has to reach first
}

// A Chunk is a part of a brick.
type Chunk struct {
	// Batch is a fop.Batch, encoded by package wire. Daemons pass it on unread, and go by the other fields.
	Batch []byte `json:"-"`
	Bytes uint64 // of file data in it
	// CaughtUp says that a round of the brick's present state ends here.
	CaughtUp bool
	// Last says that the brick has stopped serving, and that nothing follows.
	Last bool
	// Error is why the brick cannot be copied. With Later, that is going to pass.
	Error string
	Later bool

	// Ask asks for a Receipt, and Sync has the task sync its disk before that. The daemon may set them too.
	Ask, Sync bool
}

// A Receipt answers a Chunk that asks for one. After the last it says that the new brick is complete and durable.
type Receipt struct {
	Created   []fop.GFID
	Snapshots []fop.SnapshotID // that the new brick has; only after the last Chunk
	Error     string           // final
}

// These bound a message and a Chunk.Batch, in bytes. An inode's xattrs can take half of a batch.
const mostMessage, mostBatch = 4 << 20, 32 << 20

// WriteMessage sends one of the types above.
func WriteMessage(w io.Writer, message any) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	frames := appendFrame(nil, text)
	if c, ok := message.(*Chunk); ok {
		frames = appendFrame(frames, c.Batch)
	}
	_, err = w.Write(frames)
	return err
}

// ReadMessage reads exactly what WriteMessage has written. io.EOF says that the stream has ended.
func ReadMessage[T any](r io.Reader) (*T, error) {
	text, err := readFrame(r, mostMessage)
	if err != nil {
		return nil, err
	}
	message := new(T)
	err = json.Unmarshal(text, message)
	if c, ok := any(message).(*Chunk); ok && err == nil {
		c.Batch, err = readFrame(r, mostBatch)
	}
	return message, err
}

func appendFrame(b, content []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(content))), content...)
}

func readFrame(r io.Reader, limit uint32) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	} else if size > limit {
		return nil, fmt.Errorf("a message of %d bytes is larger than the limit of %d", size, limit)
	}
	content := make([]byte, size)
	_, err := io.ReadFull(r, content)
	return content, err
}
