package bricks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pkg/xattr"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// Nothing lists the files that WORM protects. A command that would destroy them searches the bricks' disks, since the
// volume may be stopped. The first file ends the search, and a volume in use has one within a few.

const (
	// retainedSearchTime bounds that search. The command is refused if it takes longer.
	retainedSearchTime = time.Minute
	// termsSearchTime bounds the search for any file with terms. It delays the promotion of a large secondary.
	termsSearchTime = 2 * time.Second
)

// errFound ends a search.
var errFound = errors.New("found")

// findProtected answers mgmt.MemberProtected.
func (b *Bricks) findProtected(ctx context.Context, q *mgmt.ProtectedReq) (*mgmt.Protected, error) {
	ctx, cancel := context.WithTimeout(ctx, q.Patience)
	defer cancel()
	r, now := &mgmt.Protected{}, time.Now().Unix()
	for _, brick := range q.Bricks {
		if brick.NodeID != b.pool.Self() {
			continue
		}
		if err := b.pool.CheckBrick(brick.Path); err != nil {
			return nil, err
		}
		_, err := os.Stat(filepath.Join(brick.Path, fop.HiddenDir)) // a disk that is not mounted has no files either
		if err == nil {
			err = eachInode(ctx, brick.Path, "/", func(at, path string) error {
				s, err := stateOf(at, &q.Policy, retention.Now{Earliest: now, Latest: now})
				isKept := s.Phase == retention.Writable || s.Phase == retention.Retained // it is sealed before long
				if err == nil && (q.Any && s.Own || isKept) && (s.Compliance || !q.Compliance) {
					r.Path, r.Until, r.Terms = path, s.Until, s.Terms
					return errFound
				}
				return err
			})
		}
		if err == errFound {
			break
		} else if err != nil {
			r.Unsearched = append(r.Unsearched, brick.ID)
			r.Slow = r.Slow || ctx.Err() != nil
		}
	}
	return r, nil
}

