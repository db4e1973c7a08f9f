// Package volfiles makes the volfiles of clients, bricks and heal daemons from the configuration.
package volfiles

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
)

// LogLevel is the pool's option for the logs of the daemons, and of their children other than bricks.
const LogLevel = "cluster.daemon-log-level"

// BrickID is the name under which a brick asks for its volfile, as in GlusterFS.
func BrickID(v *store.Volume, b *store.Brick) string {
	return v.Name + "." + b.ProcessHost() + "." + strings.ReplaceAll(strings.TrimPrefix(b.Path, "/"), "/", "-")
}

// Definition is a volume as volgen wants it.
func Definition(v *store.Volume) *volgen.Volume {
	g := &volgen.Volume{Name: v.Name, ID: v.ID, Replica: v.Replica, Arbiter: v.Arbiter,
		Redundancy: v.Redundancy, Sharded: v.Sharded, Losses: v.Losses, InPool: true, Level: v.Level,
		Graph: v.Graph, Gone: v.Gone, Sets: v.SetNumbers(), Options: map[string]string{}}
	for i := range v.Bricks {
		g.Bricks = append(g.Bricks, Brick(&v.Bricks[i]))
		g.Bricks[i].Size = v.EnforcedSize(i)
	}
	g.LastSnapshot, g.Timeline, g.FencingToken = v.LastSnapshot, v.Timeline, v.FencingToken
	for _, n := range v.Snapshots {
		g.Snapshots = append(g.Snapshots, snapshotOf(v, n))
	}
	for _, o := range v.Options {
		g.Options[o.Key] = o.Value
	}
	g.Trashes, g.Retains, g.Secondary = v.Trashes, v.Retains, v.IsSecondary()
	if g.Secondary {
		g.Options["features.read-only"] = "on"
	}
	g.Provisioned = v.Provision != nil
	if v.Quota.On {
		g.Quota = volgen.Quota{Version: v.Quota.Version, Inherit: v.Quota.Inherit}
		for _, dir := range v.Quota.GFIDs() {
			d := v.Quota.Dirs[dir]
			g.Quota.Limits = append(g.Quota.Limits, volgen.Limit{Dir: dir, Bytes: d.Bytes.Hard, Inodes: d.Inodes.Hard})
			if d.HasDefault() {
				g.Quota.Defaults = append(g.Quota.Defaults,
					volgen.Limit{Dir: dir, Bytes: d.DefaultBytes.Hard, Inodes: d.DefaultInodes.Hard})
			}
		}
	}
	return g
}

// WithAccess is Definition, with what the pool knows of the machines that may use the volume.
func WithAccess(s *store.State, v *store.Volume) *volgen.Volume {
	d := Definition(v)
	d.Detached, d.Rekeyed = slices.Sorted(maps.Keys(s.Removed)), len(s.Secrets.Later)
	certificates := parse.IsOn(d.Options["server.ssl"])
	for _, c := range s.Clients {
		g, granted := c.GrantFor(v)
		if granted && (c.Certified == "" || certificates) && d.AllowsName(cmp.Or(c.Certified, c.Name)) {
			d.Invited = append(d.Invited, volgen.Invited{Name: c.Name, Key: c.Key, Dir: g.Dir, ReadOnly: g.ReadOnly})
		}
	}
	return d
}

// Brick is a brick as volgen wants it.
func Brick(b *store.Brick) volgen.Brick {
	return volgen.Brick{ID: b.ID, Host: b.Host, Path: b.Path, Node: b.Node, Disk: b.Disk, Hidden: b.Hidden(),
		Shunned: b.Shunned(), Arriving: b.Stage == store.Arriving, Size: b.Size}
}

// Mounted returns the volume whose client volfile has this id; nil: none. Mounts with -o transport append that.
func Mounted(s *store.State, id string) *store.Volume {
	_, volume := mgmt.ParseSnapshotVolfile(id)
	return s.Volumes[strings.TrimSuffix(volume, ".tcp")]
}

func snapshotOf(v *store.Volume, n *store.Snapshot) volgen.Snapshot {
	d := volgen.Snapshot{ID: n.ID, Active: n.Active || v.InUse(n)}
	for _, h := range n.Holders {
		d.Holders = append(d.Holders, volgen.Brick{ID: h.ID, Disk: h.Disk}.Identity())
	}
	return d
}

// Client returns the volfile with an id for which Mounted has returned v. d is the Definition of v.
func Client(v *store.Volume, d *volgen.Volume, id string) (text string, _ error) {
	name, _ := mgmt.ParseSnapshotVolfile(id)
	if name == "" {
		return volgen.ClientGraph(d).String(), nil
	}
	for _, n := range v.Listed() {
		switch {
		case n.Name == name && (n.Active || v.InUse(n)):
			return volgen.SnapshotGraph(d, snapshotOf(v, n)).String(), nil
		case n.Name == name:
			return "", mgmt.Errorf("Snapshot %s is not activated; run gofs snapshot activate %[1]s on a server", name)
		case n.Active:
			text += fmt.Sprintln(n.ID, n.Name)
		}
	}
	if name != mgmt.AnySnapshot {
		return "", &mgmt.Error{Code: mgmt.CodeNoVolume, Message: "Volume " + v.Name + " has no snapshot " + name}
	}
	return text, nil
}

