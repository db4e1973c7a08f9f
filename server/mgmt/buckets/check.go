package buckets

import (
	"math"
	"net/netip"
	"os/user"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// BucketOf returns the bucket that q asks for, or what is wrong with its name or path. The state machine checks the
// rest.
func BucketOf(s *store.State, q *mgmt.BucketReq) (*store.Bucket, error) {
	if err := checkName(q.Name); err != nil {
		return nil, err
	}
	snapshots := ""
	if v := s.Volumes[q.Volume]; v != nil {
		snapshots, _ = v.Option("features.snapshot-directory")
	}
	dir, err := cleanPath(q.Path, snapshots)
	return &store.Bucket{Name: q.Name, Volume: q.Volume, Path: dir, Public: q.Public}, err
}

// checkName applies Amazon's rules, since clients refuse other names or give them a meaning of their own.
func checkName(name string) error {
	const label = `[a-z0-9]([a-z0-9-]*[a-z0-9])?`
	wellFormed := regexp.MustCompile(`^` + label + `(\.` + label + `)*$`)
	reserved := regexp.MustCompile(`^(xn--|sthree-|amzn-s3-demo-)|(-s3alias|--ol-s3|\.mrap|--x-s3|--table-s3)$`)
	_, notAddress := netip.ParseAddr(name)
	switch {
	case len(name) < 3 || len(name) > 63 || !wellFormed.MatchString(name):
		return mgmt.BadRequest("%.80q is not a valid name for a bucket; use 3 to 63 lower-case letters, digits, dots "+
			"and hyphens, with a letter or digit at both ends and on both sides of a dot", name)
	case notAddress == nil:
		return mgmt.BadRequest("a bucket cannot be called %s, which clients would take for an address; choose "+
			"another name", name)
	case reserved.MatchString(name):
		return mgmt.BadRequest("a bucket cannot be called %s, since S3 reserves %q; choose another name", name,
			reserved.FindString(name))
	}
	return nil
}

// The longest path of a bucket, and the longest name in it, in bytes.
const maxPath, maxName = 1024, 255

// cleanPath returns a path as store.Bucket has it. snapshots is the volume's own name for .snaps, if it has one.
func cleanPath(dir, snapshots string) (string, error) {
	isOdd := func(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar }
	parts := strings.FieldsFunc(dir, func(r rune) bool { return r == '/' })
	switch {
	case dir != "" && !path.IsAbs(dir):
		return "", mgmt.BadRequest("%.80q does not begin with a slash; write VOLUME:/PATH", dir)
	case strings.ContainsFunc(dir, isOdd):
		return "", mgmt.BadRequest("%.80q has a control character, or is not UTF-8; choose another directory", dir)
	case slices.Contains(parts, ".."):
		return "", mgmt.BadRequest("%.80q has '..' in it; give the path from the volume's root without that", dir)
	case len(dir) > maxPath || slices.ContainsFunc(parts, func(name string) bool { return len(name) > maxName }):
		return "", mgmt.BadRequest("the path is too long; use up to %d bytes, and %d in each name", maxPath, maxName)
	}
	dir = path.Clean("/" + dir)
	for i, name := range strings.Split(dir[1:], "/") {
		if name == ".snaps" || name == snapshots && name != "" ||
			i == 0 && slices.Contains([]string{fop.TrashName, fop.ShardDirName, fop.HiddenDir}, name) {
			return "", mgmt.BadRequest("%s belongs to the volume itself, and cannot be a bucket or hold one; choose "+
				"another directory", name)
		}
	}
	return dir, nil
}

// CheckCredentials refuses an access key ID and a secret that come from elsewhere, unless requests can carry them. It
// takes those that MinIO, Garage and Amazon make.
func CheckCredentials(id, secret string) error {
	switch {
	case id == "" || secret == "":
		return mgmt.BadRequest("give both the ID and the secret, or neither to get new ones")
	case !regexp.MustCompile(`^[\w.@+-]{3,128}$`).MatchString(id):
		return mgmt.BadRequest("the access key ID is not valid; use 3 to 128 letters, digits and . - _ @ +")
	case strings.HasPrefix(id, "ASIA"):
		return mgmt.BadRequest("an access key ID that begins with ASIA is that of a temporary credential; use another")
	case !regexp.MustCompile(`^[ -~]{8,128}$`).MatchString(secret):
		return mgmt.BadRequest("the secret is not valid; use 8 to 128 printable ASCII characters")
	}
	return nil
}

// A User is who a key acts as.
type User struct{ UID, GID uint32 }

// LookUpUser reads USER[:GROUP], in which names are this machine's. "" is root. The group is by default the user's own,
// or has the user's number if the machine does not know it.
func LookUpUser(text string) (u User, _ error) {
	if text == "" {
		return u, nil
	}
	name, group, hasGroup := strings.Cut(text, ":")
	uid, gid := name, name
	if known, err := user.LookupId(name); err == nil {
		gid = known.Gid
	} else if known, err := user.Lookup(name); err == nil {
		uid, gid = known.Uid, known.Gid
	}
	if hasGroup {
		gid = group
		if known, err := user.LookupGroup(group); err == nil {
			gid = known.Gid
		}
	}
	var ok bool
	if u.UID, ok = number(uid); !ok {
		return u, mgmt.BadRequest("there is no user %.80q in this node's /etc/passwd; give the user's number", name)
	} else if u.GID, ok = number(gid); !ok {
		return u, mgmt.BadRequest("there is no group %.80q in this node's /etc/group; give the group's number", group)
	}
	return u, nil
}

// number refuses the highest one, which to chown(2) means no change.
func number(text string) (_ uint32, ok bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err == nil && n != math.MaxUint32
}
