package sessions

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// The commands that give a volume its role; store.Role has their steps.

// unfinished returns the command that is changing a session's role, or "".
func unfinished(s *store.Session) string {
	switch {
	case s.Role == store.Promoting:
		return "promote"
	case s.Role == store.Demoting && s.Peer == "":
		return "invite"
	case s.Role == store.Demoting || s.Role == store.Reverting:
		return "reverse"
	}
	return ""
}

// advance changes the role, unless another command has done so since e was read. f may change more.
func (e end) advance(ctx context.Context, to store.Role, f func(*store.ChangeSession)) (end, error) {
	return e.update(ctx, func(now end, c *store.ChangeSession) error {
		if now.Role != e.Role || unfinished(e.Session) != "" && now.Last != e.Last {
			return mgmt.Errorf("Another command has made volume %s %s in the meantime", e.v.Name, now.Role)
		}
		c.Role, c.Fence = to, true
		c.Problem, c.Resync, c.Differences, c.Hold, c.Checkpoint = "", 0, 0, "", store.Checkpoint{}
		c.LeftOut = nil
		f(c)
		return nil
	})
}

// add commits a session that is new, or has new keys.
func (e end) add(ctx context.Context) (end, error) {
	c := &store.ChangeSession{VolumeID: e.v.ID, Session: *e.Session}
	if _, err := e.pool.Commit(ctx, &store.Command{ChangeSession: c}); err != nil {
		return e, err
	}
	return e.latest()
}

// inspect takes a temporary snapshot, which the caller has to release, and reports whether it has any files.
func (ss *Sessions) inspect(ctx context.Context, v *store.Volume) (_ *snapshots.Taken, hasFiles bool, _ error) {
	t, err := ss.snapshots.Temporary(ctx, v.Name)
	if err != nil {
		return nil, false, err
	}
	var names []string
	d, err := ss.snapshots.Delta(ctx, t.Volume, nil, t.Snapshot)
	if err == nil {
		names, err = d.Names(ctx, &snap.Query{Inode: fop.RootGFID})
	}
	if err != nil {
		t.Release()
	}
	return t, len(names) > 0, err
}

// preserve ends the role Demoting. It keeps the volume's files in a snapshot that only a user will delete.
func (e end) preserve(ctx context.Context, kind string, next store.Role, r *mgmt.GeoReply) (end, error) {
	e.announce(ctx)
	sleep.For(ctx, timeouts.Demotion)
	t, hasFiles, err := e.inspect(ctx, e.v)
	if err != nil {
		return e, err
	}
	defer t.Release()
	var keep *store.Snapshot
	if r.Note += t.Warning; hasFiles {
		keep = named(t, kind, "What the volume had when it became a secondary")
		keep.Active = true
		r.Note += fmt.Sprintf("What volume %s had until now is in snapshot %s\n", e.v.Name, keep.Name)
	}
	return e.advance(ctx, next, func(c *store.ChangeSession) { c.Keep = keep })
}

func (ss *Sessions) newSecondary(ctx context.Context, v *store.Volume, force bool) (end, error) {
	if err := ss.checkReplaceable(ctx, v); err != nil {
		return end{}, err
	}
	t, hasFiles, err := ss.inspect(ctx, v)
	if err != nil {
		return end{}, err
	} else if t.Release(); hasFiles && !force {
		return end{}, mgmt.Errorf("Volume %s is not empty. With force, its files are kept in a snapshot and then "+
			"replaced by the primary's; data that is the same is not sent", v.Name)
	}
	return end{ss, &store.Session{ID: fop.NewGFID().String(), Role: store.Demoting}, v}.add(ctx)
}

// checkReplaceable refuses to make a volume a secondary if WORM forbids replacing its files.
func (ss *Sessions) checkReplaceable(ctx context.Context, v *store.Volume) error {
	return bricks.CheckNoneRetained(ctx, ss.pool, v, bricks.Destruction{What: "made a secondary"})
}

// keepRetention is for a secondary that is about to become writable. Options are not replicated, but the files have
// their terms.
func (e end) keepRetention(ctx context.Context, r *mgmt.GeoReply) error {
	if !e.v.IsSecondary() {
		return nil
	}
	options, note := bricks.InheritedWORM(ctx, e.pool, e.v)
	if options == nil {
		return nil
	}
	set := &mgmt.SetReq{Name: e.v.Name}
	for _, o := range options {
		set.Options = append(set.Options, mgmt.Option(o))
	}
	if _, err := mgmt.VolumeSet.Here(ctx, e.routes, set); mgmt.ErrorCode(err) == 0 && err != nil {
		return err
	} else if err != nil { // this must not keep a site from taking over
		note = fmt.Sprintf("The volume has WORM files, which are NOT protected here: %v\n", err)
	}
	r.Note += note
	return nil
}

