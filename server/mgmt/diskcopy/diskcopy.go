// Package diskcopy reads and writes the copy of the pool's configuration that each data disk carries.
//
// A device has it beside its mark. Of the bricks that were named by hand, one on each filesystem has it in .glusterfs,
// which clients cannot see, and each has a Tag that names the copy. So a disk with a thousand bricks has one copy.
//
// The file is two gzip members, which zcat shows as two lines of JSON: the Header, and store.State.Portable. Each has
// a checksum, and the second is the same on all disks.
package diskcopy

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// Checks for empty devices and bricks pass over names that begin like these.
const (
	deviceFile = ".gofs-device-configuration"
	ownerFile  = ".gofs-device-owner"
	brickFile  = brickid.File + "-configuration"
	tagFile    = brickid.File + "-pool"
)

// watchDir is an empty directory below .glusterfs, in a place that GlusterFS empties when it starts a brick.
const watchDir = "unlink/gofs-pool"

// A Header says whose disk this is, and how old.
type Header struct {
	Lineage store.Lineage `json:"lineage"`
	Node    store.Node    `json:"node"`
	Written time.Time     `json:"written"` // only for people
	// Disk is a UUID; that of the device, if it is one. Serial rises with each copy that the disk gets.
	Disk   string `json:"disk"`
	Serial uint64 `json:"serial"`
	// Seen has a Serial that other disks are known to have reached. One that shows less was set back to an old image,
	// and the other bricks do not blame its bricks for what they have lost.
	Seen map[string]uint64 `json:"seen,omitempty"`
}

// A File is the path of a copy.
type File string

// OnDevice returns the File of the device in dir.
func OnDevice(dir string) File { return File(filepath.Join(dir, deviceFile)) }

// InBrick returns the File that the brick in dir may have.
func InBrick(dir string) File { return File(filepath.Join(dir, fop.HiddenDir, brickFile)) }

// Pack returns a Header or a state as it is stored.
func Pack(v any) ([]byte, error) {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	err := errors.Join(json.NewEncoder(w).Encode(v), w.Close())
	return out.Bytes(), err
}

const (
	// mostBytes bounds what a damaged file can unpack to.
	mostBytes = 256 << 20
	// mostSmall bounds the files that have a few names.
	mostSmall = 64 << 10
)

// unpack reads one member from r, to its checksum.
func unpack(r *bufio.Reader, v any) error {
	z, err := gzip.NewReader(r)
	if err != nil {
		return err
	}
	z.Multistream(false)
	text, err := io.ReadAll(io.LimitReader(z, mostBytes))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

// Unpack returns a packed state. It refuses one that the state machine could not have made.
func Unpack(packed []byte) (*store.State, error) {
	s := &store.State{}
	if err := unpack(bufio.NewReader(bytes.NewReader(packed)), s); err != nil {
		return nil, err
	}
	isWhole := true
	for name, v := range s.Volumes {
		isWhole = isWhole && v != nil && v.Name == name && v.Replica > max(v.Arbiter, v.Redundancy) &&
			min(v.Arbiter, v.Redundancy) >= 0 && len(v.Bricks)%v.Replica == 0 && !slices.Contains(v.Snapshots, nil) &&
			!slices.Contains(v.Sessions, nil) && isWord(name) && isWord(v.ID) &&
			!slices.ContainsFunc(v.Bricks, func(b store.Brick) bool { return !isWord(b.ID) })
	}
	for id, d := range s.Devices {
		isWhole = isWhole && d != nil && d.ID == id && isWord(id)
	}
	for _, j := range s.Jobs {
		isWhole = isWhole && j != nil
	}
	if !isWhole {
		return nil, errors.New("it is not a configuration")
	}
	return s.Portable(), nil
}

// isWord reports whether a name can go into a volfile, and into the name of a file, without changing their meaning.
func isWord(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool { return r == '/' || unicode.IsSpace(r) }) &&
		strings.Trim(name, ".") != ""
}

// Write replaces the copy in one durable step.
func (f File) Write(h *Header, packedState []byte) error {
	head, err := Pack(h)
	if err != nil {
		return err
	}
	return durable.WriteFile(string(f), append(head, packedState...), 0o600)
}

// Header reads only that.
func (f File) Header() (*Header, error) {
	h, _, err := f.read(false)
	return h, err
}

