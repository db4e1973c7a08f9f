package poolfile

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/addresses"
	"github.com/gofs/gofs/server/mgmt/provision"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/volfile/volgen"
)

// MaxLength is the size of the longest file in bytes, which is enough for thousands of volumes.
const MaxLength = 4 << 20

// Read returns the file, or all that is wrong with it whatever the pool is like.
func Read(text []byte) (_ *File, refusals []string) {
	r, f := &reader{}, &File{}
	if len(text) > MaxLength {
		r.refuse(1, "the file has more than %s, so it does not describe a pool", mgmt.FormatSize(MaxLength))
	} else if top := r.load(text); top != nil {
		r.fields(top, "the file", keys{
			"servers":   func(n *yaml.Node) { f.Servers = named(r, n, bare, r.server) },
			"options":   func(n *yaml.Node) { f.Options = named(r, n, fullKey, r.option) },
			"snapshots": func(n *yaml.Node) { f.Snapshots = r.snapshotSettings(n) },
			"volumes":   func(n *yaml.Node) { f.Volumes = named(r, n, strings.TrimSpace, r.volume) },
			"addresses": func(n *yaml.Node) { f.Addresses = named(r, n, plainPrefix, r.address) },
			"buckets":   func(n *yaml.Node) { f.Buckets = named(r, n, strings.TrimSpace, r.bucket) },
			"s3-keys":   func(n *yaml.Node) { f.S3Keys = named(r, n, strings.TrimSpace, r.s3Key) },
			"webhooks":  func(n *yaml.Node) { f.Webhooks = named(r, n, strings.TrimSpace, r.webhook) },
			"emails":    func(n *yaml.Node) { f.Emails = named(r, n, strings.TrimSpace, r.email) },
		})
		for name, e := range f.Emails {
			if f.Webhooks[name] != nil {
				r.refuse(e.line, "a webhook is also called %.80q; rename one of them", name)
			}
		}
		if len(f.Servers) == 0 && r.problems == nil {
			r.refuse(top.Line, "the file has no servers; they show for which pool it is meant")
		}
	}
	if r.problems != nil {
		return nil, r.problems.list()
	}
	return f, nil
}

// check refuses an entry if err is not nil.
func (r *reader) check(e entry, err error) {
	if err != nil {
		r.refuse(e.line, "%.80s: %.300v", e.name, err)
	}
}

// bare removes the brackets from an IPv6 address.
func bare(host string) string { return strings.Trim(host, "[]") }

// fullKey returns an option's name with its prefix. Only labels have capitals.
func fullKey(key string) string {
	for _, spelling := range []string{key, strings.ToLower(key)} {
		if full, known := volgen.Resolve(spelling); known {
			return full
		}
	}
	return key
}

func plainPrefix(text string) string {
	if p, err := addresses.ParsePrefix(text); err == nil {
		return p.String()
	}
	return text
}

func (r *reader) option(e entry) Text {
	if _, known := volgen.Resolve(e.name); !known {
		r.refuse(e.line, "there is no option %.80q. %s", e.name, volgen.Hint(e.name[:min(len(e.name), 80)]))
	}
	return Text{e.line, r.text(e.value)}
}

func (r *reader) snapshotSettings(n *yaml.Node) map[string]Text {
	out, known := map[string]Text{}, keys{}
	for key := range settingsOf(&store.State{}) {
		known[key] = func(n *yaml.Node) { out[key] = Text{n.Line, r.text(n)} }
	}
	r.fields(n, "snapshots", known)
	return out
}

// tags reads a mapping, or a list of KEY=VALUE as on the command line.
func (r *reader) tags(n *yaml.Node) map[string]string {
	out := map[string]string{}
	for _, e := range r.entries(n, strings.TrimSpace) {
		if key, value, _ := strings.Cut(e.name, "="); isNull(e.value) {
			out[key] = value
		} else {
			out[e.name] = r.text(e.value)
		}
	}
	return out
}

