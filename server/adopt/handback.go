package adopt

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// A handback is what it takes to bring GlusterFS up to date with gofs's configuration.
type handback struct {
	Volumes map[string]*glusterd.Volume // those that have changed; nil for a deleted one
	// Commands are arguments for gluster, which restore the quotas once it is running.
	Commands [][]string
}

// volumes returns the definitions that glusterd has after the undo.
func (rec *record) volumes() map[string]*glusterd.Volume {
	all := maps.Clone(rec.Original.Volumes)
	maps.Copy(all, rec.Handback.Volumes)
	maps.DeleteFunc(all, func(_ string, v *glusterd.Volume) bool { return v == nil })
	return all
}

// translateBack applies the changes between the adoption and now to GlusterFS's original definitions.
func translateBack(rec *record, now *store.State, r *Report) *handback {
	for _, id := range sortedKeys(rec.Adopted.Nodes, now.Nodes) {
		if was, is := rec.Adopted.Nodes[id], now.Nodes[id]; was.UUID == "" {
			r.add(Blocks, "%s was not in GlusterFS's pool. Move its bricks to other servers, and detach it", is.Name())
		} else if is.UUID == "" {
			r.add(Blocks, "%s has been detached, and GlusterFS expects it. Have it join again", was.Name())
		} else if was.Hosts != nil && !slices.Contains(is.Hosts, was.Name()) {
			r.add(Blocks, "GlusterFS knows %s as %s. Change that back with 'gofs peer rename'", is.Name(), was.Name())
		}
	}
	if !slices.Equal(rec.Adopted.Options, now.Options) {
		r.add(Differs, "The options of the whole pool go back to what they were before the adoption")
	}
	if len(now.Clients) > 0 {
		r.add(Differs, "GlusterFS knows no invitations. Invited machines keep their access only if auth.allow has them")
	}
	h := &handback{Volumes: map[string]*glusterd.Volume{}}
	for _, name := range sortedKeys(rec.Adopted.Volumes, now.Volumes) {
		old, adopted, v := rec.Original.Volumes[name], rec.Adopted.Volumes[name], now.Volumes[name]
		if v == nil {
			h.Volumes[name] = nil
			r.add(Carries, "Volume %s stays deleted", name)
			continue
		} else if old == nil || adopted.ID != v.ID {
			old, adopted = blankVolume(v.ID), &store.Volume{}
		}
		checkReturnable(now, v, r)
		if old.Header.Int(thinArbiters) != 0 && (v.Replica != 2 || len(v.Bricks) != len(old.Bricks)) {
			r.add(Blocks, "Volume %s has a thin arbiter for each of its original sets of two. Give it as many such "+
				"sets again", name)
		}
		next := redefine(old, v)
		returnOptions(next.Options, adopted, v, r)
		if v.Quota.On {
			h.returnQuota(next, v, r)
		}
		// glusterd cannot read back its own definition of several sets with a thin arbiter.
		if difference(old, next) != "" || old.Header.Int(thinArbiters) != 0 {
			next.Header["version"] = strconv.Itoa(old.Header.Int("version") + 1)
			h.Volumes[name] = next
		}
		r.add(Carries, "Volume %s (%s), with its present bricks, options and contents", name, shape(v))
	}
	if len(now.Addresses) > 0 {
		r.add(Blocks, "GlusterFS has no floating addresses. Run 'gofs address remove %s'", now.Addresses[0].IP())
	}
	return h
}