// eachInode calls visit for the users' files and directories below the directory dir of a brick, until that fails. A
// volume can be deeper than PATH_MAX, so each has a path for messages, and a short one, at, for system calls.
// Directories are read in batches, because they can have millions of entries.
func eachInode(ctx context.Context, at, dir string, visit func(at, path string) error) error {
	f, err := os.OpenFile(at, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		entries, err := f.ReadDir(256)
		if err == io.EOF {
			return nil
		}
		for i := 0; err == nil && i < len(entries); i++ {
			name := entries[i].Name()
			if err = ctx.Err(); err != nil || name == fop.HiddenDir && isBrickRoot(at) {
				continue
			}
			at, path := fmt.Sprintf("/proc/self/fd/%d/%s", f.Fd(), name), filepath.Join(dir, name)
			if err = visit(at, path); err == nil && entries[i].IsDir() {
				err = eachInode(ctx, at, path, visit)
			}
			if errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
		if err != nil {
			return err
		}
	}
}

func isBrickRoot(dir string) bool {
	id, _ := xattr.LGet(dir, fop.GFIDXattr)
	return len(id) != len(fop.RootGFID) || fop.GFID(id) == fop.RootGFID
}

// stateOf returns the protection of a file on a brick. A linkto file has none.
func stateOf(path string, p *retention.Policy, now retention.Now) (retention.State, error) {
	names, err := xattr.LList(path)
	var st unix.Stat_t
	if err == nil {
		err = unix.Lstat(path, &st)
	}
	if err != nil || st.Mode&0o7777 == unix.S_ISVTX && slices.Contains(names, fop.LinktoXattr) {
		return retention.State{}, err
	}
	var xs []fop.Xattr
	for _, name := range names {
		if retention.IsXattr(name) || name == fop.TimesXattr {
			value, err := xattr.LGet(path, name)
			if err != nil {
				return retention.State{}, err
			}
			xs = append(xs, fop.Xattr{Name: name, Value: value})
		}
	}
	a := fop.Iatt{Type: fop.TypeOfMode(st.Mode)}
	times, _ := fop.XattrOf(xs, fop.TimesXattr)
	if all, ok := fop.ParseTimes(times); ok {
		a.Ctime, a.Mtime, a.Atime = all[0], all[1], all[2]
	} else {
		a.Ctime.Sec, a.Mtime.Sec, a.Atime.Sec = int64(st.Ctim.Sec), int64(st.Mtim.Sec), int64(st.Atim.Sec)
	}
	return p.Of(&a, xs, false, now), nil
}

// search asks the nodes of some bricks of a volume for a protected file. It returns the first that any has found, and
// otherwise all bricks that could not be searched. Arbiters do not know when a file was last written.
func search(ctx context.Context, p *pool.Pool, v *store.Volume, among []int, q *mgmt.ProtectedReq) *mgmt.Protected {
	var nodes []string
	for i, b := range v.Bricks {
		if !v.IsArbiter(i) && (among == nil || slices.Contains(among, i)) {
			q.Bricks, nodes = append(q.Bricks, Describe(v, i)), append(nodes, b.Node)
		}
	}
	slices.Sort(nodes)
	answers, errs := pool.Each(ctx, p, slices.Compact(nodes), q.Patience+ScanTime, mgmt.MemberProtected, q)
	all := &mgmt.Protected{}
	for _, b := range q.Bricks {
		r := answers[b.NodeID]
		if errs[b.NodeID] == nil && r.Path != "" {
			return r
		} else if errs[b.NodeID] != nil || slices.Contains(r.Unsearched, b.ID) {
			all.Unsearched, all.Slow = append(all.Unsearched, b.ID), all.Slow || r != nil && r.Slow
		}
	}
	return all
}

// A Destruction is a command that would destroy files, or their protection.
type Destruction struct {
	What string // such as "deleted", for a sentence about the volume
	// Bricks are the indexes of those that it concerns, or nil for all. If it is set, those that are offline do not
	// count.
	Bricks []int
	// EvenRelaxed says that it is also refused for files whose retention could be shortened.
	EvenRelaxed bool
}

// CheckNoneRetained refuses a command while WORM retains a file that it would destroy, or that cannot be ruled out.
func CheckNoneRetained(ctx context.Context, p *pool.Pool, v *store.Volume, d Destruction) error {
	policy := volgen.WORMPolicy(volfiles.Definition(v))
	if policy == nil || !policy.Compliance && !d.EvenRelaxed {
		return nil
	}
	found := search(ctx, p, v, d.Bricks,
		&mgmt.ProtectedReq{Policy: *policy, Compliance: !d.EvenRelaxed, Patience: retainedSearchTime})
	way := "In enterprise mode nothing overrides that"
	if !policy.Compliance {
		way = "To end all protection, reset features.worm, features.worm-file-level and features.worm-object-lock"
	}
	if found.Path != "" {
		until := "for ever"
		if found.Until != retention.Forever {
			until = "until " + time.Unix(found.Until, 0).UTC().Format(time.DateTime) + " UTC"
		}
		return mgmt.Errorf("Volume %s cannot be %s, because WORM retains files in it, such as %q %s. %s", v.Name,
			d.What, found.Path, until, way)
	} else if found.Slow {
		return mgmt.Errorf("Volume %s cannot be %s, because it is too large to rule out that WORM retains a file in "+
			"it. Delete the files that have expired, and try again", v.Name, d.What)
	}
	for i := 0; d.Bricks == nil && i < len(v.Bricks); i++ { // any of them may have files that the others have missed
		if b := &v.Bricks[i]; slices.Contains(found.Unsearched, b.ID) {
			return mgmt.Errorf("Volume %s cannot be %s, because brick %s cannot be searched for files that WORM "+
				"retains. Bring it back, or replace it", v.Name, d.What, b.Name())
		}
	}
	return nil
}

// InheritedWORM returns the options that make a volume protect the WORM files which its bricks have got from elsewhere,
// and a sentence about that. They are empty if it has a policy already, or if a short search finds no such file.
func InheritedWORM(ctx context.Context, p *pool.Pool, v *store.Volume) (options []store.Option, note string) {
	if volgen.WORMPolicy(volfiles.Definition(v)) != nil {
		return nil, ""
	}
	found := search(ctx, p, v, nil, &mgmt.ProtectedReq{Any: true, Patience: termsSearchTime})
	if found.Path == "" {
		return nil, ""
	}
	if !found.Terms.Compliance { // it may be from a trial in relax mode
		q := &mgmt.ProtectedReq{Any: true, Compliance: true, Patience: termsSearchTime}
		if strict := search(ctx, p, v, nil, q); strict.Path != "" {
			found = strict
		}
	}
	options = []store.Option{{Key: volgen.WORMFiles, Value: "on"},
		{Key: volgen.WORMRetention, Value: strconv.FormatInt(min(found.Terms.Retention, math.MaxUint32), 10)},
		{Key: volgen.WORMCommit, Value: strconv.FormatInt(min(found.Terms.Commit, math.MaxUint32), 10)}}
	if strings.Contains("/"+found.Path, "/.gofs-s3/") { // a locked object, beside which new files have to stay free
		options = []store.Option{{Key: volgen.WORMObjectLock, Value: "on"}}
	}
	if found.Terms.Compliance {
		options = append(options, store.Option{Key: volgen.WORMMode, Value: volgen.WORMCompliance})
	}
	note = fmt.Sprintf("The volume has WORM files, so %s has been turned on, with the terms of %q\n",
		options[0].Key, found.Path)
	if found.Terms.Compliance && volgen.RisksSplitBrain(volfiles.Definition(v)) {
		options = append(options, store.Option{Key: "cluster.quorum-type", Value: "auto"})
		note += "Their enterprise mode needs a quorum, so cluster.quorum-type is now auto\n"
	}
	if policy, set := v.Option(volgen.FavoriteChild); found.Terms.Compliance && set && policy != "none" {
		options = append(options, store.Option{Key: volgen.FavoriteChild, Value: "none"})
		note += "It does not go with " + volgen.FavoriteChild + ", which is now none\n"
	}
	return options, note
}
