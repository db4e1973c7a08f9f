package wire

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"

	"github.com/gofs/gofs/xlators/fop"
)

// PieceSize is the unit in which a brick passes a payload on, in bytes. Each hop of a chain adds the time of one piece.
const PieceSize = 64 << 10

// Pieces returns how many pieces a payload of that many bytes has. The last one may be short.
func Pieces(size int) int { return (size + PieceSize - 1) / PieceSize }

// Piece returns piece i of a payload, which must have one.
func Piece(payload []byte, i int) []byte {
	return payload[i*PieceSize : min(len(payload), (i+1)*PieceSize)]
}

// A Token names the payload of one relayed write. The client draws it at random, so others cannot guess it.
type Token [16]byte

// RelayedWrite is a write whose payload travels along a chain of bricks (docs/design/write-path.md). The request to the
// first brick has the payload. Those to the others have a Source instead. A chain may have a single brick.
type RelayedWrite struct {
	Token Token
	Offer bool // another brick will fetch the payload from this one
	// Burst, if not 0, numbers the burst that this write is a part of (protocol/client/burst.go). The brick does the
	// parts on one handle in their order of arrival. Once one has not been written whole, it reports all further
	// parts of that burst and of earlier ones as Missed.
	Burst uint64
	fop.WritevReq
	Source *Source
}

// A Source tells a brick where to fetch a payload, and how to recognize it.
type Source struct {
	Brick string // the brick-id of a brick in the same replica set
	Size  uint32 // bytes, at most MaxPayload
	// Tag is the payload's GMAC under Key. Each request has a key of its own, which the bricks that relay never see,
	// so they cannot make other bytes match. GMAC is several times as fast as a hash that would resist them.
	Key [16]byte
	Tag [16]byte
}

// NewSource describes payload to a brick that is to fetch it from another.
func NewSource(brick string, payload []byte) *Source {
	s := &Source{Brick: brick, Size: uint32(len(payload))}
	rand.Read(s.Key[:])
	gcm, nonce := s.gcm()
	gcm.Seal(s.Tag[:0], nonce, nil, payload)
	return s
}

// Matches reports whether payload is the one that NewSource was given.
func (s *Source) Matches(payload []byte) bool {
	gcm, nonce := s.gcm()
	_, err := gcm.Open(nil, nonce, s.Tag[:], payload)
	return err == nil
}

// gcm returns the cipher, and a nonce that can be constant because the key is used once.
func (s *Source) gcm() (cipher.AEAD, []byte) {
	block, _ := aes.NewCipher(s.Key[:]) // fails only for a key of another length
	gcm, _ := cipher.NewGCM(block)
	return gcm, make([]byte, gcm.NonceSize())
}

// RelayedReply answers a RelayedWrite.
type RelayedReply struct {
	// Missed, unless empty, says why the brick has done nothing, such as that it did not get the payload. The client
	// then sends it again, directly.
	Missed string
	fop.WritevReply
}

// FetchReq asks a brick for a piece of a payload that it offers, or is about to. The piece is the reply's payload.
type FetchReq struct {
	fop.Req
	Token Token
	Piece uint32
	// Size is that of the whole payload. A client may have told the bricks different ones, and a reply that is longer
	// than expected would end the connection that all clients share.
	Size uint32
}

// Offers reads only the Token, Offer and Burst of a RelayedWrite, which a brick needs before it reads the next frame.
var Offers = Codec[RelayedWrite]{func(m *message, q *RelayedWrite) {
	offer(m, q)
	number(m, 5, &q.Burst)
}}

func offer(m *message, q *RelayedWrite) {
	m.exactly(1, q.Token[:])
	m.flag(2, &q.Offer)
}

func relayedReq(m *message, q *RelayedWrite) {
	offer(m, q)
	if m.reading {
		q.Caller = &fop.Caller{} // even if the field is missing
	}
	m.nested(3, true, func() { writevReq(m, &q.WritevReq) })
	optional(m, 4, &q.Source, func(s *Source) {
		m.text(1, &s.Brick)
		number(m, 2, &s.Size)
		m.exactly(3, s.Key[:])
		m.exactly(4, s.Tag[:])
	})
	number(m, 5, &q.Burst)
}

func relayedReply(m *message, a *RelayedReply) {
	m.text(1, &a.Missed)
	m.nested(2, true, func() { writevReply(m, &a.WritevReply) })
}

func fetchReq(m *message, q *FetchReq) {
	m.req(&q.Req)
	m.exactly(2, q.Token[:])
	number(m, 3, &q.Piece)
	number(m, 4, &q.Size)
}
