package poolfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/buckets"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A Bucket has the arguments of s3 bucket create.
type Bucket struct {
	line   int
	Volume string `yaml:"volume"`
	Path   string `yaml:"path,omitempty"`
	Public bool   `yaml:"public,omitempty"`
}

// An S3Key has the arguments of s3 key create. Its Secret is like a webhook's Token. It and ID are needed only to add
// the key, since apply could not hand new credentials to anybody.
type S3Key struct {
	line     int
	ID       string   `yaml:"id,omitempty"`
	Secret   string   `yaml:"secret,omitempty"`
	Buckets  []string `yaml:"buckets,flow"`
	ReadOnly bool     `yaml:"read-only,omitempty"`
	User     string   `yaml:"user,omitempty"`
}

// A User is what the daemon has found for an S3Key.User.
type User struct {
	buckets.User
	Err error
}

func (r *reader) bucket(e entry) *Bucket {
	b, before := &Bucket{line: e.line}, len(r.problems)
	r.fields(e.value, "a bucket", keys{"volume": &b.Volume, "public": &b.Public,
		"path": func(n *yaml.Node) { b.Path = mgmt.UnquotePath(r.text(n)) }})
	if b.Volume == "" && len(r.problems) == before {
		r.refuse(e.line, "a bucket needs a volume")
	}
	return b
}

func (r *reader) s3Key(e entry) *S3Key {
	k := &S3Key{line: e.line}
	r.fields(e.value, "an S3 key", keys{"id": &k.ID, "buckets": &k.Buckets, "read-only": &k.ReadOnly, "user": &k.User,
		"secret": func(n *yaml.Node) { k.Secret = value(r, n, parseSecret) }})
	return k
}

// exportS3 adds the buckets and keys to f.
func exportS3(s *store.State, f *File) {
	f.Buckets, f.S3Keys = map[string]*Bucket{}, map[string]*S3Key{}
	for _, b := range s.Buckets {
		f.Buckets[b.Name] = &Bucket{Volume: b.Volume, Path: quotable(b.Path), Public: b.Public}
	}
	for _, k := range s.S3Keys {
		f.S3Keys[k.Name] = &S3Key{ID: k.ID, Secret: variableFor(k.Name, "S3_SECRET"), Buckets: k.Buckets,
			ReadOnly: k.ReadOnly}
		if k.UID != 0 || k.GID != 0 {
			f.S3Keys[k.Name].User = userOf(&k)
		}
	}
}

func userOf(k *store.S3Key) string { return fmt.Sprintf("%d:%d", k.UID, k.GID) }

// s3 adds and changes buckets and keys. Removing one would cut applications off, so that takes the command.
func (c *comparison) s3() {
	s := *c.state // as it is after the steps so far
	s.Volumes = map[string]*store.Volume{}
	for name := range c.file.Volumes {
		s.Volumes[name] = &store.Volume{Name: name}
	}
	maps.Copy(s.Volumes, c.state.Volumes)
	for name, b := range sorted(c.file.Buckets) {
		c.bucket(&s, name, b)
	}
	for name, k := range sorted(c.file.S3Keys) {
		c.s3Key(&s, name, k)
	}
	for _, b := range c.state.Buckets {
		if c.file.Buckets[b.Name] == nil {
			c.note("Bucket %s is not in the file, and stays; 'gofs s3 bucket delete' removes it.", b.Name)
		}
	}
	for _, k := range c.state.S3Keys {
		if c.file.S3Keys[k.Name] == nil {
			c.note("The S3 key %s is not in the file, and stays; 'gofs s3 key revoke' revokes it.", k.Name)
		}
	}
}

// tryS3 makes a change in s, or else refuses the line.
func (c *comparison) tryS3(s *store.State, line int, change *store.ChangeS3) (ok bool) {
	next, err := s.Apply(&store.Command{ChangeS3: change})
	if err != nil {
		c.refuse(line, "%v", err)
		return false
	}
	*s = *next
	return true
}

