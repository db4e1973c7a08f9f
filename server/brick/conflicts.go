package brick

import (
	"context"
	"path"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
)

// conflicts answers mgmt.AskConflicts.
func (b *process) conflicts(ctx context.Context, _ *mgmt.None) (*mgmt.Conflicts, error) {
	if b.stack.Index == nil {
		return &mgmt.Conflicts{}, nil
	}
	names, more := b.stack.Index.Conflicts(ctx, mgmt.MaxConflicts)
	r := &mgmt.Conflicts{More: more}
	for _, l := range names {
		r.Files = append(r.Files, describeConflict(pathOf(b.cfg.Path, l.Parent), l.Name))
	}
	return r, nil
}

// maxShownDir is how many bytes of a directory's path are reported. Users can make paths of any length.
const maxShownDir = 512

// shownPath returns the path of a name in dir, shortened and escaped for display.
func shownPath(dir, name string) string {
	if len(dir) > maxShownDir {
		dir = "..." + dir[len(dir)-maxShownDir:]
	}
	return mgmt.Escape(path.Join(dir, name))
}

// describeConflict describes the conflict file with this name in the directory dir.
func describeConflict(dir, name string) mgmt.Conflict {
	c := mgmt.Conflict{Path: shownPath(dir, name)}
	if strings.HasPrefix(path.Base(dir), "lost+found") { // where mounts put those whose directory is gone
		return c
	}
	c.Original = strings.TrimSuffix(c.Path, path.Ext(name))
	if len(name) > unix.NAME_MAX-utf8.UTFMax { // fop.ConflictName may have shortened it
		c.Original += "..."
	}
	return c
}
