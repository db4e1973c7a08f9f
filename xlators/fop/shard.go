package fop

import (
	"encoding/binary"
	"strings"
)

// The on-disk names of sharding. Package xlators/client/shard gives them their meaning, and docs/design/disk-format.md
// their layouts.
const (
	// ShardXattr is the size of a file's shards. A file is sharded if and only if it has this xattr.
	ShardXattr = ShardPrefix + "block-size"
	// AcceptLossXattr is what root sets on a mount to have a file's lost shards read as zeros. It is never stored.
	AcceptLossXattr = "trusted.gofs.accept-loss"
	// ShardSizeXattr holds the size and block count of the whole file.
	ShardSizeXattr = ShardPrefix + "file-size"
	// ShardPrefix begins the names of these xattrs.
	ShardPrefix = "trusted.glusterfs.shard."

	// ShardDirName is the directory in the volume's root that holds every shard but the first of each file.
	ShardDirName = ".shard"
	// ShardQueueName is its subdirectory that lists the files whose shards may have to be deleted.
	ShardQueueName = ".remove_me"
)

// GlusterFS gives the two directories fixed GFIDs.
var (
	ShardDir   = GFID([]byte("\xbe\x31\x86\x38\xe8\xa0\x4c\x6d\x97\x7d\x7a\x93\x7a\xa8\x48\x06"))
	ShardQueue = GFID([]byte("\x77\xdd\x5a\x45\xdb\xf5\x45\x92\xb3\x1b\xb4\x40\x38\x23\x02\xe9"))
)

// ShardingOf returns the Iatt.Sharding of a file with these xattrs: the values of ShardXattr (8 bytes) and
// ShardSizeXattr (32 bytes), one after the other. If either has another length, so does the result.
func ShardingOf(xs []Xattr) string {
	block, sharded := XattrOf(xs, ShardXattr)
	if !sharded {
		return ""
	}
	size, _ := XattrOf(xs, ShardSizeXattr)
	if len(block) != 8 || len(size) != 32 {
		return "malformed"
	}
	return string(block) + string(size)
}

// IsFirstShard reports whether the attributes are those of a sharded file's first shard, rather than of the whole file.
// Applications must never see these.
func (a *Iatt) IsFirstShard() bool { return a.Sharding != "" && a.Flags&IattAssembled == 0 }

// ShardSizes returns the size of a file's shards and that of the whole file, in bytes, or zeros if it is not sharded.
func (a *Iatt) ShardSizes() (shard, file uint64) {
	if b := []byte(a.Sharding); len(b) >= 16 {
		return binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	}
	return 0, 0
}

// SeemNonEmpty makes the attributes of a file, sharded or not, show at least one byte and one block.
func (a *Iatt) SeemNonEmpty() {
	a.Size, a.Blocks = max(a.Size, 1), max(a.Blocks, 1)
	if b := []byte(a.Sharding); len(b) == 40 {
		for _, word := range [][]byte{b[8:], b[24:]} { // the size and block count of the whole file
			binary.BigEndian.PutUint64(word, max(binary.BigEndian.Uint64(word), 1))
		}
		a.Sharding = string(b)
	}
}

// ShardedSize returns the file size in the ShardSizeXattr among xs, and whether there is a valid one.
func ShardedSize(xs []Xattr) (uint64, bool) {
	if value, _ := XattrOf(xs, ShardSizeXattr); len(value) == 32 {
		return binary.BigEndian.Uint64(value), true
	}
	return 0, false
}

// FileOfShard returns the GFID, as text, of the file that has a shard with this path, such as /.shard/GFID.7.
func FileOfShard(path string) (file string, isShard bool) {
	name, inDir := strings.CutPrefix(path, "/"+ShardDirName+"/")
	file, _, _ = strings.Cut(name, ".")
	_, err := ParseGFID(file)
	return file, inDir && err == nil
}
