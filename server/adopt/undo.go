package adopt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Undo gives an adopted pool back to GlusterFS, rolls back an unfinished adoption, or finishes an earlier Undo.
func Undo(ctx context.Context, cfg Config) error {
	done := func(f *facts) error {
		if f.Record == nil {
			return errors.New("this server has not been adopted, so there is nothing to undo")
		}
		return nil
	}
	return withCrew(ctx, cfg, done, func(c *crew) error {
		var r Report
		for _, n := range c.nodes {
			if !n.Installed {
				r.add(Blocks, "%s lacks glusterd or GlusterFS's own gluster command. Install them again", n.name)
			}
		}
		rec := c.nodes[0].Record
		if c.any(reached(returning)) || !c.any(reached(switching)) {
			r.add(Carries, "An earlier command was interrupted. GlusterFS gets the pool back as it is")
			if ok, err := c.approve(r); !ok {
				return err
			}
		} else if ok, err := c.leave(ctx, rec, r); !ok || err != nil {
			return err
		}
		return c.giveBack(ctx, rec)
	})
}

// leave stops gofs's bricks and updates glusterd's definitions, if that is approved. It sets rec.Handback.
func (c *crew) leave(ctx context.Context, rec *record, r Report) (approved bool, err error) {
	if c.Without != "" {
		return false, errors.New("gofs has taken over the bricks, so giving them back needs all servers")
	}
	c.checkRecords(&r)
	var s *store.State
	if err := until(ctx, handshakeTime, func() (err error) { s, err = c.configuration(ctx); return err }); err != nil {
		return false, fmt.Errorf("cannot get the configuration; start gofs's daemon on every server (%w)", err)
	}
	stage := mgmt.Handover(s.Handover)
	switch stage {
	case mgmt.Gathering, mgmt.Draining:
		r.add(Carries, "The adoption was interrupted before gofs touched a brick, and is rolled back")
		return c.approve(r)
	case mgmt.Leaving:
		r.add(Carries, "An earlier undo was interrupted, and continues where it stopped")
	default:
		if _, err := c.checkUndo(ctx, rec, stage, &r); err != nil {
			return false, err
		}
	}
	if ok, err := c.approve(r); !ok {
		return false, err
	}
	if stage != mgmt.Leaving {
		h, err := c.pause(ctx, rec, s)
		if err != nil {
			if back := c.setStage(context.WithoutCancel(ctx), mgmt.InService); back != nil {
				return false, unfinished(errors.Join(err, back))
			}
			return false, fmt.Errorf("%w\nNothing has been given back, and gofs is serving the pool", err)
		}
		rec.Handback = *h
	}
	if err := c.setStage(ctx, mgmt.Leaving); err != nil {
		return false, unfinished(err)
	}
	return true, unfinished(c.do(ctx, defineVolumes))
}

func unfinished(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w\nThe undo is unfinished, and clients may be waiting. Run 'gofs adopt --undo' again", err)
}

