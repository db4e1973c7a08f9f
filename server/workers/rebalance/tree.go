package rebalance

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/xlators/fop"
)

// namedDifferences is how many directories the error of a tree check names. The log has them all.
const namedDifferences = 3

// checkTree is the job jobkind.TreeCheck, which waits for subvolumes that are offline.
func (w *walker) checkTree(ctx context.Context, tree *directory.Tree) error {
	if err := w.awaitAll(ctx); err != nil {
		return err
	}
	var left []string
	err := w.untilThere(ctx, fop.RootGFID, nil, func() (err error) {
		left, err = w.cfg.compareTrees(ctx, tree, func() { w.orders.awaitResume(ctx) })
		return err
	})
	return cmp.Or(err, w.cfg.disagreement(left))
}

// CheckTree does the work of that job in the caller's process, and fails if a subvolume is offline.
func CheckTree(ctx context.Context, cfg Config) error {
	cfg.Kind = jobkind.TreeCheck
	text, err := cfg.Volfile(ctx)
	if err != nil {
		return err
	}
	top, m, err := cfg.build(text)
	if err != nil {
		return err
	}
	defer top.Close()
	if _, err := top.Lookup(ctx, &fop.LookupReq{Req: own, GFID: fop.RootGFID}); err != nil { // waits for the bricks
		return err
	}
	if offline := m.Offline(); len(offline) > 0 {
		return fmt.Errorf("these sets are offline: %s", strings.Join(offline, ", "))
	}
	left, err := cfg.compareTrees(ctx, m.Tree, func() {})
	return cmp.Or(err, cfg.disagreement(left))
}

// compareTrees repeats the comparison while that finds anything, because a repair moves directories, and returns the
// differences that the last pass leaves. It calls pause after each one.
func (cfg *Config) compareTrees(ctx context.Context, tree *directory.Tree, pause func()) (left []string, _ error) {
	for pass, found := 0, true; found && pass < passes; pass++ {
		found, left = false, nil
		err := tree.Compare(ctx, fop.RootGFID, "/", func(d directory.Difference) {
			pause()
			cfg.Log.Info("a directory is not in the same place on all sets", "path", d.Path,
				"repaired", d.Err == nil, "error", d.Err)
			if found = true; d.Err != nil {
				left = append(left, fmt.Sprintf("%q (%v)", d.Path, d.Err))
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return left, nil
}

// disagreement returns the error for the differences that could not be repaired, or nil if there are none.
func (cfg *Config) disagreement(left []string) error {
	if len(left) > 0 {
		return fmt.Errorf("the sets disagree about %d directories, such as %s. Compare these paths on the bricks, "+
			"and then run: gofs volume heal %s full", len(left),
			strings.Join(left[:min(len(left), namedDifferences)], ", "), cfg.VolfileID)
	}
	return nil
}
