package gateway

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lockLoser is a volume whose locks can be lost. As on a replica set, an unlock then takes effect, and fails.
type lockLoser struct {
	xlator.Xlator
	lost atomic.Bool
	tell func(xlator.Event)
}

func (l *lockLoser) Watch(f func(xlator.Event)) { l.tell = f }
func (l *lockLoser) Close() error               { return nil } // it outlives the gateway's connections

func (l *lockLoser) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := l.Xlator.Open(ctx, q)
	if err == nil {
		r.File = &lockLoserFile{r.File, l}
	}
	return r, err
}

type lockLoserFile struct {
	xlator.File
	volume *lockLoser
}

func (f *lockLoserFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if !f.volume.lost.Load() {
		return f.File.Lk(ctx, q)
	}
	if q.Type == fop.LkUnlock {
		f.File.Lk(ctx, q)
	}
	return nil, syscall.EBADFD
}

// A lock on the whole file is two locks. Both have to go, or the descriptor would stay unusable.
func TestUnlockOfLostLock(t *testing.T) {
	withGateway(t, func(r *rig) {
		c := r.mount(1)
		fd := c.open(0)
		c.lock(0, fd, fop.LkWrite, 0, 0)
		r.volume.lost.Store(true)
		c.lock(syscall.EBADFD, fd, fop.LkUnlock, 0, 0)
		held, err := r.volume.Brick().ProgramLocks(r.t.Context(), &fop.ProgramLocksReq{Req: asGateway(), GFID: r.file})
		if err != nil || len(held.Locks) > 0 {
			r.t.Errorf("after the unlock the volume has %+v, %v", held, err)
		}
	})
}

// After a power failure, unlock, close and fsync report the lost change. The unlock still gives up both locks.
func TestRollbackIsReported(t *testing.T) {
	withGateway(t, func(r *rig) {
		c := r.mount(1)
		fd := c.open(0)
		c.call(0, gluster.Fops, gluster.Ftruncate, r.file, fd, int64(1), noDict())
		r.volume.tell(xlator.Event{Kind: xlator.Rollback})
		c.call(syscall.EIO, gluster.Fops, gluster.Flush, r.file, fd, noDict())
		c.lock(0, fd, fop.LkWrite, 0, 0)
		c.lock(syscall.EIO, fd, fop.LkUnlock, 0, 0)
		c.call(syscall.EIO, gluster.Fops, gluster.Fsync, r.file, fd, 0, noDict())
		c.call(0, gluster.Fops, gluster.Fsync, r.file, fd, 0, noDict())

		other := r.mount(2)
		other.owner = 1
		other.lock(0, other.open(0), fop.LkWrite, 0, 0)
	})
}

func TestFtruncateNeedsItsLock(t *testing.T) {
	withGateway(t, func(r *rig) {
		c := r.mount(1)
		fd := c.open(0)
		c.lock(0, fd, fop.LkWrite, 0, 0)
		c.call(0, gluster.Fops, gluster.Ftruncate, r.file, fd, int64(0), noDict())
		r.volume.lost.Store(true)
		c.call(syscall.EBADFD, gluster.Fops, gluster.Ftruncate, r.file, fd, int64(0), noDict())
	})
}

// A mount blocks one of its few event threads from the end of a wait until the answer to its interrupt.
func TestInterruptIsAnsweredFirst(t *testing.T) {
	withGateway(t, func(r *rig) {
		holder, c := r.mount(1), r.mount(2)
		holder.lock(0, holder.open(0), fop.LkWrite, 0, 1)
		c.owner = 1
		fd, name := c.open(0), "glusterfs.intrlk.tposix.kblocked.0,0-1"
		for range 20 {
			c.put(gluster.Fops, gluster.Lk, c.file, fd, 2, 1, 0, 0, int64(0), int64(1), 0, 0, noDict())
			synctest.Wait()
			c.call(0, gluster.Fops, gluster.Fgetxattr, c.file, fd, 1, len(name), []byte(name+"\x00\x00"), noDict())
			c.get(syscall.EINTR, gluster.Lk)
		}
	})
}

func TestOneMountUsesWALIndex(t *testing.T) {
	withGateway(t, func(r *rig) {
		first, second := r.mount(1), r.mount(2)
		second.owner = 1
		first.lock(0, first.open(0), fop.LkRead, 128, 1)
		second.lock(0, second.open(0), fop.LkRead, 128, 1) // it is no index
		r.file = fop.NewGFID()
		if _, err := r.volume.Mknod(r.t.Context(), &fop.MknodReq{Req: asGateway(), Parent: fop.RootGFID, Name: "f-shm",
			GFID: r.file, Type: fop.TypeReg, Mode: 0o666}); err != nil {
			r.t.Fatal(err)
		}
		fd, neighbour := first.open(0), first
		neighbour.owner = 2
		first.lock(0, fd, fop.LkRead, 128, 1)
		neighbour.lock(0, fd, fop.LkRead, 128, 1)
		second.lock(syscall.EAGAIN, second.open(0), fop.LkRead, 128, 1)
		first.lock(0, fd, fop.LkUnlock, 128, 1)
		neighbour.lock(0, fd, fop.LkUnlock, 128, 1)
		second.lock(0, second.open(0), fop.LkRead, 128, 1)
	})
}
