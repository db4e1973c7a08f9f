package gofs

import (
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A Retention says how WORM protects a file. It is zero if the file is not retained, or no longer.
type Retention struct {
	Until time.Time // to the second. It is in the year 9999 for a file that is retained for ever
	// Compliance says that nobody can shorten it, which the volume's options call enterprise mode.
	Compliance bool
}

// Retention returns that of a file. Chmod seals a file, and Chtimes then sets the end of its retention as its atime.
func (v *Volume) Retention(name string) (r Retention, err error) {
	value, err := v.GetXattr(name, fop.RetentionXattr)
	words := strings.Fields(strings.TrimRight(string(value), "\x00"))
	if err != nil || len(words) != 4 || words[0] != "retained" {
		return r, err
	}
	r = Retention{time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC), words[3] == "(enterprise)"}
	if words[1] == "until" {
		if r.Until, err = time.Parse(time.RFC3339, words[2]); err != nil {
			return Retention{}, pathError("retention", name, fmt.Errorf("%w: %q", fs.ErrInvalid, value))
		}
	}
	return r, nil
}

// LockedMark begins the name under which the S3 server creates a file that WORM is to protect, on a volume with
// features.worm-object-lock. That works only for root on a server.
const LockedMark = fop.LockedMark
