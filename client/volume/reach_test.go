package volume

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// stalling denies some lookups, and then answers none.
type stalling struct {
	xlator.Xlator
	denials int
}

func (*stalling) Watch(func(xlator.Event)) {}

func (s *stalling) Lookup(ctx context.Context, _ *fop.LookupReq) (*fop.LookupReply, error) {
	if s.denials--; s.denials >= 0 {
		return nil, syscall.EACCES
	}
	<-ctx.Done()
	return nil, syscall.EINTR
}

// The deadline interrupts the last attempt to reach a volume. The error still says what is wrong.
func TestDeadlineHidesNoReason(t *testing.T) {
	for _, c := range []struct {
		denials       int
		refusal, want string
	}{
		{denials: 1, want: "permission denied"},
		{refusal: "not invited", want: "not invited"},
		{want: "too few of its bricks"},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, err := new(Volume).reach(t.Context(), &stalling{denials: c.denials}, &connections{refused: c.refusal},
				"type protocol/client\n", time.Time{})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v: the error is %v", c, err)
			}
		})
	}
}
