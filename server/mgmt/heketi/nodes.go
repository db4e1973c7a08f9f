package heketi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

type nodeRequest struct {
	Zone      int `json:"zone"`
	Hostnames struct {
		Manage  []string `json:"manage"`
		Storage []string `json:"storage"`
	} `json:"hostnames"`
	Cluster string            `json:"cluster"`
	Tags    map[string]string `json:"tags,omitempty"`
}

type nodeInfo struct {
	nodeRequest
	ID      string       `json:"id"`
	State   string       `json:"state"`
	Devices []deviceInfo `json:"devices"`
}

// node returns a node that was registered, or that has got devices by the command line.
func (s *Server) node(id string) *store.HeketiNode {
	if n, ok := s.Pool.State().HeketiNodes[uuidOf(id)]; ok {
		return &n
	}
	if devices := s.devicesOf(uuidOf(id)); len(devices) > 0 {
		names := []string{devices[0].Host}
		return &store.HeketiNode{UUID: uuidOf(id), Manage: names, Storage: names}
	}
	return nil
}

func (s *Server) devicesOf(node string) []*store.Device {
	return slices.DeleteFunc(s.Pool.State().DeviceList(), func(d *store.Device) bool { return d.Node != node })
}

func (s *Server) nodeIDs() []string {
	ids := []string{}
	for _, uuid := range s.Pool.State().NodeIDs() {
		if s.node(idOf(uuid)) != nil {
			ids = append(ids, idOf(uuid))
		}
	}
	return ids
}

func (s *Server) addNode(r *http.Request) (any, error) {
	var q nodeRequest
	if err := read(r, &q); err != nil {
		return nil, err
	}
	names := slices.Concat(q.Hostnames.Manage, q.Hostnames.Storage)
	switch {
	case q.Zone < 1:
		return nil, invalid("zone: must be 1 or more")
	case len(q.Hostnames.Manage) == 0 || len(q.Hostnames.Storage) == 0 || slices.Contains(names, ""):
		return nil, invalid("hostnames: manage and storage need a name each")
	case s.cluster(q.Cluster) == nil:
		return nil, refuse(http.StatusNotFound, "Cluster id does not exist")
	}
	for _, n := range s.Pool.State().HeketiNodes {
		for _, name := range slices.Concat(n.Manage, n.Storage) {
			if slices.Contains(names, name) {
				return nil, refuse(http.StatusConflict, "Hostname %s already used by node with id %s", name,
					idOf(n.UUID))
			}
		}
	}
	if s.Config.open {
		host := q.Hostnames.Storage[0]
		if _, member := s.Pool.HostOfBrick(r.Context(), host); !member {
			return nil, refuse(http.StatusForbidden, "%s is not in the pool, and an unauthenticated request cannot "+
				"add it; run 'gofs peer probe %[1]s' on a server first", host)
		}
	}
	return change(func(ctx context.Context) (string, error) { return s.register(ctx, &q) }), nil
}

// register records what the client has said about a node. It adds the node to the pool only for an authenticated
// client, because a member is root on every server.
func (s *Server) register(ctx context.Context, q *nodeRequest) (location string, err error) {
	host := q.Hostnames.Storage[0]
	if !s.Config.open {
		if err := do(ctx, s, mgmt.PeerProbe, &mgmt.NameReq{Name: host}); err != nil {
			return "", fmt.Errorf("%s cannot join the pool; is gofs daemon running there? %w", host, err)
		}
	}
	labels := &mgmt.PeerSetReq{Host: host, Zone: strconv.Itoa(q.Zone), State: mgmt.Enabled,
		Tags: mgmt.TagChange{Set: q.Tags}}
	if err := do(ctx, s, mgmt.PeerSet, labels); err != nil {
		return "", err
	}
	uuid, _ := s.Pool.HostOfBrick(ctx, host)
	n := &store.HeketiNode{UUID: uuid, Manage: q.Hostnames.Manage, Storage: q.Hostnames.Storage}
	_, err = s.Pool.Commit(ctx, &store.Command{SetHeketiNode: n})
	return "/nodes/" + idOf(uuid), err
}

