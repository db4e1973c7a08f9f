package bucket

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// The current version of a key is the plain file under its name. The earlier ones are in its history, a directory below
// versionsDir: hard links to the files that have had the name, and an empty file for each delete marker.
//
// A file is linked into the history, durably, before it loses its name. So it may be in both places, after a crash or a
// lost race, and then counts once. If a key has no file and its history ends with no marker, it has been deleted
// through a mount, and a marker is implied.
//
// The trash is not used for this. It is ordered by who has deleted what, and gives files up when space is short.

// versionsDir, in the state, mirrors the bucket's directories, with their owners and modes. The history of a/b is
// a/.gofs-s3/b/ in it.
const versionsDir, historiesDir = "versions/", stateName + "/"

const nullVersion = "null"

// A place is where a version stands in its key's history. It is all in the name of the entry.
type place struct {
	// position is 32 hexadecimal digits: a time in Unix nanoseconds, and what tells apart versions of the same time.
	// An implied marker has a digit more than the version before it.
	position string
	null     bool // S3 calls it "null", and not by its position
	marker   bool
}

func isPosition(s string) bool {
	_, err := hex.DecodeString(s)
	return len(s) == 32 && err == nil
}

// placeOf returns the place of a file that has none in its record.
func placeOf(info fs.FileInfo) place {
	return place{position: fmt.Sprintf("%016x%016x", max(info.ModTime().UnixNano(), 0), statOf(info).Ino)}
}

// positionAfter returns a new position, which follows last even if the servers' clocks differ. last may be "".
func positionAfter(last string) string {
	at, _ := strconv.ParseUint(last[:min(len(last), 16)], 16, 64)
	return fmt.Sprintf("%016x%016x", max(uint64(time.Now().UnixNano()), at+1), rand.Uint64())
}

func (p place) version() string {
	if p.null {
		return nullVersion
	}
	return p.position
}

// time is about when the version was made.
func (p place) time() time.Time {
	at, _ := strconv.ParseInt(p.position[:16], 16, 64)
	return time.Unix(0, at)
}

func (p place) isImplied() bool { return len(p.position) > 32 }

// name returns that of the entry.
func (p place) name() string {
	name := p.position
	if p.null {
		name += ".null"
	}
	if p.marker {
		name += ".deleted"
	}
	return name
}

func parsePlace(name string) (p place, ok bool) {
	name, p.marker = strings.CutSuffix(name, ".deleted")
	p.position, p.null = strings.CutSuffix(name, ".null")
	return p, isPosition(p.position)
}

// historyOf returns the directory of a key's history, below versionsDir.
func historyOf(key string) string {
	dir, name := split(key)
	return dir + historiesDir + name + "/"
}

// versions returns versionsDir for the user.
func (b *Bucket) versions() (*gofs.Volume, error) {
	st, err := b.state()
	if err != nil {
		return nil, err
	}
	v, err := st.root.Sub(versionsDir)
	return v.As(b.user.UID, b.user.GID), err
}

// entries returns what is in a key's history, the newest first.
func (b *Bucket) entries(key string) (places []place, err error) {
	v, err := b.versions()
	if err == nil {
		err = scan(v, historyOf(key), func(e fs.DirEntry) {
			if p, ok := parsePlace(e.Name()); ok {
				places = append(places, p)
			}
		})
	}
	slices.SortFunc(places, func(a, b place) int { return cmp.Compare(b.position, a.position) })
	return places, unlessGone(err)
}

// earlier returns the versions of a key other than current, the newest first. If that is nil, the first is a marker.
func (b *Bucket) earlier(key string, current *Object) ([]place, error) {
	places, err := b.entries(key)
	if current != nil {
		return slices.DeleteFunc(places, func(p place) bool { return p.position == current.place.position }), err
	} else if len(places) > 0 && !places[0].marker {
		return slices.Insert(places, 0, place{position: places[0].position + "0", marker: true}), err
	}
	return places, err
}

// around is earlier, but returns only the version itself if that is an object. This spares reading a long history.
func (b *Bucket) around(key, version string, current *Object) ([]place, error) {
	if p := (place{position: version}); isPosition(version) && (current == nil || current.place != p) {
		if _, err := b.entry(key, p); !isGone(err) {
			return []place{p}, err
		}
	}
	return b.earlier(key, current)
}

// lastPosition returns the position that a new version of a key has to follow, or "".
func (b *Bucket) lastPosition(key string, current *Object) (string, error) {
	if current != nil && current.recorded && !current.place.null {
		return current.place.position, nil
	}
	places, err := b.entries(key)
	last := ""
	if len(places) > 0 {
		last = places[0].position
	}
	if current != nil {
		last = max(last, current.place.position)
	}
	return last, err
}

