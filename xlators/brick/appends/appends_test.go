package appends

import (
	"context"
	"encoding/binary"
	"syscall"
	"testing"

	"github.com/gofs/gofs/internal/rules/receipt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// A mortal brick is killed when it has stored so many xattrs.
type mortal struct {
	xlator.Xlator
	left int
}

func (m *mortal) Setxattr(ctx context.Context, q *fop.SetxattrReq) (r *fop.InodeReply, err error) {
	for i := 0; i < len(q.Xattrs) && err == nil; i++ {
		if m.left--; m.left < 0 {
			return nil, syscall.ENOTCONN
		}
		one := *q
		one.Xattrs = q.Xattrs[i : i+1]
		r, err = m.Xlator.Setxattr(ctx, &one)
	}
	return r, err
}

// Whenever a replica is killed while it gets another one's size and receipts, it denies no append that it has.
func TestSizeAndReceiptsChangeTogether(t *testing.T) {
	earlier := receipt.Receipt{Client: 1, Number: 1, Start: 90, End: 100}
	last := receipt.Receipt{Client: 2, Number: 1, Start: 100, End: 110}
	xattrs := func(rs ...receipt.Receipt) []fop.Xattr {
		size := append(binary.BigEndian.AppendUint64(nil, rs[len(rs)-1].End), make([]byte, 24)...)
		return []fop.Xattr{{Name: fop.ShardSizeXattr, Value: size},
			{Name: fop.ShardReceiptsXattr, Value: (&receipt.List{Receipts: rs}).Bytes()}}
	}
	without, with := xattrs(earlier), xattrs(earlier, last)
	for _, c := range [][2][]fop.Xattr{{without, with}, {with, {without[1], without[0]}}} {
		for left, killed := 0, true; killed; left++ {
			brick, _ := mem.New(xlator.Env{}, nil, nil)
			ctx, g := t.Context(), fop.NewGFID()
			if _, err := brick.Mknod(ctx, &fop.MknodReq{Req: own(), Parent: fop.RootGFID, Name: "f", GFID: g,
				Type: fop.TypeReg, Xattrs: append(c[0][:2:2],
					fop.Xattr{Name: fop.ShardXattr, Value: binary.BigEndian.AppendUint64(nil, 4<<20)})}); err != nil {
				t.Fatal(err)
			}
			_, err := Over(&mortal{brick, left}).Setxattr(ctx,
				&fop.SetxattrReq{Req: own(), GFID: g, Internal: true, Xattrs: c[1]})
			killed = err == syscall.ENOTCONN
			s, _ := (&recorder{Pass: xlator.Pass{Child: brick}}).load(ctx, g, fop.ShardReceiptsXattr)
			l := s.settled()
			r, has := l.Of(last.Client)
			if done := has && r.Missing == 0; done != (s.size == last.End) && !r.InDoubt || r.InDoubt && !killed {
				t.Errorf("after %d xattrs (%v) the size is %d, and the receipts are %+v", left, err, s.size, l)
			}
		}
	}
}
