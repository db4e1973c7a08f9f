package bricks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pkg/xattr"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// ScanTime limits the search for GlusterFS features that gofs lacks, since a large brick would take hours. Erasure
// coding shows on every file, and corrupt copies in a fixed place, so only WORM files can be missed.
const ScanTime = 10 * time.Second

// survey answers mgmt.MemberUsedBricks.
func (b *Bricks) survey(ctx context.Context, q *mgmt.NewBricksReq) (used []mgmt.UsedBrick, err error) {
	for _, brick := range q.Bricks {
		if brick.NodeID != b.pool.Self() || b.pool.State().Overlap(brick.NodeID, brick.Path) != "" {
			continue
		}
		if err := b.pool.CheckBrick(brick.Path); err != nil {
			return nil, err
		}
		if found, _ := content(brick.Path); found != "" { // prepare reports unusable paths
			used = append(used, mgmt.UsedBrick{Brick: brick, VolumeID: volumeID(brick.Path),
				GlusterID: glusterID(brick.Path), Sharded: hasShardedFiles(brick.Path),
				Quota: quotaVersion(brick.Path)})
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
	if _, err := os.Lstat(filepath.Join(dir, fop.HiddenDir, "changelogs")); err != nil {
		return ""
	}
	return volumeID(dir)
}

// volumeID returns the ID of the volume that dir has been a brick of, or "".
func volumeID(dir string) string {
	id, _ := xattr.LGet(dir, fop.VolumeIDXattr)
	if len(id) != len(fop.GFID{}) {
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
			if err := b.pool.CheckBrick(brick.Path); err != nil {
				return err
			}
			switch err := s.scanBrick(ctx, brick.Path); {
			case errors.Is(err, context.DeadlineExceeded):
				warnings[i] = fmt.Sprintf("%s is too large to check every file; if it has WORM files, gofs will not "+
					"protect them\n", brick.Name())
			case err != nil:
				return mgmt.Errorf("Brick %s cannot be used, even with force: %v", brick.Name(), err)
			}
			layers, _ := filepath.Glob(filepath.Join(brick.Path, fop.HiddenDir, "gofs-snapshots/[0-9]*"))
			if layers != nil {
				warnings[i] += brick.Name() + " has snapshots of an earlier volume. This one cannot read them, and " +
					"deletes them when it takes its own\n"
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
			if err := s.scanInode(fop.HandlePath(dir, g), fop.HandlePath(dir, g)); err != nil {
				return err
			}
		}
	}
	if err := s.scanInode(dir, dir); err != nil {
		return err
	}
	return eachInode(ctx, dir, dir, s.scanInode)
}

func (s scanner) scanInode(at, path string) error {
	names, err := xattr.LList(at)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTSUP) {
		return err
	}
	for _, name := range names {
		if retention.IsXattr(name) && slices.Contains(names, retention.TermsXattr) { // gofs's own; see InheritedWORM
			continue
		}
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
	case name == retention.FileXattr, name == retention.StateXattr:
		return fmt.Errorf("%s is a WORM file, whose retention is in GlusterFS's options. Take its pool over with "+
			"gofs adopt, which keeps those", path)
	case name == fop.BadFileXattr:
		return fmt.Errorf("bitrot detection has marked %s as corrupt. Restore the files listed by gluster volume "+
			"bitrot VOL scrub status first", path)
	}
	return nil
}