func (r *reader) server(e entry) *Server {
	s := &Server{line: e.line}
	r.fields(e.value, "a server", keys{"zone": &s.Zone, "disabled": &s.Disabled,
		"tags":    func(n *yaml.Node) { s.Tags = r.tags(n) },
		"devices": func(n *yaml.Node) { s.Devices = named(r, n, path.Clean, r.device) }})
	if e.name == "" || strings.ContainsAny(e.name, " /,") {
		r.refuse(e.line, "%.80q is not a host name or an address", e.name)
	}
	r.check(e, provision.CheckLabels(store.Labels{Zone: s.Zone, Tags: s.Tags}))
	return s
}

func (r *reader) device(e entry) *Device {
	d := &Device{line: e.line}
	r.fields(e.value, "a device", keys{"size": &d.Size, "thin": &d.Thin, "force": &d.Force, "disabled": &d.Disabled,
		"tags": func(n *yaml.Node) { d.Tags = r.tags(n) }})
	r.checkPath(e)
	r.check(e, provision.CheckLabels(store.Labels{Tags: d.Tags}))
	if d.Size != 0 {
		r.check(e, provision.CheckSize(uint64(d.Size)))
	}
	return d
}

func (r *reader) checkPath(e entry) {
	if !path.IsAbs(mgmt.UnquotePath(e.name)) {
		r.refuse(e.line, "%.80q is not a path that begins with /", e.name)
	}
}

func (r *reader) volume(e entry) *Volume {
	v, before := &Volume{line: e.line}, len(r.problems)
	r.fields(e.value, "a volume", keys{"replica": &v.Replica, "arbiter": &v.Arbiter, "disperse": &v.Disperse,
		"redundancy": &v.Redundancy, "bricks": &v.Bricks, "force": &v.Force, "tags": &v.Tags, "zones": &v.Zones,
		"strict-zones": &v.StrictZones, "gid": &v.GID, "started": &v.Started, hardLimit: &v.SnapshotLimit,
		"size":      func(n *yaml.Node) { v.Size = value(r, n, parseSizeOrMax) },
		"options":   func(n *yaml.Node) { v.Options = named(r, n, fullKey, r.option) },
		"quotas":    func(n *yaml.Node) { v.Quotas = named(r, n, path.Clean, r.quota) },
		"schedules": func(n *yaml.Node) { v.Schedules = named(r, n, strings.TrimSpace, r.schedule) }})
	if len(r.problems) == before { // a misspelt size is not a missing one too
		r.check(e, cmp.Or(volumes.CheckName(e.name), v.check()))
	}
	return v
}

// rule returns the layout of the volume, and where the pool may place it.
func (v *Volume) rule() mgmt.Placement {
	rule := mgmt.Placement{Replica: cmp.Or(v.Disperse, v.Replica, 3), Arbiter: v.Arbiter, Redundancy: v.Redundancy,
		Tags: v.Tags, Zones: v.Zones, StrictZones: v.StrictZones}
	if rule.Arbiter > 0 && rule.Replica == 2 { // as on the command line
		rule.Replica = 3
	}
	return rule
}

// check refuses keys that do not go together.
func (v *Volume) check() error {
	rule, err := provision.CheckRule(v.rule())
	switch {
	case v.Size == 0 && len(v.Bricks) == 0:
		return mgmt.Errorf("a volume needs a size or bricks")
	case v.Disperse > 0 && v.Replica > 0:
		return mgmt.Errorf("a volume has either replica or disperse")
	case (v.Disperse > 0) != (v.Redundancy > 0):
		return mgmt.Errorf("disperse and redundancy go together, such as 6 and 2")
	case err != nil:
		return err
	case len(v.Bricks)%rule.Replica != 0:
		return mgmt.Errorf("its %d bricks do not make sets of %d; check replica", len(v.Bricks), rule.Replica)
	case len(v.Bricks) > 0 && (len(v.Tags)+len(v.Zones)+v.GID > 0 || v.StrictZones):
		return mgmt.Errorf("tags, zones, strict-zones and gid are only for a volume without named bricks")
	case v.GID > math.MaxInt32:
		return mgmt.Errorf("the gid must not exceed %d", math.MaxInt32)
	case v.SnapshotLimit > store.MostSnapshots:
		return mgmt.Errorf("%s must not exceed %d", hardLimit, store.MostSnapshots)
	}
	for _, brick := range v.Bricks {
		if _, _, err := volumes.SplitBrick(brick); err != nil {
			return err
		}
	}
	if v.Size == 0 || v.Size == Max {
		return nil
	}
	return provision.CheckSize(uint64(v.Size))
}

