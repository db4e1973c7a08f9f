package wire

import (
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// Long messages of everyday work fit the room that is made for them, and waste less than half of it.
func TestSizeOf(t *testing.T) {
	at, block := fop.Time{Sec: 1 << 31, Nsec: 999_999_999}, make([]byte, 4096)
	a := fop.Iatt{GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644, Nlink: 1, UID: 1000, GID: 1000, Size: 4096,
		Blksize: 4096, Blocks: 8, Atime: at, Mtime: at, Ctime: at}
	fits(t, Mknod.Req, &fop.MknodReq{Parent: a.GFID, GFID: a.GFID, Name: "name", Copy: &fop.Copy{Content: block}})
	fits(t, Writev.Req, &fop.WritevReq{More: slices.Repeat([]fop.Piece{{Off: 1 << 40, Data: block}}, 63)})
	fits(t, Lookup.Reply, &fop.LookupReply{Iatt: a, Parent: a, Content: block})
	fits(t, Readdirp.Reply, &fop.ReaddirpReply{
		Entries: slices.Repeat([]fop.Dirent{{Name: "a name of twenty-six bytes", Off: 1 << 62, Iatt: a}}, 800)})
	fits(t, Batch.Req, &BatchReq{Items: slices.Repeat([]BatchItem{{Op: OpMknod, Message: block}}, 64)})
	fits(t, Batch.Reply, &BatchReply{Items: slices.Repeat([]BatchAnswer{{Message: block}}, 64)})
}

func fits[T any](t *testing.T, c Codec[T], v *T) {
	t.Helper()
	if size, room := len(c.Append(nil, v)), SizeOf(v); size > room || size < room/2 {
		t.Errorf("%T takes %d bytes, and gets room for %d", v, size, room)
	}
}