// getEarlier is Get for a version that is not under the key's name.
func (b *Bucket) getEarlier(key, version string, current *Object) (*OpenObject, error) {
	places, err := b.around(key, version, current)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(places, func(p place) bool { return version == "" || p.version() == version })
	switch {
	case i < 0:
		return nil, errNoSuch(key, version)
	case places[i].marker && version == "":
		return &OpenObject{Object: markerAt(key, places[i])}, errNoSuch(key, "")
	case places[i].marker:
		return &OpenObject{Object: markerAt(key, places[i])}, s3err.GetAPIError(s3err.ErrMethodNotAllowed)
	}
	v, err := b.versions()
	if err != nil {
		return nil, err
	}
	o, err := openObject(v, historyOf(key)+places[i].name(), key)
	if o == nil {
		return nil, cmp.Or(err, errNoSuch(key, version))
	} else if b.refile(o.Object, places[i]) {
		o.Close()
		return nil, errNoSuch(key, version)
	}
	o.place, o.Version = places[i], version
	return o, nil
}

// refile reports whether the file of an entry has been written since it got its place p. A mount can do that while the
// file is also current. It is another version then, and refile gives the entry that one's name if it can.
func (b *Bucket) refile(o *Object, p place) bool {
	if o.place.position == p.position || o.was != p.position && p.position[16:] != placeOf(o.info).position[16:] {
		return false
	}
	if st, err := b.state(); err == nil && b.keep(o) == nil {
		st.root.Remove(entryPath(o.Key, p))
	}
	return true
}

func markerAt(key string, p place) *Object {
	return &Object{Key: key, Modified: p.time(), Version: p.version(), Marker: true, place: p}
}

// keep links a current object into its history. The error matches gofs.ErrChanged if the file is gone.
func (b *Bucket) keep(o *Object) error {
	return b.addEntry(o.Key, func(d *directory) error {
		err := d.LinkSame(o.info, o.place.name())
		if errors.Is(err, fs.ErrExist) {
			return nil
		} else if _, missing := d.Lstat("."); isGone(err) && missing == nil {
			return gofs.ErrChanged
		}
		return err
	})
}

// addMarker puts a delete marker into a key's history.
func (b *Bucket) addMarker(key string, p place) error {
	return b.addEntry(key, func(d *directory) error {
		f, err := d.OpenFile(p.name(), os.O_WRONLY|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		return f.Close()
	})
}

func (b *Bucket) addEntry(key string, create func(*directory) error) error {
	st, err := b.stateForChange()
	if err != nil {
		return err
	}
	d, err := st.createIn(st.root, versionsDir+historyOf(key), func(dir string) error { return b.makeMirror(st, dir) },
		create)
	if err != nil {
		return err
	}
	defer d.close()
	return d.sync()
}

// makeMirror makes a directory on the way to a history. It is as closed as its original, which may be deleted first.
func (b *Bucket) makeMirror(st *Bucket, dir string) error {
	original := strings.TrimPrefix(dir, versionsDir)
	if original == "" || strings.Contains("/"+original, "/"+historiesDir) {
		return st.makePlain(dir)
	}
	info, err := b.root.Lstat(original)
	if isNoObject(err) {
		return st.makePlain(dir)
	} else if err != nil {
		return err
	}
	if err := st.makeOwned(dir, info.Mode().Perm(), User{statOf(info).Uid, statOf(info).Gid}); err != nil {
		return err
	}
	return st.root.Chmod(dir, info.Mode().Perm()) // without the umask
}

// entryPath returns that of an entry in the state.
func entryPath(key string, p place) string { return versionsDir + historyOf(key) + p.name() }

// entry describes the file of an entry.
func (b *Bucket) entry(key string, p place) (fs.FileInfo, error) {
	st, err := b.state()
	if err != nil {
		return nil, err
	}
	return st.root.Lstat(entryPath(key, p))
}

// dropEntry durably removes an entry from a key's history, if it is there, and the directories that this empties.
func (b *Bucket) dropEntry(key string, p place) error {
	st, err := b.state()
	if err != nil {
		return unlessGone(err)
	}
	d, err := st.openDirectory(st.root, versionsDir+historyOf(key))
	if err != nil {
		return unlessGone(err)
	}
	defer d.close()
	if err := d.Remove(p.name()); errors.Is(err, syscall.EROFS) {
		return errLocked()
	} else if err != nil {
		return unlessGone(err)
	} else if err := d.sync(); err != nil {
		return err
	}
	for dir := d.path; dir != versionsDir; dir, _ = split(dir) {
		if err := st.root.Remove(dir); errors.Is(err, syscall.ENOTEMPTY) {
			break
		}
	}
	return nil
}

// dropNull removes the entries that are called "null", except one. A key has only one such version.
func (b *Bucket) dropNull(key string, except place) error {
	places, err := b.entries(key)
	for _, p := range places {
		if err == nil && p.null && p != except {
			err = b.dropEntry(key, p)
		}
	}
	return err
}