// Find returns the volfile with this id, as node gives it out. It may be the client volfile of a volume, a brick's by
// its BrickID, or that of the node's heal daemon, gateway or NFS server. For mgmt.LogLevelID it is the log level.
func Find(s *store.State, node, id string) (string, error) {
	if id == volgen.HealID {
		if g := Heal(s, node); g != nil {
			return g.String(), nil
		}
		return "", nil
	}
	if id == mgmt.LogLevelID {
		return s.Option(LogLevel), nil
	}
	if id == volgen.GatewayID {
		return volgen.GatewayGraph(withSnapshots(s, Exported(s)), s.Handover, s.Level).String(), nil
	}
	if id == volgen.NFSID {
		return volgen.NFSGraph(withSnapshots(s, ServedByNFS(s)), s.Level).String(), nil
	}
	if v := Mounted(s, id); v != nil {
		return Client(v, Definition(v), id)
	}
	name, _, _ := strings.Cut(id, ".")
	if v := s.Volumes[name]; v != nil {
		for i := range v.Bricks {
			if BrickID(v, &v.Bricks[i]) == id {
				return volgen.BrickGraph(WithAccess(s, v), i).String(), nil
			}
		}
	}
	return "", &mgmt.Error{Code: mgmt.CodeNoVolume, Message: "Volume " + name + " does not exist"}
}

// Changed lists the ids of the volfiles that may differ between two states.
func Changed(before, after *store.State) []string {
	var out []string
	sameAdmission := before.SameAdmission(after)
	for name, v := range after.Volumes {
		if before.Volumes[name] == v && sameAdmission {
			continue // volumes are immutable: the same one is unchanged
		}
		out = append(out, name, name+".tcp")
		for _, n := range v.Listed() {
			out = append(out, mgmt.SnapshotVolfile(n.Name, name))
		}
		for i := range v.Bricks {
			out = append(out, BrickID(v, &v.Bricks[i]))
		}
	}
	if out != nil || len(before.Volumes) != len(after.Volumes) || before.Handover != after.Handover {
		out = append(out, volgen.HealID, volgen.GatewayID, volgen.NFSID)
	}
	if before.Option(LogLevel) != after.Option(LogLevel) {
		out = append(out, mgmt.LogLevelID)
	}
	return out
}

// Heal is the volfile of a node's heal daemon, nil if there is nothing to heal.
func Heal(s *store.State, node string) *volfile.Graph {
	var vols []volgen.HealVolume
	for _, name := range s.Names() {
		v := s.Volumes[name]
		if v.Status != store.Started {
			continue
		}
		h := volgen.HealVolume{Volume: Definition(v), Local: make([]bool, len(v.Bricks))}
		for i, b := range v.Bricks {
			h.Local[i] = b.Node == node
		}
		vols = append(vols, h)
	}
	return volgen.HealGraph(vols)
}

// Healed tells whether heal daemons work for a volume.
func Healed(v *store.Volume) bool {
	value, set := v.Option(volgen.HealSwitch(v.Redundancy))
	return v.Replica > 1 && (!set || parse.IsOn(value))
}

// Exported returns the names of the volumes that gateways serve to GlusterFS's clients.
func Exported(s *store.State) []string {
	return slices.DeleteFunc(slices.Clone(s.Names()), func(name string) bool {
		value, _ := s.Volumes[name].Option(volgen.GlusterClients)
		return !parse.IsOn(value) || s.Volumes[name].Status != store.Started
	})
}

// ServedByNFS returns the names of the volumes that NFS servers export. Those that are stopped are among them, so that
// their clients wait.
func ServedByNFS(s *store.State) []string {
	return slices.DeleteFunc(slices.Clone(s.Names()), func(name string) bool {
		value, _ := s.Volumes[name].Option(volgen.NFSDisable)
		return !volgen.ServesNFS(value)
	})
}

// withSnapshots returns some volumes and their activated snapshots.
func withSnapshots(s *store.State, volumes []string) (exports []volgen.Export) {
	for _, name := range volumes {
		d := Definition(s.Volumes[name])
		exports = append(exports, volgen.Export{Name: name, Volume: d})
		for _, n := range s.Volumes[name].Listed() {
			if n.Active {
				path := strings.TrimPrefix(mgmt.SnapshotVolfile(n.Name, name), "/")
				exports = append(exports, volgen.Export{Name: path, Volume: d, Snapshot: n.UUID})
			}
		}
	}
	return exports
}
