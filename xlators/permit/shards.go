package permit

import (
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A shard is usually on other bricks than its file, so this brick cannot know who may use it. Shards are therefore only
// for clients that may use every file: those that are neither squashed nor confined to directories. Other clients can
// still use the first shard, which is the file itself, and they create files that are not sharded.

// usesShards reports whether the client may use what is in /.shard.
func (c *check) usesShards() bool {
	return c.free || len(c.terms.Dirs) == 0 && userOf(&c.terms.Rights, own.Caller).root
}

func isShardDir(g fop.GFID) bool { return g == fop.ShardDir || g == fop.ShardQueue }

// notShard refuses a user other than root access to /.shard and its contents, whatever their modes say. GlusterFS gives
// a shard the mode that its file had at the time, and root as the owner.
func (c *check) notShard(in *inode) {
	c.require(!isShardDir(in.GFID), syscall.EACCES)
	if in.UID == 0 && in.Type == fop.TypeReg {
		links, err := xlator.AskLinks(c.ctx, c.disk, own.Caller, in.GFID)
		c.require(err == nil, fop.Errno(err))
		c.require(!slices.ContainsFunc(links, func(l fop.Link) bool { return isShardDir(l.Parent) }), syscall.EACCES)
	}
}
