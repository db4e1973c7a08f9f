package heal

import (
	"bytes"
	"context"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/internal/rules/receipt"
	"github.com/gofs/gofs/xlators/fop"
)

// A copy's receipts say which appends it contains, so they are healed with its data (docs/design/lost-replies.md). Both
// steps are taken with the whole file locked, and c is what the copies had under that lock.

// prepareReceipts comes before any data is copied. It concerns the sinks that could become sources if we stop half-way.
func (t *transfer) prepareReceipts(ctx context.Context, l *lock, c *copies) {
	for i := range (t.to & c.m.PossibleSources(changes.Data)).Each {
		if source, sink := c.receipts[t.from], c.receipts[i]; !bytes.Equal(source, sink) {
			during := receipt.DuringHeal(receipt.Parse(source), receipt.Parse(sink), c.iatt[i].Size)
			t.setReceipts(ctx, l, c, i, during.Bytes())
		}
	}
}

// copyReceipts gives the sinks the source's receipts, once they have its data.
func (t *transfer) copyReceipts(ctx context.Context, l *lock, c *copies) {
	for i := range t.to.Each {
		t.setReceipts(ctx, l, c, i, c.receipts[t.from])
	}
}

// setReceipts replaces the receipts of sink i, and drops the sink if that fails.
func (t *transfer) setReceipts(ctx context.Context, l *lock, c *copies, i int, value []byte) {
	if bytes.Equal(c.receipts[i], value) {
		return
	}
	c.receipts[i] = value
	if _, err := t.j.h.children[i].Setxattr(ctx, &fop.SetxattrReq{Req: l.Req(i), GFID: t.j.gfid, Internal: true,
		Xattrs: []fop.Xattr{{Name: fop.ReceiptsXattr, Value: value}}}); err != nil {
		t.lose(i, "copying the receipts of appends", err)
	}
}
