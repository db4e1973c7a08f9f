package store

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A Bucket is a directory that the S3 servers serve. Its volume cannot be deleted, and volumes never change their
// names, so Volume always means the same one.
type Bucket struct {
	Name    string    `json:"name"`
	Volume  string    `json:"volume"`
	Path    string    `json:"path"` // clean, with a leading slash
	Created time.Time `json:"created"`
	Public  bool      `json:"public,omitempty"`
}

// Place returns the directory as VOLUME:/PATH.
func (b *Bucket) Place() string { return b.Volume + ":" + b.Path }

// An S3Key is a credential for S3. Unlike a Login it has the secret itself, which checking a signature takes.
type S3Key struct {
	Name    string    `json:"name"`
	ID      string    `json:"id"`
	Secret  string    `json:"secret"`
	Created time.Time `json:"created"`

	Buckets  []string `json:"buckets"` // sorted; all of them exist
	ReadOnly bool     `json:"readOnly,omitempty"`
	UID      uint32   `json:"uid"`
	GID      uint32   `json:"gid"`
}

// ChangeS3 changes a bucket or a key. Exactly one field but Authority is set.
type ChangeS3 struct {
	// Authority becomes Web.Key if the pool has none.
	Authority []byte `json:"authority,omitempty"`

	AddBucket    *Bucket    `json:"addBucket,omitempty"`
	SetBucket    *SetBucket `json:"setBucket,omitempty"`
	RemoveBucket *string    `json:"removeBucket,omitempty"` // its name
	AddKey       *S3Key     `json:"addKey,omitempty"`
	SetKey       *SetS3Key  `json:"setKey,omitempty"`
	RemoveKey    *string    `json:"removeKey,omitempty"` // its name
}

// SetBucket makes a bucket public or private.
type SetBucket struct {
	Name   string `json:"name"`
	Public bool   `json:"public,omitempty"`
}

// SetS3Key changes those fields of a key for which it has a value.
type SetS3Key struct {
	Name     string   `json:"name"`
	Buckets  []string `json:"buckets,omitzero"`
	ReadOnly *bool    `json:"readOnly,omitempty"`
	UID      *uint32  `json:"uid,omitempty"`
	GID      *uint32  `json:"gid,omitempty"`
}

// These limits keep all that an S3 server is told within one message.
const (
	MaxBuckets       = 1000
	MaxS3Keys        = 1000
	MaxBucketsPerKey = 100
)

// s3Prefix begins the names of the pool's options for S3.
const s3Prefix = "s3."

// Bucket returns nil if no bucket has this name.
func (s *State) Bucket(name string) *Bucket {
	if i := slices.IndexFunc(s.Buckets, func(b Bucket) bool { return b.Name == name }); i >= 0 {
		return &s.Buckets[i]
	}
	return nil
}

// S3Key returns nil if no key has this name.
func (s *State) S3Key(name string) *S3Key {
	if i := slices.IndexFunc(s.S3Keys, func(k S3Key) bool { return k.Name == name }); i >= 0 {
		return &s.S3Keys[i]
	}
	return nil
}

// BucketsIn returns the names of a volume's buckets.
func (s *State) BucketsIn(volume string) (names []string) {
	for _, b := range s.Buckets {
		if b.Volume == volume {
			names = append(names, b.Name)
		}
	}
	return names
}

// CheckS3Level refuses S3 in a pool whose level is too low.
func (s *State) CheckS3Level() error {
	if s.Level < feature.S3 {
		return refuse("S3 needs feature level %v, and the pool is at level %v; see 'gofs pool level'", feature.S3,
			s.Level)
	}
	return nil
}

func (s *State) changeS3(c *ChangeS3) (*State, error) {
	err := s.CheckS3Level()
	if err != nil {
		return nil, err
	}
	next := s.clone()
	next.Buckets, next.S3Keys = slices.Clone(s.Buckets), slices.Clone(s.S3Keys)
	switch {
	case c.AddBucket != nil:
		err = next.addBucket(*c.AddBucket)
	case c.SetBucket != nil:
		err = next.setBucket(c.SetBucket)
	case c.RemoveBucket != nil:
		err = next.removeBucket(*c.RemoveBucket)
	case c.AddKey != nil:
		err = next.addS3Key(*c.AddKey)
	case c.SetKey != nil:
		err = next.setS3Key(c.SetKey)
	case c.RemoveKey != nil:
		err = next.removeS3Key(*c.RemoveKey)
	}
	if err != nil {
		return nil, err
	}
	next.keepAuthority(c.Authority)
	return next, nil
}

// The following six methods change s, which has its own copies of Buckets and S3Keys.

func (s *State) addBucket(b Bucket) error {
	if s.Volumes[b.Volume] == nil {
		return refuse("Volume %.80s does not exist; 'gofs volume list' shows the volumes", b.Volume)
	} else if old := s.Bucket(b.Name); old != nil {
		return refuse("bucket %s exists, at %s; choose another name", b.Name, old.Place())
	} else if len(s.Buckets) >= MaxBuckets {
		return refuse("a pool can have %d buckets; delete one first", MaxBuckets)
	}
	for _, other := range s.Buckets {
		if other.Volume == b.Volume && (within(b.Path, other.Path) || within(other.Path, b.Path)) {
			return refuse("%s overlaps bucket %s at %s, so the keys of one could reach the other's files; choose a "+
				"directory beside it", b.Place(), other.Name, other.Place())
		}
	}
	s.Buckets = append(s.Buckets, b)
	slices.SortFunc(s.Buckets, func(a, b Bucket) int { return strings.Compare(a.Name, b.Name) })
	return nil
}

