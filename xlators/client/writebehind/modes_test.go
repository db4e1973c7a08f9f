package writebehind

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// masking is a brick with storage.create-mask and storage.force-create-mode, and the same for directories. As
// xlators/brick/posix, it leaves the mode of a file that comes with its content.
type masking struct {
	xlator.Xlator
	mask, force uint32
}

func (m *masking) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	q = fop.With(q, q.Req)
	q.Mode = q.Mode&m.mask | m.force
	return m.Xlator.Create(ctx, q)
}

func (m *masking) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	q = fop.With(q, q.Req)
	q.Mode = q.Mode&m.mask | m.force
	r, err := m.Xlator.Mkdir(ctx, q)
	if err == nil {
		r.Iatt.Flags |= fop.IattReadDelegated | fop.IattNoXattrs
		allow(&r.PostDir)
	}
	return r, err
}

// check makes a file and a directory with each of the modes. Programs and the brick have to know the masked ones.
func (m *masking) check(p *namer, modes ...uint32) {
	p.t.Helper()
	for _, mode := range modes {
		f, err := p.b.Create(ctx, &fop.CreateReq{Req: p.req(), Parent: fop.RootGFID, Name: fmt.Sprint(p.clock, "f"),
			GFID: fop.NewGFID(), Mode: mode, Flags: syscall.O_RDWR, NameFree: true})
		if err != nil {
			p.t.Fatal(err)
		}
		f.File.Close()
		d, err := p.b.Mkdir(ctx, &fop.MkdirReq{Req: p.req(), Parent: fop.RootGFID, Name: fmt.Sprint(p.clock, "d"),
			GFID: fop.NewGFID(), Mode: mode, NameFree: true})
		if err != nil {
			p.t.Fatal(err)
		}
		p.b.finish()
		for _, told := range []fop.Iatt{f.Iatt, d.Iatt} {
			r, err := m.Stat(ctx, &fop.StatReq{Req: p.req(), GFID: told.GFID})
			if err != nil {
				p.t.Fatal(err)
			}
			if want := mode&m.mask | m.force; told.Mode != want || r.Iatt.Mode != want {
				p.t.Errorf("mode %o, directory %v: the program is told %o, the brick has %o, want %o", mode,
					told.IsDir(), told.Mode, r.Iatt.Mode, want)
			}
		}
	}
}

// The bricks' masks hold, although the first files had modes that these leave as they are.
func TestMasksOfBricks(t *testing.T) {
	for _, mode := range []uint32{0o666, 0o600} {
		m := &masking{Xlator: newBrick(t), mask: 0o750, force: 0o040}
		synctest.Test(t, func(t *testing.T) {
			p, _ := newNamer(t, m, 0)
			if m.check(p, 0o640, 0o640, 0o750, 0o640, 0o750, 0o740); p.buffered < 6 {
				t.Errorf("%d changes were buffered", p.buffered)
			}
			m.check(p, mode)
		})
	}
}

// A brick gets its masks when it starts. What was learnt before holds no more then.
func TestMasksAfterRestart(t *testing.T) {
	m := &masking{Xlator: newBrick(t), mask: 0o777}
	synctest.Test(t, func(t *testing.T) {
		p, r := newNamer(t, m, 0)
		m.check(p, 0o666, 0o666, 0o640)
		m.mask = 0o750
		r.w.Tell(xlator.Event{Kind: xlator.Recall})
		m.check(p, 0o640, 0o640, 0o666)
		time.Sleep(2 * idleTime) // until the grant is returned
	})
}
