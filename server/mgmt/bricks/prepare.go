package bricks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pkg/xattr"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickfs"
	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/xlators/fop"
)

// A directory is created, checked and marked as a volume's brick before the volume is in the configuration. So whatever
// can fail has failed before. If the command fails on another node, all nodes take back what they did.

// prepared is what was done to one brick's directory, to be undone.
type prepared struct {
	volumeID string
	brick    store.Brick
	path     string
	made     bool   // the directory
	marked   bool   // the volume-id was set
	before   []byte // the volume-id that was there; nil: none
	madeMeta bool   // .glusterfs
	named    bool   // brickid.Write
	name     string // what brickid.Read was before

	parentMode fs.FileMode // before protect changed it; 0 if it did not
}

// used tells whether the directory has come to be the brick that it was prepared for, or a move is filling it.
func (p *prepared) used(s *store.State) bool {
	for _, j := range s.Moves() {
		if j.Move.To.Node == p.brick.Node && j.Move.To.Path == p.path {
			return true
		}
	}
	b, ok := s.BrickAt(p.volumeID, p.brick.Node, p.path)
	return ok && b.Disk == p.brick.Disk
}

// preparations are what this node has prepared for commands that are not in the configuration yet.
type preparations struct {
	// working is held while directories are changed. Two commands could otherwise prepare the same one.
	working sync.Mutex

	mu      sync.Mutex
	byOrder map[string]preparation // guarded by mu
	// withdrawn has when commands were taken back. Their own request may come after that, if this node is slow, and
	// would keep the directories from the next try. Guarded by working.
	withdrawn map[string]time.Time
}

// A preparation is what was done for one command.
type preparation struct {
	bricks []*prepared
	at     time.Time
}

// abandoned is how long a preparation keeps other volumes away from its directories. If it is neither used nor taken
// back by then, the daemon that asked for it has died.
const abandoned = 30 * time.Second

// takenBy returns the command that path is being prepared for, or "".
func (m *preparations) takenBy(path string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, p := range m.byOrder {
		if time.Since(p.at) < abandoned && slices.ContainsFunc(p.bricks,
			func(b *prepared) bool { return b.path == path }) {
			return id
		}
	}
	return ""
}

// withdraw notes that a command was taken back. working is held.
func (m *preparations) withdraw(order string) {
	if m.withdrawn == nil {
		m.withdrawn = map[string]time.Time{}
	}
	maps.DeleteFunc(m.withdrawn, func(_ string, at time.Time) bool { return time.Since(at) > abandoned })
	m.withdrawn[order] = time.Now()
}

// forgetUsed forgets the preparations whose bricks are all in the configuration.
func (m *preparations) forgetUsed(s *store.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for order, p := range m.byOrder {
		if !slices.ContainsFunc(p.bricks, func(b *prepared) bool { return !b.used(s) }) {
			delete(m.byOrder, order)
		}
	}
}

// ForgetUsed forgets what was prepared for bricks that this node knows by now.
func (b *Bricks) ForgetUsed() { b.prepared.forgetUsed(b.pool.State()) }

// PrepareTime is how long another node may take to prepare or check its bricks: work on a few files.
const PrepareTime = 1500 * time.Millisecond

// prepare answers mgmt.MemberPrepare: it checks and marks the directories of those bricks that are this node's. If it
// fails they are left as they were.
//
// Two commands may want the same directories at the same time, and each may be the first on one of the nodes. If each
// refused the other, none would succeed. So the command with the smaller name waits until the other has given up. The
// other is refused at once, and takes back what it has prepared on other nodes (TestPreparationsThatMeet).
func (b *Bricks) prepare(ctx context.Context, q *mgmt.PrepareReq) error {
	v := new(store.Volume)
	if err := json.Unmarshal(q.Volume, v); err != nil {
		return mgmt.Errorf("the volume cannot be read: %v", err)
	}
	const pause = 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, PrepareTime/2) // the node that asks must not have given up before
	defer cancel()
	for {
		rival, err := b.tryPrepare(v, q)
		if err == nil || rival <= q.Order {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
		}
	}
}

