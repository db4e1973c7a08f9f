// Package keepboth ends a file's split-brain without losing a version. It chooses and decides through the same virtual
// xattrs that a person would use on a mount.
package keepboth

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/xlators/fop"
)

// Resolve copies the other versions of a file beside it, heals it from the brick whose client translator is called
// source, and returns the names of the copies. split has the paths of all that is in split-brain in the volume.
func Resolve(v *gofs.Volume, file, source string, split []string) (kept []string, err error) {
	s := &splitFile{name: file, listed: split}
	if err := s.begin(v, source); err != nil {
		return nil, err
	}
	if kept, err = s.keepOthers(source); err == nil {
		err = s.set("heal-finalize", source)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is still in split-brain: %w", file, err)
	}
	return kept, nil
}

// splitFile is a file in split-brain.
type splitFile struct {
	name   string   // in the volume, as the user gave it
	listed []string // the paths of all that is in split-brain

	// These are set by begin.
	dir     *gofs.Volume
	base    string // its name in dir
	choices []string
}

const (
	splitAttr = "replica.split-brain-"
	shardDir  = "/" + fop.ShardDirName + "/"
	// shardAdvice ends a refusal. A choice of version does not extend to a file's shards, which may be on other sets.
	shardAdvice = "keep-both cannot save shards. Copy any that you need from the bricks' disks, then use " +
		"source-brick on the file and on each of its shards that \"info split-brain\" lists, all from the same side"
)

func (s *splitFile) set(what, value string) error {
	if err := s.dir.SetXattr(s.base, splitAttr+what, []byte(value)); err != nil {
		return fmt.Errorf("%s %s: %w", splitAttr+what, value, errors.Unwrap(err))
	}
	return nil
}

// begin finds out what there is to choose from.
func (s *splitFile) begin(v *gofs.Volume, source string) (err error) {
	var info fs.FileInfo
	name := path.Clean("/" + s.name)
	s.base = path.Base(name)
	if s.dir, err = v.Sub(path.Dir(name)); err == nil {
		info, err = s.dir.Lstat(s.base)
	}
	switch {
	case strings.HasPrefix(name, shardDir):
		return fmt.Errorf("%s is a shard, and %s", s.name, shardAdvice)
	case errors.Is(err, syscall.EIO):
		return fmt.Errorf("Lookup failed on %s:%w. If the bricks have different files under this name, keep-both "+
			"does not apply; use source-brick on the directory that gofs doctor names", s.name, syscall.EIO)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("Lookup failed on %s:No such file or directory.", s.name)
	case err != nil:
		return fmt.Errorf("Lookup failed on %s:%w.", s.name, errors.Unwrap(err))
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file, so keep-both does not apply; use source-brick", s.name)
	}
	if shard := s.splitShard(info.Sys().(*syscall.Stat_t).Ino); shard != "" {
		return fmt.Errorf("%s has a shard in split-brain (%s), and %s", s.name, shard, shardAdvice)
	}
	status, err := s.dir.GetXattr(s.base, splitAttr+"status")
	if err != nil {
		return fmt.Errorf("%s: cannot check whether it is in split-brain: %w", s.name, errors.Unwrap(err))
	}
	_, list, found := strings.Cut(string(status), "Choices:")
	if !found {
		return fmt.Errorf("File %s not in split-brain", s.name)
	}
	if list == "" {
		return fmt.Errorf("%s was lost with a disk, and no brick has a version to keep; delete it", s.name)
	}
	s.choices = strings.Split(list, ",")
	if !slices.Contains(s.choices, source) {
		return fmt.Errorf("%s: this brick has no copy to use as the source; choose one of: %s", s.name, list)
	}
	return nil
}

// splitShard returns the path of a listed shard of the file with that inode number, or "" if there is none.
func (s *splitFile) splitShard(ino uint64) string {
	for _, listed := range s.listed {
		name, isShard := strings.CutPrefix(listed, shardDir)
		owner, _, _ := strings.Cut(name, ".")
		if g, err := fop.ParseGFID(owner); isShard && err == nil && g.Ino() == ino {
			return listed
		}
	}
	return ""
}

