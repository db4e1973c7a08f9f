package glusterd

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
)

// A fenced directory has a plain file in the place of vols, with which glusterd refuses to start, whoever starts it.
// The definitions are in vols.adopted meanwhile. The two change places atomically.
const inUse, setAside = "vols", "vols.adopted"

const fenceText = `gofs has adopted this pool, and this file keeps glusterd from serving the same bricks.
To go back, run "gofs adopt --undo". Moving vols.adopted here by hand while gofs runs would corrupt the volumes.
`

// Fenced reports whether glusterd has been deprived of its volumes.
func (d Dir) Fenced() bool {
	st, err := os.Stat(d.Path(setAside))
	return err == nil && st.IsDir()
}

// SetAside returns the path that is a directory just while Fenced is true.
func (d Dir) SetAside() string { return d.Path(setAside) }

func (d Dir) volumes() string {
	if d.Fenced() {
		return d.Path(setAside)
	}
	return d.Path(inUse)
}

// Fence durably keeps glusterd from starting. It does not stop any process.
func (d Dir) Fence() error {
	if d.Fenced() {
		return nil
	}
	if err := durable.WriteFile(d.Path(setAside), []byte(fenceText), 0o644); err != nil {
		return err
	}
	return d.exchange()
}

// Unfence reverses Fence.
func (d Dir) Unfence() error {
	if d.Fenced() {
		// An upgrade of the package may have replaced the file with an empty directory.
		if err := unix.Rmdir(d.Path(inUse)); err == unix.ENOTEMPTY {
			return fmt.Errorf("%s has volumes that were defined after the adoption; move it aside", d.Path(inUse))
		}
		if err := durable.WriteFile(d.Path(inUse), []byte(fenceText), 0o644); err != nil {
			return err
		}
		if err := d.exchange(); err != nil {
			return err
		}
	}
	if err := os.Remove(d.Path(setAside)); !os.IsNotExist(err) {
		return err
	}
	return nil
}

func (d Dir) exchange() error {
	err := unix.Renameat2(unix.AT_FDCWD, d.Path(inUse), unix.AT_FDCWD, d.Path(setAside), unix.RENAME_EXCHANGE)
	if err != nil {
		return fmt.Errorf("cannot exchange %s and %s: %w", d.Path(inUse), d.Path(setAside), err)
	}
	return durable.SyncDir(string(d))
}

// Define creates or replaces the definition of a volume in a fenced directory, or deletes it if v is nil. glusterd
// generates the volfiles and checksums when it next starts. After a crash, Define has to be repeated.
func (d Dir) Define(name string, v *Volume) error {
	if !d.Fenced() {
		return fmt.Errorf("%s is missing", d.Path(setAside))
	}
	dir := d.Path(setAside, name)
	stale, err := filepath.Glob(filepath.Join(dir, "*.vol"))
	if v == nil {
		stale = []string{dir}
	}
	// Without glusterd.upgrade, glusterd assumes that it has just been upgraded. So that goes before the volfiles.
	for _, file := range append([]string{d.Path("glusterd.upgrade")}, stale...) {
		err = cmp.Or(err, os.RemoveAll(file))
	}
	if err == nil && v != nil {
		err = v.write(dir)
	}
	return cmp.Or(err, durable.SyncDir(d.Path(setAside)), durable.SyncDir(string(d)))
}

// thinArbiter is the key of a volume's info file that names the brick of its thin arbiter.
const thinArbiter = "ta-brick-0"

func (v *Volume) write(dir string) error {
	if err := os.MkdirAll(filepath.Join(dir, "bricks"), 0o755); err != nil {
		return err
	}
	header := maps.Clone(v.Header)
	delete(header, thinArbiter)
	files := map[string]string{"info": header.text() + v.Options.text(), "snapd.info": "snapd-port=0\n",
		"node_state.info": "rebalance_status=0\nstatus=0\n"}
	for i, b := range v.Bricks {
		name := b.Host + ":" + strings.ReplaceAll(b.Path, "/", "-")
		files["info"] += fmt.Sprintf("brick-%d=%s\n", i, name)
		if old, _ := readBrick(filepath.Join(dir, "bricks", name)); old == b {
			continue
		}
		files["bricks/"+name] = Fields{"uuid": b.Node, "hostname": b.Host, "path": b.Path, "brick-id": b.ID,
			"listen-port": "0", "decommissioned": "0", "snap-status": "0"}.text()
	}
	// glusterd starts only if it finds this line once for each set, although it writes only one itself.
	if thin := v.Header[thinArbiter]; thin != "" {
		files["info"] += strings.Repeat(thinArbiter+"="+thin+"\n", len(v.Bricks)/v.Width())
	}
	for name, text := range files {
		if err := durable.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (f Fields) text() (text string) {
	for _, key := range slices.Sorted(maps.Keys(f)) {
		text += key + "=" + f[key] + "\n"
	}
	return text
}
