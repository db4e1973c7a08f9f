package poolfile

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/devices"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Export describes a pool. alone is the name of a server that has none yet, because it has never met another.
// quotaPaths has the present paths of directories with limits, by volume and GFID; "" if one was deleted.
func Export(s *store.State, alone string, quotaPaths map[string]map[string]string) *File {
	f := &File{Servers: map[string]*Server{}, Options: map[string]Text{}, Snapshots: map[string]Text{},
		Volumes: map[string]*Volume{}, Addresses: map[string]*Address{}, Webhooks: map[string]*Webhook{},
		Emails: map[string]*Email{}}
	for id := range s.Nodes {
		f.Servers[nameOf(s, id, alone)] = exportServer(s, id)
	}
	for _, o := range s.Options {
		f.Options[o.Key] = Text{Value: o.Value}
	}
	defaults := settingsOf(&store.State{Level: s.Level})
	for key, value := range settingsOf(s) {
		if value != defaults[key] {
			f.Snapshots[key] = Text{Value: value}
		}
	}
	for name, v := range s.Volumes {
		if !isKubernetes(v) {
			f.Volumes[name] = exportVolume(v, quotaPaths[name])
		}
	}
	for _, a := range s.Addresses {
		if !a.Removed {
			f.Addresses[a.Prefix.String()] = &Address{Interface: a.Interface}
		}
	}
	exportS3(s, f)
	for name, w := range s.Webhooks {
		if e := exportEmail(w); e != nil {
			f.Emails[name] = e
		} else {
			f.Webhooks[name] = exportWebhook(w)
		}
	}
	return f
}

// nameOf prefers the name that a person has used for the server. The pool may know it only by its address.
func nameOf(s *store.State, node, alone string) string {
	for _, d := range s.DeviceList() {
		if d.Node == node {
			return d.Host
		}
	}
	if hosts := s.Nodes[node].Hosts; len(hosts) > 0 {
		return hosts[0]
	}
	return alone
}

// isKubernetes reports whether the CSI driver or a client of Heketi's API looks after v. A file that named it would
// bring it back after its claim was deleted.
func isKubernetes(v *store.Volume) bool {
	return slices.ContainsFunc(v.Options, func(o store.Option) bool {
		return strings.HasPrefix(o.Key, "user.csi.") || o.Key == "user.heketi.id"
	})
}

// isImplied reports whether the pool has made d by itself, for a volume with named bricks that got a size.
func isImplied(d *store.Device) bool { return path.Base(d.Path) == devices.BesideDir }

func exportServer(s *store.State, node string) *Server {
	l := s.NodeLabels[node]
	out := &Server{Zone: l.Zone, Tags: l.Tags, Disabled: exportDisabled(l), Devices: map[string]*Device{}}
	for _, d := range s.Devices {
		if d.Node != node || isImplied(d) {
			continue
		}
		one := &Device{Thin: d.Thin, Tags: d.Tags, Disabled: exportDisabled(d.Labels)}
		if d.Total == 0 && d.Size >= placement.LeastSize {
			one.Size = Size(d.Size)
		}
		out.Devices[path.Clean(d.Path)] = one
	}
	return out
}

func exportDisabled(l store.Labels) *bool {
	if l.Takes() {
		return nil
	}
	return new(true)
}

func exportVolume(v *store.Volume, quotaPaths map[string]string) *Volume {
	out := &Volume{Size: Size(sizeOf(v)), Replica: v.Replica - v.Arbiter, Arbiter: v.Arbiter,
		Options: map[string]Text{}, Schedules: map[string]*Schedule{}, Quotas: exportQuotas(v, quotaPaths)}
	if v.Redundancy > 0 {
		out.Replica, out.Disperse, out.Redundancy = 0, v.Replica, v.Redundancy
	}
	if p := v.Provision; p != nil {
		out.Tags, out.Zones, out.StrictZones, out.GID = p.Tags, p.Zones, p.StrictZones, int(p.GID)
	}
	for set := range slices.Chunk(v.Bricks, v.Replica) {
		hasNamed := slices.ContainsFunc(set, func(b store.Brick) bool { return !b.IsPools() })
		if v.Provision == nil || v.Provision.Named && hasNamed {
			for _, b := range set {
				out.Bricks = append(out.Bricks, b.Name())
			}
		}
	}
	if v.Status != store.Started {
		out.Started = new(false)
	}
	first := firstOptions(v)
	for _, o := range v.Options {
		if usual, has := first[o.Key]; isSetting(v, o) && (!has || o.Value != usual) {
			out.Options[o.Key] = Text{Value: o.Value}
		}
	}
	if v.SnapshotLimit != store.MostSnapshots {
		out.SnapshotLimit = v.SnapshotLimit
	}
	for _, s := range v.Schedules {
		out.Schedules[s.Name] = &Schedule{When: s.When, Keep: s.Keep}
	}
	return out
}

// sizeOf returns the size that v has, or is on its way to. It has less for a while during a split.
func sizeOf(v *store.Volume) uint64 {
	if v.Split != nil {
		return v.Split.Size
	}
	return v.Size()
}

func exportQuotas(v *store.Volume, paths map[string]string) Quotas {
	if !v.Quota.On {
		return nil
	}
	out := Quotas{}
	for _, dir := range v.Quota.GFIDs() {
		d := v.Quota.Dirs[dir]
		if now, known := paths[dir]; !known || now != "" {
			out[quotable(cmp.Or(now, d.Path))] = &Quota{Limits: exportLimits(d.Bytes, d.Inodes),
				Each: exportLimits(d.DefaultBytes, d.DefaultInodes)}
		}
	}
	return out
}

func exportLimits(bytes, inodes store.Limit) Limits {
	return Limits{Size(bytes.Hard), int(bytes.Soft), int(inodes.Hard), int(inodes.Soft)}
}

// quotable puts a path in quotes if Read would refuse or trim it.
func quotable(at string) string {
	if escaped := mgmt.Escape(at); path.IsAbs(at) && (escaped != at || strings.TrimSpace(at) != at) {
		return `"` + escaped + `"`
	}
	return at
}

// variableFor names the environment variable for a secret of a webhook or an S3 key.
func variableFor(name, secret string) string {
	return "$GOFS_" + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(name)) + "_" + secret
}

func exportWebhook(w store.Webhook) *Webhook {
	out := &Webhook{URL: variableFor(w.Name, "URL"), Severity: w.Severity}
	if w.Token != "" {
		out.Token = variableFor(w.Name, "TOKEN")
	}
	return out
}

// exportEmail returns nil unless email add could have made w.
func exportEmail(w store.Webhook) *Email {
	u, err := url.Parse(w.URL)
	if err != nil {
		return nil
	}
	e := &Email{To: u.Query()["to"], Server: u.Host, From: u.Query().Get("from"), User: u.User.Username(),
		Severity: w.Severity}
	if mgmt.MailURL(e.Server, e.User, e.From, e.To) != w.URL {
		return nil
	} else if w.Token != "" {
		e.Password = variableFor(w.Name, "PASSWORD")
	}
	return e
}