// pause holds the clients until the bricks are fit for GlusterFS, and has all nodes record the handback.
func (c *crew) pause(ctx context.Context, rec *record, s *store.State) (h *handback, err error) {
	if err := c.removeStrays(ctx, s); err != nil { // first, since it walks whole volumes
		return nil, err
	}
	unsure, err := c.distributeDirectories(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := c.setStage(ctx, mgmt.Paused); err != nil {
		return nil, err
	}
	for _, name := range unsure {
		if err := c.distribute(ctx, name); err != nil {
			return nil, err
		}
	}
	c.say("Clients are paused. Waiting until the bricks are clean.")
	err = until(ctx, drainTime, func() error {
		var r Report
		h, err = c.checkUndo(ctx, rec, mgmt.Paused, &r)
		return errors.Join(err, r.obstacles(c.Force))
	})
	if err == nil {
		_, err = ask(ctx, c, askRemember, h)
	}
	return h, err
}

// removeStrays removes what crashed clients have left beyond the ends of sharded files.
func (c *crew) removeStrays(ctx context.Context, s *store.State) error {
	for _, name := range s.Names() {
		if v := s.Volumes[name]; v.Sharded && v.Status == store.Started {
			c.say("Checking the ends of the sharded files on volume %s.", name)
			if err := c.unlessForced(ctx, c.RemoveStrays(ctx, c.daemonSocket(), name)); err != nil {
				return fmt.Errorf("cannot check the sharded files on volume %s; see 'gofs doctor' (%w)", name, err)
			}
		}
	}
	return nil
}

// checkUndo examines a pool whose bricks gofs is running.
func (c *crew) checkUndo(ctx context.Context, rec *record, stage mgmt.Handover, r *Report) (*handback, error) {
	s, err := c.configuration(ctx)
	if err != nil {
		return nil, err
	}
	gateways, err := c.gateways(ctx, stage)
	if err != nil {
		return nil, err
	}
	mounts, err := c.mounts(ctx)
	if err != nil {
		r.add(Blocks, "GlusterFS cannot finish what a brick of gofs has left open, and %v. See 'gofs doctor'", err)
	}
	for i, g := range gateways {
		own := fmt.Sprint(c.nodes[i].Hostname, "-", g.PID)
		mounts = slices.DeleteFunc(mounts, func(name string) bool { return name == own })
		for _, client := range g.Clients {
			who := gluster.ParseClient(client.ID)
			r.add(Carries, "The client %s of volume %s, with its open files", who, client.Volume)
			r.add(Differs, "A call that a program makes during the pause waits, and then fails without any effect")
			if client.Locks {
				r.add(Risk, "A program uses locks on volume %s through the client %s. It would lose them, and get "+
					"errors for those files until it reopens them. Stop it", client.Volume, who)
			}
		}
	}
	if len(mounts) > 0 {
		r.add(Blocks, "GlusterFS cannot serve gofs's own mounts and gateways. Unmount or stop these (HOST-PID): %s",
			list(mounts))
	}
	disks, err := c.disks(ctx, s, r)
	for _, name := range s.Names() {
		v := s.Volumes[name]
		checkClean(v, disks, stage == mgmt.Paused, r)
		if v.Sharded && v.Status == store.Stopped {
			r.add(Risk, "Volume %s is stopped, so its sharded files cannot be checked for data beyond their ends, "+
				"which GlusterFS would show. Start it", name)
		}
		if mayLackCopies(s, v) && v.Status != store.Started {
			r.add(Risk, "Volume %s is stopped, so its directories cannot be given the copies on every set that "+
				"GlusterFS expects. Start it", name)
		}
		if v.Quota.On && v.Status == store.Started {
			err = errors.Join(err, c.locateLimits(ctx, v))
		}
	}
	return translateBack(rec, s, r), err
}

// checkClean reports what is left to heal. Changes in progress count only if the clients are paused.
func checkClean(v *store.Volume, disks map[string]brickFacts, paused bool, r *Report) {
	for _, b := range v.Bricks {
		d := disks[b.Name()]
		switch {
		case d.Rotten > 0:
			r.add(Blocks, "Brick %s has corrupt blocks, which GlusterFS would serve. See 'gofs doctor'", b.Name())
		case v.Replica == 1:
		case d.Pending > 0 || d.Dirty > 0 && (paused || v.Status != store.Started):
			kind := Blocks
			if v.Redundancy == 0 && (d.Pending > 0 || v.Status != store.Started) {
				kind = Risk // GlusterFS understands the counters of replicas
			}
			r.add(kind, "Volume %s has files that need healing. Start it if it is stopped, and wait until 'gofs "+
				"volume heal %[1]s info' lists nothing", v.Name)
		}
	}
}

// locateLimits replaces the limits of v with those whose directories still exist, under their present paths. GlusterFS
// has no defaults, so a directory that gets one now has it as its own limit.
func (c *crew) locateLimits(ctx context.Context, v *store.Volume) error {
	quotas, err := call(ctx, c.daemonSocket(), mgmt.QuotaList, &mgmt.QuotaListReq{Name: v.Name})
	if err != nil {
		return err
	}
	if quotas.Omitted > 0 {
		return fmt.Errorf("volume %s has too many directories with a default limit to give GlusterFS a limit for "+
			"each; remove the defaults with 'gofs volume quota %[1]s remove-default PATH'", v.Name)
	}
	for _, q := range quotas.Limits {
		d := v.Quota.Dirs[q.Dir]
		d.Bytes, d.Inodes = asOwn(d.Bytes, q.Bytes), asOwn(d.Inodes, q.Inodes)
		if d.Path = q.Path; q.Missing {
			delete(v.Quota.Dirs, q.Dir)
		} else if v.Quota.Dirs != nil {
			v.Quota.Dirs[q.Dir] = d
		}
	}
	return nil
}

// asOwn returns the limit that a directory has, given its own and what is listed for it.
func asOwn(own store.Limit, listed mgmt.QuotaLimit) store.Limit {
	if listed.Default {
		return store.Limit{Hard: listed.Hard, Soft: int64(listed.SoftPercent)}
	}
	return own
}

// giveBack replaces gofs with GlusterFS, whose definitions are up to date.
func (c *crew) giveBack(ctx context.Context, rec *record) error {
	c.say("Stopping gofs and starting glusterd.")
	if err := c.do(ctx, retireGofs, startGlusterd); err != nil {
		return unfinished(err)
	}
	if err := c.awaitOldBricks(ctx, rec); err != nil {
		return unfinished(err)
	}
	c.say("Sending the clients back.")
	if err := c.dismiss(ctx, rec.volumes()); err != nil {
		return unfinished(err)
	}
	if c.Without != "" {
		c.say("GlusterFS is serving the pool. Run 'gofs adopt --undo' again when %s is back.", c.Without)
		return nil
	}
	if err := until(ctx, handshakeTime, func() error { return c.checkPeers(ctx) }); err != nil {
		c.say("Warning: %v.", err)
	}
	for _, words := range rec.Handback.Commands {
		err := until(ctx, drainTime, func() error {
			if out, err := runGluster(ctx, words...); !strings.Contains(out, "already enabled") {
				return err
			}
			return nil
		})
		if err = c.unlessForced(ctx, err); err != nil {
			return fmt.Errorf("%w\nGlusterFS is serving the pool, but without some quotas. Run 'gofs adopt --undo' "+
				"again, with --force to skip this one", err)
		}
	}
	if err := c.do(ctx, forget); err != nil {
		return unfinished(err)
	}
	c.say("GlusterFS is serving the pool.")
	return nil
}

// dismiss moves the gateways' clients to GlusterFS. Their calls are held until they have connected a newer graph to all
// bricks, so that the next call finds it ready.
func (c *crew) dismiss(ctx context.Context, volumes map[string]*glusterd.Volume) error {
	before, err := c.observe(ctx, volumes)
	if err != nil {
		before = &usage{}
	}
	gateways, err := ask(ctx, c, askGateway, &mgmt.NameReq{Name: string(mgmt.Redirecting)})
	if err != nil {
		return err
	}
	const redial = 3 * time.Second // a client on a server may try all the others first
	err = until(ctx, drainTime+redial*time.Duration(len(c.nodes)), func() error {
		old, err := c.observe(ctx, volumes)
		if err != nil {
			return err
		}
		for name := range volumes {
			if late := old.late(name, clientsOf(gateways, name), before); late != nil {
				err = errors.Join(err, fmt.Errorf("these clients of volume %s have not reached all bricks, and may "+
					"need remounting: %s", name, list(late)))
			}
		}
		return err
	})
	if err != nil {
		c.say("Warning: %v.", err)
	}
	if slices.ContainsFunc(gateways, func(g *gateway) bool { return g.Clients != nil }) {
		time.Sleep(time.Second) // a brick lists a client just before that considers itself connected
		if _, err := ask(ctx, c, askGateway, &mgmt.NameReq{Name: string(mgmt.Dismissing)}); err != nil {
			return err
		}
		time.Sleep(time.Second) // for the replies; without them, programs get ENOTCONN instead
	}
	return c.do(ctx, stopGateway)
}
