// Package receipt says which appends a copy of a file contains. It is pure; docs/design/lost-replies.md has the
// protocol, and tests/model/append.pml the model.
//
// A copy has one receipt for each client, which describes that client's latest append. A client makes one append to a
// file at a time, so the outcome of its earlier ones is not in doubt.
//
// A receipt is stored before its data, and counts only as far as the file's size covers it. So the two need not be
// written atomically. For example, if the receipt is for bytes 100 to 150 and the file ends at 100, the brick was
// killed in between. That has to be put on record (Settle) before anything else changes the size.
//
// # Complications
//
//   - A dispersed file has its receipts on every fragment. A version that is rewound takes its size along, and so its
//     append.
//   - A sharded file grows when its size is committed, so that request gets the receipt. Whoever takes the file's lock
//     gives all replicas the size and the receipts of one, and a client asks under that lock.
//   - An interrupted heal can leave a sink that becomes the next source. Before it copies any data, the healer
//     therefore gives such a sink receipts that are true throughout (DuringHeal).
//   - A power failure can lose an append, which is then sent again. It cannot keep the new size and lose the receipt,
//     because the filesystem journals the changes of an inode in order. It can keep both and lose the data, so
//     acknowledged appends are reported like any other unsynced change.
//   - Other clients see only a hash of a client's secret, so they cannot append in its name. One that may heal the
//     file, or write to it if it is sharded, can replace its receipts, just as it could replace the data.
package receipt

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
)

// MaxClients is how many receipts a file keeps. They take about 25 bytes each, and ext4 has 4 KiB for all xattrs.
const MaxClients = 64

// A Receipt describes one append.
type Receipt struct {
	Client     uint64 // see ClientOf
	Number     uint64 // the client's number for the append
	Time       uint64 // when it was made, in Unix seconds by the client's clock
	Start, End uint64 // the offsets of the bytes that it has added, as far as no truncation has removed them
	Missing    uint64 // how many bytes at the end of its data were never written
	InDoubt    bool   // an interrupted heal may have added or removed it
}

// ClientOf returns the public name for a client's secret.
func ClientOf(secret [16]byte) uint64 {
	sum := sha256.Sum256(secret[:])
	return binary.BigEndian.Uint64(sum[:])
}

// A List has the receipts of one copy. The zero List belongs to a file to which nobody has appended.
type List struct {
	Receipts []Receipt // oldest first
	// Horizon is above the Time of every receipt that was dropped. If a client has no receipt, and made its append at
	// Horizon or later, the append has not arrived. That holds whatever the other clients' clocks say.
	Horizon uint64
}

// Of returns a client's receipt, and whether there is one.
func (l *List) Of(client uint64) (Receipt, bool) {
	for _, r := range l.Receipts {
		if r.Client == client {
			return r, true
		}
	}
	return Receipt{}, false
}

// Add replaces the receipt of r's client.
func (l *List) Add(r Receipt) {
	l.Receipts = append(slices.DeleteFunc(l.Receipts, func(old Receipt) bool { return old.Client == r.Client }), r)
	l.Keep(MaxClients)
}

// Keep drops all but the newest n receipts.
func (l *List) Keep(n int) {
	for ; len(l.Receipts) > n; l.Receipts = l.Receipts[1:] {
		l.Horizon = max(l.Horizon, l.Receipts[0].Time+1)
	}
}

// Settle notes as missing whatever lies beyond the file's size.
func (l *List) Settle(size uint64) {
	for i := range l.Receipts {
		if r := &l.Receipts[i]; r.End > size {
			r.Missing += r.End - max(r.Start, size)
		}
	}
	l.Truncate(size)
}

// Truncate prepares a settled list for a truncation to size. Appends that it cuts off have still taken effect.
func (l *List) Truncate(size uint64) {
	for i := range l.Receipts {
		r := &l.Receipts[i]
		r.Start, r.End = min(r.Start, size), min(r.End, size)
	}
}

// DuringHeal returns the receipts that are true of a sink with the given size while it is being overwritten with the
// source's data. They matter if the heal is interrupted and the sink becomes the next source.
//
// Usually the sink only lacks the last append, and its size will tell how much of that it has got. Any other difference
// puts the append in doubt.
func DuringHeal(source, sink List, size uint64) List {
	l := List{Horizon: max(source.Horizon, sink.Horizon)}
	for _, r := range sink.Receipts {
		if _, shared := source.Of(r.Client); !shared {
			r.InDoubt = true
			l.Add(r)
		}
	}
	for _, r := range source.Receipts {
		own, kept := sink.Of(r.Client)
		onlyLacks := (kept || sink.Horizon <= r.Time) && own.Number < r.Number && size <= r.Start
		if own != r && !onlyLacks {
			r.Number, r.Time, r.InDoubt = max(r.Number, own.Number), max(r.Time, own.Time), true
		}
		l.Add(r)
	}
	return l
}

// Bytes encodes l as unsigned varints: Horizon, and for each receipt Client, Number, Time, Start, End - Start, Missing
// and InDoubt.
func (l *List) Bytes() []byte {
	b := binary.AppendUvarint(make([]byte, 0, 8+32*len(l.Receipts)), l.Horizon)
	for _, r := range l.Receipts {
		var inDoubt uint64
		if r.InDoubt {
			inDoubt = 1
		}
		for _, n := range [...]uint64{r.Client, r.Number, r.Time, r.Start, r.End - r.Start, r.Missing, inDoubt} {
			b = binary.AppendUvarint(b, n)
		}
	}
	return b
}

// Parse decodes the result of Bytes. No bytes are the zero List, and malformed ones a List that has dropped everything.
func Parse(b []byte) (l List) {
	if len(b) == 0 {
		return l
	}
	l.Receipts = make([]Receipt, 0, min(len(b)/16, MaxClients)+1)
	ok := true
	next := func() uint64 {
		n, length := binary.Uvarint(b)
		b, ok = b[max(length, 0):], ok && length > 0
		return n
	}
	for l.Horizon = next(); ok && len(b) > 0; {
		r := Receipt{next(), next(), next(), next(), next(), next(), next() != 0}
		r.End += r.Start
		l.Receipts, ok = append(l.Receipts, r), ok && r.Start <= r.End && len(l.Receipts) < MaxClients
	}
	if !ok {
		return List{Horizon: math.MaxUint64}
	}
	return l
}