// tryPrepare is prepare without waiting. If it fails because another command was first, rival is that command.
func (b *Bricks) tryPrepare(v *store.Volume, q *mgmt.PrepareReq) (rival string, err error) {
	defer b.pool.Stay()()
	b.prepared.working.Lock()
	defer b.prepared.working.Unlock()
	if _, late := b.prepared.withdrawn[q.Order]; late {
		return "", mgmt.Errorf("the command was cancelled in the meantime")
	}
	s, self := b.pool.State(), b.pool.Self()
	own := slices.DeleteFunc(slices.Clone(v.Bricks), func(brick store.Brick) bool { return brick.Node != self })
	for _, brick := range own {
		_, same := s.BrickAt(v.ID, self, brick.Path)
		rival = b.prepared.takenBy(brick.Path)
		if rival != "" || s.Overlap(self, brick.Path) != "" && !(q.Same && same) {
			return rival, mgmt.Errorf("Brick: %s:%s not available. Brick may be containing or be contained by an "+
				"existing brick.",
				brick.Host, brick.Path)
		}
	}
	for _, brick := range own {
		if err := b.pool.GrantBrick(brick.Path); err != nil {
			return "", err
		} else if err := diskcopy.CheckBrick(s, brick); err != nil && !q.Same { // checkSame says more
			return "", err
		}
	}
	if err := checkNames(s, v, own); err != nil {
		return "", err
	}
	if err := checkUsedBricks(v, q, self); err != nil {
		return "", err
	}
	var done []*prepared
	for _, brick := range own {
		p := &prepared{volumeID: v.ID, brick: brick, path: brick.Path}
		done = append(done, p)
		if err := p.prepare(q); err != nil {
			b.undo(done)
			return "", err
		}
	}
	b.prepared.mu.Lock()
	defer b.prepared.mu.Unlock()
	if b.prepared.byOrder == nil {
		b.prepared.byOrder = map[string]preparation{}
	}
	b.prepared.byOrder[q.Order] = preparation{done, time.Now()}
	return "", nil
}

// checkNames refuses a new brick of v that would have the volfile and the pid file of another one, and never run. These
// are named as in GlusterFS: /data/b/1 and /data/b-1 both give data-b-1.
func checkNames(s *store.State, v *store.Volume, fresh []store.Brick) error {
	all := fresh
	if was := s.Volumes[v.Name]; was != nil && was.ID == v.ID {
		all = slices.Concat(was.Bricks, fresh)
	}
	for _, b := range fresh {
		for _, other := range all {
			if other.Path != b.Path && volfiles.BrickID(v, &other) == volfiles.BrickID(v, &b) {
				return mgmt.Errorf("Bricks %s and %s differ only in slashes and dashes, and would have the same "+
					"volfile; choose another directory", b.Name(), other.Name())
			}
		}
	}
	return nil
}

// prepare makes, checks and marks the directory. What it has done before an error is noted in p.
func (p *prepared) prepare(q *mgmt.PrepareReq) error {
	if err := checkMounted(&p.brick); err != nil {
		return err
	}
	if err := p.directory(&p.brick, (q.Force || q.Same) && !q.Strict); err != nil {
		return err
	}
	if err := p.check(q); err != nil {
		return err
	}
	if err := p.mark(); err != nil {
		return err
	}
	if p.protect(); !q.Force && !q.Same && isExposed(p.path) {
		return mgmt.Errorf("Local users of %s could become root through setuid files that clients create in %s. Put "+
			"the brick in a directory that only root can enter, or mount its filesystem with nosuid,nodev. Or use "+
			"'force' at the end of the command if you want to override this behavior.", p.brick.Host, p.path)
	}
	if q.Joins {
		if err := durable.SyncDir(p.path); err != nil {
			return mgmt.Errorf("Failed to write to %s, reason: %s", p.path, reason(err))
		}
	}
	return nil
}

// unprepare answers mgmt.MemberUnprepare: it takes back what was prepared for bricks that did not come to be.
func (b *Bricks) unprepare(_ context.Context, order *mgmt.NameReq) error {
	defer b.pool.Stay()()
	b.prepared.working.Lock()
	defer b.prepared.working.Unlock()
	b.prepared.withdraw(order.Name)
	b.prepared.mu.Lock()
	done := b.prepared.byOrder[order.Name].bricks
	delete(b.prepared.byOrder, order.Name)
	b.prepared.mu.Unlock()
	s := b.pool.State()
	b.undo(slices.DeleteFunc(done, func(p *prepared) bool { return p.used(s) }))
	return nil
}

func (b *Bricks) undo(done []*prepared) {
	for _, p := range slices.Backward(done) {
		p.undo(b.log)
	}
}

