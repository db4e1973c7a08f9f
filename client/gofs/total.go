package gofs

import (
	"encoding/json"
	"errors"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A Total is the sum of a tree, without the trash. A file with several names counts once.
type Total struct {
	Files       int64 `json:"files"` // all but directories
	Directories int64 `json:"directories"`
	Size        int64 `json:"size"`      // bytes in the files, including their holes
	Allocated   int64 `json:"allocated"` // bytes that one copy of the files and directories takes
}

// TotalXattr is the xattr in which a directory on a mount has the JSON of its Total.
const TotalXattr = fop.TotalXattr

// ErrNoTotal matches the error of Volume.Total for a tree that has to be walked.
var ErrNoTotal = errors.New("the bricks have no exact total")

// Total returns the sum of a directory's tree from the count that bricks keep while quotas are enabled. It takes the
// same short time for any tree, and includes the parts that the user may not read.
func (v *Volume) Total(dir string) (t Total, err error) {
	value, err := v.GetXattr(dir, TotalXattr)
	if errors.Is(err, syscall.ENODATA) || errors.Is(err, errors.ErrUnsupported) {
		return t, pathError("total", dir, ErrNoTotal)
	} else if err == nil {
		err = json.Unmarshal(value, &t)
	}
	return t, err
}
