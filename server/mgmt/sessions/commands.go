package sessions

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// matching returns the sessions that a request names. The other site may be called by any of its hosts.
func (ss *Sessions) matching(q *mgmt.GeoReq) []end {
	host, volume := splitPeer(q.Peer)
	return slices.DeleteFunc(ss.ends(), func(e end) bool {
		h, v := splitPeer(e.Peer)
		return q.Name != "" && q.Name != e.v.Name ||
			q.Peer != "" && (v != volume || h != host && !slices.Contains(e.PeerHosts, host))
	})
}

func (ss *Sessions) control(ctx context.Context, q *mgmt.GeoReq) (*mgmt.GeoReply, error) {
	if err := ss.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	v, err := ss.pool.Volume(q.Name)
	if err != nil {
		return nil, err
	}
	command := map[string]func(end, context.Context, *mgmt.GeoReq, *mgmt.GeoReply) error{
		"start": end.start, "pause": end.order, "resume": end.order, "stop": end.order, "delete": end.delete,
		"config": end.config, "promote": end.promote, "reverse": end.reverse, "verify": end.verify,
		"resync": end.resync, "revoke": end.revoke}[q.What]
	r := &mgmt.GeoReply{Peer: q.Peer}
	switch found := ss.matching(q); {
	case q.What == "invite":
		err = ss.invite(ctx, v, q.Force, r)
	case q.What == "create":
		err = ss.create(ctx, v, q, r)
	case command == nil:
		err = mgmt.BadRequest("unknown geo-replication command %.40q", q.What)
	case len(found) == 0:
		err = mgmt.Errorf("Geo-replication session between %s and %s does not exist.", v.Name,
			cmp.Or(q.Peer, "another volume"))
	case len(found) > 1:
		err = mgmt.Errorf("Volume %s has several sessions; name one as HOST::VOLUME", v.Name)
	default:
		r.Peer = cmp.Or(q.Peer, found[0].Peer)
		err = command(found[0], ctx, q, r)
	}
	if err != nil {
		return nil, err
	}
	ss.announce(ctx)
	return r, nil
}

// announce gives the other nodes a moment to catch up, since the next command may be given on any of them.
func (ss *Sessions) announce(ctx context.Context) {
	ss.pool.Confirm(ctx, slices.DeleteFunc(ss.pool.State().NodeIDs(),
		func(id string) bool { alive, _ := ss.pool.Alive(id); return !alive }), ss.pool.Index())
}

func (e end) checkPrimary() error {
	if e.Role != store.Primary {
		return mgmt.Errorf("Volume %s is not the primary of this session; run the command there", e.v.Name)
	}
	return nil
}

func (e end) changeJob(ctx context.Context, j *store.Job, order string) error {
	c := &store.ChangeJob{Volume: e.v.Name, Job: j.ID, Do: order, At: time.Now().UTC().Truncate(time.Second)}
	if order == store.StartJob {
		j.Began, c.New = c.At, j
	}
	_, err := e.pool.Commit(ctx, &store.Command{ChangeJob: c})
	return err
}

func (e end) start(ctx context.Context, q *mgmt.GeoReq, _ *mgmt.GeoReply) error {
	switch err := e.checkPrimary(); {
	case err != nil:
		return err
	case e.job() != nil && q.Force:
		return e.changeJob(ctx, e.job(), store.ResumeJob)
	case e.job() != nil:
		return mgmt.Errorf("Geo-replication session between %s and %s is already started", e.v.Name, e.Peer)
	}
	if err := e.set(ctx, func(c *store.ChangeSession) { c.Problem = "" }); err != nil {
		return err
	}
	j := &store.Job{ID: fop.NewGFID().String(), Kind: jobkind.Geo, Subject: e.Peer, State: store.JobWaits}
	return e.changeJob(ctx, j, store.StartJob)
}

