package volumes

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// status is volume status. Bricks of nodes that do not answer are not in it; StatusReply.Away names these nodes.
func (vs *Volumes) status(ctx context.Context, q *mgmt.StatusReq) (*mgmt.StatusReply, error) {
	names := vs.pool.State().Names()
	if q.Name != "" && q.Name != all {
		v, err := vs.started(q.Name, "Volume %s is not started")
		if err != nil {
			return nil, err
		}
		q.Brick = brickName(q.Brick)
		if !hasBrick(v, q.Brick) {
			return nil, mgmt.Errorf("No brick %s in volume %s", q.Brick, q.Name)
		}
		names = []string{v.Name}
	}
	limit := bricks.StatusTime(q, len(names))
	parts, errs := pool.Each(ctx, vs.pool, vs.pool.State().NodeIDs(), limit, mgmt.MemberStatus, q)
	r := merge(vs.pool.State(), names, parts)
	r.Away = vs.unreachable(errs)
	if q.Brick != "" || q.Detail || q.View != "" {
		return r, nil
	}
	healers, _ := pool.Each(ctx, vs.pool, slices.Collect(maps.Keys(parts)), limit, mgmt.MemberHealer, nil)
	var exporters map[string]*mgmt.ProcessState
	if len(volfiles.ServedByNFS(vs.pool.State())) > 0 {
		exporters, _ = pool.Each(ctx, vs.pool, slices.Collect(maps.Keys(parts)), limit, mgmt.MemberNFS, nil)
	}
	var s3 map[string]*mgmt.S3Server
	if len(vs.pool.State().Buckets) > 0 {
		s3, _ = pool.Each(ctx, vs.pool, slices.Collect(maps.Keys(parts)), limit, mgmt.MemberS3, nil)
	}
	for i := range r.Volumes {
		if v := vs.pool.State().Volumes[r.Volumes[i].Name]; v != nil {
			r.Volumes[i].Tasks = vs.tasks(v)
			r.Volumes[i].Daemons = slices.Concat(vs.nfsServers(v, exporters), vs.s3Servers(v, s3),
				vs.healers(v, healers))
		}
	}
	return r, nil
}

// nfsServers lists the NFS servers if they export v, each with the clients of v and its snapshots only.
func (vs *Volumes) nfsServers(v *store.Volume, states map[string]*mgmt.ProcessState) (out []mgmt.ProcessState) {
	s := vs.pool.State()
	for _, id := range s.NodeIDs() {
		if states[id] == nil || !slices.Contains(volfiles.ServedByNFS(s), v.Name) {
			continue
		}
		st := vs.placed(*states[id], id)
		if st.NFS != nil {
			isOthers := func(c mgmt.NFSClient) bool { return path.Base(c.Export) != v.Name }
			st.NFS = &mgmt.NFSStatus{Calls: st.NFS.Calls,
				Clients: slices.DeleteFunc(slices.Clone(st.NFS.Clients), isOthers)}
		}
		out = append(out, st)
	}
	return out
}

// s3Servers lists the S3 servers if v has buckets.
func (vs *Volumes) s3Servers(v *store.Volume, servers map[string]*mgmt.S3Server) (out []mgmt.ProcessState) {
	s := vs.pool.State()
	for _, id := range s.NodeIDs() {
		if server := servers[id]; server != nil && s.BucketsIn(v.Name) != nil {
			out = append(out, vs.placed(mgmt.ProcessState{Name: mgmt.S3ServerName, Online: server.Online,
				PID: server.PID, Port: server.Port}, id))
		}
	}
	return out
}

// placed returns st with the name of its node, as volume status shows it.
func (vs *Volumes) placed(st mgmt.ProcessState, node string) mgmt.ProcessState {
	if st.Host, st.NodeID = vs.pool.NameOf(node), node; node == vs.pool.Self() {
		st.Host = "localhost"
	}
	return st
}

// unreachable lists the nodes among errs that were not reached, with since when.
func (vs *Volumes) unreachable(errs pool.Errors) (out []mgmt.Away) {
	for _, id := range slices.Sorted(maps.Keys(errs)) {
		if !errors.Is(errs[id], mgmt.ErrConnection) {
			continue
		}
		a := mgmt.Away{Host: vs.pool.NameOf(id)}
		up, since := vs.pool.Alive(id)
		if a.Silent = up && errors.Is(errs[id], pool.ErrSilent); !up && !since.IsZero() {
			a.Since = since.Format(time.RFC3339)
		}
		out = append(out, a)
	}
	return out
}

// merge puts the bricks that the nodes have told of into the order of their volumes.
func merge(s *store.State, names []string, parts map[string]*mgmt.StatusReply) *mgmt.StatusReply {
	type place struct{ volume, node, path string }
	states := map[place]mgmt.BrickState{}
	for _, p := range parts {
		for _, v := range p.Volumes {
			for _, b := range v.Bricks {
				states[place{v.Name, b.NodeID, b.Path}] = b
			}
		}
	}
	r := &mgmt.StatusReply{Volumes: []mgmt.VolumeProcesses{}}
	for _, name := range names {
		v := s.Volumes[name]
		if v == nil {
			continue // deleted just now
		}
		if v.Status != store.Started {
			r.NotStarted = append(r.NotStarted, name)
			continue
		}
		found := mgmt.VolumeProcesses{Name: name, Bricks: []mgmt.BrickState{}}
		for _, b := range v.Bricks {
			if st, ok := states[place{name, b.Node, b.Path}]; ok {
				found.Bricks = append(found.Bricks, st)
			}
		}
		r.Volumes = append(r.Volumes, found)
	}
	return r
}