func checkReturnable(s *store.State, v *store.Volume, r *Report) {
	if len(v.Snapshots) > 0 {
		r.add(Blocks, "GlusterFS cannot serve the snapshots of volume %s. Copy what you need from them, and run "+
			"'gofs snapshot delete volume %[1]s'", v.Name)
	}
	if v.Timeline > 0 && slices.Contains(volfiles.Exported(s), v.Name) {
		r.add(Blocks, "Volume %s has been restored to a snapshot, so its clients know it by another ID than GlusterFS "+
			"does. Unmount them, and run 'gofs volume set %[1]s gluster-clients off'", v.Name)
	}
	if slices.Contains(volfiles.ServedByNFS(s), v.Name) {
		r.add(Blocks, "GlusterFS cannot serve the NFS clients of volume %s. Unmount them, and run "+
			"'gofs volume set %[1]s nfs.disable on'", v.Name)
	}
	if names := s.BucketsIn(v.Name); names != nil {
		r.add(Blocks, "GlusterFS cannot serve the S3 buckets of volume %s. Run 'gofs s3 bucket delete %s'", v.Name,
			names[0])
	}
	if len(v.Sessions) > 0 {
		r.add(Blocks, "GlusterFS cannot continue the geo-replication of volume %s. Delete its sessions", v.Name)
	}
	if len(v.Schedules) > 0 {
		r.add(Differs, "Volume %s loses its snapshot schedules", v.Name)
	}
	if slices.ContainsFunc(v.Bricks, func(b store.Brick) bool { return b.IsPools() }) {
		r.add(Blocks, "Volume %s has bricks on devices that gofs manages. Move them to directories of your own with "+
			"'gofs volume replace-brick', or copy its data elsewhere and delete it", v.Name)
	} else if v.Provision != nil {
		r.add(Differs, "Volume %s loses its size, and can fill its disks", v.Name)
	}
	if s.CheckNoJob(v) != nil || v.CheckSettled() != nil ||
		slices.ContainsFunc(v.Bricks, func(b store.Brick) bool { return !b.Runs() }) {
		r.add(Blocks, "Volume %s is being rebalanced, or its bricks are being changed. Finish that first", v.Name)
	}
}

// blankVolume is the starting point for a volume that was created under gofs.
func blankVolume(id string) *glusterd.Volume {
	return &glusterd.Volume{Options: glusterd.Fields{}, Header: glusterd.Fields{"volume-id": id, "transport-type": "0",
		"username": fop.NewGFID().String(), "password": fop.NewGFID().String(), "quota-version": "0",
		"parent_volname": "N/A", "snap-max-hard-limit": "256"}}
}

// redefine returns a copy of old with the shape, bricks and status of v.
func redefine(old *glusterd.Volume, v *store.Volume) *glusterd.Volume {
	next := &glusterd.Volume{Header: maps.Clone(old.Header), Options: maps.Clone(old.Options)}
	numbers := map[string]int{"type": glusterd.Replicate, "count": len(v.Bricks), "sub_count": v.Replica,
		"status": slices.Index(statuses, v.Status), "replica_count": v.Copies(), "arbiter_count": v.Arbiter,
		"disperse_count": 0, "redundancy_count": v.Redundancy}
	if v.Redundancy > 0 {
		numbers["type"], numbers["disperse_count"] = glusterd.Disperse, v.Replica
	} else if v.Replica == 1 {
		numbers["type"], numbers["sub_count"] = glusterd.Distribute, 0
	}
	for key, n := range numbers {
		next.Header[key] = strconv.Itoa(n)
	}
	if v.Arbiter == 0 {
		delete(next.Header, "arbiter_count")
	}
	for _, b := range v.Bricks {
		next.Bricks = append(next.Bricks, glusterd.Brick{Node: b.Node, Host: b.Host, Path: b.Path, ID: b.ID})
	}
	return next
}

