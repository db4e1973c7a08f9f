package bricks

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// A machine outside the pool hears of a volume only if its bricks would admit it. It gets the same refusal for a volume
// that does not exist: else it could try out names.

// fromServer tells whether a request comes from a server of the pool.
func (b *Bricks) fromServer(ctx context.Context) bool {
	from := pool.CallerOf(ctx)
	return from.Addr == nil || b.pool.IsServer(&from.Peer)
}

// admitted returns the volume as the machine that asks may mount it. v may be nil; dir "": any directory.
func admitted(ctx context.Context, s *store.State, v *store.Volume, dir string) (*volgen.Volume, error) {
	d, _, err := admittedTo(ctx, s, v, dir)
	return d, err
}

// admittedTo is admitted, and also returns the directories to which the machine is confined, if it is.
func admittedTo(ctx context.Context, s *store.State, v *store.Volume, dir string) (*volgen.Volume, []string, error) {
	from := pool.CallerOf(ctx)
	refusal := &mgmt.Error{Code: mgmt.CodeNotAdmitted, Message: "the volume does not admit this machine, or does not " +
		"exist: " + admission.Invite + " ('gofs volume info' there shows auth.allow and auth.reject)"}
	if v == nil {
		return nil, nil, refusal
	}
	d := volfiles.WithAccess(s, v)
	rules, err := admission.Parse(volgen.Access(d))
	if err != nil {
		return nil, nil, refusal
	}
	rights, err := rules.Judge(admission.Client{Addr: from.Addr, Peer: from.Peer, Encrypted: true},
		net.DefaultResolver.LookupNetIP)
	if why := new(admission.Refusal); errors.As(err, &why) && why.Why == admission.UnprivilegedPort {
		refusal.Message = why.Why // its machine may know of the volume
	}
	if err != nil {
		return nil, nil, refusal
	}
	if dir != "" && !rights.Covers(path.Clean(dir)) {
		refusal.Message = fmt.Sprintf("this machine may use only %s of the volume: mount SERVER:/%s%s",
			strings.Join(rights.Dirs, " and "), v.Name, rights.Dirs[0])
		return nil, nil, refusal
	}
	if rights.ReadOnly {
		d.Options["features.read-only"] = "on"
	}
	return d, rights.Dirs, nil
}

// volfile answers mgmt.Volfile.
func (b *Bricks) volfile(ctx context.Context, q *mgmt.VolfileReq) (*mgmt.VolfileReply, error) {
	if q.Current || q.Name == mgmt.S3ConfigID {
		if err := b.MayWatch(ctx, q.Name); err != nil {
			return nil, err
		}
	}
	if q.Current {
		if err := b.pool.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	s, index := b.pool.StateAndIndex()
	if q.Name == mgmt.S3ConfigID {
		text, err := b.S3Config(s)
		return &mgmt.VolfileReply{Text: text, Index: index}, err
	}
	if b.fromServer(ctx) {
		text, err := volfiles.Find(s, b.pool.Self(), q.Name)
		return &mgmt.VolfileReply{Text: text, Index: index}, err
	}
	d, err := admitted(ctx, s, volfiles.Mounted(s, q.Name), q.Dir)
	if err != nil {
		return nil, err
	}
	text, err := volfiles.Client(volfiles.Mounted(s, q.Name), d, q.Name)
	return &mgmt.VolfileReply{Text: text, Index: index}, err
}

// MayWatch is mgmt.Conn.MayWatch.
func (b *Bricks) MayWatch(ctx context.Context, volfile string) (err error) {
	if volfile == mgmt.S3ConfigID {
		return mayConfigureS3(ctx)
	}
	if s := b.pool.State(); !b.fromServer(ctx) {
		_, err = admitted(ctx, s, volfiles.Mounted(s, volfile), "")
	}
	return err
}

// mayFind refuses to tell where a brick of this node listens.
func (b *Bricks) mayFind(ctx context.Context, dir string) (err error) {
	if s := b.pool.State(); !b.fromServer(ctx) {
		_, err = admitted(ctx, s, b.volumeAt(s, dir), "")
	}
	return err
}

// volumeAt returns the volume that has a brick in a directory of this node; nil: none has.
func (b *Bricks) volumeAt(s *store.State, dir string) *store.Volume {
	here := func(brick store.Brick) bool { return brick.Node == b.pool.Self() && brick.Path == dir }
	for _, v := range s.Volumes {
		if slices.ContainsFunc(v.Bricks, here) {
			return v
		}
	}
	return nil
}
