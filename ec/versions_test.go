package ec

import (
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

func TestChoose(t *testing.T) {
	for _, c := range []struct {
		name   string
		bricks string // of a 4+2 set: the versions of each as digits, or "-" if it is offline
		good   set
		want   uint64 // 0: none
	}{
		{"a write reached three", "12 12 12 1 1 1", 0b111111, 1},
		{"a write reached four", "12 12 12 12 1 1", 0b111111, 2},
		{"one of the four is offline", "- 12 12 12 1 1", 0b111111, 1},
		{"and the write was acknowledged", "- 12 12 12 1 1", 0b001111, 0},
		{"a failed write left blame", "12 12 1 1 1 -", 0b000011, 1},
		{"each disk kept another state", "12345 1234 1234 123 12 1", 0b111111, 3},
		{"three are offline", "1 1 1 - - -", 0b111111, 0},
	} {
		s := query(fop.Geometry{Bricks: 6, Data: 4}, quorum.All(6), func(i int) (*fop.FragmentState, error) {
			f := &fop.FragmentState{}
			for _, digit := range strings.Fields(c.bricks)[i] {
				if digit == '-' {
					return nil, syscall.ENOTCONN
				}
				f.Versions = append(f.Versions, fop.Version{Number: uint64(digit - '0')})
			}
			return f, nil
		})
		if got, _ := s.Choose(c.good); got.Number != c.want {
			t.Errorf("%s: chose version %d, want %d", c.name, got.Number, c.want)
		}
	}
}
