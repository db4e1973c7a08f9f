package index

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// maxKnown bounds the links that a set remembers.
const maxKnown = 1 << 20

// linkSet is the directory of one Set.
type linkSet struct {
	prefix string // of the xattrs that are watched

	mu   sync.Mutex // guards all below, and the directory's content
	base base
	// known has the links that are there; all of them if complete.
	known    map[fop.GFID]blameSet
	complete bool
	busy     map[fop.GFID]*changes // inodes whose xattrs are being changed
	blameCounts
}

// changes are the changes of one inode that are under way.
type changes struct {
	n          int    // how many
	began      uint64 // how many ever began since n was last 0
	overlapped bool   // at some time n was more than 1
	ended      bool   // one of them may have been made
	added      bool   // the link was made by one of them
}

func newLinkSet(root, name, uuid, prefix string) (*linkSet, error) {
	s := &linkSet{prefix: prefix, known: map[fop.GFID]blameSet{}, complete: true, busy: map[fop.GFID]*changes{}}
	if err := s.base.open(root+"/"+name, name+"-", uuid); err != nil {
		return nil, err
	}
	_ = s.base.create() // now, while there is probably space; if not, the first link tries again
	if err := s.read(); err != nil {
		unix.Close(s.base.dir)
		return nil, err
	}
	return s, nil
}

// read remembers the links that are in the directory.
func (s *linkSet) read() error {
	return s.base.each(func(entry string) {
		if g, err := fop.ParseGFID(entry); err == nil {
			s.remember(g, anyBrick)
		}
	})
}

func (s *linkSet) remember(g fop.GFID, a blameSet) {
	if len(s.known) >= maxKnown {
		s.complete = false
		return
	}
	s.setBlame(g, a)
}

// touches reports whether one of xs is watched.
func (s *linkSet) touches(xs []fop.Xattr) bool {
	for i := range xs {
		if watched(xs[i].Name, s.prefix) {
			return true
		}
	}
	return false
}

// changes reports whether one of xs is watched and not zero.
func (s *linkSet) changes(xs []fop.Xattr) bool {
	for i := range xs {
		if watched(xs[i].Name, s.prefix) && !zero(xs[i].Value) {
			return true
		}
	}
	return false
}

// zeros reports whether all watched xattrs in xs are counters, and zero.
func (s *linkSet) zeros(xs []fop.Xattr) bool {
	for i := range xs {
		if watched(xs[i].Name, s.prefix) && (!zero(xs[i].Value) || len(xs[i].Value) != counterSize) {
			return false
		}
	}
	return true
}

// begin notes that deltas are about to be added to watched xattrs of g. With deltas of zero they are only read.
func (s *linkSet) begin(g fop.GFID, deltas []fop.Xattr) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	added, link := false, s.changes(deltas)
	if _, ok := s.known[g]; link && !ok {
		var others blameSet
		switch err := s.base.link(s.base.dir, g.String()); err {
		case nil:
			added = true
		case unix.EEXIST:
			others = anyBrick
		default:
			return fmt.Errorf("add %s to the index: %w", g, err)
		}
		s.remember(g, others)
	}
	if link {
		s.noteBlame(g, deltas, false)
	}
	c := s.busy[g]
	if c == nil {
		c = &changes{}
		s.busy[g] = c
	}
	c.n++
	c.began++
	c.overlapped = c.overlapped || c.n > 1
	c.added = c.added || added
	return nil
}

// An outcome is what the answer to a change tells about the inode's watched xattrs.
type outcome struct {
	zero bool // those in the answer are zero
	all  bool // the inode has no others than those in the answer
	// values are those in the answer; nil: not known.
	values []fop.Xattr
	// read asks the child whether all are zero; nil: the child cannot be asked.
	read func() (bool, error)
}

// end notes that a change of g returned. The last one under way removes the link if it is not needed any more.
//
// If changes overlapped, their answers prove nothing, and the last one reads the values again. It does so without the
// lock. If another change begins meanwhile, that one is the last. An error leaves the link, which does no harm.
func (s *linkSet) end(g fop.GFID, v outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.busy[g]
	c.ended = true
	s.noteSurveyed(v.values)
	if !c.overlapped {
		s.noteBlame(g, v.values, true)
	}
	for c.n == 1 && (v.zero || c.overlapped) && v.read != nil && s.mayHave(g) {
		if v.zero && v.all && !c.overlapped {
			_ = s.unlink(g)
			break
		}
		began := c.began
		s.mu.Unlock()
		zero, err := v.read()
		s.mu.Lock()
		if c.began == began || err != nil {
			if zero && err == nil {
				_ = s.unlink(g)
			}
			break
		}
	}
	if c.n--; c.n == 0 {
		delete(s.busy, g)
	}
}

// count returns how many inodes are in the set; at least so many if there are more than
// maxKnown.
func (s *linkSet) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.known)
}

// mayHave reports whether g may have a link.
func (s *linkSet) mayHave(g fop.GFID) bool {
	_, known := s.known[g]
	return known || !s.complete
}

