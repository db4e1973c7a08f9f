package wire

import (
	"bytes"
	"errors"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// Without an Account, as in a client, there is still a bound for each message.
func TestListsAreBounded(t *testing.T) {
	for n, want := range map[int]error{10_000: nil, 1 << 20: ErrMalformed} {
		b := Getxattr.Reply.Append(nil, &fop.GetxattrReply{Xattrs: make([]fop.Xattr, n)})
		if _, err := Getxattr.Reply.Parse(b); !errors.Is(err, want) {
			t.Errorf("%d empty xattrs: %v, want %v", n, err, want)
		}
	}
}

// An empty update is two bytes long, and takes hundreds in memory.
func TestMoveBatchIsBounded(t *testing.T) {
	if _, err := MoveBatches.Parse(bytes.Repeat([]byte{3<<3 | 2, 0}, 1<<17)); !errors.Is(err, ErrMalformed) {
		t.Errorf("got %v", err)
	}
}
