package wire

import (
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Sizes in bytes that are seldom exceeded:
const (
	shortMessage = 320 // a message without content, listings or xattrs
	listedEntry  = 160 // a name with its attributes
	itemFrame    = 20  // what is around the data of a piece, or the message of a batch's item
)

// SizeOf guesses how many bytes the message of v takes, a pointer to a request or a reply. A guess that is too low
// only costs time: the buffer is copied each time it grows.
func SizeOf(v any) int {
	size := shortMessage
	switch v := v.(type) {
	case *fop.MknodReq:
		if v.Copy != nil {
			size += len(v.Copy.Content)
		}
	case *fop.WritevReq:
		for _, p := range v.More {
			size += itemFrame + len(p.Data)
		}
	case *RelayedWrite:
		size += SizeOf(&v.WritevReq)
	case *fop.LookupReply:
		size += len(v.Content)
	case *fop.ReaddirpReply:
		size += listedEntry * len(v.Entries)
	case *BatchReq:
		for _, it := range v.Items {
			size += itemFrame + len(it.Message)
		}
	case *BatchReply:
		for _, it := range v.Items {
			size += itemFrame + len(it.Message)
		}
	}
	return size
}

// Head returns a buffer for Writer.Send with HeaderSize bytes in it. It has room for the message of v, as for SizeOf,
// and for that payload.
func Head(p *xlator.Pool, v any, payload []byte) *xlator.Buf {
	room := HeaderSize + SizeOf(v)
	if len(payload) <= copyPayload {
		room += len(payload)
	}
	b := p.Get(room)
	b.B = b.B[:HeaderSize]
	return b
}