// keepOthers copies all versions but source's beside the file, and returns their names.
func (s *splitFile) keepOthers(source string) (kept []string, err error) {
	for _, choice := range s.choices {
		if choice == source {
			continue
		}
		if err := s.set("choice", choice); err != nil {
			return kept, err
		}
		name := keptName(s.base, choice)
		shown := path.Join(s.name, "..", name)
		if err := s.copyBeside(name); err != nil {
			return kept, fmt.Errorf("cannot save %s: %w", shown, err)
		}
		kept = append(kept, shown)
	}
	return kept, s.set("choice", "none")
}

// keptName returns base.choice. If that is too long for a name, base is shortened by whole characters.
func keptName(base, choice string) string {
	for base != "" && len(base)+1+len(choice) > syscall.NAME_MAX {
		_, n := utf8.DecodeLastRuneInString(base)
		base = base[:len(base)-n]
	}
	return base + "." + choice
}

// copyBeside copies the chosen version to a name that does not exist yet. An incomplete copy is removed.
func (s *splitFile) copyBeside(name string) error {
	out, err := s.dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = cmp.Or(s.copyTo(out), out.Close()); err == nil {
		return nil
	}
	if left := s.dir.WithContext(context.Background()).Remove(name); left != nil && !errors.Is(left, fs.ErrNotExist) {
		return fmt.Errorf("%w; delete the incomplete copy, which could not be removed (%w)", err, left)
	}
	return err
}

// copyTo gives out the content and attributes of the chosen version, and syncs it. A rejected version of a program must
// not stay privileged, so the copy gets neither set-ID bits nor capabilities.
func (s *splitFile) copyTo(out *gofs.File) error {
	in, err := s.dir.OpenFile(s.base, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	if err := copySparsely(out, in); err != nil {
		return err
	}
	st := info.Sys().(*syscall.Stat_t)
	if err := out.Chown(int(st.Uid), int(st.Gid)); err != nil {
		return err
	}
	if err := copyXattrs(in, out); err != nil { // without its ACL, the mode could open the file to its whole group
		return err
	}
	return cmp.Or(out.Chmod(info.Mode().Perm()), out.Chtimes(time.Unix(st.Atim.Unix()), info.ModTime()), out.Sync())
}

// copySparsely fills the empty file out with all that can be read from in, and leaves holes for runs of zeros. It
// trusts neither a size nor SEEK_DATA, because the version that it reads is about to be overwritten.
func copySparsely(out *gofs.File, in io.Reader) error {
	const hole = 64 << 10
	buf, zeros := make([]byte, 16*hole), make([]byte, hole)
	for off := int64(0); ; {
		n, err := io.ReadFull(in, buf)
		for block := range slices.Chunk(buf[:n], hole) {
			if !bytes.Equal(block, zeros) {
				if _, err := out.WriteAt(block, off); err != nil {
					return err
				}
			}
			off += int64(len(block))
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return out.Truncate(off)
		} else if err != nil {
			return err
		}
	}
}

// copyXattrs removes the ACL that out may have inherited, and gives it the xattrs of in, except for capabilities.
func copyXattrs(in, out *gofs.File) error {
	inherited, err := out.ListXattr()
	if slices.Contains(inherited, fop.ACLAccess) {
		err = out.RemoveXattr(fop.ACLAccess)
	}
	if err != nil {
		return err
	}
	attrs, err := in.ListXattr()
	if err != nil {
		return err
	}
	for _, attr := range slices.Backward(attrs) { // user.* first, since an ACL can take away the right to set it
		if attr == "security.capability" {
			continue
		}
		value, err := in.GetXattr(attr)
		if err == nil {
			err = out.SetXattr(attr, value)
		}
		if err != nil {
			return fmt.Errorf("cannot copy the xattr %s: %w", attr, err)
		}
	}
	return nil
}
