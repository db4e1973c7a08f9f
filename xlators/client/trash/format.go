package trash

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// The name of an entry ends with the time of its deletion, in one of these layouts. Ours is in UTC.
	stampLayout, glusterLayout = "_2006-01-02_150405.000000", "_2006-01-02_150405_-0700"
	// longestName is how many bytes of a file's name fit into that of its entry. A note has the rest.
	longestName = 255 - len(stampLayout)

	binPrefix = "user-"
	// noteName is what the name of a note begins with.
	noteName = ".gofs-note"
	// maxNote bounds a note, in bytes. Only a directory's xattrs can make it large.
	maxNote = 4 << 20
)

func binName(uid uint32) string { return binPrefix + strconv.FormatUint(uint64(uid), 10) }

// userOfBin is the inverse of binName. For another name it returns the ID of no user.
func userOfBin(name string) uint32 {
	uid, err := strconv.ParseUint(strings.TrimPrefix(name, binPrefix), 10, 32)
	if err != nil {
		return math.MaxUint32
	}
	return uint32(uid)
}

func entryName(name string, deleted time.Time) string {
	return name[:min(len(name), longestName)] + deleted.UTC().Format(stampLayout)
}

// parseEntry is the inverse of entryName. It also reads the names that GlusterFS gives.
func parseEntry(entry string) (name string, deleted time.Time, ok bool) {
	for _, layout := range []string{stampLayout, glusterLayout} {
		if n := len(entry) - len(layout); n > 0 && fop.CheckName(entry[:n]) == nil {
			if t, err := time.Parse(layout, entry[n:]); err == nil {
				return entry[:n], t, true
			}
		}
	}
	return "", time.Time{}, false
}

// A note describes a name that has been removed. Its file has this as JSON.
type note struct {
	Name []byte       `json:"name"`
	GFID string       `json:"gfid"`
	Type fop.FileType `json:"type"`
	UID  uint32       `json:"uid"`
	GID  uint32       `json:"gid"`
	// Shortened says that the file is kept under the entry with the same time, whose name is only a part of Name.
	Shortened bool     `json:"shortened,omitempty"`
	By        *Deleter `json:"by,omitempty"`

	// The rest is only for a directory. Mtime is from before it was emptied, if one client did that without a pause.
	Mode   uint32      `json:"mode,omitempty"`
	Atime  time.Time   `json:"atime,omitzero"`
	Mtime  time.Time   `json:"mtime,omitzero"`
	Xattrs []noteXattr `json:"xattrs,omitempty"`
	Began  time.Time   `json:"began,omitzero"` // its deletion; see deletions.go
}

type noteXattr struct {
	Name  []byte `json:"name"`
	Value []byte `json:"value"`
}

func noteOf(name string, a *fop.Iatt) *note {
	return &note{Name: []byte(name), GFID: a.GFID.String(), Type: a.Type, UID: a.UID, GID: a.GID}
}

func timeOf(t fop.Time) time.Time { return time.Unix(t.Sec, int64(t.Nsec)).UTC() }

// noteTime returns t if JSON can hold it, and otherwise the nearest time that it can.
func noteTime(t fop.Time) time.Time {
	const year1, year9999 = -62135596800, 253370764800
	return timeOf(fop.Time{Sec: min(max(t.Sec, year1), year9999), Nsec: t.Nsec})
}

var errBadNote = fmt.Errorf("the note is damaged, as after a power failure: %w", syscall.EBADMSG)

func parseNote(content []byte) (*note, error) {
	n := &note{}
	if json.Unmarshal(content, n) != nil || fop.CheckName(string(n.Name)) != nil {
		return nil, errBadNote
	} else if _, err := fop.ParseGFID(n.GFID); err != nil {
		return nil, errBadNote
	}
	return n, nil
}

func isNote(a *fop.Iatt) bool { return a.GFID.IsTrash() && !a.IsDir() }

func readNote(ctx context.Context, x xlator.Xlator, a *fop.Iatt) (*note, error) {
	if a.Size > maxNote || a.Type != fop.TypeReg {
		return nil, errBadNote
	}
	opened, err := x.Open(ctx, &fop.OpenReq{Req: asRoot(), GFID: a.GFID})
	if err != nil {
		return nil, err
	}
	defer opened.File.Close()
	content := make([]byte, a.Size)
	r, err := opened.File.Readv(ctx, &fop.ReadvReq{Req: asRoot(), Buf: content})
	if err != nil {
		return nil, err
	}
	return parseNote(content[:r.N])
}

// asRoot is the header of a request that is in no user's name. Unlike fop.OwnRequest, it is subject to quotas and to
// the migration guard.
func asRoot() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }

// splitPath returns the names on a path.
func splitPath(p string) []string {
	return strings.FieldsFunc(p, func(r rune) bool { return r == '/' })
}