// abandon ends the change of an inode that was not made after all. The link that was made for it goes, if no other
// change relies on it.
func (s *linkSet) abandon(g fop.GFID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.busy[g]
	if c.added && !c.ended && c.n == 1 {
		_ = s.unlink(g) // otherwise the healer purges it
	}
	if c.n--; c.n == 0 {
		delete(s.busy, g)
	}
}

// unlink removes g's link. That it fails does no harm: the healer purges it.
func (s *linkSet) unlink(g fop.GFID) error {
	err := remove(s.base.dir, g.String())
	if err == nil || err == unix.ENOENT {
		s.setBlame(g, 0)
		delete(s.known, g)
		if !s.complete && len(s.known) == 0 { // there were too many to remember: the rest may fit now
			s.complete = true
			s.complete = s.read() == nil && s.complete
		}
		return nil
	}
	return err
}

func (s *linkSet) purge(g fop.GFID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy[g] != nil || !s.mayHave(g) {
		return nil
	}
	return s.unlink(g)
}

// list reads the directory, not memory: it may be long.
func (s *linkSet) list(ctx context.Context, cursor uint64, max int) (gfids []fop.GFID, next uint64, err error) {
	fd, err := unix.Openat(s.base.dir, ".", dirFlags, 0)
	if err != nil {
		return nil, 0, err
	}
	defer unix.Close(fd)
	if _, err := unix.Seek(fd, int64(cursor), 0); err != nil {
		return nil, 0, err
	}
	next, err = readNames(fd, func(name string, _ uint64) bool {
		if g, err := fop.ParseGFID(name); err == nil {
			gfids = append(gfids, g)
		}
		return len(gfids) < max && ctx.Err() == nil
	})
	if err == nil {
		err = ctx.Err()
	}
	return gfids, next, err
}

// remove removes a link, or anything else in its place. A directory that is not empty stays.
func remove(at int, name string) error {
	err := unix.Unlinkat(at, name, 0)
	if err == unix.EISDIR {
		err = unix.Unlinkat(at, name, unix.AT_REMOVEDIR)
	}
	return err
}

// entrySet is the directory entry-changes.
type entrySet struct {
	mu   sync.Mutex // held while its directories change
	base base
}

func newEntrySet(root, uuid string) (*entrySet, error) {
	e := &entrySet{}
	if err := e.base.open(root+"/entry-changes", "entry-changes-", uuid); err != nil {
		return nil, err
	}
	return e, nil
}

func checkNames(names []string) error {
	for _, n := range names {
		if n == "" || n == "." || n == ".." || strings.ContainsAny(n, "/\x00") {
			return unix.EINVAL
		}
	}
	return nil
}

// has reports whether names are recorded in the directory g.
func (e *entrySet) has(g fop.GFID) bool {
	var st unix.Stat_t
	return unix.Fstatat(e.base.dir, g.String(), &st, unix.AT_SYMLINK_NOFOLLOW) == nil &&
		st.Mode&unix.S_IFMT == unix.S_IFDIR
}

// add records names in the directory g.
func (e *entrySet) add(g fop.GFID, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := checkNames(names); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	dir := g.String()
	if err := unix.Mkdirat(e.base.dir, dir, 0600); err != nil && err != unix.EEXIST {
		return fmt.Errorf("add names in %s to the index: %w", g, err)
	}
	fd, err := unix.Openat(e.base.dir, dir, dirFlags, 0)
	if err == unix.ENOTDIR || err == unix.ELOOP { // something else has its place
		if err = unix.Unlinkat(e.base.dir, dir, 0); err == nil {
			err = unix.Mkdirat(e.base.dir, dir, 0600)
		}
		if err == nil {
			fd, err = unix.Openat(e.base.dir, dir, dirFlags, 0)
		}
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	for _, n := range names {
		if err := e.base.link(fd, n); err != nil && err != unix.EEXIST {
			return fmt.Errorf("add a name in %s to the index: %w", g, err)
		}
	}
	return nil
}

// remove forgets names in the directory g.
func (e *entrySet) remove(g fop.GFID, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := checkNames(names); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	dir := g.String()
	fd, err := unix.Openat(e.base.dir, dir, dirFlags, 0)
	if err == unix.ENOENT || err == unix.ENOTDIR || err == unix.ELOOP {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	for _, n := range names {
		if err := remove(fd, n); err != nil && err != unix.ENOENT {
			return err
		}
	}
	err = unix.Unlinkat(e.base.dir, dir, unix.AT_REMOVEDIR)
	if err == unix.ENOTEMPTY || err == unix.EEXIST || err == unix.ENOENT {
		return nil
	}
	return err
}

// names returns the recorded names in the directory g.
func (e *entrySet) names(g fop.GFID) ([]string, error) {
	fd, err := e.open(g)
	if err == unix.ENOENT || err == unix.ENOTDIR || err == unix.ELOOP {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var out []string
	_, err = readNames(fd, func(name string, _ uint64) bool {
		out = append(out, name)
		return true
	})
	return out, err
}
