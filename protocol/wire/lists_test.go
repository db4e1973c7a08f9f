package wire

import (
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
