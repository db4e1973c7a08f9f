package store

import (
	"maps"
	"slices"

	"github.com/gofs/gofs/internal/rules/feature"
)

// Quota is the configuration of a volume's directory quotas.
type Quota struct {
	On bool `json:"on,omitempty"`
	// Version rises with every change, so that clients can tell which brick has the latest limits.
	Version uint64                `json:"version,omitempty"`
	Dirs    map[string]LimitedDir `json:"dirs,omitempty"` // by GFID; never modified
	// Inherit is GlusterFS's quota version, while its limits are still to be read from the bricks.
	Inherit string `json:"inherit,omitempty"`
}

// A LimitedDir is a directory with at least one limit or default.
type LimitedDir struct {
	Path   string `json:"path"` // when a limit was last set; the directory may have been renamed since
	Bytes  Limit  `json:"bytes,omitzero"`
	Inodes Limit  `json:"inodes,omitzero"`
	// The defaults are the limits of each directory in this one, as far as that has none of its own.
	DefaultBytes  Limit `json:"defaultBytes,omitzero"`
	DefaultInodes Limit `json:"defaultInodes,omitzero"`
}

// HasDefault reports whether the directory limits its children.
func (d *LimitedDir) HasDefault() bool { return d.DefaultBytes.Hard > 0 || d.DefaultInodes.Hard > 0 }

// Of returns the limit or default that set changes.
func (d *LimitedDir) Of(set SetLimit) *Limit {
	switch {
	case !set.Default:
		return d.Limit(set.Objects)
	case set.Objects:
		return &d.DefaultInodes
	}
	return &d.DefaultBytes
}

// Limit returns the limit on inodes if objects is set, and otherwise that on bytes.
func (d *LimitedDir) Limit(objects bool) *Limit {
	if objects {
		return &d.Inodes
	}
	return &d.Bytes
}

// A Limit bounds bytes or inodes. The zero value is no limit.
type Limit struct {
	Hard int64 `json:"hard"`
	Soft int64 `json:"soft,omitempty"` // as a percentage of Hard; 0 for the volume's default
}

// ChangeQuota enables or disables a volume's quotas, or sets limits.
type ChangeQuota struct {
	Name    string     `json:"name"`
	Enable  bool       `json:"enable,omitempty"`
	Disable bool       `json:"disable,omitempty"`
	Set     []SetLimit `json:"set,omitempty"`
	// Inherited says that Set has all of GlusterFS's limits. They do not replace any that were set in the meantime.
	Inherited bool `json:"inherited,omitempty"`
}

// SetLimit sets or removes one limit of a directory.
type SetLimit struct {
	Dir     string `json:"dir"` // its GFID
	Path    string `json:"path"`
	Objects bool   `json:"objects,omitempty"`
	Default bool   `json:"default,omitempty"` // it is for each directory in Dir; needs feature.DefaultQuotas
	Limit
}

// QuotaDisabled is the refusal of a command that needs quotas.
func QuotaDisabled() error { return refuse("Quota is disabled, please enable quota") }

// EnableQuota turns quotas on for a volume that is not in a State yet, with the options that GlusterFS shows for that.
func (v *Volume) EnableQuota() {
	v.Quota = Quota{On: true, Version: v.Quota.Version + 1}
	v.SetOptions([]Option{{"features.quota", "on"}, {"features.inode-quota", "on"},
		{"features.quota-deem-statfs", "on"}})
}

func (v *Volume) disableQuota() {
	v.Quota = Quota{Version: v.Quota.Version + 1}
	v.SetOptions([]Option{{"features.quota", "off"}, {"features.inode-quota", "off"}})
	v.Options = resetOptions(v.Options, []string{"features.quota-deem-statfs", "features.default-soft-limit",
		"features.soft-timeout", "features.hard-timeout", "features.alert-time"})
}

func (s *State) changeQuota(c *ChangeQuota) (*State, error) {
	v, err := s.volume(c.Name)
	switch {
	case err != nil:
		return nil, err
	case c.Enable && v.Quota.On:
		return nil, refuse("Quota is already enabled")
	case c.Enable:
		return s.with(v, (*Volume).EnableQuota), nil
	case !v.Quota.On:
		return nil, QuotaDisabled()
	case c.Disable:
		return s.with(v, (*Volume).disableQuota), nil
	case c.Inherited && v.Quota.Inherit == "":
		return s, nil
	}
	q := Quota{On: true, Version: v.Quota.Version + 1, Dirs: map[string]LimitedDir{}}
	if maps.Copy(q.Dirs, v.Quota.Dirs); !c.Inherited {
		q.Inherit = v.Quota.Inherit
	}
	for _, set := range c.Set {
		if set.Default && s.Level < feature.DefaultQuotas {
			return nil, refuse("a default limit needs feature level %v, and the pool has %v; see 'gofs pool level'",
				feature.DefaultQuotas, s.Level)
		}
		d := q.Dirs[set.Dir]
		if limit := d.Of(set); !c.Inherited || limit.Hard == 0 {
			d.Path, *limit = set.Path, set.Limit
		}
		if q.Dirs[set.Dir] = d; d.Bytes.Hard == 0 && d.Inodes.Hard == 0 && !d.HasDefault() {
			delete(q.Dirs, set.Dir)
		}
	}
	return s.with(v, func(v *Volume) { v.Quota = q }), nil
}

// GFIDs lists the keys of Dirs, sorted.
func (q *Quota) GFIDs() []string { return slices.Sorted(maps.Keys(q.Dirs)) }
