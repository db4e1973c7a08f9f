package fstool

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
)

// linkBytes is about how much memory a linkTable takes, before it continues on disk.
const linkBytes = 16 << 20

// A linkTable remembers the first path of each file that has several names. A tree of backups can have millions of
// those. The zero value is ready, and it is safe for concurrent use.
type linkTable struct {
	turns [64]sync.Mutex // by inode; held during once, and taken before mu

	mu    sync.Mutex // guards the fields below
	paths map[fileID]string
	bytes int
	spill string // a temporary directory with a symbolic link for each further path
}

// once calls first for a file, and remembers path if that succeeds. For its other names it calls again with that path.
func (t *linkTable) once(info fs.FileInfo, path string, again func(path string) error, first func() error) error {
	if info.IsDir() || statOf(info).Nlink < 2 {
		return first()
	}
	id := idOf(info)
	turn := &t.turns[id.inode%uint64(len(t.turns))]
	turn.Lock()
	defer turn.Unlock()
	if earlier, err := t.get(id); err == nil {
		return again(earlier)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := first(); err != nil {
		return err
	}
	if err := t.put(id, path); err != nil {
		return fmt.Errorf("cannot keep track of hard links (set TMPDIR to use another directory): %w", err)
	}
	return nil
}

func (t *linkTable) get(id fileID) (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if path, ok := t.paths[id]; ok {
		return path, nil
	} else if t.spill == "" {
		return "", fs.ErrNotExist
	}
	return os.Readlink(fmt.Sprint(t.spill, "/", id))
}

func (t *linkTable) put(id fileID, path string) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.paths == nil {
		t.paths = map[fileID]string{}
	}
	if t.bytes < linkBytes {
		t.paths[id], t.bytes = path, t.bytes+len(path)+64
		return nil
	}
	if t.spill == "" { // /tmp is often in memory
		if t.spill, err = os.MkdirTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "gofs-links"); err != nil {
			return err
		}
	}
	return os.Symlink(cmp.Or(path, "."), fmt.Sprint(t.spill, "/", id))
}

func (t *linkTable) close() { os.RemoveAll(t.spill) }