func (ss *Sessions) invite(ctx context.Context, v *store.Volume, force bool, r *mgmt.GeoReply) error {
	e, err := end{Sessions: ss, v: v}, checkStarted(v)
	if len(v.Sessions) > 0 {
		e.Session = v.Sessions[0]
	} else if err == nil {
		e, err = ss.newSecondary(ctx, v, force)
	}
	if err == nil && unfinished(e.Session) == "invite" {
		e, err = e.preserve(ctx, "before-geo", store.Secondary, r)
	}
	if err != nil {
		return err
	}
	secret := strings.ToLower(rand.Text())
	e, err = e.update(ctx, func(e end, c *store.ChangeSession) error {
		if e.Role != store.Secondary {
			return mgmt.Errorf("Volume %s is %s in its session with %s; use reverse, or delete that session first",
				v.Name, e.Role, e.Peer)
		} else if e.PeerKey != "" {
			return mgmt.Errorf("Volume %s is already the secondary of %s; revoke that first", v.Name, e.Peer)
		} else if force {
			c.PeerVolumeID, c.Pinned = "", e.v.LastSnapshot
		}
		c.Invitation = store.SiteInvitation{Hash: hash(secret), Login: mgmt.LoginOf(ctx),
			Until: time.Now().UTC().Add(time.Hour)}
		return newKey(&c.Session)
	})
	if n := e.v.Round(e.Session, e.Last); force && n != nil {
		r.Note += fmt.Sprintf("The rounds up to snapshot %s stay until you delete them\n", n.Name)
	}
	here := slices.IndexFunc(v.Bricks, func(b store.Brick) bool { return b.Node == ss.pool.Self() })
	r.Token, r.Peer = mgmt.NewInvitation(e.Fingerprint, secret).Token, v.Bricks[max(here, 0)].Host+"::"+v.Name
	return err
}

// create pairs a volume with a secondary. A new token for an existing session replaces only the keys.
func (ss *Sessions) create(ctx context.Context, v *store.Volume, q *mgmt.GeoReq, r *mgmt.GeoReply) error {
	host, volume := splitPeer(q.Peer)
	switch known := ss.matching(q); {
	case !validHosts([]string{host}) || !validVolume(volume):
		return mgmt.BadRequest("Invalid secondary %.100q; write it as HOST::VOLUME", q.Peer)
	case v.IsSecondary():
		return mgmt.Errorf("Volume %s is a secondary, and cannot be a primary as well", v.Name)
	case len(known) > 0 && q.Token == "" && q.Force:
		return nil // GlusterFS needs this after add-brick
	case len(known) > 0 && q.Token == "":
		return mgmt.Errorf("Session between %s and %s is already created.", v.Name, q.Peer)
	case len(known) > 0 && known[0].job() != nil:
		return mgmt.Errorf("The session between %s and %s is still active; stop it first", v.Name, q.Peer)
	}
	if err := checkStarted(v); err != nil {
		return err
	}
	t, err := ss.snapshots.Temporary(ctx, v.Name) // to learn now whether that works, and at what cost
	if err != nil {
		return err
	}
	t.Release()
	invited := mgmt.GeoReply{Token: q.Token}
	if q.Token == "" {
		if err := ss.inviteLocal(ctx, q, &invited); err != nil {
			return err
		}
	}
	r.Note = t.Warning + invited.Note
	e := end{ss, &store.Session{ID: fop.NewGFID().String(), Role: store.Primary, Peer: host + "::" + volume}, v}
	return hooks.Around(ctx, ss.pool, ss.cfg.Log, hooks.OnGsyncCreate(v.Name, host, volume), func() error {
		if err := e.useToken(ctx, invited.Token); err != nil {
			return err
		}
		return e.replace(ctx, ss.matching(q))
	})
}

