package mount

// Of a mount's memory-limit a quarter is for the inodes that the kernel knows, and a quarter for md-cache. The rest is
// for changes on their way, read-ahead, requests and garbage.

const (
	defaultMemory = 256 // MiB
	leastMemory   = 192 // changes on their way take up to 64 MiB
	nodeBytes     = 960 // about what the bridge and the translators keep for an inode that the kernel knows
)

func (o *Options) quarter() int64 { return int64(o.MemoryLimit) << 20 / 4 }

// mostNodes is fuse.Options.MostNodes.
func (o *Options) mostNodes() int {
	if o.LRULimit >= 0 {
		return o.LRULimit
	}
	return int(o.quarter() / nodeBytes)
}
