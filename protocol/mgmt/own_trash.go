package mgmt

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A user asks a mount about the trash through xattrs (fop.TrashListPrefix). The two may be of different releases, so
// these formats can only gain what the other side may ignore.

// MaxOwnTrashReply is the most that an xattr can hold.
const MaxOwnTrashReply = 64 << 10

// An OwnTrashQuery selects entries as a TrashReq does, with a Path below the directory that has the xattr.
type OwnTrashQuery struct {
	Since, Until time.Time
	Path         string
}

// String returns the query as text. That is not JSON, which cannot hold all names.
func (q OwnTrashQuery) String() string {
	micros := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return strconv.FormatInt(t.UnixMicro(), 36)
	}
	return micros(q.Since) + ":" + micros(q.Until) + ":" + q.Path
}

// ParseOwnTrashQuery is the inverse of String.
func ParseOwnTrashQuery(text string) (q OwnTrashQuery, _ error) {
	q.Path = text
	for _, t := range []*time.Time{&q.Since, &q.Until} {
		word, rest, found := strings.Cut(q.Path, ":")
		micros, err := strconv.ParseInt(word, 36, 64)
		if !found || word != "" && err != nil {
			return q, fmt.Errorf("%q is not SINCE:UNTIL:PATH", text)
		} else if q.Path = rest; word != "" {
			*t = time.UnixMicro(micros)
		}
	}
	return q, nil
}

// An OwnTrashReply is a listing, or the state of the user's latest restore. Its paths begin at the directory.
type OwnTrashReply struct {
	Query   []byte        `json:"query,omitempty"` // of the restore
	Listing *TrashListing `json:"listing,omitempty"`
	Running bool          `json:"running,omitempty"`
	Files   uint64        `json:"files"` // entries that were restored
	Bytes   uint64        `json:"bytes"`
	Skipped uint64        `json:"skipped"` // entries that were deleted before their directory
	Failed  uint64        `json:"failed"`
	// Problems are some of those that have failed, each with the reason.
	Problems []string `json:"problems,omitempty"`
	Error    string   `json:"error,omitempty"` // why it has ended early
}