// order is pause, resume and stop.
func (e end) order(ctx context.Context, q *mgmt.GeoReq, _ *mgmt.GeoReply) error {
	refusal := mgmt.Errorf("Geo-replication session between %s and %s ", e.v.Name, e.Peer)
	switch j, err := e.job(), e.checkPrimary(); {
	case err != nil:
		return err
	case j == nil:
		refusal.Message += "is not running."
	case q.What == store.PauseJob && j.Paused:
		refusal.Message += "is already Paused."
	case q.What == store.ResumeJob && !j.Paused:
		refusal.Code, refusal.Message = mgmt.CodeNotPaused, refusal.Message+"is not Paused."
	default:
		return e.changeJob(ctx, j, q.What)
	}
	if q.Force {
		return nil
	}
	return refusal
}

func (e end) delete(ctx context.Context, q *mgmt.GeoReq, r *mgmt.GeoReply) error {
	if err := e.keepRetention(ctx, r); err != nil {
		return err
	}
	inherited := r.Note
	_, err := e.update(ctx, func(e end, c *store.ChangeSession) error {
		if c.Delete = true; e.Role == store.Primary {
			c.Drop = e.sentExcept()
			return nil
		} else if (e.Receiving.Round != "" || e.Role == store.Promoting) && !q.Force {
			return mgmt.Errorf("Volume %s has part of a round, a state that the primary never had; promote it first, "+
				"or use force to make it writable as it is", e.v.Name)
		}
		c.Fence, r.Note = true, inherited+fmt.Sprintf("Volume %s is writable again, and keeps its snapshots.\n",
			e.v.Name)
		return nil
	})
	return err
}

func (e end) revoke(ctx context.Context, _ *mgmt.GeoReq, r *mgmt.GeoReply) error {
	r.Note = fmt.Sprintf("The other site has no access to volume %s any more.\n", e.v.Name)
	if e.job() != nil {
		return mgmt.Errorf("Volume %s is sending to %s; stop that first", e.v.Name, e.Peer)
	}
	return e.set(ctx, func(c *store.ChangeSession) {
		c.PeerKey, c.Invitation, c.Fence = "", store.SiteInvitation{}, true
	})
}

func (e end) resync(ctx context.Context, _ *mgmt.GeoReq, r *mgmt.GeoReply) error {
	r.Note = "The next round takes a new snapshot, compares everything, and sends what differs.\n"
	_, err := e.update(ctx, func(e end, c *store.ChangeSession) error {
		c.Resync = e.v.LastSnapshot + 1
		return e.checkPrimary()
	})
	return err
}

// verify compares the two snapshots of the last round, which both sides keep meanwhile.
func (e end) verify(ctx context.Context, _ *mgmt.GeoReq, r *mgmt.GeoReply) error {
	errBusy := mgmt.Errorf("The session is already being verified")
	if _, busy := e.verifying.LoadOrStore(e.ID, nil); busy {
		return errBusy
	}
	defer e.verifying.Delete(e.ID)
	var n *store.Snapshot
	e, err := e.update(ctx, func(e end, c *store.ChangeSession) error {
		if n = e.v.Round(e.Session, e.Last); n == nil {
			return mgmt.Errorf("There is no complete round to verify yet")
		} else if e.Verifier != "" && e.Verifier != e.pool.Self() {
			return errBusy
		}
		c.Hold, c.Verifier = e.Last, e.pool.Self()
		return cmp.Or(e.checkPrimary(), checkStarted(e.v))
	})
	if err != nil {
		return err
	}
	time.Sleep(timeouts.Foreign) // or a file that has just been put directly on a brick would still be hidden
	w := e.reader(geo.Verify, n)
	err = w.send(ctx, 0)
	found := w.report()
	r.Differences, r.Note = found.Differences, fmt.Sprintf("Compared %d files and %s as of %s: %d differences.\n",
		found.Files, mgmt.FormatSize(found.Bytes), e.Synced.Local().Format(time.DateTime), found.Differences)
	for _, line := range slices.Sorted(slices.Values(found.Examples)) {
		r.Examples = append(r.Examples, printable(line))
	}
	return cmp.Or(err, e.set(context.WithoutCancel(ctx), func(c *store.ChangeSession) {
		if c.Hold, c.Verifier = "", ""; err == nil {
			c.Differences = found.Differences
		}
	}))
}

