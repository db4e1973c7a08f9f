package posix

import "github.com/gofs/gofs/xlators/fop"

// xlators/brick/appends reads and stores a file's receipts before each append. These two requests go by the attributes
// in memory, as the write itself does, so that together they cost one system call.

// maxCachedReceipts is how many bytes of receipts an inode keeps in memory, which is enough for a full list.
const maxCachedReceipts = 2048

// readsReceipts reports whether q is the first of these requests.
func readsReceipts(q *fop.LookupReq) bool {
	return len(q.Want) == 1 && q.Want[0] == fop.ReceiptsXattr && q.Name == "" && q.Content == 0
}

func (b *brick) readReceipts(q *fop.LookupReq) (*fop.LookupReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	r := &fop.LookupReply{}
	if r.Iatt, err = b.before(in); err == nil {
		r.Xattrs, err = b.want(in, q.Want)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// storesReceipts reports whether q is the second, which changes no times.
func storesReceipts(q *fop.SetxattrReq) bool {
	return len(q.Xattrs) == 1 && q.Xattrs[0].Name == fop.ReceiptsXattr
}
