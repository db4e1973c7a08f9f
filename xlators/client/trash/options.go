package trash

import (
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// nobody is the anonymous user and group, unless the volume has others.
const nobody = 65534

type options struct {
	keeps    bool
	deleters bool   // are recorded
	maxSize  uint64 // in bytes; 0: no limit
	patterns []string

	rootSquash, allSquash bool
	anonUID, anonGID      int64
}

func parseOptions(opts xlator.Options) (o options, err error) {
	for key, to := range map[string]*bool{"trash": &o.keeps, "root-squash": &o.rootSquash, "all-squash": &o.allSquash,
		"deleters": &o.deleters} {
		if *to, err = opts.Bool(key, false); err != nil {
			return o, err
		}
	}
	for key, to := range map[string]*int64{"anonuid": &o.anonUID, "anongid": &o.anonGID} {
		if *to, err = opts.Int(key, nobody); err != nil {
			return o, err
		}
	}
	o.patterns = parse.List(opts.Str("trash-eliminate-path", ""))
	o.maxSize, err = opts.Size("trash-max-filesize", 0)
	return o, err
}

// excludes reports whether a pattern covers the path with these names. One with a wildcard and no slash matches any
// of the names. Any other matches the path from the volume's root, or a directory on it, as in GlusterFS. What the S3
// server discards of an upload has never been anybody's file.
func (o *options) excludes(names []string) bool {
	matches := func(pattern, name string) bool {
		ok, _ := path.Match(pattern, name) // volume set has checked it
		return ok
	}
	return slices.ContainsFunc(names, fop.IsUpload) || slices.ContainsFunc(o.patterns, func(pattern string) bool {
		if !strings.Contains(pattern, "/") && strings.ContainsAny(pattern, "*?[") {
			return slices.ContainsFunc(names, func(name string) bool { return matches(pattern, name) })
		}
		parts := splitPath(pattern)
		return len(parts) <= len(names) && slices.EqualFunc(parts, names[:len(parts)], matches)
	})
}

func (o *options) isTooLarge(a *fop.Iatt) bool { return o.maxSize > 0 && a.Size > o.maxSize }

// squashed returns the user that the bricks take uid for.
func (o *options) squashed(uid uint32) uint32 {
	if o.allSquash || o.rootSquash && uid == 0 {
		return uint32(o.anonUID)
	}
	return uid
}

// squash returns the caller that the bricks take c for.
func (o *options) squash(c fop.Caller) fop.Caller {
	isSquashed := func(id uint32) bool { return o.allSquash || o.rootSquash && id == 0 }
	if c.UID, c.Groups = o.squashed(c.UID), slices.DeleteFunc(slices.Clone(c.Groups), isSquashed); isSquashed(c.GID) {
		c.GID = uint32(o.anonGID)
	}
	return c
}