// Read returns the header and the packed state.
func (f File) Read() (*Header, []byte, error) { return f.read(true) }

func (f File) read(all bool) (h *Header, packedState []byte, err error) {
	file, isOwn, err := open(string(f))
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()
	if !isOwn {
		return nil, nil, fmt.Errorf("%s does not belong to root, so a user may have written it", f)
	}
	r, h := bufio.NewReader(file), &Header{}
	if err = unpack(r, h); err == nil && all {
		packedState, err = io.ReadAll(io.LimitReader(r, mostBytes))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("the copy of the configuration cannot be read: %w", err)
	}
	return h, packedState, nil
}

// Remove removes the copy, if there is one.
func (f File) Remove() error { return remove(string(f)) }

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// A Tag is in each brick that was named by hand, for as long as it belongs to a volume.
type Tag struct {
	Pool  string `json:"pool"`  // store.Lineage.Pool
	Disk  string `json:"disk"`  // Header.Disk
	Brick string `json:"brick"` // as in package brickid, whose file a brick has only once it has served
	// Watched says that watchDir was there. Write sets it.
	Watched bool `json:"watched,omitempty"`
}

func tagPath(brick string) string { return filepath.Join(brick, fop.HiddenDir, tagFile) }

// TagOf returns the tag of the brick in dir, which is zero if it has none.
func TagOf(dir string) Tag { return readJSON[Tag](tagPath(dir)) }

// Write gives the tag to the brick in dir, unless it has it.
func (t Tag) Write(dir string) error {
	err := os.Mkdir(watchPath(dir), 0o700) // which fails until the brick has served
	t.Watched = err == nil || errors.Is(err, fs.ErrExist)
	return writeJSON(tagPath(dir), t)
}

func watchPath(brick string) string { return filepath.Join(brick, fop.HiddenDir, watchDir) }

// wentBack reports whether GlusterFS has served the brick in dir since it got its tag.
func wentBack(dir string) bool {
	_, err := os.Lstat(watchPath(dir))
	return errors.Is(err, fs.ErrNotExist) && TagOf(dir).Watched
}

// RemoveTag leaves the brick in dir to whoever wants it.
func RemoveTag(dir string) error { return errors.Join(remove(tagPath(dir)), remove(watchPath(dir))) }

// OwnerOf returns the node that has last had the device in dir, which is zero if that is not known. The Header says so
// too, but may have just been replaced, and then cannot be read before the filesystem's journal is replayed.
func OwnerOf(dir string) store.Node { return readJSON[store.Node](filepath.Join(dir, ownerFile)) }

// WriteOwner records it, unless the device has it.
func WriteOwner(dir string, n store.Node) error {
	return writeJSON(filepath.Join(dir, ownerFile), store.Node{UUID: n.UUID, Hosts: n.Hosts, Addr: n.Addr})
}

// RemoveFromDevice removes all that this package keeps in the directory of a device.
func RemoveFromDevice(dir string) error {
	return errors.Join(OnDevice(dir).Remove(), remove(filepath.Join(dir, ownerFile)))
}

// open opens only a regular file: a search comes to directories in which anybody can put a FIFO, or a symlink to
// /dev/zero. isOwn says that it belongs to the daemon's user.
func open(path string) (f *os.File, isOwn bool, err error) {
	if f, err = os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0); err != nil {
		return nil, false, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", path)
	}
	if err != nil {
		return nil, false, errors.Join(err, f.Close())
	}
	return f, int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid(), nil
}

// ReadSmall returns what a small file on an unknown disk has, or nil, and whether it belongs to the daemon's user.
func ReadSmall(path string) (text []byte, isOwn bool) {
	f, isOwn, err := open(path)
	if err != nil {
		return nil, false
	}
	defer f.Close()
	if text, err = io.ReadAll(io.LimitReader(f, mostSmall)); err != nil {
		return nil, false
	}
	return text, isOwn
}

// readJSON returns the value in a small file, or zero.
func readJSON[T any](path string) (v T) {
	if text, _ := ReadSmall(path); json.Unmarshal(text, &v) != nil {
		return *new(T)
	}
	return v
}

func writeJSON(path string, v any) error {
	text, err := json.Marshal(v)
	if has, _ := ReadSmall(path); err != nil || bytes.Equal(has, text) {
		return err
	}
	return durable.WriteFile(path, text, 0o600)
}
