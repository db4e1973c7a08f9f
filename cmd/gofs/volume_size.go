package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
)

const sizedPattern = "volume create <NEW-VOLNAME> size {<SIZE>|max} [replica <COUNT> [arbiter <COUNT>] | " +
	"disperse <COUNT> [redundancy <COUNT>] | none] [tag <TAG>]... [zone <ZONE>]... [strict-zones] [gid <GID>]"

// anySizedPattern takes the parts of sizedPattern in any order.
const (
	anySizedPattern = "volume create <NEW-VOLNAME> " + sizedClauses + " size {<SIZE>|max} " + sizedClauses
	sizedClauses    = "[replica <COUNT>] [arbiter <COUNT>] [disperse <COUNT>] [disperse-data <COUNT>] " +
		"[redundancy <COUNT>] [none] [tag <TAG>]... [zone <ZONE>]... [strict-zones] [gid <GID>]"
)

// volumeProvision is volume create with a size.
func (c *cli) volumeProvision(ctx context.Context, args grammar.Args) error {
	q, err := provisionRequest(args)
	if err != nil {
		return err
	}
	if q.Replica == 2 && !c.ask(replica2Warning) {
		return errDeclined
	}
	v, err := mgmt.VolumeProvision.Call(ctx, c.conn, q)
	if err == nil && q.Max {
		c.adviseOnSpare(ctx, v, true)
	}
	return c.sized("create", "volCreate", q.Name, v, err)
}

// adviseOnSpare says so if v has left no room for a repair, and otherwise why "size max" has not taken all the space.
func (c *cli) adviseOnSpare(ctx context.Context, v *mgmt.Volume, isMax bool) {
	h, err := mgmt.PoolHealth.Call(ctx, c.conn, &mgmt.HealthReq{Fresh: true, Passive: true})
	switch {
	case err != nil || h.Spare == nil || v.Replica < 2:
	case len(h.Spare.Disks) > 0:
		fmt.Fprintf(c.stderr, "The pool has no room to rebuild %s. For that, add a disk to each server, or one more "+
			"server.\n", firstOf(h.Spare.Disks))
	case isMax:
		fmt.Fprintln(c.stderr, "The rest of the space stays free, to rebuild a dead disk. A number for the size can "+
			"take that too.")
	}
}

// hasSpare reports whether the pool could rebuild any one disk.
func (c *cli) hasSpare(ctx context.Context) bool {
	h, err := mgmt.PoolHealth.Call(ctx, c.conn, &mgmt.HealthReq{Passive: true})
	return err == nil && h.Spare != nil && len(h.Spare.Disks) == 0
}

// sizeOrMax is sizeAfter where the word max may stand for the size.
func sizeOrMax(args grammar.Args, keyword string) (size uint64, isMax bool, err error) {
	if args.Has("max") || keyword == "size" && strings.EqualFold(strings.TrimSpace(args.Get(keyword)), "max") {
		return 0, true, nil
	}
	size, err = sizeAfter(args, keyword)
	return size, false, err
}

func provisionRequest(args grammar.Args) (*mgmt.ProvisionReq, error) {
	copies, d, err := createRequest(args)
	size, isMax, bad := sizeOrMax(args, "size")
	err = cmp.Or(bad, err)
	if d.wanted && err == nil {
		_, err = d.complete(0, copies.Replica)
		copies.Replica = d.bricks
	}
	gid, bad := strconv.ParseUint(cmp.Or(args.Get("gid"), "0"), 10, 32)
	switch {
	case err != nil:
		return nil, err
	case bad != nil:
		return nil, usage{"gid must be a number"}
	case args.Has("none") && args.Has("replica"):
		return nil, usage{"none means no replication and cannot be combined with replica"}
	case args.Has("none") && d.wanted:
		return nil, usage{"none means no redundancy and cannot be combined with disperse"}
	case args.Has("none"):
		copies.Replica = 1
	}
	return &mgmt.ProvisionReq{Name: copies.Name, Size: size, Max: isMax, GID: uint32(gid), Placement: mgmt.Placement{
		Replica: copies.Replica, Arbiter: copies.Arbiter, Redundancy: d.redundancy,
		Tags: args.All("tag"), Zones: args.All("zone"),
		StrictZones: args.Has("strict-zones")}}, nil
}

// sized is acted for a command that answers with a provisioned volume.
func (c *cli) sized(verb, element, name string, v *mgmt.Volume, err error) error {
	if err != nil {
		return c.acted(verb, element, name, "", nil, err)
	}
	more := fmt.Sprintf(": %s, %s", mgmt.FormatSize(v.Size), v.Status)
	return c.acted(verb, element, name, more, &mgmt.VolumeReply{Name: v.Name, ID: v.ID}, nil)
}

func (c *cli) volumeExpand(ctx context.Context, args grammar.Args) error {
	name := args.Get("<VOLNAME>")
	size, isMax, err := sizeOrMax(args, args.Verb())
	if err != nil {
		return err
	}
	var by uint64
	if args.Has("by") || strings.HasPrefix(strings.TrimSpace(args.Get("size")), "+") { // as for lvextend
		size, by = 0, size
	}
	if list, _ := mgmt.VolumeInfo.Call(ctx, c.conn, &mgmt.NameReq{Name: name}); len(list) == 1 && list[0].Size == 0 {
		if !c.ask("Volume " + name + " has no size yet. It will be limited to this one, even if its disks hold more, " +
			"and add-brick will no longer add sets. That cannot be undone. Do you want to continue?") {
			return errDeclined
		}
		fmt.Fprintln(c.stderr, "Its bricks are counting their files.")
	}
	advise := isMax || c.hasSpare(ctx)
	stop := c.watchCopying(ctx, name, func(j *mgmt.Job) bool { // there are jobs only if the volume has to be split
		return j.Ended.IsZero() && (j.MovesFiles() || j.Kind == jobkind.Split && j.State != mgmt.JobRuns)
	})
	v, err := mgmt.VolumeExpand.Call(ctx, c.conn, &mgmt.ExpandReq{Name: name, Size: size, By: by, Max: isMax})
	if stop(); err != nil && ctx.Err() != nil {
		err = mgmt.Errorf("it was interrupted. If the volume is being split, that goes on; see 'gofs job list'")
	}
	if err == nil && size > 0 && v.Size >= size+1<<20 { // less may be a set that was rounded up
		err = mgmt.BadRequest("its size is already %s, and volumes cannot shrink", mgmt.FormatSize(v.Size))
	}
	if err == nil && advise {
		c.adviseOnSpare(ctx, v, isMax)
	}
	return c.sized("expand", "volExpand", name, v, err)
}

func (c *cli) volumeClone(ctx context.Context, args grammar.Args) error {
	name := args.Get("<NEW-VOLNAME>")
	size, err := sizeAfter(args, "size")
	if err := cmp.Or(err, checkName(name)); err != nil {
		return err
	}
	q := &mgmt.CloneReq{Name: name, Source: args.Get("<VOLNAME>"), Size: size, Unstarted: args.Has("unstarted")}
	v, err := c.clone(ctx, mgmt.VolumeClone, q)
	return c.sized("clone", "volClone", name, v, err)
}

// clone calls m, and shows the progress meanwhile.
func (c *cli) clone(ctx context.Context, m mgmt.Method[mgmt.CloneReq, *mgmt.Volume], q *mgmt.CloneReq) (*mgmt.Volume,
	error) {
	defer c.watchCopying(ctx, q.Name, func(j *mgmt.Job) bool { return j.Kind == jobkind.Clone })()
	return m.Call(ctx, c.conn, q)
}
