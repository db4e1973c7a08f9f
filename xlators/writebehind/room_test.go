package writebehind

import (
	"context"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// sized is a volume that tells a given room.
type sized struct {
	xlator.Pass
	room *fop.StatfsReply
}

func (s *sized) Statfs(context.Context, *fop.StatfsReq) (*fop.StatfsReply, error) { return s.room, nil }

// Writes are answered early only while every subvolume has room to spare.
func TestRoomDecides(t *testing.T) {
	free := func(bytes uint64, fullest *fop.StatfsReply) *fop.StatfsReply {
		r := &fop.StatfsReply{Frsize: 1, Bavail: bytes}
		if fullest != nil {
			r.Copies = append(r.Copies, fullest)
		}
		return r
	}
	for name, c := range map[string]struct {
		room  *fop.StatfsReply
		early bool
	}{
		"plenty":                   {free(4*spare, nil), true},
		"little":                   {free(spare, nil), false},
		"plenty on each subvolume": {free(8*spare, free(4*spare, nil)), true},
		"little on one subvolume":  {free(8*spare, free(spare, nil)), false},
	} {
		b, _ := over(t, &sized{xlator.Pass{Child: newBrick(t)}, c.room})
		b.askRoom()
		b.mu.Lock()
		if early := b.room.take(b, blockSize, 0); early != c.early {
			t.Errorf("%s: early is %v", name, early)
		}
		b.mu.Unlock()
		b.Close()
	}
}
