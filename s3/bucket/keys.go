package bucket

import (
	"crypto/rand"
	"net/http"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// The most bytes in a key, as in S3, and in each of its names, as in Linux.
const maxKey, maxName = 1024, 255

// stateName is the directory of a bucket's state, at its top.
const stateName = ".gofs-s3"

// isReserved reports whether a name is of the server's own, at whatever depth.
func isReserved(name string) bool {
	return strings.HasPrefix(name, ".") && strings.Contains(name, stateName)
}

// draftName returns the name of a file that is to become name. It has the form of rsync's temporary files, which are
// created on the set where their final name belongs.
func draftName(name, id string) string {
	suffix := gofs.UploadMark + id
	return "." + name[:min(len(name), maxName-1-len(suffix))] + suffix
}

// stateDraftName returns the first name of a file of the bucket's state. WORM leaves one alone that is created so.
func stateDraftName() string { return gofs.UploadMark + rand.Text() }

// checkKey returns why a key cannot be the path of an object, or nil. One with a trailing slash is a directory's.
func (b *Bucket) checkKey(key string) error {
	if len(key) > maxKey {
		return s3err.GetKeyTooLongErr(int64(len(key)), maxKey)
	}
	dir := ""
	for name := range strings.SplitSeq(strings.TrimSuffix(key, "/"), "/") {
		switch {
		case len(name) > maxName:
			return refusal("KeyTooLongError", "An object is a file, so a key may have 255 bytes between two slashes.")
		case name == "" || name == "." || name == "..":
			return refusal("InvalidArgument", `An object is a file, so no part of its key may be empty, "." or "..".`)
		case !utf8.ValidString(name) || strings.Contains(name, "\x00"):
			return refusal("InvalidArgument", "A key has to be text in UTF-8, without a NUL.")
		case b.hides(dir, name):
			return refusal("InvalidArgument", "The name "+name+" is reserved by gofs. Choose another key.")
		}
		dir = name
	}
	return nil
}

// hides reports whether a name is not part of the bucket. dir is "" at the bucket's top.
func (b *Bucket) hides(dir, name string) bool {
	return isReserved(name) || dir == "" && b.path == "/" && strings.TrimRight(name, "~") == ".trashcan"
}

func isDirKey(key string) bool { return strings.HasSuffix(key, "/") }

// split returns a key's directory, which is "" or ends in a slash, and its name there.
func split(key string) (dir, name string) { return path.Split(strings.TrimSuffix(key, "/")) }

func refusal(code, why string) error {
	return s3err.APIError{Code: code, Description: why, HTTPStatusCode: http.StatusBadRequest}
}

// errContended ends a request after mostTries.
func errContended() error { return s3err.GetAPIError(s3err.ErrSlowDown) }
