package provision

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// locate reads host:/path. The path stays as it was written.
func (p *Provisioner) locate(ctx context.Context, name string) (*store.Device, error) {
	host, rest, ok := strings.Cut(name, ":/")
	if host = strings.Trim(host, "[]"); !ok || host == "" {
		return nil, mgmt.BadRequest("%q is not a valid device; use HOST:/PATH", name)
	}
	node, ok := p.pool.HostOfBrick(ctx, host)
	if !ok {
		return nil, mgmt.BadRequest("Host %s is not in 'Peer in Cluster' state", host)
	}
	return &store.Device{Node: node, Host: host, Path: "/" + rest}, nil
}

// device returns the device with this name or ID, as the whole pool has it.
func (p *Provisioner) device(ctx context.Context, name string) (*store.Device, error) {
	if err := p.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	at, _ := p.locate(ctx, name)
	for _, d := range p.pool.State().DeviceList() {
		if d.ID == name || at != nil && d.Node == at.Node && path.Clean(d.Path) == path.Clean(at.Path) {
			return d, nil
		}
	}
	return nil, &mgmt.Error{Code: mgmt.CodeNoDevice, Message: "Device " + name + " does not exist"}
}

// addDevice answers mgmt.DeviceAdd.
func (p *Provisioner) addDevice(ctx context.Context, q *mgmt.DeviceAddReq) (*mgmt.Device, error) {
	err := cmp.Or(CheckLabels(store.Labels{Zone: q.Zone, Tags: q.Tags}), CheckSize(cmp.Or(q.Size, placement.LeastSize)))
	if err != nil {
		return nil, err
	}
	if old, err := p.device(ctx, q.Device); err == nil {
		return nil, isDevice(old)
	} else if mgmt.ErrorCode(err) != mgmt.CodeNoDevice {
		return nil, err
	}
	d, err := p.claim(ctx, q)
	if err != nil {
		return nil, err
	}
	if _, err := p.pool.Commit(ctx, &store.Command{AddDevice: d}); err != nil {
		if old, _ := p.device(ctx, d.ID); old != nil {
			return nil, isDevice(old)
		}
		return nil, err
	}
	if q.Zone != "" {
		if err := p.label(ctx, d.Node, store.Labels{Zone: q.Zone}, mgmt.TagChange{}); err != nil {
			return nil, err
		}
	}
	added := describeDevice(p.pool.State(), d, store.Use{}, mgmt.Survey{Available: d.Size})
	return &added, nil
}

func isDevice(d *store.Device) error {
	return &mgmt.Error{Code: mgmt.CodeExists, Message: "it is device " + d.Name() + " already"}
}

// claim has the node make the disk of q ready.
func (p *Provisioner) claim(ctx context.Context, q *mgmt.DeviceAddReq) (*store.Device, error) {
	d, err := p.locate(ctx, q.Device)
	if err != nil {
		return nil, err
	}
	nodes := []string{d.Node}
	claims, errs := pool.Each(ctx, p.pool, nodes, longWork, mgmt.MemberClaimDevice,
		&mgmt.ClaimReq{Index: p.pool.Index(), Path: d.Path, Force: q.Force, Wipe: q.Wipe, Thin: q.Thin})
	if err := cmp.Or(errs.Reached()[d.Node], p.pool.FirstRefusal(nodes, errs, pool.Staging)); err != nil {
		return nil, err
	}
	c := claims[d.Node]
	if d.ID, d.Dir, d.Raw, d.Thin, d.Size, d.Tags = c.ID, c.Dir, c.Raw, c.Thin, q.Size, q.Tags; q.Size == 0 {
		d.Size, d.Total = c.Available, c.Total
	}
	return d, nil
}

// survey asks the nodes about their disks, and returns the answers by the devices' IDs.
func (p *Provisioner) survey(ctx context.Context, strays bool) map[string]mgmt.Survey {
	nodes := map[string]bool{}
	for _, d := range p.pool.State().Devices {
		if alive, _ := p.pool.Alive(d.Node); alive {
			nodes[d.Node] = true
		}
	}
	answers, _ := pool.Each(ctx, p.pool, slices.Collect(maps.Keys(nodes)), diskTime, mgmt.MemberDevices,
		&mgmt.SurveyReq{Index: p.pool.Index(), Strays: strays})
	out := map[string]mgmt.Survey{}
	for _, a := range answers {
		maps.Copy(out, a)
	}
	return out
}

// findDisks answers mgmt.DeviceFind.
func (p *Provisioner) findDisks(ctx context.Context, _ *mgmt.None) (*mgmt.FoundDisks, error) {
	found := &mgmt.FoundDisks{Disks: []mgmt.EmptyDisk{}}
	peers := p.pool.List()
	slices.SortFunc(peers, func(a, b mgmt.Peer) int { return strings.Compare(a.Host, b.Host) })
	answers, errs := pool.Each(ctx, p.pool, p.pool.State().NodeIDs(), searchTime, mgmt.MemberEmptyDisks, &mgmt.None{})
	for _, peer := range peers {
		if err := errs[peer.UUID]; err != nil {
			found.Unasked = append(found.Unasked, fmt.Sprintf("%s: %v", peer.Host, err))
		}
		for _, disk := range answers[peer.UUID] {
			disk.Host = peer.Host
			found.Disks = append(found.Disks, disk)
		}
	}
	return found, ctx.Err()
}

// listDevices answers mgmt.DeviceList.
func (p *Provisioner) listDevices(ctx context.Context, _ *mgmt.None) ([]mgmt.Device, error) {
	s := p.pool.State()
	return describeDevices(s, p.survey(ctx, true)), nil
}

