package pool

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// The promise test's part for the trash and for WORM. Both promise to keep a file that a program tries to get rid of.

const keptSize = 5000

// startKeeping sets the plan's options. Only chmod seals a file, so that the other programs can go on changing theirs.
func (t *trial) startKeeping() {
	if t.plan.has("trash") {
		t.nodes[0].Do("volume set vol features.trash on")
	}
	if t.plan.has("worm") {
		t.nodes[0].Do("volume set vol features.worm-file-level on features.retention-mode enterprise " +
			"features.auto-commit-period 1d features.default-retention-period 1d")
	}
}

// keepAndDestroy syncs new files, and deletes each. With WORM it seals them first, and also tries to overwrite them.
func (p *programs) keepAndDestroy() {
	for n := range p.numbers(time.Second) {
		name := fmt.Sprintf("/kept/%d-%d", p.Client, n)
		if !p.step("keep", name, &n, func(path string) error {
			return errors.Join(withFile(path, os.O_CREATE|os.O_WRONLY, func(f *os.File) error {
				err := writeAt(f, content(name, keptSize), 0)
				if err == nil && p.Protection == "worm" {
					err = f.Chmod(0o444)
				}
				return errors.Join(err, f.Sync())
			}), withFile(filepath.Dir(path), os.O_RDONLY, (*os.File).Sync))
		}) {
			continue
		}
		p.step("destroy", name, &n, func(path string) error {
			if p.Protection == "trash" {
				return os.Remove(path)
			}
			if os.Truncate(path, 0) == nil || os.WriteFile(path, []byte("x"), 0) == nil || os.Remove(path) == nil {
				return wrongBytes{errors.New("a change of a sealed file was acknowledged")}
			}
			return nil
		})
	}
}

// checkKept checks that those files are still there, or come back from the trash. A full disk purges that.
func (t *trial) checkKept(mount string, history []event) {
	if t.plan.has("trash") {
		if t.plan.causes("full") || t.destroyed {
			return
		}
		out, _ := t.command("volume", "trash", "vol", "restore", "/kept", "since", "1d")
		t.note("%s", out)
	}
	for _, e := range succeeded(history, "keep") {
		t.failed(synced, e.Path, checkContent(mount, e.Path, keptSize))
	}
}
