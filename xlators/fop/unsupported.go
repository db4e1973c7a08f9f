package fop

// GlusterFS sets these xattrs on files whose bytes on the brick are not their contents.
const (
	ShardXattr   = "trusted.glusterfs.shard.block-size" // only the first shard
	BadFileXattr = "trusted.bit-rot.bad-file"           // a copy that the scrubber found corrupt
)
