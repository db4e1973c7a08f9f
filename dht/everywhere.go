package dht

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lockEverywhere implements fop.InodelkReq.Everywhere. The lock is held on every subvolume that this client can reach,
// and counts as lost as soon as it can reach another. Two clients that can both reach the inode therefore conflict,
// wherever it has migrated in the meantime.
func (d *distribute) lockEverywhere(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	send := func(ctx context.Context, i int, cmd fop.LockCmd) (*fop.LockReply, error) {
		one := *q
		one.Cmd = cmd
		return d.vol.Subs[i].Inodelk(ctx, &one)
	}
	unlock := func([]xlator.Result[*fop.LockReply]) { // where this fails, the lock is not held
		xlator.Each(len(d.vol.Subs), func(i int) (*fop.LockReply, error) {
			return send(context.WithoutCancel(ctx), i, fop.LockUnlock)
		})
	}
	if q.Cmd == fop.LockUnlock {
		unlock(nil)
		return &fop.LockReply{}, nil
	}
	online, changed := d.vol.Online()
	answers, err := xlator.LockOn(len(d.vol.Subs), slices.Values(online), q.Cmd,
		func(i int, cmd fop.LockCmd) (*fop.LockReply, error) { return send(ctx, i, cmd) }, unlock)
	if err != nil {
		return nil, err
	}
	r := &fop.LockReply{Guards: fop.Guards{{Lost: changed, Err: syscall.ENOTCONN}}}
	for _, i := range online {
		if answers[i].Err != nil {
			unlock(nil)
			return nil, answers[i].Err
		}
		r.Guards = append(r.Guards, fop.Guard{Lost: answers[i].Reply.Lost, Err: syscall.ENOTCONN})
	}
	return r, nil
}

// InUse is xlator.Storage.InUse for the whole volume. It asks all subvolumes, so it also finds a file without a name.
func (d *distribute) InUse(ctx context.Context, q *fop.InodeReq) (_ *fop.Answer, err error) {
	for _, a := range xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.InUse, q) {
		if a.Err == nil && a.Reply.Yes {
			return a.Reply, nil
		}
		err = cmp.Or(err, a.Err)
	}
	return &fop.Answer{}, err
}
