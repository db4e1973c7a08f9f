package client

import (
	"context"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
)

// A write with several large pieces (fop.WritevReq.More) travels as a burst. Each piece is a request of its own, a
// part, and all parts are sent before the first answer is awaited. So the link stays busy while the brick writes, and
// the whole takes one round trip.
//
// Invariants:
//
//   - The brick writes the parts in order, and none after one that has failed or was short. What it has of a burst is
//     a prefix, even if the connection breaks (TestBurstLeavesAPrefix, tests/model/burst.pml).
//   - Unless it is cancelled, which afr and ec never do, Writev returns when every part has been answered, and reports
//     that prefix. The caller sends the rest again, and then hears why it has failed (xlator.WriteAll).
//
// For example, write-behind sends 8 MiB as eight pieces, and the disk fills up during the sixth. The brick answers the
// last two as missed. Writev reports five pieces, and the file has no hole.
//
// To the layers above, a burst is one change. They would otherwise each have to keep overlapping writes in order,
// through retries, migrations, the sizes of sharded files and the versions of dispersed ones. The price is an idle link
// for one round trip after each burst, which write-behind keeps small by the burst's length.

// leastPart is the size in bytes from which a piece begins a part. Shorter ones go in the message of the part before.
const leastPart = 64 << 10

// partsOf divides a write into parts. They may leave out pieces at the end, which one burst cannot carry.
func (c *client) partsOf(q *fop.WritevReq) []*fop.WritevReq {
	if len(q.More) == 0 {
		return []*fop.WritevReq{q}
	}
	last := new(*q)
	last.More = nil
	parts := []*fop.WritevReq{last}
	for _, p := range q.More {
		switch {
		case len(p.Data) < leastPart:
			last.More = append(last.More, p)
		case c.hello.Level < feature.Bursts || len(q.Data) == 0 || len(p.Data) > wire.MaxPayload:
			return parts
		default:
			last = &fop.WritevReq{Req: q.Req, Off: p.Off, Data: p.Data, Flags: q.Flags}
			parts = append(parts, last)
		}
	}
	return parts
}

// A burst is the parts of one write on their way to one brick.
type burst struct {
	s      *session
	handle uint64
	number uint64 // 0 if there is only one part
	parts  []*fop.WritevReq
	waits  []func() (*wire.RelayedReply, error) // for the parts that have been sent
}

func (f *file) newBurst(parts []*fop.WritevReq) (*burst, error) {
	s, err := f.session(&parts[0].Req)
	b := &burst{s: s, handle: f.id, parts: parts}
	if len(parts) > 1 {
		b.number = f.c.lastBurst.Add(1)
	}
	return b, err
}

// sendNext sends the next part. m says how its payload travels, and gets the rest.
func (b *burst) sendNext(ctx context.Context, m *wire.RelayedWrite) {
	m.Burst, m.WritevReq = b.number, *b.parts[len(b.waits)]
	t := transfer{handle: b.handle, send: m.Data}
	if m.Source != nil { // only the brick's answer tells whether it has given up before writing
		t.send, t.keep = nil, true
	}
	b.waits = append(b.waits, start(ctx, b.s, &wire.Relayed, m, t))
}

// await waits for all parts that have been sent. written describes those that the brick has, and is nil if there are
// none. The next one has failed with err, or was missed for that reason, or was short.
func (b *burst) await() (written *fop.WritevReply, missed string, err error) {
	ended := false
	for i, wait := range b.waits {
		r, failed := wait()
		part := b.parts[i]
		switch {
		case ended:
			continue
		case failed != nil:
			err = failed
		case r.Missed != "":
			missed = r.Missed
		case i == 0:
			written = &r.WritevReply
		case r.N == len(part.Data):
			written.More, written.Post = written.More+1+r.More, r.Post
		}
		ended = err != nil || missed != "" || r.N != len(part.Data) || r.More != len(part.More)
	}
	if !ended && len(b.waits) < len(b.parts) {
		missed = "the data has not left the client in time"
	}
	return written, missed, err
}

// writeBurst sends several parts with their payloads.
func (f *file) writeBurst(ctx context.Context, parts []*fop.WritevReq) (*fop.WritevReply, error) {
	b, err := f.newBurst(parts)
	if err != nil {
		return nil, err
	}
	for range parts {
		b.sendNext(ctx, &wire.RelayedWrite{})
	}
	written, missed, err := b.await()
	switch {
	case written != nil:
		return written, nil
	case missed != "": // another burst through this file has failed
		return f.writeDirectly(ctx, parts[0])
	}
	return nil, err
}