// returnOptions applies the difference between adopted and v to options.
func returnOptions(options glusterd.Fields, adopted, v *store.Volume, r *Report) {
	now := volfiles.Definition(v).Options
	before := map[string]string{}
	for _, o := range adopted.Options {
		before[o.Key] = o.Value
	}
	for _, key := range sortedKeys(before, now) {
		switch value, set := now[key]; {
		case value == before[key], key == volgen.GlusterClients, key == volgen.LocalGateways, key == writeBack,
			key == "client.ssl", key == volgen.TrashMaxAge, key == volgen.TrashMaxSize, key == volgen.SoleDirectories,
			volgen.IsNFSSetting(key) && before[key] == "": // a GlusterFS without its NFS server does not know them
		case key == "server.ssl":
			if parse.IsOn(value) != parse.IsOn(before[key]) {
				r.add(Blocks, "Volume %s: server.ssl has changed since the adoption, and GlusterFS cannot use gofs's "+
					"certificates. Check auth.allow, and change it back", v.Name)
			}
		case set && (key != "cluster.quorum-type" || value != volgen.Witness):
			options[key] = value
		default:
			delete(options, key)
		}
	}
	if v.Sharded && !parse.IsOn(options["features.shard"]) {
		options["features.shard"] = "on"
		r.add(Differs, "Volume %s gets features.shard on, without which GlusterFS would corrupt sharded files", v.Name)
	}
	if v.Sharded && v.Losses > 0 {
		r.add(Differs, "Volume %s has lost a set's files, and GlusterFS reads lost shards as zeros. First restore or "+
			"delete the large files that give I/O errors", v.Name)
	}
	if v.Trashes {
		r.add(Differs, "Volume %s: what gofs has put into .trashcan stays there as ordinary files, and no longer "+
			"expires. Restore or empty it first if you like", v.Name)
	}
	if p := volumes.WORMPolicy(v); p != nil && p.Compliance && before[volgen.WORMMode] != volgen.WORMCompliance {
		r.add(Blocks, "Volume %s has been put into WORM's enterprise mode, which GlusterFS would not keep", v.Name)
	} else if p != nil {
		r.add(Differs, "Volume %s: GlusterFS protects WORM files only while its options are on, and by their present "+
			"values. It lets root punch holes in them", v.Name)
	}
	if key := "performance.parallel-readdir"; parse.IsOn(options[key]) {
		options[key] = "off"
		r.add(Differs, "Volume %s gets %s off. GlusterFS would otherwise list files twice that gofs has renamed",
			v.Name, key)
	}
	if parse.IsOn(options[volgen.Bitrot]) || parse.IsOn(before[volgen.Bitrot]) {
		options[volgen.Bitrot], options[volgen.Scrub] = "off", "Inactive"
		r.add(Differs, "Volume %s: bitrot detection is turned off. Remove the trusted.bit-rot xattrs from the bricks "+
			"before you enable it, or GlusterFS takes the files that have changed for corrupt", v.Name)
	}
}

// returnQuota has GlusterFS enable quota anew. That makes it count again, and ignore the totals that gofs has let go
// stale.
func (h *handback) returnQuota(next *glusterd.Volume, v *store.Volume, r *Report) {
	if v.Status != store.Started || v.Quota.Inherit != "" {
		r.add(Blocks, "The quotas of volume %s can go back only while it is started, and once 'gofs volume quota "+
			"%[1]s list' shows them", v.Name)
	}
	r.add(Differs, "Volume %s: GlusterFS has to count its files again, and quotas are too lenient until then", v.Name)
	quota := func(words ...string) {
		h.Commands = append(h.Commands, append([]string{"volume", "quota", v.Name}, words...))
	}
	quota("enable")
	for _, gfid := range v.Quota.GFIDs() {
		d := v.Quota.Dirs[gfid]
		if d.HasDefault() {
			r.add(Differs, "Volume %s: GlusterFS has no default limits. The directories in %s keep theirs, but new "+
				"ones will have none", v.Name, d.Path)
		}
		for _, op := range []string{mgmt.QuotaLimitUsage, mgmt.QuotaLimitObjects} {
			if l := d.Limit(op == mgmt.QuotaLimitObjects); l.Hard > 0 && l.Soft > 0 {
				quota(op, d.Path, fmt.Sprint(l.Hard), fmt.Sprint(l.Soft))
			} else if l.Hard > 0 {
				quota(op, d.Path, fmt.Sprint(l.Hard))
			}
		}
	}
	const deem = "features.quota-deem-statfs"
	if value, _ := v.Option(deem); !parse.IsOn(value) {
		h.Commands = append(h.Commands, []string{"volume", "set", v.Name, deem, "off"})
	}
	next.Options["features.quota"], next.Options["features.inode-quota"] = "off", "off"
	delete(next.Options, deem)
}