// inviteLocal invites on behalf of a secondary in the same pool.
func (ss *Sessions) inviteLocal(ctx context.Context, q *mgmt.GeoReq, r *mgmt.GeoReply) error {
	host, volume := splitPeer(q.Peer)
	if _, ours := ss.pool.Find(ctx, host); !ours && !ss.pool.IsSelf(ctx, host) {
		return mgmt.Errorf("gofs pairs pools by an invitation instead of ssh; run 'gofs volume geo-replication %s "+
			"invite' on %s, and then the command that it prints", volume, host)
	} else if volume == q.Name {
		return mgmt.Errorf("Volume %s cannot be its own secondary", volume)
	}
	v, err := ss.pool.Volume(volume)
	if err != nil {
		return err
	}
	defer ss.announce(ctx)
	return ss.invite(ctx, v, q.Force, r)
}

// useToken completes a session that has not been committed yet.
func (e end) useToken(ctx context.Context, token string) (err error) {
	q := geo.PairReq{Site: e.site()}
	_, q.Wanted = splitPeer(e.Peer)
	if e.PeerKey, q.Secret, err = mgmt.SplitToken(token); err != nil || len(e.PeerKey) != fingerprintLength {
		return mgmt.BadRequest("The token is malformed; copy the whole command that invite has printed")
	} else if err := newKey(e.Session); err != nil {
		return err
	}
	l, err := e.connect(ctx, 0)
	if err != nil {
		return err
	}
	defer l.Close()
	peer, err := call(ctx, l, geo.Pair, q)
	e.ID, e.PeerVolumeID, e.PeerHosts = peer.Session, peer.VolumeID, peer.Hosts
	return cmp.Or(err, checkSite(&peer))
}

// replace commits a session in the place of earlier ones with the same secondary.
func (e end) replace(ctx context.Context, earlier []end) error {
	for _, old := range earlier {
		if e.Options = old.Options; old.ID == e.ID {
			return old.set(ctx, func(c *store.ChangeSession) {
				c.Key, c.Certificate, c.Fingerprint, c.PeerKey = e.Key, e.Certificate, e.Fingerprint, e.PeerKey
			})
		} else if err := old.delete(ctx, &mgmt.GeoReq{}, &mgmt.GeoReply{}); err != nil {
			return err
		}
	}
	_, err := e.add(ctx)
	return err
}

func (e end) promote(ctx context.Context, q *mgmt.GeoReq, r *mgmt.GeoReply) error {
	if err := e.keepRetention(ctx, r); err != nil {
		return err
	}
	e, err := e.update(ctx, func(e end, c *store.ChangeSession) error {
		n := e.v.Round(e.Session, e.Last)
		if q.Snapshot != "" {
			_, n = e.pool.State().SnapshotCalled(q.Snapshot)
		}
		switch c.Pinned = e.v.LastSnapshot; {
		case e.Role == store.Primary:
			return mgmt.Errorf("Volume %s is already a primary; promote is run in the secondary's pool", e.v.Name)
		case e.Role == store.Demoting:
			return mgmt.Errorf("Finish %s first, or delete the session", unfinished(e.Session))
		case q.Snapshot != "" && !slices.Contains(e.v.Rounds(e.Session), n):
			return mgmt.Errorf("%.300s is not a round of this session; see gofs snapshot list %s", q.Snapshot, e.v.Name)
		case n == nil:
			return mgmt.Errorf("Volume %s has no complete round; to use whatever has arrived, delete the session "+
				"with force", e.v.Name)
		case n.Round.ID != e.Last:
			c.Last, c.Synced = n.Round.ID, n.Round.Time
		case e.Role == store.Secondary && e.Receiving.Round == "":
			c.Role, c.Fence, c.Hold, c.Invitation = store.Primary, true, "", store.SiteInvitation{}
			return nil
		}
		c.Role, c.Fence, c.Invitation = store.Promoting, true, store.SiteInvitation{}
		return e.v.CheckHeldByQuorum(n)
	})
	if err == nil && e.Role == store.Promoting {
		err = e.restore(ctx, store.Primary, r)
	}
	r.Note += fmt.Sprintf("Volume %s is now a primary, with the files that %s had at %s.\n", e.v.Name, e.Peer,
		e.Synced.Local().Format(time.DateTime))
	if e, _ = e.latest(); checkStarted(e.v) != nil {
		r.Note += fmt.Sprintf("But %v\n", checkStarted(e.v))
	}
	if value, _ := e.v.Option("features.read-only"); parse.IsOn(value) {
		r.Note += fmt.Sprintf("It stays read-only until you run: gofs volume set %s features.read-only off\n", e.v.Name)
	}
	return err
}

