package rebalance

import (
	"context"
	"errors"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// balanceSubtrees decides where the narrow directories at and below top belong, or waits until another of the job's
// processes has. names lead from the root to top.
func (w *walker) balanceSubtrees(ctx context.Context, top fop.GFID, names []string) error {
	in := migrate.Scope{Job: w.cfg.Job, Top: top, Path: names, OnlyDrain: w.cfg.Kind == jobkind.Drain,
		DryRun: w.cfg.DryRun, AtOnce: w.orders.atOnce()}
	in.Step = func(dir fop.GFID, names []string, do func() error) error {
		w.orders.awaitResume(ctx)
		w.state.count(func(p *mgmt.JobProgress) { p.Planning++ })
		if err := w.whileThere(ctx, dir, names, do); !errors.Is(err, errUnarranged) {
			return err
		}
		return nil // the walk reports it
	}
	defer w.state.beginPlanning()()
	return w.untilThere(ctx, top, names, func() error { return w.volume.BalanceSubtrees(ctx, in) })
}