// directory creates the brick's directory if it is missing and checks where it is.
func (p *prepared) directory(b *store.Brick, force bool) error {
	err := os.Mkdir(b.Path, 0o755)
	p.made = err == nil
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return mgmt.Errorf("Failed to create brick directory for brick %s:%s. Reason: %s", b.Host, b.Path,
			reason(err))
	}
	var dir, parent, root unix.Stat_t
	if err := unix.Lstat(b.Path, &dir); err != nil {
		return mgmt.Errorf("lstat failed on %s. Reason: %s", b.Path, reason(err))
	}
	if dir.Mode&unix.S_IFMT != unix.S_IFDIR {
		return mgmt.Errorf("The provided path %s which is already present, is not a directory", b.Path)
	}
	if force {
		return nil
	}
	if err := errors.Join(unix.Lstat(filepath.Dir(b.Path), &parent), unix.Lstat("/", &root)); err != nil {
		return mgmt.Errorf("lstat failed on %s. Reason: %s", filepath.Dir(b.Path), reason(err))
	}
	const override = "Or use 'force' at the end of the command if you want to override this behavior."
	switch {
	case dir.Dev != parent.Dev:
		return mgmt.Errorf("The brick %s:%s is a mount point. Please create a sub-directory under the mount point "+
			"and use that as the brick directory. "+override, b.Host, b.Path)
	case parent.Dev == root.Dev:
		return mgmt.Errorf("The brick %s:%s is being created in the root partition. It is recommended that you don't "+
			"use the system's root partition for storage backend. "+override, b.Host, b.Path)
	case brickfs.InMemory(b.Path):
		return mgmt.Errorf("The brick %s:%s is on a tmpfs, so a reboot would erase it. Use a disk with XFS, ext4 or "+
			"btrfs. "+override, b.Host, b.Path)
	}
	return nil
}

// check refuses a directory that is not fit to be the brick that q asks for. One that is to be
// filled by healing loses the attributes that it has from an earlier use.
func (p *prepared) check(q *mgmt.PrepareReq) error {
	switch {
	case q.Same:
		return p.checkSame(q.Force)
	case !q.Force:
		if err := checkUnused(p.path); err != nil {
			return err
		}
	}
	if !q.Joins && !q.Empty {
		return p.forgetChecksums()
	}
	found, err := content(p.path)
	if err != nil {
		return err
	}
	if found != "" {
		return mgmt.Errorf("%s:%s contains %s: a brick must be empty before it is healed from its replicas; empty "+
			"it, including .glusterfs, or choose another directory"+emptyingDestroys, p.brick.Host, p.path, found)
	}
	if !q.Joins {
		return p.clearRoot()
	}
	return p.toBeFilled()
}

// forgetChecksums has the brick compute those of an earlier volume anew. Whatever has changed in the directory since
// would otherwise be taken for rot.
func (p *prepared) forgetChecksums() error {
	err := os.Remove(filepath.Join(p.path, fop.HiddenDir, fop.ChecksumEraFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return mgmt.Errorf("Failed to write to %s, reason: %s", p.path, reason(err))
	}
	return nil
}

// checkSame refuses what is not an emptied directory, unless it is forced and the directory is
// this very brick with what it held.
func (p *prepared) checkSame(force bool) error {
	found, err := content(p.path)
	if err != nil {
		return err
	}
	id, err := xattr.LGet(p.path, fop.VolumeIDXattr)
	if err != nil && !errors.Is(err, xattr.ENOATTR) {
		return mgmt.Errorf("Failed to get extended attribute %s, reason: %s", fop.VolumeIDXattr, reason(err))
	}
	own, _ := fop.ParseGFID(p.volumeID)
	name, err := brickid.Read(p.path)
	if err != nil {
		return err
	}
	name, _, _ = strings.Cut(name, "#")
	switch {
	case !force && (found != "" || id != nil):
		return mgmt.Errorf("Brick not available. It may contain or be contained by an existing brick. Use " +
			"'force' option to override this.")
	case found == "":
		return p.toBeFilled()
	case id == nil:
		return mgmt.Errorf("%s:%s contains %s and is not a brick: empty it, or mount the brick's disk"+emptyingDestroys,
			p.brick.Host, p.path,
			found)
	case !bytes.Equal(id, own[:]):
		return mgmt.Errorf("%s:%s is a brick of another volume: empty it, or mount the brick's disk"+emptyingDestroys,
			p.brick.Host, p.path)
	case name != "" && name != p.brick.ID:
		return mgmt.Errorf("%s:%s is brick %s of the volume and not %s: disks or paths were swapped; move each back "+
			"to its original path", p.brick.Host, p.path, name, p.brick.ID)
	}
	return p.mustHeal()
}

// emptyingDestroys ends any message that advises emptying a directory.
const emptyingDestroys = ". Emptying it loses any files that exist only there"

// content returns the name of something that dir holds, "" if it is as good as empty.
func content(dir string) (string, error) {
	for _, d := range []string{dir, filepath.Join(dir, fop.HiddenDir)} {
		list, err := os.ReadDir(d)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", mgmt.Errorf("Cannot scan %s, reason: %s", d, reason(err))
		}
		for _, e := range list {
			name := e.Name()
			if d == dir && (name == fop.HiddenDir || name == "lost+found") || d != dir &&
				(strings.HasPrefix(name, brickid.File) || name == brickfs.Scratch) {
				continue // perhaps left by a command that was interrupted
			}
			return strings.TrimPrefix(filepath.Join(d, name), dir+"/"), nil
		}
	}
	return "", nil
}