func (s *Server) nodeInfo(_ *http.Request, n *store.HeketiNode) (any, error) {
	state := s.Pool.State()
	labels := state.NodeLabels[n.UUID]
	info := &nodeInfo{ID: idOf(n.UUID), State: stateOf(labels), Devices: []deviceInfo{}}
	info.Zone, _ = strconv.Atoi(labels.Zone) // heketi's zones are numbers; others show as 0
	info.Hostnames.Manage, info.Hostnames.Storage = n.Manage, n.Storage
	info.Cluster, info.Tags = state.HeketiCluster.ID, labels.Tags
	for _, d := range s.devicesOf(n.UUID) {
		info.Devices = append(info.Devices, describeDevice(state, d))
	}
	return info, nil
}

// stateOf is the state of a node or device in heketi's words.
func stateOf(l store.Labels) string {
	states := map[string]string{mgmt.Disabled: "offline", mgmt.Emptying: "offline", mgmt.Drained: "failed"}
	return cmp.Or(states[l.State], "online")
}

// readState reads which state a node or device is to get. what is "Node" or "Device".
func readState(r *http.Request, what string, now store.Labels) (string, error) {
	var q struct{ State string }
	if err := read(r, &q); err != nil {
		return "", err
	}
	state := map[string]string{"online": mgmt.Enabled, "offline": mgmt.Disabled, "failed": mgmt.Drained}[q.State]
	if state == "" {
		return "", invalid("state: must be online, offline or failed")
	}
	if state == mgmt.Drained && now.Takes() {
		return "", refuse(http.StatusBadRequest, "%s must be offline before remove operation is performed; disable it",
			what)
	}
	return state, nil
}

func readTags(r *http.Request) (mgmt.TagChange, error) {
	var q struct {
		Change string `json:"change_type"`
		Tags   map[string]string
	}
	err := read(r, &q)
	switch q.Change {
	case "set", "update":
		return mgmt.TagChange{Clear: q.Change == "set", Set: q.Tags}, err
	case "delete":
		return mgmt.TagChange{Delete: slices.Collect(maps.Keys(q.Tags))}, err
	}
	return mgmt.TagChange{}, cmp.Or(err, invalid("change_type: must be set, update or delete"))
}

func (s *Server) setNodeState(r *http.Request, n *store.HeketiNode) (any, error) {
	state, err := readState(r, "Node", s.Pool.State().NodeLabels[n.UUID])
	return change(func(ctx context.Context) (_ string, err error) {
		for _, d := range s.devicesOf(n.UUID) {
			if state == mgmt.Drained {
				err = cmp.Or(err, do(ctx, s, mgmt.DeviceDrain, &mgmt.NameReq{Name: d.ID}))
			}
		}
		if err != nil {
			return "", err
		}
		return "", do(ctx, s, mgmt.PeerSet, &mgmt.PeerSetReq{Host: n.UUID, State: state})
	}), err
}

func (s *Server) setNodeTags(r *http.Request, n *store.HeketiNode) (any, error) {
	tags, err := readTags(r)
	if err == nil {
		err = do(r.Context(), s, mgmt.PeerSet, &mgmt.PeerSetReq{Host: n.UUID, Tags: tags})
	}
	return s.Pool.State().NodeLabels[n.UUID].Tags, err
}

// deleteNode detaches a node. The one that answers cannot leave its own pool, and is only not shown any more.
func (s *Server) deleteNode(_ *http.Request, n *store.HeketiNode) (any, error) {
	if len(s.devicesOf(n.UUID)) > 0 {
		return nil, refuse(http.StatusConflict, "Unable to delete node [%s] because it contains devices", idOf(n.UUID))
	}
	return change(func(ctx context.Context) (string, error) {
		if n.UUID != s.Pool.Self() {
			return "", do(ctx, s, mgmt.PeerDetach, &mgmt.DetachReq{Host: s.Pool.NameOf(n.UUID), Force: true})
		}
		_, err := s.Pool.Commit(ctx, &store.Command{SetHeketiNode: &store.HeketiNode{UUID: n.UUID}})
		return "", err
	}), nil
}