func describeDevices(s *store.State, surveys map[string]mgmt.Survey) []mgmt.Device {
	out, uses := []mgmt.Device{}, s.Uses()
	for _, d := range s.DeviceList() {
		survey, ok := surveys[d.ID]
		if !ok {
			survey.Problem = "host " + d.Host + " is not connected"
		}
		out = append(out, describeDevice(s, d, uses[d.ID], survey))
	}
	return out
}

func describeDevice(s *store.State, d *store.Device, use store.Use, survey mgmt.Survey) mgmt.Device {
	node := s.NodeLabels[d.Node]
	r := mgmt.Device{ID: d.ID, NodeID: d.Node, Host: d.Host, Path: d.Path, Zone: node.Zone, Tags: map[string]string{},
		State: cmp.Or(d.State, mgmt.Enabled), Problem: survey.Problem, Strays: survey.Strays,
		Filesystem: survey.Filesystem,
		Size:       d.Size, Promised: use.Promised, Free: d.Size - min(d.Size, use.Promised), Bricks: use.Bricks}
	maps.Copy(r.Tags, node.Tags)
	maps.Copy(r.Tags, d.Tags)
	if d.Takes() && !node.Takes() {
		r.State = mgmt.Disabled
	}
	// Other files may have filled the disk. The few of the filesystem and the daemon come out of store.KeptShare, or a
	// spare disk would be just too small for the brick of an equal one.
	if d.Total > 0 && survey.Problem == "" {
		r.Free = min(r.Free, survey.Available+min(survey.Available, d.Total/store.KeptShare/4))
	}
	return r
}

// CheckLabels refuses what conditions and tables could not hold.
func CheckLabels(l store.Labels) error {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-"
	if len(l.Zone) > 63 || strings.Trim(l.Zone, letters) != "" {
		return mgmt.BadRequest("%q is not a valid zone; use up to 63 letters, digits and _.-", l.Zone)
	}
	if !slices.Contains([]string{"", mgmt.Enabled, mgmt.Disabled, mgmt.Emptying, mgmt.Drained}, l.State) {
		return mgmt.BadRequest("%q is not a valid state; use %s or %s", l.State, mgmt.Enabled, mgmt.Disabled)
	}
	for key, value := range l.Tags {
		if key == "" || len(key) > 32 || strings.Trim(key, letters) != "" || len(value) > 64 ||
			strings.ContainsFunc(value, func(r rune) bool { return r < ' ' }) {
			return mgmt.BadRequest("%q is not a valid tag; use 1 to 32 letters, digits and _.- for the name, and up "+
				"to 64 characters for the value", key+"="+value)
		}
	}
	return nil
}

// label changes the labels of a node or a device.
func (p *Provisioner) label(ctx context.Context, id string, l store.Labels, tags mgmt.TagChange) error {
	l.Tags = tags.Set
	if err := CheckLabels(l); err != nil {
		return err
	}
	c := &store.SetLabels{ID: id, Labels: l, ClearTags: tags.Clear, DeleteTags: tags.Delete}
	_, err := p.pool.Commit(ctx, &store.Command{SetLabels: c})
	return err
}

// setDevice answers mgmt.DeviceSet.
func (p *Provisioner) setDevice(ctx context.Context, q *mgmt.DeviceSetReq) error {
	d, err := p.device(ctx, q.Device)
	if err != nil {
		return err
	}
	return p.label(ctx, d.ID, store.Labels{State: q.State}, q.Tags)
}

// setPeer answers mgmt.PeerSet.
func (p *Provisioner) setPeer(ctx context.Context, q *mgmt.PeerSetReq) error {
	node, err := p.pool.Member(ctx, q.Host)
	if err != nil {
		return err
	} else if q.State == mgmt.Emptying {
		return mgmt.BadRequest("a server cannot be %s; disable it, and run gofs device drain for each of its devices",
			q.State)
	}
	return p.label(ctx, node, store.Labels{Zone: q.Zone, State: q.State}, q.Tags)
}

// removeDevice answers mgmt.DeviceRemove.
func (p *Provisioner) removeDevice(ctx context.Context, q *mgmt.DeviceRemoveReq) error {
	d, err := p.device(ctx, q.Device)
	if err != nil {
		return err
	}
	p.pool.AwaitCleared(ctx, func(x store.Discard) bool { return x.Device == d.ID })
	switch use := p.pool.State().Uses()[d.ID]; {
	case use.Bricks > 0:
		return &mgmt.Error{Code: mgmt.CodeHasBricks, Message: store.HoldsBricks(d, use.Bricks).Error()}
	case use.Discards > 0 && !q.Force:
		return &mgmt.Error{Code: mgmt.CodeHasBricks, Message: fmt.Sprintf("Device %s has %d old brick(s) that its "+
			"node has not removed yet; wait, or add 'force' if it is permanently lost", d.Name(), use.Discards)}
	}
	index, err := p.pool.Commit(ctx, &store.Command{RemoveDevice: d.ID})
	if err != nil {
		return err
	}
	_, errs := pool.Each(ctx, p.pool, []string{d.Node}, diskTime, mgmt.MemberReleaseDevice,
		&mgmt.ReleaseReq{Index: index, Claim: mgmt.Claim{ID: d.ID, Dir: d.Dir, Raw: d.Raw, Thin: d.Thin}})
	if err := errs[d.Node]; err != nil && !q.Force {
		return mgmt.Errorf("Device %s was removed from the pool, but its node has not released %s: %v",
			d.Name(), d.Dir, err)
	}
	return nil
}
