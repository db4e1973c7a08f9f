package bricks

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// existingFiles answers mgmt.MemberExistingFiles.
func (b *Bricks) existingFiles(ctx context.Context, q *mgmt.ExistingFilesReq) (found []mgmt.ExistingFile, _ error) {
	if err := b.pool.CheckBrick(q.Brick); err != nil {
		return nil, err
	}
	brick, err := os.OpenRoot(q.Brick)
	if err != nil {
		return nil, mgmt.Errorf("%v", err)
	}
	defer brick.Close()
	for _, name := range q.Paths {
		files, err := examine(ctx, brick, string(name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, mgmt.Errorf("%s: %v", q.Brick, err)
		}
		found = append(found, files...)
	}
	return found, nil
}

// examine returns the entries of a directory, or any other file with its checksum.
func examine(ctx context.Context, brick *os.Root, name string) ([]mgmt.ExistingFile, error) {
	info, err := brick.Lstat(name)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return entriesOf(brick, name)
	}
	sum := sha256.New()
	switch info.Mode().Type() {
	case 0:
		err = copyContents(ctx, sum, brick, name)
	case fs.ModeSymlink:
		var target string
		target, err = brick.Readlink(name)
		io.WriteString(sum, target)
	}
	file := describeFile(name, info)
	file.Sum = sum.Sum(nil)
	return []mgmt.ExistingFile{file}, err
}

// entriesOf lists a directory, without what belongs to the brick or its filesystem, and without linkto files.
func entriesOf(brick *os.Root, dir string) (files []mgmt.ExistingFile, _ error) {
	f, err := brick.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name = path.Join(dir, name); name == fop.HiddenDir || name == "lost+found" {
			continue
		}
		info, err := brick.Lstat(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if err == nil && (info.Mode() != fs.ModeSticky || info.Size() > 0) {
			files = append(files, describeFile(name, info))
		}
	}
	return files, nil
}

func describeFile(name string, info fs.FileInfo) mgmt.ExistingFile {
	st := info.Sys().(*syscall.Stat_t)
	file := mgmt.ExistingFile{Path: []byte(name), Mode: st.Mode, UID: st.Uid, GID: st.Gid}
	if !info.IsDir() {
		file.Size = info.Size()
	}
	return file
}

// copyContents stops when ctx ends, since a file can take hours to read.
func copyContents(ctx context.Context, to io.Writer, brick *os.Root, name string) error {
	f, err := brick.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOATIME, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { f.Close() })()
	_, err = io.Copy(to, f)
	return err
}
