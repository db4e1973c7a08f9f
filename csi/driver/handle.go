package driver

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A handle is the ID of a volume or snapshot in Kubernetes:
//
//	VOLUME
//	VOLUME/SOME/DIRECTORY       never removed
//	VOLUME/DIRECTORY#delete     or #archive: a delete is given nothing but the ID
type handle struct {
	volume, directory string
	onDelete          string
}

var (
	volumeName = regexp.MustCompile(`^\w[\w-]*$`)
	notInName  = regexp.MustCompile(`^-|[^\w-]`)
)

// parseHandle reads an ID. One that cannot be a handle names no volume: the error has mgmt.CodeNoVolume.
func parseHandle(id string) (handle, error) {
	if id == "" {
		return handle{}, invalid("the ID is missing")
	}
	source, onDelete, _ := strings.Cut(id, "#")
	volume, directory, _ := strings.Cut(source, "/")
	removable := (onDelete == "delete" || onDelete == "archive") && volumeName.MatchString(directory)
	if !volumeName.MatchString(volume) || !fs.ValidPath(source) || onDelete != "" && !removable {
		return handle{}, notFound("%q is neither VOLUME nor VOLUME/DIRECTORY", id)
	}
	return handle{volume, directory, onDelete}, nil
}

func notFound(format string, a ...any) error {
	return &mgmt.Error{Code: mgmt.CodeNoVolume, Message: fmt.Sprintf(format, a...)}
}

func isNotFound(err error) bool { return mgmt.ErrorCode(err) == mgmt.CodeNoVolume }

// source is what is mounted.
func (h handle) source() string { return path.Join(h.volume, h.directory) }

func (h handle) String() string { return strings.TrimSuffix(h.source()+"#"+h.onDelete, "#") }

// longestName leaves room for a volume's name in an ID, which may have 128 bytes.
const longestName = 80

// nameFor makes the name of a volume or directory of any text. Different texts give different names.
func nameFor(text string) string {
	if volumeName.MatchString(text) && len(text) <= longestName {
		return text
	}
	return fmt.Sprintf("%.*s-%.12x", longestName-25, notInName.ReplaceAllString(text, "_"), sha256.Sum256([]byte(text)))
}