func (c *comparison) bucket(s *store.State, name string, want *Bucket) {
	q := &mgmt.BucketReq{Name: name, Volume: want.Volume, Path: want.Path, Public: want.Public}
	b, err := buckets.BucketOf(s, q)
	access := mgmt.BucketPrivate
	if want.Public {
		access = mgmt.BucketPublic
	}
	switch old := s.Bucket(name); {
	case err != nil:
		c.refuse(want.line, "%v", err)
	case old == nil:
		if c.tryS3(s, want.line, &store.ChangeS3{AddBucket: b}) {
			c.take(mgmt.BucketCreate.Step(fmt.Sprintf("create %s bucket %s for %s", access, name, b.Place()), q))
		}
	case old.Place() != b.Place():
		c.refuse(want.line, "bucket %s is %s; correct the file, or first run 'gofs s3 bucket delete %[1]s'", name,
			old.Place())
	case old.Public != b.Public:
		c.take(mgmt.BucketSet.Step("make bucket "+name+" "+access, &mgmt.BucketSetReq{Name: name, What: access}))
	}
}

func (c *comparison) s3Key(s *store.State, name string, want *S3Key) {
	old, user := cmp.Or(s.S3Key(name), &store.S3Key{}), c.facts.Users[want.User]
	var unset []string
	k := &store.S3Key{Name: name, ID: cmp.Or(want.ID, old.ID), ReadOnly: want.ReadOnly, UID: user.UID, GID: user.GID,
		Secret:  cmp.Or(c.secret(want.Secret, old.Secret, &unset), old.Secret),
		Buckets: append([]string{}, slices.Compact(slices.Sorted(slices.Values(want.Buckets)))...)}
	switch {
	case user.Err != nil:
		c.refuse(want.line, "%v", user.Err)
	case old.Name == "" && unset != nil:
		c.refuse(want.line, "the S3 key %.80s needs its secret; put %s in the environment", name, unset[0])
	case old.Name == "" && (k.ID == "" || k.Secret == ""):
		c.refuse(want.line, "the S3 key %.80s needs an id and a secret; or make it with 'gofs s3 key create'", name)
	case old.Name == "":
		c.addS3Key(s, want.line, k)
	case k.ID != old.ID || strings.TrimSpace(k.Secret) != strings.TrimSpace(old.Secret):
		c.refuse(want.line, "the S3 key %s has another ID or secret; correct that, or first run 'gofs s3 key revoke "+
			"%[1]s'", name)
	case describeKey(k) != describeKey(old):
		if c.tryS3(s, want.line, &store.ChangeS3{SetKey: &store.SetS3Key{Name: name, Buckets: k.Buckets}}) {
			c.take(mgmt.KeySet.Step("change S3 key "+name+" to "+describeKey(k),
				&mgmt.KeySetReq{Name: name, Buckets: k.Buckets, ReadOnly: &k.ReadOnly, User: userOf(k)}))
		}
	}
}

func (c *comparison) addS3Key(s *store.State, line int, k *store.S3Key) {
	if err := buckets.CheckCredentials(k.ID, k.Secret); err != nil {
		c.refuse(line, "%v", err)
	} else if c.tryS3(s, line, &store.ChangeS3{AddKey: k}) {
		c.take(mgmt.KeyCreate.Step("add S3 key "+k.Name+" with "+describeKey(k), &mgmt.KeyReq{Name: k.Name,
			Buckets: k.Buckets, ReadOnly: k.ReadOnly, User: userOf(k), ID: k.ID, Secret: k.Secret}))
	}
}

// describeKey says all that a key may do.
func describeKey(k *store.S3Key) string {
	access := "read-write"
	if k.ReadOnly {
		access = "read-only"
	}
	return fmt.Sprintf("%s access as user %s to %s", access, userOf(k),
		cmp.Or(strings.Join(k.Buckets, ", "), "no bucket"))
}