// toBeFilled makes an empty directory the root of a copy that lacks everything.
func (p *prepared) toBeFilled() error {
	if err := p.checkFilesystem(); err != nil {
		return err
	}
	if err := p.clearRoot(); err != nil {
		return err
	}
	return p.mustHeal()
}

// clearRoot takes away the attributes that an empty directory has from an earlier use, such as a layout.
func (p *prepared) clearRoot() error {
	names, err := xattr.LList(p.path)
	if err != nil {
		return mgmt.Errorf("Failed to list extended attributes of %s, reason: %s", p.path, reason(err))
	}
	for _, name := range names {
		if strings.HasPrefix(name, "trusted.") {
			if err := xattr.LRemove(p.path, name); err != nil {
				return mgmt.Errorf("Failed to remove extended attribute %s, reason: %s", name, reason(err))
			}
		}
	}
	return nil
}

// mustHeal marks the brick's own root as stale, in two ways. As GlusterFS does, "dirty" says that its names have to be
// looked at. And the brick blames itself, for clients that reach none of the bricks that blame it.
func (p *prepared) mustHeal() error {
	for name, mark := range map[string][]byte{
		fop.DirtyXattr:              {11: 1}, // names
		fop.MarkPrefix + p.brick.ID: {3: 1, 7: 1, 11: 1},
	} {
		if err := xattr.LSet(p.path, name, mark); err != nil {
			return mgmt.Errorf("Failed to set extended attributes %s, reason: %s", name, reason(err))
		}
	}
	return nil
}

// checkFilesystem comes before the first xattr is set. It makes .glusterfs, to try things in.
func (p *prepared) checkFilesystem() error {
	hidden := filepath.Join(p.path, fop.HiddenDir)
	if err := os.Mkdir(hidden, 0o600); err == nil {
		p.madeMeta = true
	} else if !errors.Is(err, fs.ErrExist) {
		return mgmt.Errorf("Failed to create the directory %s, reason: %s", hidden, reason(err))
	}
	if err := brickfs.Check(hidden); err != nil {
		return mgmt.Errorf("%s:%s cannot be a brick: %v", p.brick.Host, p.path, err)
	}
	return nil
}

// mark makes the directory the volume's brick.
func (p *prepared) mark() error {
	b := &p.brick
	id, err := fop.ParseGFID(p.volumeID)
	if err != nil {
		return mgmt.Errorf("%s is not a volume id", p.volumeID)
	}
	if err := p.checkFilesystem(); err != nil {
		return err
	}
	if p.before, err = xattr.LGet(b.Path, fop.VolumeIDXattr); err != nil && !errors.Is(err, xattr.ENOATTR) {
		return mgmt.Errorf("Failed to get extended attribute %s, reason: %s", fop.VolumeIDXattr, reason(err))
	}
	if p.name, err = brickid.Read(b.Path); err != nil {
		return err
	}
	// A volume's first bricks record it themselves when they first serve.
	if p.name != "" || b.Disk > 0 {
		p.named = true
		if err := brickid.Write(b.Path, volfiles.Brick(b).Identity()); err != nil {
			return err
		}
	}
	if err := xattr.LSet(b.Path, fop.VolumeIDXattr, id[:]); err != nil {
		return mgmt.Errorf("Failed to set extended attributes %s, reason: %s", fop.VolumeIDXattr, reason(err))
	}
	p.marked = true
	return nil
}

