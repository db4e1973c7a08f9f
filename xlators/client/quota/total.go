package quota

import (
	"context"
	"encoding/json"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// directoryBytes is what stat shows as allocated for any directory.
const directoryBytes = 4096

// Getxattr answers fop.TotalXattr. The error is ENODATA whenever a walk could find something else: a brick is counting
// or has missed changes, a set is offline, or a file is on two sets.
func (e *enforcer) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if q.Name != fop.TotalXattr {
		return e.Child.Getxattr(ctx, q)
	} else if !e.totals || q.GFID.IsTrash() {
		return nil, syscall.ENODATA
	}
	r, err := e.scopes.bricks.Quota(ctx,
		&fop.QuotaReq{Req: fop.OwnRequest(), Of: q.GFID, Measure: true, Exact: true, Flush: true})
	if err != nil {
		return nil, err
	}
	u := r.Usage
	if r.Estimated || r.Partial || u.Migrating > 0 || u.Dirs == 0 {
		return nil, syscall.ENODATA
	}
	value, err := json.Marshal(map[string]int64{"files": u.Files, "directories": u.Dirs, "size": u.Size,
		"allocated": u.Allocated + u.Dirs*directoryBytes})
	return &fop.GetxattrReply{Xattrs: []fop.Xattr{{Name: q.Name, Value: value}}}, err
}
