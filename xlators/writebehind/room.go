package writebehind

import (
	"context"
	"math"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// spare is how much room there has to be on the bricks, at least. With less, programs wait for each write, and so
	// hear of a full disk in time.
	spare = 256 << 20
	// spareInodes is the same for inodes.
	spareInodes = 4096
	// believed is how long what the bricks said of their room is believed, and askAgain after how long they are
	// asked again.
	believed = 10 * time.Second
	askAgain = time.Second
)

// room is how much may be written before the bricks are asked again. It is guarded by writeBehind.mu.
type room struct {
	left   int64 // bytes
	inodes int64
	until  time.Time
	asking bool
}

// take takes so many bytes and inodes, if there are plenty. Else, or soon, the bricks are asked, in the background.
func (r *room) take(b *writeBehind, bytes, inodes int) bool {
	valid := time.Until(r.until)
	if valid < believed-askAgain && !r.asking {
		r.asking = true
		b.makers.Go(b.askRoom)
	}
	if valid <= 0 || r.left < int64(bytes) || r.inodes < int64(inodes) {
		return false
	}
	r.left, r.inodes = r.left-int64(bytes), r.inodes-int64(inodes)
	return true
}

// askRoom asks the bricks for their room.
func (b *writeBehind) askRoom() {
	r, err := b.Child.Statfs(context.Background(), &fop.StatfsReq{Req: fop.Req{Caller: &fop.Caller{PID: -1}},
		GFID: fop.RootGFID}) // other inodes may not be on the bricks yet
	b.mu.Lock()
	defer b.mu.Unlock()
	b.room = room{until: time.Now().Add(believed)}
	if err != nil {
		return
	}
	// A file on a full subvolume may fit on no other one, and its writes would be lost. So the fullest one counts.
	fullest := fop.LeastRoom(append(r.Copies, r))
	b.room.left, b.room.inodes = share(fullest.Bavail*fullest.Frsize, spare), share(r.Favail, spareInodes)
	if r.Files == 0 { // the disks do not count inodes
		b.room.inodes = math.MaxInt64
	}
}

// share is how much of what is free this client counts on. Other clients use it, too.
func share(free, spare uint64) int64 { return int64((free - min(free, spare)) / 8) }