func (r *reader) quota(e entry) *Quota {
	q := &Quota{line: e.line}
	known := r.limitKeys(&q.Limits)
	known["each"] = func(n *yaml.Node) { r.fields(n, "each", r.limitKeys(&q.Each)) }
	r.fields(e.value, "a quota", known)
	r.checkPath(e)
	return q
}

func (r *reader) limitKeys(l *Limits) keys {
	return keys{"size": &l.Size, "files": &l.Files,
		"size-soft":  func(n *yaml.Node) { l.SizeSoft = value(r, n, parsePercent) },
		"files-soft": func(n *yaml.Node) { l.FilesSoft = value(r, n, parsePercent) }}
}

func (r *reader) schedule(e entry) *Schedule {
	s := &Schedule{line: e.line}
	r.fields(e.value, "a schedule", keys{"when": &s.When, "keep": &s.Keep})
	return s
}

func (r *reader) address(e entry) *Address {
	a := &Address{line: e.line}
	r.fields(e.value, "an address", keys{"interface": &a.Interface})
	_, err := addresses.ParsePrefix(e.name)
	r.check(e, err)
	return a
}

func (r *reader) webhook(e entry) *Webhook {
	w := &Webhook{line: e.line}
	r.fields(e.value, "a webhook", keys{"url": &w.URL,
		"token":    func(n *yaml.Node) { w.Token = value(r, n, parseSecret) },
		"severity": func(n *yaml.Node) { w.Severity = value(r, n, parseSeverity) }})
	if w.URL == "" {
		r.refuse(e.line, "a webhook needs a url")
	}
	return w
}

func (r *reader) email(e entry) *Email {
	m := &Email{line: e.line}
	r.fields(e.value, "an e-mail", keys{"to": &m.To, "server": &m.Server, "from": &m.From, "user": &m.User,
		"password": func(n *yaml.Node) { m.Password = value(r, n, parseSecret) },
		"severity": func(n *yaml.Node) { m.Severity = value(r, n, parseSeverity) }})
	return m
}

func parseSeverity(text string) (string, error) {
	return parse.Word(text, string(mgmt.Notice), string(mgmt.Warning), string(mgmt.Critical))
}

func parseSecret(text string) (string, error) {
	if _, isVariable := variableIn(text); !isVariable {
		return "", errors.New("a secret does not belong in the file; name an environment variable, such as $SECRET")
	}
	return text, nil
}

// variableIn returns NAME for $NAME and ${NAME}.
func variableIn(text string) (name string, ok bool) {
	name, ok = strings.CutPrefix(text, "$")
	return strings.Trim(name, "{}"), ok
}

// Variables lists the environment variables that the file refers to.
func (f *File) Variables() (names []string) {
	var texts []string
	for _, w := range f.receivers() {
		texts = append(texts, w.URL, w.Token)
	}
	for _, k := range f.S3Keys {
		texts = append(texts, k.Secret)
	}
	for _, text := range texts {
		if name, ok := variableIn(text); ok {
			names = append(names, name)
		}
	}
	return names
}

// Hosts lists the names of servers that the file uses, also those in bricks.
func (f *File) Hosts() []string {
	hosts := slices.Collect(maps.Keys(f.Servers))
	for _, v := range f.Volumes {
		for _, brick := range v.Bricks {
			host, _, _ := volumes.SplitBrick(brick)
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
