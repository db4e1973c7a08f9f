package trash

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// longestHost keeps the xattr small enough to stay in the inode.
const longestHost = 64

// A Deleter is who has removed a name, as their client has told it.
type Deleter struct {
	UID  uint32 `json:"uid"`
	Host string `json:"host,omitempty"` // a name or an address; "" if it is not known
}

// deleter returns nil if deleters are not recorded.
func (r *removal) deleter() *Deleter {
	if !r.deleters {
		return nil
	}
	host := cmp.Or(r.by.Host, r.host)
	return &Deleter{r.by.UID, host[:min(len(host), longestHost)]}
}

// recordDeleter marks a file whose only name is now in the trash. The mark stays if the file is taken out, so it has
// the time of the deletion that it is about. The file is kept even if this fails.
func (r *removal) recordDeleter(ctx context.Context) {
	by := r.deleter()
	if by == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bufferedWait)
	defer cancel()
	value := fmt.Appendf(nil, "%d %d %s", r.deleted.UnixMicro(), by.UID, by.Host)
	r.Child.Setxattr(ctx, &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed, Writer: r.by.Writer}},
		GFID: r.file.GFID, Internal: true, Xattrs: []fop.Xattr{{Name: fop.DeleterXattr, Value: value}}})
}

// parseDeleter returns nil unless a mark is about the deletion at this time.
func parseDeleter(value []byte, deleted time.Time) *Deleter {
	var by Deleter
	var micros int64
	words := strings.SplitN(string(value), " ", 3)
	_, err := fmt.Sscan(string(value), &micros, &by.UID)
	if err != nil || len(words) < 3 || micros != deleted.UnixMicro() {
		return nil
	}
	by.Host = words[2][:min(len(words[2]), longestHost)]
	return &by
}

// findDeleter sets e.By. Without a record it goes by the bin, which is the deleter's unless it is the owner's, who also
// gets what root deletes.
func (t *Trash) findDeleter(ctx context.Context, e *Entry) error {
	if e.note != nil {
		e.By = e.note.By
	} else if r, err := t.Volume.Getxattr(ctx, &fop.GetxattrReq{Req: asRoot(), GFID: e.iatt.GFID,
		Name: fop.DeleterXattr, Internal: true}); err == nil {
		value, _ := fop.XattrOf(r.Xattrs, fop.DeleterXattr)
		e.By = parseDeleter(value, e.Deleted)
	} else if isFatal(ctx, err) {
		return err
	}
	if e.By == nil && !e.bin.IsZero() && (e.binUID != e.UID || e.binUID == 0) {
		e.By = &Deleter{UID: e.binUID}
	}
	return nil
}
