package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/gofs/gofs/protocol/mgmt"
)

const sizedPattern = "volume create <NEW-VOLNAME> size <SIZE> [replica <COUNT> [arbiter 1] | " +
	"disperse <COUNT> [redundancy <COUNT>] | none] [tag <TAG>]... [zone <ZONE>]... [strict-zones] [gid <GID>]"

// volumeProvision is volume create with a size.
func (c *cli) volumeProvision(ctx context.Context, args []string) error {
	q, err := parseProvision(args)
	if errors.As(err, new(usage)) {
		return failure{c.finish(&command{pattern: sizedPattern}, err)}
	}
	if q.Replica == 2 && !c.ask(replica2Warning) {
		return errDeclined
	}
	v, err := mgmt.VolumeProvision.Call(ctx, c.conn, q)
	return c.sized("create", "volCreate", q.Name, v, err)
}

// parseProvision reads the arguments of volume create with a size. Its errors are of type usage.
func parseProvision(args []string) (*mgmt.ProvisionReq, error) {
	name, with, err := parseClauses(args, "size replica arbiter disperse disperse-data redundancy tag zone gid",
		"none strict-zones")
	size, bad := with.size("size")
	if err := cmp.Or(err, bad, checkName(name)); err != nil {
		return nil, err
	}
	var copies mgmt.CreateReq
	for _, word := range []string{"replica", "arbiter"} {
		if with.has(word) {
			err = cmp.Or(err, createOption(&copies, word, with.value(word)))
		}
	}
	var d dispersal
	for _, word := range []string{"disperse", "disperse-data", "redundancy"} {
		if with.has(word) && err == nil {
			_, err = d.set(word, with.value(word))
		}
	}
	if d.wanted && err == nil {
		_, err = d.complete(0, copies.Replica)
		copies.Replica = d.bricks
	}
	gid, bad := strconv.ParseUint(cmp.Or(with.value("gid"), "0"), 10, 32)
	switch {
	case err != nil:
		return nil, err
	case bad != nil:
		return nil, usage{"gid must be a number"}
	case with.has("none") && with.has("replica"):
		return nil, usage{"none means no replication and cannot be combined with replica"}
	case with.has("none") && d.wanted:
		return nil, usage{"none means no redundancy and cannot be combined with disperse"}
	case with.has("none"):
		copies.Replica = 1
	case copies.Arbiter > 0:
		copies.Replica = 3
	}
	return &mgmt.ProvisionReq{Name: name, Size: size, GID: uint32(gid), Placement: mgmt.Placement{
		Replica: copies.Replica, Arbiter: copies.Arbiter, Redundancy: d.redundancy,
		Tags: with["tag"], Zones: with["zone"],
		StrictZones: with.has("strict-zones")}}, nil
}

// sized is acted for a command that answers with a provisioned volume.
func (c *cli) sized(verb, element, name string, v *mgmt.Volume, err error) error {
	if err != nil {
		return c.acted(verb, element, name, "", nil, err)
	}
	more := fmt.Sprintf(": %s, %s", mgmt.FormatSize(v.Size), v.Status)
	return c.acted(verb, element, name, more, &mgmt.VolumeReply{Name: v.Name, ID: v.ID}, nil)
}

func (c *cli) volumeExpand(ctx context.Context, args []string) error {
	name, with, err := parseClauses(args, "size by", "")
	size, badSize := with.size("size")
	by, badBy := with.size("by")
	if err := cmp.Or(err, badSize, badBy); err != nil || len(with) != 1 {
		return cmp.Or(err, error(usage{}))
	}
	stop := c.watchCopying(ctx, name, func(j *mgmt.Job) bool { // there are jobs only if the volume has to be split
		return j.Ended.IsZero() && (j.MovesFiles() || j.Kind == mgmt.JobSplit && j.State != mgmt.JobRuns)
	})
	v, err := mgmt.VolumeExpand.Call(ctx, c.conn, &mgmt.ExpandReq{Name: name, Size: size, By: by})
	if stop(); err != nil && ctx.Err() != nil {
		err = mgmt.Errorf("it was interrupted. If the volume is being split, that goes on; see 'gofs job list'")
	}
	if err == nil && size > 0 && v.Size >= size+1<<20 { // less may be a set that was rounded up
		err = mgmt.BadRequest("its size is already %s, and volumes cannot shrink", mgmt.FormatSize(v.Size))
	}
	return c.sized("expand", "volExpand", name, v, err)
}

func (c *cli) volumeClone(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return usage{}
	}
	name, with, err := parseClauses(args[1:], "size", "unstarted")
	size, bad := with.size("size")
	if err := cmp.Or(err, bad, checkName(name)); err != nil {
		return err
	}
	q := &mgmt.CloneReq{Name: name, Source: args[0], Size: size, Unstarted: with.has("unstarted")}
	v, err := c.clone(ctx, mgmt.VolumeClone, q)
	return c.sized("clone", "volClone", name, v, err)
}

// clone calls m, and shows the progress meanwhile.
func (c *cli) clone(ctx context.Context, m mgmt.Method[mgmt.CloneReq, *mgmt.Volume], q *mgmt.CloneReq) (*mgmt.Volume,
	error) {
	defer c.watchCopying(ctx, q.Name, func(j *mgmt.Job) bool { return j.Kind == mgmt.JobClone })()
	return m.Call(ctx, c.conn, q)
}
