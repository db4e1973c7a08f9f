package rebalance

import (
	"context"
	"fmt"
	"strings"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/xlators/fop"
)

// namedDifferences is how many directories the error of a tree check names. The log has them all.
const namedDifferences = 3

// checkTree is the job jobkind.TreeCheck. It repeats the comparison while that finds anything, because a repair moves
// directories, and fails if the last pass leaves a difference.
func (w *walker) checkTree(ctx context.Context, tree *directory.Tree) error {
	if err := w.awaitAll(ctx); err != nil {
		return err
	}
	var left []string
	for pass, found := 0, true; found && pass < passes; pass++ {
		err := w.untilThere(ctx, fop.RootGFID, nil, func() error {
			found, left = false, nil
			return tree.Compare(ctx, fop.RootGFID, "/", func(d directory.Difference) {
				w.orders.awaitResume(ctx)
				w.cfg.Log.Info("a directory is not in the same place on all sets", "path", d.Path,
					"repaired", d.Err == nil, "error", d.Err)
				if found = true; d.Err != nil {
					left = append(left, fmt.Sprintf("%q (%v)", d.Path, d.Err))
				}
			})
		})
		if err != nil {
			return err
		}
	}
	if len(left) > 0 {
		return fmt.Errorf("the sets disagree about %d directories, such as %s. Compare these paths on the bricks, "+
			"and then run: gofs volume heal %s full", len(left),
			strings.Join(left[:min(len(left), namedDifferences)], ", "), w.cfg.VolfileID)
	}
	return nil
}
