// Package poolfile is the pool as one YAML file (docs/manual/pool-file.md). Read and Export turn text and the
// configuration into a File, and Compare finds the commands that make the pool like a File. All of it is pure: the
// daemon finds out beforehand what only servers know (Facts), and the command line takes the steps.
//
// Nothing records that a file was applied. Each step leaves a pool that Compare can go on from, which is why an
// interrupted apply continues, and a repeated one does nothing.
//
// A file may be months old, and is often applied with nobody watching. So a difference is one of three kinds:
//
//   - A step, if it loses nothing.
//   - A note, if the pool has something that the file does not mention, or has changed it by itself.
//   - A refusal, if it would delete data now or later, or has no one obvious meaning. Then there are no steps at all.
//
// Values are checked by the functions that the commands use, so that no step is refused after others were taken.
package poolfile

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A File describes a pool. Each part remembers the line on which it begins.
type File struct {
	Servers   map[string]*Server  `yaml:"servers"`
	Options   map[string]Text     `yaml:"options,omitempty"`
	Snapshots map[string]Text     `yaml:"snapshots,omitempty"` // as for snapshot config
	Volumes   map[string]*Volume  `yaml:"volumes,omitempty"`
	Addresses map[string]*Address `yaml:"addresses,omitempty"`
	Buckets   map[string]*Bucket  `yaml:"buckets,omitempty"`
	S3Keys    map[string]*S3Key   `yaml:"s3-keys,omitempty"`
	Webhooks  map[string]*Webhook `yaml:"webhooks,omitempty"`
	Emails    map[string]*Email   `yaml:"emails,omitempty"`
}

// A Server is a node with its devices, by path.
type Server struct {
	line     int
	Zone     string             `yaml:"zone,omitempty"`
	Tags     map[string]string  `yaml:"tags,omitempty,flow"`
	Disabled *bool              `yaml:"disabled,omitempty"`
	Devices  map[string]*Device `yaml:"devices,omitempty"`
}

// A Device has the arguments of device add.
type Device struct {
	line     int
	Size     Size              `yaml:"size,omitempty"`
	Thin     bool              `yaml:"thin,omitempty"`
	Force    bool              `yaml:"force,omitempty"`
	Tags     map[string]string `yaml:"tags,omitempty,flow"`
	Disabled *bool             `yaml:"disabled,omitempty"`
}

// A Volume has a size, bricks, or both.
type Volume struct {
	line          int
	Size          Size                 `yaml:"size,omitempty"`
	Replica       int                  `yaml:"replica,omitempty"`
	Arbiter       int                  `yaml:"arbiter,omitempty"`
	Disperse      int                  `yaml:"disperse,omitempty"`
	Redundancy    int                  `yaml:"redundancy,omitempty"`
	Bricks        []string             `yaml:"bricks,omitempty"`
	Force         bool                 `yaml:"force,omitempty"`
	Tags          []string             `yaml:"tags,omitempty,flow"`
	Zones         []string             `yaml:"zones,omitempty,flow"`
	StrictZones   bool                 `yaml:"strict-zones,omitempty"`
	GID           int                  `yaml:"gid,omitempty"`
	Started       *bool                `yaml:"started,omitempty"`
	Options       map[string]Text      `yaml:"options,omitempty"`
	Quotas        Quotas               `yaml:"quotas,omitempty"`
	SnapshotLimit int                  `yaml:"snap-max-hard-limit,omitempty"`
	Schedules     map[string]*Schedule `yaml:"schedules,omitempty"`
}

// Quotas are the limits of directories, by path. Unless it is nil, quotas are enabled.
type Quotas map[string]*Quota

// IsZero keeps an empty map in the file.
func (q Quotas) IsZero() bool { return q == nil }

// A Quota has the limits of a directory, and the defaults for each directory in it.
type Quota struct {
	line   int
	Limits `yaml:",inline"`
	Each   Limits `yaml:"each,omitempty,flow"`
}

// Limits bound bytes and inodes. Soft limits are percentages.
type Limits struct {
	Size      Size `yaml:"size,omitempty"`
	SizeSoft  int  `yaml:"size-soft,omitempty"`
	Files     int  `yaml:"files,omitempty"`
	FilesSoft int  `yaml:"files-soft,omitempty"`
}

// A Schedule takes snapshots.
type Schedule struct {
	line int
	When string `yaml:"when"`
	Keep int    `yaml:"keep"`
}

// An Address is a floating one.
type Address struct {
	line      int
	Interface string `yaml:"interface,omitempty"`
}

// A Webhook receives events. Its URL may be, and its Token is, the name of an environment variable after a "$".
type Webhook struct {
	line     int
	URL      string `yaml:"url"`
	Token    string `yaml:"token,omitempty"`
	Severity string `yaml:"severity,omitempty"`
}

// An Email has the arguments of email add. Its Password is like a webhook's Token.
type Email struct {
	line     int
	To       []string `yaml:"to,flow"`
	Server   string   `yaml:"server"`
	From     string   `yaml:"from,omitempty"`
	User     string   `yaml:"user,omitempty"`
	Password string   `yaml:"password,omitempty"`
	Severity string   `yaml:"severity,omitempty"`
}

// receivers returns the webhooks and the e-mails, which to the pool are webhooks too.
func (f *File) receivers() map[string]*Webhook {
	all := map[string]*Webhook{}
	maps.Copy(all, f.Webhooks)
	for name, e := range f.Emails {
		all[name] = &Webhook{e.line, mgmt.MailURL(e.Server, e.User, e.From, e.To), e.Password,
			cmp.Or(e.Severity, string(mgmt.Warning))}
	}
	return all
}

// Text is the value of an option, just as it was written: to YAML, 0700 is a number and "on" may be a boolean.
type Text struct {
	line  int
	Value string
}

// MarshalYAML writes the value alone.
func (t Text) MarshalYAML() (any, error) { return t.Value, nil }

// A Size is a number of bytes, or Max.
type Size uint64

// Max stands for "size max". No size that can be written is as large.
const Max = Size(1 << 63)

// String uses the largest unit that is exact, since a rounded size would differ from the pool's.
func (s Size) String() string {
	if s == Max {
		return "max"
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for ; s > 0 && s%1024 == 0 && len(units) > 1; units = units[1:] {
		s /= 1024
	}
	return fmt.Sprint(uint64(s), units[0])
}

// MarshalYAML writes the size with its unit.
func (s Size) MarshalYAML() (any, error) { return s.String(), nil }

// Write returns the text of a file, with all names sorted.
func (f *File) Write() ([]byte, error) {
	return yaml.Dump(f, yaml.WithIndent(2), yaml.WithLineWidth(-1), yaml.WithCompactSeqIndent(false))
}

// sorted visits a map in the order of its keys.
func sorted[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

// problems collects what is wrong with a file, so that one attempt shows all of it.
type problems []problem

type problem struct {
	line int
	text string
}

func (p *problems) refuse(line int, format string, a ...any) {
	*p = append(*p, problem{line, fmt.Sprintf(format, a...)})
}

// list returns the problems in the order of their lines.
func (p problems) list() (out []string) {
	slices.SortStableFunc(p, func(a, b problem) int { return a.line - b.line })
	for _, one := range p {
		out = append(out, fmt.Sprintf("line %d: %s", one.line, one.text))
	}
	return slices.Compact(out)
}