// restore takes the volume back to the last round, and gives it its next role.
func (e end) restore(ctx context.Context, next store.Role, r *mgmt.GeoReply) error {
	n := e.v.Round(e.Session, e.Last)
	if n == nil {
		return errNoRound
	}
	if j := e.pool.State().Rebalance(e.v.Name); e.pool.State().CheckNoJob(e.v) != nil && j != nil {
		if err := e.changeJob(ctx, j, store.StopJob); err != nil {
			return err
		}
		r.Note += fmt.Sprintf("Its %s was stopped; start it again later.\n", j.Kind)
	}
	volume := &mgmt.VolumeReq{Name: e.v.Name, Force: true}
	_, err := mgmt.VolumeStop.Here(ctx, e.routes, volume)
	if err == nil {
		_, err = mgmt.SnapshotRestore.Here(ctx, e.routes, &mgmt.VolumeReq{Name: n.Name, Force: true})
	}
	ctx = context.WithoutCancel(ctx)
	if err == nil {
		_, err = e.advance(ctx, next, func(c *store.ChangeSession) { c.Receiving = store.Attempt{} })
	}
	started, failed := mgmt.VolumeStart.Here(ctx, e.routes, volume)
	if err != nil {
		return mgmt.Errorf("Cannot take volume %s back to snapshot %s: %v. Run %s again once that is fixed", e.v.Name,
			n.Name, err, unfinished(e.Session))
	} else if mgmt.ErrorCode(failed) == mgmt.CodeOffline {
		started = &mgmt.VolumeReply{Warning: failed.Error() + "\n"}
	} else if failed != nil {
		return failed
	}
	r.Note += started.Warning + fmt.Sprintf("Volume %s was restored to snapshot %s; mount it again wherever it is "+
		"mounted.\n", e.v.Name, n.Name)
	return nil
}

func (e end) reverse(ctx context.Context, q *mgmt.GeoReq, r *mgmt.GeoReply) (err error) {
	if e.Role == store.Primary {
		e, err = e.demote(ctx)
	} else if unfinished(e.Session) != "reverse" {
		err = mgmt.Errorf("Volume %s is %s; reverse is run on a primary that is to become the secondary", e.v.Name,
			e.Role)
	}
	if err == nil && e.Role == store.Demoting {
		e, err = e.preserve(ctx, "unsent", store.Reverting, r)
	}
	switch {
	case err != nil:
		return err
	case e.Last == "" || q.Force: // an attempt that the primary does not know makes it compare everything
		_, err = e.advance(ctx, store.Secondary, func(c *store.ChangeSession) {
			c.Receiving = store.Attempt{Round: fop.NewGFID().String()}
		})
	default:
		err = e.restore(ctx, store.Secondary, r)
	}
	host, volume := splitPeer(e.Peer)
	r.Note += fmt.Sprintf("Volume %s is now the secondary. Unless the session is running on %s, start it there: "+
		"gofs volume geo-replication %s start\n", e.v.Name, host, volume)
	return err
}

// demote makes a primary read-only, if the other end is one too, and finds the newest round that both have.
func (e end) demote(ctx context.Context) (end, error) {
	if err := checkStarted(e.v); err != nil {
		return e, err
	} else if len(e.v.Sessions) > 1 {
		return e, mgmt.Errorf("A secondary can have only one session; delete the others of volume %s first", e.v.Name)
	} else if err := e.checkReplaceable(ctx, e.v); err != nil {
		return e, err
	}
	l, err := e.connect(ctx, 0)
	if err != nil {
		return e, err
	}
	defer l.Close()
	peer, err := e.hello(ctx, l)
	if err == nil && !peer.Primary {
		err = mgmt.Errorf("%s is not a primary; promote it first", e.Peer)
	} else if j := e.job(); err == nil && j != nil {
		err = e.changeJob(ctx, j, store.StopJob)
	}
	if err != nil {
		return e, err
	}
	return e.advance(ctx, store.Demoting, func(c *store.ChangeSession) {
		c.Last, c.Synced, c.Drop = "", time.Time{}, e.sentExcept(peer.Rounds...)
		for _, n := range e.v.Rounds(e.Session) {
			if slices.Contains(peer.Rounds, n.Round.ID) {
				c.Last, c.Synced = n.Round.ID, n.Round.Time
			}
		}
	})
}