func (s *State) setBucket(c *SetBucket) error {
	b := s.Bucket(c.Name)
	if b == nil {
		return NoBucket(c.Name)
	}
	b.Public = c.Public
	return nil
}

// removeBucket also takes the bucket from the keys, which would otherwise open a later one of that name.
func (s *State) removeBucket(name string) error {
	if s.Bucket(name) == nil {
		return NoBucket(name)
	}
	s.Buckets = slices.DeleteFunc(s.Buckets, func(b Bucket) bool { return b.Name == name })
	for i, k := range s.S3Keys {
		s.S3Keys[i].Buckets = slices.DeleteFunc(slices.Clone(k.Buckets), func(b string) bool { return b == name })
	}
	return nil
}

func (s *State) addS3Key(k S3Key) (err error) {
	sameID := slices.IndexFunc(s.S3Keys, func(o S3Key) bool { return o.ID == k.ID })
	switch {
	case !ValidClient(k.Name):
		return refuse("%.80q is not a valid name for a key; use up to 64 letters, digits and . - _", k.Name)
	case s.S3Key(k.Name) != nil:
		return refuse("key %s exists; to replace it, first run 'gofs s3 key revoke %[1]s'", k.Name)
	case sameID >= 0:
		return refuse("key %s has the ID %s; revoke it first, or use another ID", s.S3Keys[sameID].Name, k.ID)
	case len(s.S3Keys) >= MaxS3Keys:
		return refuse("a pool can have %d keys; revoke one first", MaxS3Keys)
	}
	if k.Buckets, err = s.bucketsOfKey(k.Buckets); err != nil {
		return err
	}
	s.S3Keys = append(s.S3Keys, k)
	slices.SortFunc(s.S3Keys, func(a, b S3Key) int { return strings.Compare(a.Name, b.Name) })
	return nil
}

func (s *State) setS3Key(c *SetS3Key) (err error) {
	k := s.S3Key(c.Name)
	if k == nil {
		return noS3Key(c.Name)
	}
	if c.Buckets != nil {
		k.Buckets, err = s.bucketsOfKey(c.Buckets)
	}
	if c.ReadOnly != nil {
		k.ReadOnly = *c.ReadOnly
	}
	if c.UID != nil && c.GID != nil {
		k.UID, k.GID = *c.UID, *c.GID
	}
	return err
}

func (s *State) removeS3Key(name string) error {
	if s.S3Key(name) == nil {
		return noS3Key(name)
	}
	s.S3Keys = slices.DeleteFunc(s.S3Keys, func(k S3Key) bool { return k.Name == name })
	return nil
}

// bucketsOfKey returns names as S3Key.Buckets.
func (s *State) bucketsOfKey(names []string) ([]string, error) {
	names = append([]string{}, slices.Compact(slices.Sorted(slices.Values(names)))...)
	if len(names) > MaxBucketsPerKey {
		return nil, refuse("a key can have %d buckets; use several keys", MaxBucketsPerKey)
	}
	for _, name := range names {
		if s.Bucket(name) == nil {
			return nil, NoBucket(name)
		}
	}
	return names, nil
}

// NoBucket is the refusal for a bucket that does not exist.
func NoBucket(name string) error {
	return refuse("there is no bucket %.80q; 'gofs s3 bucket list' shows them", name)
}

func noS3Key(name string) error {
	return refuse("there is no key %.80q; 'gofs s3 key list' shows them", name)
}

// restoreS3 adds to s, which is a copy, the keys of a backup that it lacks, and names what it has added. A key does not
// get a bucket that has been created since under an old name, for another directory.
func (s *State) restoreS3(p *Private) (added []string) {
	then := &State{Buckets: p.KeyBuckets}
	isGone := func(name string) bool {
		was, is := then.Bucket(name), s.Bucket(name)
		return was == nil || is == nil || was.Place() != is.Place()
	}
	s.S3Keys = slices.Clone(s.S3Keys)
	for _, k := range p.S3Keys {
		if k.Buckets = slices.DeleteFunc(slices.Clone(k.Buckets), isGone); s.addS3Key(k) == nil {
			added = append(added, "S3 key "+k.Name)
		}
	}
	if s.Web.Key == nil {
		if s.keepAuthority(p.Web.Key); s.Web.Key != nil {
			added = append(added, "the certificate authority that S3 clients trust")
		}
	}
	return added
}

// reviseS3 raises the S3Revision of next, which a command has made of s, if the S3 servers have to act on that.
func (s *State) reviseS3(next *State) {
	sameKeys := len(s.S3Keys)+len(next.S3Keys) == 0 || reflect.DeepEqual(s.S3Keys, next.S3Keys)
	if !sameKeys || !slices.Equal(s.Buckets, next.Buckets) || !slices.Equal(s.s3Options(), next.s3Options()) {
		next.S3Revision++
	}
}

func (s *State) s3Options() []Option {
	isOther := func(o Option) bool { return !strings.HasPrefix(o.Key, s3Prefix) }
	return slices.DeleteFunc(slices.Clone(s.Options), isOther)
}
