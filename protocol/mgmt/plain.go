package mgmt

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
)

// Daemons of the last release do not encrypt. What follows is how they greet, so that a pool can be upgraded node by
// node. It is used only for nodes whose key the pool does not know yet.

const nonceSize = 32

// proof shows that side ("caller" or "answerer") of a stream knows the key.
func proof(key []byte, side string, kind byte, a, b *greeting) []byte {
	h := hmac.New(sha256.New, key)
	for _, part := range [][]byte{[]byte("gofs member"), []byte(side), {kind}, []byte(a.UUID), a.Nonce, []byte(b.UUID),
		b.Nonce,
		fmt.Appendf(nil, "%d %d", a.Boot, b.Boot)} {
		fmt.Fprintf(h, "%d:", len(part))
		h.Write(part)
	}
	return h.Sum(nil)
}

// GreetPlain opens a stream of kind to a member of the pool, from its first five bytes on. It returns the other's UUID
// when both have admitted each other. The caller closes the connection if there is an error. ErrNotMember and
// ErrOutdated can be relied on: they come from admit, or from the other side after it has proven that it is of the
// pool.
func GreetPlain(ctx context.Context, nc net.Conn, kind byte, me Member, admit Admit) (string, error) {
	defer bound(ctx, nc)()
	if _, err := nc.Write([]byte(Magic + string(kind))); err != nil {
		return "", err
	}
	mine := hello(me)
	if err := say(nc, mine); err != nil {
		return "", err
	}
	theirs, err := hear(nc)
	if err != nil {
		return "", fmt.Errorf("%v", err) // not proven yet: without ErrNotMember
	}
	if !hmac.Equal(theirs.Proof, proof(me.Key, "answerer", kind, mine, theirs)) {
		return "", errors.Join(errors.New("the other daemon does not know this pool's key"),
			say(nc, refusal(ErrNotMember)))
	}
	if err := admit(theirs.UUID, theirs.Boot); err != nil {
		return "", errors.Join(fmt.Errorf("refusing %s: %w", theirs.UUID, err), say(nc, refusal(err)))
	}
	if err := say(nc, &greeting{Proof: proof(me.Key, "caller", kind, mine, theirs)}); err != nil {
		return "", err
	}
	_, err = hear(nc)
	return theirs.UUID, err
}

// MeetPlain answers GreetPlain on a stream whose first five bytes have been read.
func MeetPlain(ctx context.Context, nc net.Conn, kind byte, me Member, admit Admit) (string, error) {
	defer bound(ctx, nc)()
	theirs, err := hear(nc)
	if err != nil {
		return "", err
	}
	mine := hello(me)
	mine.Proof = proof(me.Key, "answerer", kind, theirs, mine)
	if err := say(nc, mine); err != nil {
		return "", err
	}
	last, err := hear(nc)
	if err != nil {
		return "", err
	}
	err = ErrNotMember
	if hmac.Equal(last.Proof, proof(me.Key, "caller", kind, theirs, mine)) {
		err = admit(theirs.UUID, theirs.Boot)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("refused %q: %w", theirs.UUID, err), say(nc, refusal(err)))
	}
	return theirs.UUID, say(nc, &greeting{})
}

func hello(me Member) *greeting {
	g := &greeting{UUID: me.UUID, Boot: me.Boot, Nonce: make([]byte, nonceSize)}
	rand.Read(g.Nonce) // never fails
	return g
}
