// Package durable syncs files, and writes the small ones in which processes keep their state.
//
// A loss of power may leave a file that was just written empty, truncated, or missing. WriteFile leaves the old content
// or the new one, whatever happens.
package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Suffix ends the name of the file that gets the new content. It lies beside the one that it then replaces.
const Suffix = ".new"

// WriteFile makes text the content of the file at path, in one step. When it returns without an error, the disk has it.
// Two calls for one path must not overlap.
func WriteFile(path string, text []byte, mode fs.FileMode) error {
	// A disk from elsewhere may have a symlink there, to one of this machine's files.
	f, err := os.OpenFile(path+Suffix, os.O_CREATE|os.O_WRONLY|os.O_TRUNC|syscall.O_NOFOLLOW, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err := errors.Join(err, Sync(f), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return Rename(path+Suffix, path)
}

// Rename gives a file another name, and returns when the disk has it. Both names are in one directory.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// SyncDir puts a directory, its names and attributes, on the disk.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(Sync(f), f.Close())
}
