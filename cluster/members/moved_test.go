package members

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/xlator"
)

// A replica that says that an inode has moved is believed, unless most give another reason.
func TestMovedIsOutvoted(t *testing.T) {
	g := &Group{Children: make([]xlator.Xlator, 3)}
	for want, errs := range map[error][]error{
		syscall.EEXIST:  {syscall.EREMCHG, syscall.EEXIST, syscall.EEXIST},
		syscall.EREMCHG: {syscall.EREMCHG, syscall.EEXIST, syscall.ENOTCONN},
	} {
		if got := g.Verdict(quorum.All(3), errs); got != want {
			t.Errorf("%v: %v, want %v", errs, got, want)
		}
	}
}