// Health describes the sessions of a volume from the configuration alone.
func Health(s *store.State, v *store.Volume) (list []mgmt.GeoSession) {
	for _, e := range v.Sessions {
		list = append(list, describe(s, v, e))
	}
	slices.SortFunc(list, byNames)
	return list
}

func byNames(a, b mgmt.GeoSession) int {
	return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.Peer, b.Peer))
}

func describe(s *store.State, v *store.Volume, e *store.Session) mgmt.GeoSession {
	j := s.Job(v.Name, jobkind.Geo, e.Peer)
	d := mgmt.GeoSession{Volume: v.Name, Peer: e.Peer, Primary: e.Role == store.Primary, Synced: e.Synced,
		Round: e.Last, Receiving: e.Receiving.Round != "", Differences: e.Differences, Sent: e.Sent,
		Checkpoint: e.Checkpoint.Set, CheckpointCompleted: e.Checkpoint.Completed, NodeID: runner(j),
		PeerVolumeID: e.PeerVolumeID, LeftOut: e.LeftOut}
	if n := v.Round(e, e.Last); n != nil {
		d.Snapshot, d.SplitBrain = n.Name, n.SplitBrainPaths()
	}
	if !e.Synced.IsZero() {
		d.Lag = max(time.Since(e.Synced), 0)
		d.Late = d.Lag > seconds(e, "max_lag")
	}
	switch d.Status = mgmt.GeoFaulty; {
	case unfinished(e) != "":
		d.Problem = unfinished(e) + " has not finished; if it is no longer running, run it again"
	case e.Invitation.Hash != nil:
		d.Status = mgmt.GeoInvited
	case e.PeerKey == "":
		d.Problem = "the other site's key was revoked; pair the volumes again with invite and create"
	case !d.Primary:
		d.Status = mgmt.GeoSecondary
	case j == nil && e.Last == "":
		d.Status = mgmt.GeoCreated
	case j == nil || !j.Active():
		d.Status = mgmt.GeoStopped
	case j.Paused:
		d.Status = mgmt.GeoPaused
	case v.Status != store.Started:
		d.Problem = checkStarted(v).Error()
	case e.Problem != "":
		d.Problem = e.Problem
	case d.NodeID == "":
		d.Status = mgmt.GeoInitializing
	default:
		d.Status = mgmt.GeoActive
	}
	return d
}

func (ss *Sessions) status(ctx context.Context, q *mgmt.GeoReq) ([]mgmt.GeoSession, error) {
	if _, err := ss.pool.Volume(q.Name); q.Name != "" && err != nil {
		return nil, err
	}
	list := []mgmt.GeoSession{}
	for _, e := range ss.matching(q) {
		d := describe(ss.pool.State(), e.v, e.Session)
		d.Options = e.listOptions()
		for i := range e.v.Bricks {
			d.Bricks = append(d.Bricks, bricks.Describe(e.v, i))
		}
		if j := e.runningJob(); j != nil && d.NodeID != "" {
			e.addProgress(ctx, j, &d)
		}
		list = append(list, d)
	}
	slices.SortFunc(list, byNames)
	return list, nil
}

// addProgress asks the nodes that may be working on a round.
func (e end) addProgress(ctx context.Context, j *store.Job, d *mgmt.GeoSession) {
	nodes := slices.Compact(slices.Sorted(slices.Values(append(e.helpers(), d.NodeID))))
	answers, errs := pool.Each(ctx, e.pool, nodes, pool.Attempt, mgmt.MemberGeoProgress, &mgmt.NameReq{Name: j.ID})
	if d.Progress = answers[d.NodeID]; errs[d.NodeID] != nil || !e.pool.Led() {
		d.Status = mgmt.GeoFaulty
		d.Problem = "the node that runs the session, or a majority of the pool, is not connected; see gofs pool list"
	}
	for node, p := range answers {
		if node != d.NodeID {
			d.Progress.Bytes += p.Bytes
			d.Progress.Sent += p.Sent
		}
	}
}
