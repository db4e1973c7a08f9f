package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/internal/rules/receipt"
	"github.com/gofs/gofs/xlators/fop"
)

// Each append carries a fop.AppendID, for which the bricks keep a receipt with the file. Before an append is sent
// again, the receipt says how much of it has arrived. docs/design/lost-replies.md has the protocol.

// ErrOutcomeUnknown is the EIO of an interrupted request that can neither be repeated nor be taken as done.
var ErrOutcomeUnknown = fmt.Errorf("an interrupted request may have taken effect wholly, partly or not at all: %w",
	syscall.EIO)

// appendID returns the identity of an append of length bytes, which ends with the data of the given request.
func (c *Client) appendID(request uint64, length int) *fop.AppendID {
	return &fop.AppendID{Client: c.secret, Number: request, Length: int64(length)}
}

// An outcome is what the bricks know of this client's appends to a file.
type outcome struct {
	receipt.Receipt      // for the last one that has reached them; zero if none has
	isLast          bool // no other client has appended since
}

// askOutcome returns the outcome of the appends to g, of which the first in doubt was not made before since.
func (c *Client) askOutcome(ctx context.Context, g fop.GFID, since fop.Time) (outcome, error) {
	q := fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}}
	stat, err := c.top.Stat(ctx, &fop.StatReq{Req: q, GFID: g})
	if err != nil {
		return outcome{}, err
	}
	// An append may have reached some replicas only, and the answer has to be what healing will keep. This takes the
	// file's lease, and so also waits for an append that is still under way.
	_, err = c.top.Decide(ctx, &fop.DecideReq{Req: q, GFID: g, What: fop.DecideAttributes})
	if unlessGone(err) != nil && !fop.IsMoved(err) { // a migration decides too
		return outcome{}, err
	}
	name := fop.ReceiptsXattr
	if stat.Iatt.Sharding != "" {
		name = fop.ShardReceiptsXattr
	}
	r, err := c.top.Getxattr(ctx, &fop.GetxattrReq{Req: q, GFID: g, Name: name})
	if fop.Errno(err) == syscall.ENODATA { // the graph has no xlators/brick/appends
		return outcome{}, ErrOutcomeUnknown
	} else if err != nil {
		return outcome{}, err
	}
	value, _ := fop.XattrOf(r.Xattrs, name)
	all := receipt.Parse(value)
	assert.Reached("receipt-decides-append")
	own, found := all.Of(receipt.ClientOf(c.secret))
	if !found && uint64(since.Sec) < all.Horizon {
		return outcome{}, ErrOutcomeUnknown
	}
	return outcome{own, found && own == all.Receipts[len(all.Receipts)-1]}, nil
}

// lacking returns the part of a request's data that has yet to be appended. after is the number of bytes that followed
// it in the append of the receipt.
func (o *outcome) lacking(request uint64, data []byte, after uint64) ([]byte, error) {
	missing := o.Missing - min(o.Missing, after)
	switch {
	case request > o.Number:
		return data, nil
	case o.InDoubt:
		return nil, ErrOutcomeUnknown
	case missing >= uint64(len(data)):
		return data, nil
	case missing > 0 && !o.isLast: // the rest would not join the beginning
		return nil, ErrOutcomeUnknown
	}
	return data[len(data)-int(missing):], nil
}

// appendAgain completes an append after an attempt that may have arrived. It never buffers.
func (c *Client) appendAgain(ctx context.Context, a Attempt, h *Handle, q *fop.WritevReq) (*fop.WritevReply, error) {
	o, err := c.askOutcome(ctx, h.Inode.gfid, fop.Time{Sec: h.appendedAt.Load()})
	if err != nil || o.Number > a.Request { // a later append has overtaken it, and replaced its receipt
		return nil, cmp.Or(err, ErrOutcomeUnknown)
	}
	rest := *q
	if rest.Data, err = o.lacking(a.Request, q.Data, 0); err != nil {
		return nil, err
	}
	if len(rest.Data) < len(q.Data) && h.rollbacks.Load() != c.rollbacks.Load() {
		return nil, ErrOutcomeUnknown // a disk can keep the size and lose the data
	}
	r := &fop.WritevReply{}
	if rest.Append = c.appendID(a.Request, len(rest.Data)); len(rest.Data) > 0 {
		r, err = h.File.Writev(ctx, &rest)
	} else if (h.Flags|q.Flags)&syscall.O_DSYNC != 0 {
		_, err = h.File.Fsync(ctx, &fop.FsyncReq{Req: q.Req})
	}
	if err != nil {
		return nil, err
	}
	r.N += len(q.Data) - len(rest.Data)
	return r, nil
}

// appendRest replays what the bricks lack of a batch of appends. If that is unknown, the batch goes to a conflict file.
// a are the file's attributes.
func (r *replay) appendRest(batch []*pending, a *fop.Iatt) error {
	data, err := r.lacking(batch)
	if err == ErrOutcomeUnknown {
		r.c.log.Error("the bricks cannot tell whether some appends have arrived; look for the records of the conflict "+
			"file in the original", "path", r.path(batch[0]))
		return r.divert(batch, a)
	}
	if err != nil || len(data) == 0 {
		return err
	}
	last := batch[len(batch)-1]
	q := &fop.WritevReq{Req: r.signed(last, last.GFID), Off: batch[0].Off, Data: data}
	q.Append = r.c.appendID(last.Request, len(data))
	return r.writeFile(last.GFID, syscall.O_APPEND, q)
}

// lacking returns the part of a batch's data that has yet to be appended.
func (r *replay) lacking(batch []*pending) ([]byte, error) {
	first := batch[0]
	o, err := r.c.askOutcome(background, first.GFID, first.Time)
	if err != nil {
		return nil, err
	}
	after, isRetained := uint64(0), false // write-behind has merged appends otherwise than the replay does
	for _, p := range r.appends[first.GFID] {
		if first.Request <= p.Request && p.Request <= o.Number {
			after, isRetained = after+uint64(p.Length), p.Request == o.Number
		}
	}
	if !isRetained { // the missing bytes are those of another append
		o.Missing = 0
	}
	records := r.records(batch)
	for i, p := range batch {
		after -= min(after, uint64(p.Length))
		if records[i], err = o.lacking(p.Request, records[i], after); err != nil {
			return nil, err
		}
	}
	return slices.Concat(records...), nil
}
