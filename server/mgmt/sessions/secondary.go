package sessions

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/binary"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A caller is a connection that claims to come from the other end of a session. This file has all that it can do.
type caller struct {
	end
	key  string // the fingerprint that it has proven
	from string // its address
}

func (c caller) methods() mgmt.Routes {
	routes := mgmt.Routes{}
	geo.Pair.Handle(routes, c.pair)
	geo.Hello.Handle(routes, c.answerHello)
	geo.Begin.Handle(routes, c.begin)
	geo.Commit.Handle(routes, mgmt.Done(c.commit))
	return routes
}

func (c caller) checkKey(e end) error {
	switch {
	case c.key != "" && c.key == e.PeerKey:
		return nil
	case e.Role == store.Primary:
		return mgmt.Errorf("the invitation was revoked; to pair again, delete the session of the volume that is to " +
			"be the secondary, and run invite force there")
	}
	return mgmt.Errorf("the invitation was revoked; run invite in this pool, and use the new token in yours")
}

// authorized returns the current session, if the caller is its other end.
func (c caller) authorized(ctx context.Context) (end, error) {
	e, err := c.current(ctx)
	return e, cmp.Or(c.checkKey(e), err)
}

func (c caller) checkMaySend(e end) error {
	if err := c.checkKey(e); err != nil {
		return err
	} else if e.Role != store.Secondary {
		return mgmt.Errorf("volume %s is %s, and accepts no rounds; see its status", e.v.Name, e.Role)
	}
	return checkStarted(e.v)
}

func checkStarted(v *store.Volume) error {
	if v.Status != store.Started {
		return mgmt.Errorf("volume %s is not started; run gofs volume start %[1]s", v.Name)
	}
	return nil
}

func hash(secret string) []byte { return new(sha256.Sum256([]byte(secret)))[:] }

func (c caller) pair(ctx context.Context, q *geo.PairReq) (geo.Site, error) {
	entry := mgmt.AuditEntry{Event: geo.Pair.Name, From: c.from, About: c.v.Name}
	defer func() { c.cfg.Audit(entry) }()
	e, err := c.update(ctx, func(e end, change *store.ChangeSession) error {
		switch {
		case c.key == "" || subtle.ConstantTimeCompare(hash(q.Secret), e.Invitation.Hash) != 1 ||
			time.Now().After(e.Invitation.Until) || e.Role != store.Secondary:
			return mgmt.Errorf("the invitation is invalid, used or expired; create a new one with invite")
		case q.Wanted != e.v.Name:
			return mgmt.Errorf("the invitation is for volume %s", e.v.Name)
		case e.PeerVolumeID != "" && e.PeerVolumeID != q.VolumeID:
			return mgmt.Errorf("volume %s is the copy of another volume, whose files yours would replace; promote "+
				"it to recover them, or use invite force", e.v.Name)
		}
		if err := cmp.Or(checkSite(&q.Site), e.pool.CheckIssuer(ctx, e.Invitation.Login)); err != nil {
			return err
		}
		change.Invitation, change.PeerKey = store.SiteInvitation{}, c.key
		change.Peer, change.PeerVolumeID, change.PeerHosts = q.Hosts[0]+"::"+q.Volume, q.VolumeID, q.Hosts
		return nil
	})
	if err != nil {
		entry.Refused = err.Error()
		return geo.Site{}, err
	}
	entry.About += " " + e.Peer
	return e.site(), nil
}

func (c caller) answerHello(ctx context.Context, peer *geo.Site) (geo.Site, error) {
	e, err := c.authorized(ctx)
	if err != nil {
		return geo.Site{}, err
	}
	return e.site(), e.learn(ctx, peer)
}

// nextAttempt refuses a difference unless the volume is in the state of its base, or on the way from there.
func nextAttempt(s *store.Session, q *geo.BeginReq) (store.Attempt, error) {
	was := s.Receiving
	next := store.Attempt{Round: q.Round, Base: q.Base, Resumed: was.Round != ""}
	if q.Base != "" && (q.Base != s.Last || next.Resumed && (was.Round != q.Round || was.Base != q.Base)) {
		return was, errOvertaken
	}
	return next, nil
}

var errOvertaken = mgmt.Errorf("another attempt has begun in the meantime")

