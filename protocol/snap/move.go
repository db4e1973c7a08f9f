package snap

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"fmt"
	"io"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A brick moves through two streams of kind mgmt.KindMove. Its daemon pulls from it on the admin socket, and pushes to
// the daemon of the new directory, which connects the stream to a Receive task:
//
//	brick ←── Pull ─── its daemon ── Opening, Parcel ──→ the other daemon ──→ task
//	      ─── Parcel ─→           ←────── Receipt ──────
//
// JSON would take most of the time, so a message is gob, after its length as four big-endian bytes.

// LingerTime is how long a brick that has stopped serving waits for its move to end. Its daemon kills it after 15 s.
const LingerTime = 12 * time.Second

// A Pull asks a brick for the next Parcel.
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
	// Leaving: a brick that stops lingers, since the daemon is about to stop it.
	Leaving
	// Finishing: the daemon is not going to start the brick again. That answers once it has stopped serving, and ends
	// with a Farewell. So a Farewell proves that no client has changed the brick afterwards.
	Finishing
)

// An Opening names the job for which a daemon opens a stream to another.
type Opening struct {
	Volume, Job string
	Index       uint64 // of the log, which the other has to reach first
}

// A Parcel is a part of a brick.
type Parcel struct {
	fop.Batch
	Farewell *Farewell
	// Error is why the brick cannot be copied. With Later, that is going to pass.
	Error string
	Later bool

	// The daemon sets these. Ask asks for a Receipt, and Sync has the task sync its disk before that.
	Ask, Sync bool
}

// A Farewell has what a brick's process leaves to the next: the contents of files, by their paths below .glusterfs.
type Farewell struct{ Files map[string][]byte }

// A Receipt answers a Parcel that asks for one. After a Farewell it says that the new brick is complete and durable.
type Receipt struct {
	Created   []fop.GFID
	Snapshots []fop.SnapshotID // that the new brick has; only after a Farewell
	Error     string           // final
}

// mostMessage bounds a message, in bytes. An inode's xattrs can take half of it.
const mostMessage = 32 << 20

// WriteMessage sends one of the types above.
func WriteMessage(w io.Writer, message any) error {
	buf := bytes.NewBuffer(make([]byte, 4))
	if err := gob.NewEncoder(buf).Encode(message); err != nil {
		return err
	}
	binary.BigEndian.PutUint32(buf.Bytes(), uint32(buf.Len()-4))
	_, err := w.Write(buf.Bytes())
	return err
}

// ReadMessage reads exactly what WriteMessage has written. io.EOF says that the stream has ended before it.
func ReadMessage[T any](r io.Reader) (*T, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	} else if size > mostMessage {
		return nil, fmt.Errorf("a message of %d bytes is larger than the limit of %d", size, mostMessage)
	}
	raw, message := make([]byte, size), new(T)
	if _, err := io.ReadFull(r, raw); err != nil {
		return nil, err
	}
	return message, gob.NewDecoder(bytes.NewReader(raw)).Decode(message)
}
