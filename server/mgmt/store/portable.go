package store

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A configuration has three parts: what lies on the data disks, what only a backup has, and what is of no use to
// another pool. TestEveryFieldHasItsPlace wants each new field in one of them.

// Portable returns the part of s that may lie on a data disk. It has nothing with which the finder of that disk could
// get into the pool or into anything else, and nothing that makes a pool delete a directory.
func (s *State) Portable() *State {
	p := &State{Level: s.Level, Lineage: s.Lineage, Nodes: s.Nodes, Volumes: maps.Clone(s.Volumes),
		Jobs: maps.Clone(s.Jobs), Options: s.Options, Devices: s.Devices, NodeLabels: s.NodeLabels,
		HeketiCluster: s.HeketiCluster, HeketiNodes: s.HeketiNodes, SnapshotSettings: s.SnapshotSettings,
		Buckets: s.Buckets}
	maps.DeleteFunc(p.Jobs, func(_ string, j *Job) bool { return j.Move != nil })
	for _, a := range s.Addresses {
		p.Addresses = append(p.Addresses, Address{ID: a.ID, Prefix: a.Prefix, Interface: a.Interface,
			Incarnation: a.Incarnation, Removed: a.Removed})
	}
	for name, v := range s.Volumes {
		if len(v.Sessions) > 0 {
			p.Volumes[name] = v.withSessions(func(e *Session) {
				e.Key, e.Certificate, e.Invitation = nil, nil, SiteInvitation{}
			})
		}
	}
	return p
}

// withSessions returns a copy of v in which change has been made to each session.
func (v *Volume) withSessions(change func(*Session)) *Volume {
	c := *v
	c.Sessions = nil
	for _, e := range v.Sessions {
		e = new(*e)
		change(e)
		c.Sessions = append(c.Sessions, e)
	}
	return &c
}

// Private is the part of a configuration that only a backup has. As a command, it adds what the pool lacks.
type Private struct {
	Clients  []Client              `json:"clients,omitempty"`
	Web      Web                   `json:"web,omitzero"`
	Webhooks map[string]Webhook    `json:"webhooks,omitempty"`
	Sessions map[string]SessionKey `json:"sessions,omitempty"` // by their Fingerprint

	S3Keys []S3Key `json:"s3Keys,omitempty"`
	// KeyBuckets says what the names in S3Keys have stood for. The buckets themselves are not restored.
	KeyBuckets []Bucket `json:"keyBuckets,omitempty"`
}

// A SessionKey has the fields of a Session that have these names.
type SessionKey struct {
	Key         []byte `json:"key"`
	Certificate []byte `json:"certificate"`
}

// Private returns that part of s.
func (s *State) Private() *Private {
	p := &Private{Clients: s.Clients, Web: s.Web, Webhooks: s.Webhooks, Sessions: map[string]SessionKey{},
		S3Keys: s.S3Keys, KeyBuckets: s.Buckets}
	for _, v := range s.Volumes {
		for _, e := range v.Sessions {
			if e.Key != nil {
				p.Sessions[e.Fingerprint] = SessionKey{e.Key, e.Certificate}
			}
		}
	}
	return p
}

func (s *State) restorePrivate(p *Private) (*State, error) {
	if err := s.CheckImportLevel(); err != nil {
		return nil, err
	}
	next, _ := s.Restored(p)
	return next, nil
}

// CheckImportLevel refuses an import, a backup or a restore in a pool whose level is too low.
func (s *State) CheckImportLevel() error {
	if s.Level < feature.Import {
		return refuse("this needs feature level %v, and the pool is at level %v; see 'gofs pool level'", feature.Import,
			s.Level)
	}
	return nil
}

// Restored returns a copy of s with what it lacks of p, and names each such thing. What s has is newer, and stays.
func (s *State) Restored(p *Private) (next *State, added []string) {
	next = s.clone()
	for _, c := range p.Clients {
		if !slices.ContainsFunc(next.Clients, func(o Client) bool { return o.Name == c.Name || o.Key == c.Key }) {
			next.Clients, added = append(slices.Clip(next.Clients), c), append(added, "client "+c.Name)
			slices.SortFunc(next.Clients, func(a, b Client) int { return strings.Compare(a.Name, b.Name) })
		}
	}
	for _, l := range p.Web.Logins {
		if with, err := next.addLogin(&AddLogin{Login: l, Key: p.Web.Key}); err == nil {
			next, added = with, append(added, "login "+l.Name)
		}
	}
	added = append(added, next.restoreS3(p)...)
	for _, name := range slices.Sorted(maps.Keys(p.Webhooks)) {
		if with, err := next.addWebhook(p.Webhooks[name]); err == nil {
			next, added = with, append(added, "webhook "+name)
		}
	}
	for _, name := range s.Names() {
		if len(s.Volumes[name].Sessions) == 0 {
			continue
		}
		next.Volumes[name] = s.Volumes[name].withSessions(func(e *Session) {
			if k, ok := p.Sessions[e.Fingerprint]; ok && !bytes.Equal(e.Key, k.Key) {
				e.Key, e.Certificate, e.Problem, e.Revision = k.Key, k.Certificate, "", e.Revision+1
				added = append(added, "the key of geo-replication between "+name+" and "+e.Peer)
			}
		})
	}
	return next, added
}
