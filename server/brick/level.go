package brick

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
)

// levelFile, in .glusterfs, has the highest feature level at which the brick has served, in decimal. A brick of level 0
// has no such file. It protects a disk that is taken to an older pool, or whose server gets an old configuration back.
const levelFile = brickid.File + "-level"

// levelOf returns the level in the top of a brick's volfile, and an error unless this build supports it.
func levelOf(top *volfile.Node) (feature.Level, error) {
	text, _ := top.Get(feature.Option)
	return feature.Parse("the volume", text)
}

// recordedLevel reads the levelFile of the brick in dir, and returns an error if that is too new for this build. A
// brick that is older, such as one that was offline for long, gets the pool's level.
func recordedLevel(dir string) (feature.Level, error) {
	path := filepath.Join(dir, fop.HiddenDir, levelFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 32))
	if err != nil {
		return 0, err
	}
	level, err := feature.Parse("the brick, according to "+path+",", strings.TrimSpace(string(text)))
	if 0 < level && level < feature.Supported().Oldest {
		return level, nil
	}
	return level, err
}

// recordLevel notes the pool's level on the disk, and returns the level that the brick's clients have to support. A
// full disk does not keep the brick from serving, since the configuration has the level too.
func (b *process) recordLevel(pool feature.Level) feature.Level {
	if pool <= b.recorded {
		return b.recorded
	}
	if err := durable.WriteFile(filepath.Join(b.cfg.Path, fop.HiddenDir, levelFile), fmt.Appendln(nil, pool),
		0o600); err != nil {
		b.cfg.Log.Warn("cannot record the feature level on the brick", "error", err)
	} else {
		b.recorded = pool
	}
	return pool
}

// recordTimeline notes on the disk after which restore the brick serves. An import whose copy of the configuration is
// from the middle of that restore would otherwise repeat it, and undo all that was written since.
func (b *process) recordTimeline() {
	if b.recorded < feature.Import || brickid.Timeline(b.cfg.Path) == b.timeline {
		return
	}
	if err := brickid.WriteTimeline(b.cfg.Path, b.timeline); err != nil {
		b.cfg.Log.Warn("cannot record on the brick how often it has been restored", "error", err)
	}
}

// checkClientLevel refuses a client that does not support the brick's level. It may still be working at the one before,
// until it gets its new volfile. The errno is not EACCES, so the client takes this for an outage: its programs wait and
// its buffered changes are kept, until it is upgraded.
func checkClientLevel(level feature.Level, hello *wire.Hello) error {
	levels := feature.Range{Oldest: min(hello.Level, level), Newest: hello.Newest}
	if err := levels.Check("the volume", level, "the client's gofs"); err != nil {
		return fmt.Errorf("%w: %w", err, syscall.EPROTONOSUPPORT)
	}
	return nil
}
