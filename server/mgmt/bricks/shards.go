package bricks

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// queuePoll is how often the daemon looks for queued sharded files on its bricks.
	queuePoll = 2 * time.Second
	// longestPurgePause limits the back-off while the queue does not change, as when a deleted file is still open.
	longestPurgePause = time.Minute
)

// A purgeAttempt is the last time that this node worked on a volume's queue.
type purgeAttempt struct {
	queueChanged time.Time // as seen before the attempt
	retry        time.Time // when to try again if the queue stays the same; zero before the first attempt
	backoff      sleep.Backoff
}

// PurgeShards has the shards of deleted files removed, until ctx ends. It starts a process for that whenever one of
// this node's bricks has an entry in the queue, for one volume at a time.
func (b *Bricks) PurgeShards(ctx context.Context) {
	var attempts map[string]purgeAttempt // by volume ID
	for {
		changed, next := b.pool.Changed(), map[string]purgeAttempt{}
		var poll <-chan time.Time
		for _, v := range b.pool.State().Volumes {
			if v.Sharded && v.Status == store.Started {
				next[v.ID] = b.purgeIfDue(ctx, v, attempts[v.ID])
			}
		}
		if attempts = next; len(attempts) > 0 {
			poll, changed = time.After(queuePoll), nil
		}
		select {
		case <-poll:
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (b *Bricks) purgeIfDue(ctx context.Context, v *store.Volume, last purgeAttempt) purgeAttempt {
	var changed time.Time
	for _, spec := range b.specs(v, (*store.Brick).Runs) {
		if !b.procs.State(ctx, spec.Path).Online { // its disk may hang
			continue
		}
		if t := queueChanged(spec.Path); t.After(changed) {
			changed = t
		}
	}
	if !changed.Equal(last.queueChanged) {
		last = purgeAttempt{queueChanged: changed, backoff: sleep.Doubling(queuePoll, longestPurgePause)}
	}
	if changed.IsZero() || time.Now().Before(last.retry) {
		return last
	}
	_, err := b.procs.RunOnce(ctx, "shards", child.Config{Role: child.PurgeShards, Volume: v.Name})
	if err != nil && ctx.Err() == nil && last.retry.IsZero() {
		b.log.Warn("cannot delete the shards of removed files yet; will retry", "volume", v.Name, "error", err)
	}
	last.retry = time.Now().Add(last.backoff.NextBackOff())
	return last
}

// queueChanged returns when the queue on a brick was last modified, or the zero time if it is empty.
func queueChanged(brick string) time.Time {
	dir, err := os.OpenFile(filepath.Join(brick, fop.ShardDirName, fop.ShardQueueName), syscall.O_DIRECTORY, 0)
	if err != nil {
		return time.Time{}
	}
	defer dir.Close()
	info, err := dir.Stat()
	if names, _ := dir.Readdirnames(1); err != nil || len(names) == 0 {
		return time.Time{}
	}
	return info.ModTime()
}

// hasShardedFiles reports whether a brick that is taken over shows signs of sharding. /.shard exists only once a file
// has outgrown its first shard, so it also samples the first files. A mount refuses any sharded file that this misses,
// and says what to do.
func hasShardedFiles(brick string) (found bool) {
	if _, err := os.Lstat(fop.HandlePath(brick, fop.ShardDir)); err == nil {
		return true
	}
	left := 1000
	filepath.WalkDir(filepath.Join(brick, fop.HiddenDir), func(handle string, e fs.DirEntry, _ error) error {
		if e == nil || !e.Type().IsRegular() {
			return nil
		}
		_, err := xattr.LGet(handle, fop.ShardXattr)
		if found, left = err == nil, left-1; found || left == 0 {
			return fs.SkipAll
		}
		return nil
	})
	return found
}
