package mgmt

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/buckets"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/poolfile"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volumes"
)

// checkTime is how long a node may take to look at a disk, which may have to spin up.
const checkTime = time.Minute

// handlePoolFile adds what the daemon answers about the pool as one file.
func (d *daemon) handlePoolFile() {
	mgmt.PoolExport.Handle(d.routes, d.export)
	mgmt.PoolCompare.Handle(d.routes, d.compare)
}

// export answers mgmt.PoolExport. Without a majority it describes what this node knows.
func (d *daemon) export(ctx context.Context, _ *mgmt.None) (*mgmt.TextReply, error) {
	if d.pool.Led() {
		if err := d.pool.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	s, paths := d.pool.State(), map[string]map[string]string{}
	for name, v := range s.Volumes {
		if len(v.Quota.Dirs) > 0 {
			paths[name] = d.quotaPaths(ctx, v)
		}
	}
	host, _ := os.Hostname()
	if node, _ := d.pool.HostOfBrick(ctx, host); node != d.pool.Self() {
		host = "localhost"
	}
	text, err := poolfile.Export(s, cmp.Or(d.cfg.Address, host), paths).Write()
	return &mgmt.TextReply{Text: string(text)}, err
}

// quotaPaths returns where directories with limits are now, by GFID, if that is not where they got them.
func (d *daemon) quotaPaths(ctx context.Context, v *store.Volume) map[string]string {
	list, err := mgmt.QuotaList.Here(ctx, d.routes, &mgmt.QuotaListReq{Name: v.Name})
	if err != nil {
		return nil
	}
	paths := map[string]string{}
	for _, q := range slices.Concat(list.Limits, list.Defaults) {
		old, isLimited := v.Quota.Dirs[q.Dir]
		at := mgmt.UnquotePath(`"` + q.Path + `"`) // it may have been shortened
		if q.Missing {
			paths[q.Dir] = ""
		} else if isLimited && at != old.Path && d.directories(ctx, v.Name, []string{at})[at] == q.Dir {
			paths[q.Dir] = at
		}
	}
	return paths
}

// directories returns the GFIDs of paths in a volume with quotas, and "" for those that do not exist. It returns nil
// if the bricks cannot tell.
func (d *daemon) directories(ctx context.Context, volume string, paths []string) map[string]string {
	list, err := mgmt.QuotaList.Here(ctx, d.routes, &mgmt.QuotaListReq{Name: volume, Paths: paths})
	if err != nil {
		return nil
	}
	dirs := map[string]string{}
	for _, q := range list.Limits {
		dirs[q.Path] = q.Dir
	}
	return dirs
}

// compare answers mgmt.PoolCompare.
func (d *daemon) compare(ctx context.Context, q *mgmt.CompareReq) (*mgmt.Comparison, error) {
	f, refusals := poolfile.Read(q.Text)
	if refusals != nil {
		return &mgmt.Comparison{Refusals: refusals}, nil
	} else if err := d.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	s := d.pool.State()
	facts := &poolfile.Facts{Nodes: d.members(ctx, f.Hosts()), Variables: q.Variables,
		BadBricks: map[string]string{}, Dirs: map[string]map[string]string{}, Users: map[string]poolfile.User{}}
	facts.Disks = d.checkDisks(ctx, s, f, facts.Nodes)
	for _, k := range f.S3Keys {
		user, err := buckets.LookUpUser(k.User)
		facts.Users[k.User] = poolfile.User{User: user, Err: err}
	}
	for name, want := range f.Volumes {
		if v := s.Volumes[name]; v == nil {
			d.checkBricks(ctx, want.Bricks, facts)
		} else if len(want.Quotas) > 0 {
			facts.Dirs[name] = d.directories(ctx, name, slices.Collect(maps.Keys(want.Quotas)))
		}
	}
	var err error
	if facts.Devices, err = mgmt.DeviceList.Here(ctx, d.routes, nil); err != nil {
		return nil, err
	}
	return poolfile.Compare(f, s, facts), ctx.Err()
}

// members returns the UUIDs of the hosts that are in the pool. One whose probe was interrupted is not.
func (d *daemon) members(ctx context.Context, hosts []string) map[string]string {
	joined, nodes := map[string]bool{}, map[string]string{}
	for _, peer := range d.pool.List() {
		joined[peer.UUID] = peer.State == "Peer in Cluster"
	}
	for _, host := range hosts {
		if node, _ := d.pool.HostOfBrick(ctx, host); joined[node] {
			nodes[host] = node
		} else if host == "localhost" {
			nodes[host] = d.pool.Self()
		}
	}
	return nodes
}

// checkDisks has the nodes look at the file's devices that the pool does not know by their paths.
func (d *daemon) checkDisks(
	ctx context.Context, s *store.State, f *poolfile.File, nodes map[string]string) map[string]poolfile.Disk {

	disks := map[string]poolfile.Disk{}
	for host, server := range f.Servers {
		for at, device := range server.Devices {
			if node := nodes[host]; node != "" && poolfile.DeviceAt(s, node, at) == nil {
				found, err := askNode(ctx, d.pool, node, mgmt.MemberCheckDevice,
					&mgmt.ClaimReq{Index: d.pool.Index(), Path: at, Force: device.Force, Thin: device.Thin})
				disks[host+":"+at] = poolfile.Disk{DiskCheck: *cmp.Or(found, &mgmt.DiskCheck{}), Err: err}
			}
		}
	}
	return disks
}

// checkBricks enters the bricks that are not empty in facts. Creating a volume on those would make their files its own.
func (d *daemon) checkBricks(ctx context.Context, names []string, facts *poolfile.Facts) {
	for _, name := range names {
		host, dir, _ := volumes.SplitBrick(name)
		node := facts.Nodes[host]
		if node == "" {
			continue
		}
		q := &mgmt.NewBricksReq{Bricks: []mgmt.Brick{{Host: host, Path: dir, NodeID: node}}}
		if used, err := askNode(ctx, d.pool, node, mgmt.MemberUsedBricks, q); err != nil {
			facts.BadBricks[name] = err.Error()
		} else if len(used) > 0 {
			facts.BadBricks[name] = "it is not empty; choose another directory, or use 'gofs volume create'"
		}
	}
}

func askNode[Q, R any](ctx context.Context, p *pool.Pool, node string, m mgmt.Method[Q, R], q *Q) (R, error) {
	answers, errs := pool.Each(ctx, p, []string{node}, checkTime, m, q)
	return answers[node], cmp.Or(errs.Reached()[node], p.FirstRefusal([]string{node}, errs, pool.Staging))
}