// undo takes back what was done to the directory, unless another volume has taken it
// since.
func (p *prepared) undo(log *slog.Logger) {
	var errs []error
	if now, err := xattr.LGet(p.path, fop.VolumeIDXattr); p.marked && err == nil {
		if id, _ := fop.ParseGFID(p.volumeID); !bytes.Equal(now, id[:]) {
			return
		}
	}
	if p.named {
		errs = append(errs, brickid.Write(p.path, p.name))
	}
	if p.madeMeta {
		errs = append(errs, os.Remove(filepath.Join(p.path, fop.HiddenDir)))
	}
	if p.marked && p.before == nil {
		errs = append(errs, xattr.LRemove(p.path, fop.VolumeIDXattr))
	} else if p.marked {
		errs = append(errs, xattr.LSet(p.path, fop.VolumeIDXattr, p.before))
	}
	if p.parentMode != 0 {
		errs = append(errs, os.Chmod(filepath.Dir(p.path), p.parentMode))
	}
	if p.made {
		errs = append(errs, os.Remove(p.path))
	}
	if err := errors.Join(errs...); err != nil {
		log.Warn("cannot roll back the changes to a brick directory", "brick", p.path, "error", err)
	}
}

// checkUnused refuses a directory that is, or is in, a brick: perhaps of a volume that
// was deleted or that another machine knows.
func checkUnused(dir string) error {
	for d := dir; d != "/"; d = filepath.Dir(d) {
		for _, attr := range []string{fop.VolumeIDXattr, fop.GFIDXattr} {
			_, err := xattr.LGet(d, attr)
			switch {
			case err == nil && d == dir:
				return mgmt.Errorf("%s is already part of a volume", d)
			case err == nil:
				return mgmt.Errorf("parent directory %s is already part of a volume", d)
			case !errors.Is(err, xattr.ENOATTR) && !errors.Is(err, unix.ENOTSUP):
				return mgmt.Errorf("Failed to get extended attribute %s, reason: %s", attr, reason(err))
			}
		}
	}
	return nil
}

// checkStart answers mgmt.MemberCheckStart: it refuses if a brick of this node cannot be the volume's, or has yet to
// follow a restore.
func (b *Bricks) checkStart(ctx context.Context, q *mgmt.AwaitReq) error {
	if err := b.pool.Await(ctx, q.Index); err != nil {
		return err
	}
	v, err := b.pool.Volume(q.Volume)
	if err != nil {
		return err
	}
	for _, brick := range v.Bricks {
		if err := brick.CheckRestored(); err != nil && brick.Node == b.pool.Self() {
			return mgmt.Errorf("%v", err)
		}
	}
	for _, spec := range b.specs(v, (*store.Brick).Runs) {
		if err := CheckRoot(v, spec.Host, spec.Path); err != nil {
			return err
		}
	}
	return nil
}

// CheckRoot refuses a directory that is not a brick of v. Its disk may not be mounted, or be another brick's.
func CheckRoot(v *store.Volume, host, dir string) error {
	if st, err := os.Lstat(dir); err != nil || !st.IsDir() {
		if err == nil {
			err = syscall.ENOTDIR
		}
		return mgmt.Errorf("Failed to find brick directory %s for volume %s. Reason: %s", dir, v.Name, reason(err))
	}
	got, err := xattr.LGet(dir, fop.VolumeIDXattr)
	if errors.Is(err, xattr.ENOATTR) {
		return mgmt.Errorf("Failed to get extended attribute %s for brick dir %s. Reason: %s. If its disk is not "+
			"mounted, mount it; to rebuild a new or emptied disk, use volume start force and volume reset-brick",
			fop.VolumeIDXattr, dir, reason(err))
	}
	if err != nil {
		return mgmt.Errorf("Failed to get extended attribute %s for brick dir %s. Reason: %s", fop.VolumeIDXattr, dir,
			reason(err))
	}
	if want, _ := fop.ParseGFID(v.ID); !bytes.Equal(got, want[:]) {
		var other fop.GFID
		copy(other[:], got)
		return mgmt.Errorf("Volume id mismatch for brick %s:%s. Expected volume id %s, volume id %s found", host, dir,
			v.ID, other)
	}
	return nil
}

// reason is an error in the C library's words, as GlusterFS prints it.
func reason(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return cWords(errno)
	}
	return err.Error()
}

// cWords capitalizes Go's text of an errno, which otherwise is the C library's.
func cWords(errno syscall.Errno) string {
	s := []byte(errno.Error())
	if len(s) > 1 && 'a' <= s[0] && s[0] <= 'z' {
		s[0] -= 'a' - 'A'
	}
	return string(s)
}