func (c caller) begin(ctx context.Context, q *geo.BeginReq) (token uint64, err error) {
	_, err = c.update(ctx, func(e end, change *store.ChangeSession) (err error) {
		if err := c.checkMaySend(e); err != nil {
			return err
		} else if !isUUID(q.Round) || e.v.Round(e.Session, q.Round) != nil {
			return mgmt.BadRequest("the round's ID is malformed, or was used before")
		}
		change.Fence, token = true, e.v.FencingToken+1
		change.Receiving, err = nextAttempt(e.Session, q)
		return err
	})
	return token, err
}

// checkAttempt refuses all but the latest attempt.
func (c caller) checkAttempt(e end, round string, token uint64) error {
	err := c.checkMaySend(e)
	if err == nil && (round == "" || round != e.Receiving.Round || token != e.v.FencingToken) {
		return errOvertaken
	}
	return err
}

func (c caller) commit(ctx context.Context, q *geo.CommitReq) error {
	e, err := c.authorized(ctx)
	if err != nil {
		return err
	} else if q.Hold != "" && !isUUID(q.Hold) || q.Time.Unix() <= 0 {
		return mgmt.BadRequest("the request is malformed")
	} else if q.Time.After(time.Now()) { // it would hide an outage
		q.Time = time.Now()
	}
	if q.Time = q.Time.UTC(); q.FencingToken == 0 {
		return c.confirm(ctx, q)
	} else if err := c.checkAttempt(e, q.Round, q.FencingToken); err != nil {
		return err
	}
	t, err := c.snapshots.Temporary(ctx, e.v.Name)
	if err != nil {
		return err
	}
	defer t.Release()
	mounted := c.snapshots.Mounted(ctx, e.v)
	_, err = e.update(ctx, func(e end, change *store.ChangeSession) error {
		change.Last, change.Synced, change.Hold, change.Receiving = q.Round, q.Time, q.Hold, store.Attempt{}
		change.Keep = named(t, "geo", "The state of "+e.Peer+" at "+q.Time.Format(time.RFC3339))
		change.Keep.Round = store.Round{Session: e.ID, ID: q.Round, Time: q.Time, Received: true}
		change.Keep.Active, change.Fence = true, true
		change.Drop = slices.DeleteFunc(expired(&change.Session, append(e.v.Rounds(e.Session), t.Snapshot)),
			func(id uint64) bool { return slices.Contains(mounted, id) })
		return c.checkAttempt(e, q.Round, q.FencingToken)
	})
	return err
}

// confirm records that the primary has not changed since the last round.
func (c caller) confirm(ctx context.Context, q *geo.CommitReq) error {
	_, err := c.update(ctx, func(e end, change *store.ChangeSession) error {
		if q.Round == "" || q.Round != e.Last || e.Receiving.Round != "" {
			return errOvertaken
		}
		change.Synced, change.Hold = q.Time, q.Hold
		return c.checkMaySend(e)
	})
	return err
}

// receive gives a stream to a worker, for as long as its ticket is valid.
func (c caller) receive(ctx context.Context, nc *tls.Conn) error {
	w := &worker{Task: geo.Task{Mode: geo.Receive}}
	if err := binary.Read(nc, binary.BigEndian, &w.Ticket); err != nil {
		return err
	}
	check := func(e end) error {
		if w.Epoch != 0 {
			return c.checkAttempt(e, w.Round.String(), w.Epoch)
		} else if e.v.Round(e.Session, w.Round.String()) == nil {
			return errNoRound
		}
		return c.checkMaySend(e)
	}
	e, err := c.authorized(ctx)
	if err = cmp.Or(err, check(e)); err != nil {
		geo.Refuse(nc, err)
		return err
	}
	nc.SetDeadline(time.Time{})
	ctx, stop := e.while(ctx, func(e end) bool { return check(e) == nil })
	defer stop()
	if err := e.receiverSlots().Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.receiverSlots().Release(1)
	if w.end, w.Resumed = e, e.Receiving.Resumed; w.Epoch == 0 {
		w.snapshot = e.v.Round(e.Session, w.Round.String())
	}
	if err := w.run(ctx, nc); ctx.Err() == nil {
		return err
	}
	return nil
}
