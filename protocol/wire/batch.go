package wire

import "github.com/gofs/gofs/xlators/fop"

// MaxBatch bounds the requests in one message.
const MaxBatch = 4096

// BatchReq is several requests in one message, each a message of its own.
type BatchReq struct {
	fop.Req
	Items []BatchItem
	// Compound ends the batch with the first item that fails. The later ones get no answer.
	Compound bool
}

// A BatchItem is one of them.
type BatchItem struct {
	Op      Op
	Message []byte
	Handle  uint64 // for Create and Open, as in a Header
}

// BatchReply answers them in their order.
type BatchReply struct{ Items []BatchAnswer }

// A BatchAnswer is an errno, or the message of a reply.
type BatchAnswer struct {
	Errno   uint32
	Message []byte
}

func batchReq(m *message, q *BatchReq) {
	m.req(&q.Req)
	list(m, 2, &q.Items, func(it *BatchItem) {
		number(m, 1, &it.Op)
		m.bytes(2, &it.Message)
		number(m, 3, &it.Handle)
	})
	m.flag(3, &q.Compound)
	if len(q.Items) > MaxBatch {
		m.fail("batch of %d requests", len(q.Items))
	}
}

func batchReply(m *message, a *BatchReply) {
	list(m, 1, &a.Items, func(it *BatchAnswer) {
		number(m, 1, &it.Errno)
		m.bytes(2, &it.Message)
	})
}
