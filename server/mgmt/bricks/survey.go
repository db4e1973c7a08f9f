package bricks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pkg/xattr"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// ScanTime limits the search for GlusterFS features that gofs lacks, since a large brick would take hours. Erasure
// coding shows on every file, and corrupt copies in a fixed place, so only WORM files can be missed.
const ScanTime = 10 * time.Second

// copyInstead is the advice for a GlusterFS volume that cannot be taken over.
const copyInstead = "Create a new volume on empty bricks and copy the data from a GlusterFS mount"

// survey answers mgmt.MemberUsedBricks.
func (b *Bricks) survey(ctx context.Context, q *mgmt.NewBricksReq) (used []mgmt.UsedBrick, err error) {
	for _, brick := range q.Bricks {
		if brick.NodeID != b.pool.Self() || b.pool.State().Overlap(brick.NodeID, brick.Path) != "" {
			continue
		}
		if found, _ := content(brick.Path); found != "" { // prepare reports unusable paths
			used = append(used, mgmt.UsedBrick{Brick: brick, GlusterID: glusterID(brick.Path),
				Sharded: hasShardedFiles(brick.Path), Quota: quotaVersion(brick.Path)})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, ScanTime)
	defer cancel()
	var wg sync.WaitGroup
	for i := 0; q.Dispersed && i < len(used); i++ {
		u := &used[i]
		wg.Go(func() { u.Samples, u.Plain = sampleFragments(ctx, u.Path), findPlainFile(ctx, u.Path) })
	}
	wg.Wait()
	return used, nil
}

// glusterID returns the volume ID of a brick that GlusterFS has served, or "". GlusterFS always creates a changelogs
// directory, and gofs never does.
func glusterID(dir string) string {
	id, _ := xattr.LGet(dir, fop.VolumeIDXattr)
	if _, err := os.Lstat(filepath.Join(dir, fop.HiddenDir, "changelogs")); err != nil || len(id) != len(fop.GFID{}) {
		return ""
	}
	return fop.GFID(id).String()
}

// quotaVersion returns the number at the end of the names of GlusterFS's quota xattrs, or "" if it had no quota. The
// number rises each time that quota is enabled; the earliest releases had none, which counts as 0.
func quotaVersion(dir string) string {
	names, _ := xattr.LList(dir)
	latest := -1
	for _, name := range names {
		if suffix, ok := strings.CutPrefix(name, fop.QuotaPrefix+"size"); ok {
			n, _ := strconv.Atoi(strings.TrimPrefix(suffix, "."))
			latest = max(latest, n)
		}
	}
	if latest < 0 {
		return ""
	}
	return strconv.Itoa(latest)
}

// scan answers mgmt.MemberScanBricks.
func (b *Bricks) scan(ctx context.Context, q *mgmt.NewBricksReq) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, ScanTime)
	defer cancel()
	s := scanner{q.Dispersed}
	warnings := make([]string, len(q.Bricks))
	group, ctx := errgroup.WithContext(ctx)
	for i, brick := range q.Bricks {
		if brick.NodeID != b.pool.Self() {
			continue
		}
		group.Go(func() error {
			switch err := s.scanBrick(ctx, brick.Path); {
			case errors.Is(err, context.DeadlineExceeded):
				warnings[i] = fmt.Sprintf("%s is too large to check every file; if it has WORM files, gofs will not "+
					"protect them\n", brick.Name())
			case err != nil:
				return mgmt.Errorf("Brick %s cannot be used, even with force: %v", brick.Name(), err)
			}
			return nil
		})
	}
	return warnings, group.Wait()
}

// A scanner looks for what a new volume could not serve.
type scanner struct{ dispersed bool }

// scanBrick returns an error that names the first unsupported feature found on the brick in dir.
func (s scanner) scanBrick(ctx context.Context, dir string) error {
	corrupt, _ := os.ReadDir(filepath.Join(dir, fop.HiddenDir, "quarantine")) // exists only with bitrot detection
	for _, e := range corrupt {
		if g, err := fop.ParseGFID(e.Name()); err == nil {
			if err := s.scanInode(fop.HandlePath(dir, g)); err != nil {
				return err
			}
		}
	}
	if err := s.scanInode(dir); err != nil {
		return err
	}
	return s.scanTree(ctx, dir)
}

// scanTree checks everything below dir. It reads directories in batches, because they can have millions of entries.
func (s scanner) scanTree(ctx context.Context, dir string) error {
	f, err := os.OpenFile(dir, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		entries, err := f.ReadDir(256)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := ctx.Err(); err != nil {
				return err
			}
			path := filepath.Join(dir, e.Name())
			err := s.scanInode(path)
			if err == nil && e.IsDir() && e.Name() != fop.HiddenDir {
				err = s.scanTree(ctx, path)
			}
			if err != nil && !errors.Is(err, unix.ENAMETOOLONG) { // a volume can be deeper than PATH_MAX
				return err
			}
		}
	}
}

func (s scanner) scanInode(path string) error {
	names, err := xattr.LList(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTSUP) {
		return err
	}
	for _, name := range names {
		if err := s.checkXattr(path, name); err != nil {
			return err
		}
	}
	return nil
}

// checkXattr returns an error if an xattr of path belongs to a GlusterFS feature that gofs lacks.
func (s scanner) checkXattr(path, name string) error {
	switch {
	case strings.HasPrefix(name, "trusted.ec.") && !s.dispersed:
		return fmt.Errorf("%s belongs to a dispersed volume; create the new one with the same disperse count and "+
			"redundancy", path)
	case name == "trusted.worm_file", name == "trusted.reten_state":
		return fmt.Errorf("%s is a WORM file, which gofs would not protect from changes. %s", path, copyInstead)
	case name == fop.BadFileXattr:
		return fmt.Errorf("bitrot detection has marked %s as corrupt. Restore the files listed by gluster volume "+
			"bitrot VOL scrub status first", path)
	}
	return nil
}
