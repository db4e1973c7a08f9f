package pool

import (
	"context"
	"fmt"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A pool of level 0 is migrated by an ordinary raise to the oldest level that this build supports. Nothing stored is
// converted, and the log gets no entry that 0.10 would apply otherwise.
//
// Until then the daemon takes part in Raft and answers questions, but proposes no other change, and this build's bricks
// and clients refuse the pool's volfiles. So the previous release can still be put back, and those of its processes
// that are running go on.

// RenewRecords has the configuration say which release each node runs now, as far as a majority and the node allow. A
// daemon that has just been upgraded answers before its record says so. A Hurried request does not wait for that.
func (p *Pool) RenewRecords(ctx context.Context) {
	if ctx.Value(hurryKey{}) == nil && p.CatchUp(ctx) == nil {
		Each(ctx, p, p.State().NodeIDs(), patience, mgmt.MemberAnnounce, &mgmt.None{})
		_ = p.CatchUp(ctx)
	}
}

// announceNow answers mgmt.MemberAnnounce. A daemon that has just started has not applied its own record yet.
func (p *Pool) announceNow(ctx context.Context, _ *mgmt.None) error {
	if err := p.CatchUp(ctx); err != nil {
		return err
	}
	return p.announce(ctx)
}

// RaiseLevel commits a higher feature level. If that migrates the pool, it does not wait for nodes that have last run a
// release without the level. Their daemons are refused until they are upgraded, and then correct their records.
func (p *Pool) RaiseLevel(ctx context.Context, level feature.Level) error {
	s := p.State()
	for _, n := range s.Nodes {
		if s.AwaitsMigration() && n.Levels.Newest < level {
			n.Levels.Newest = level // or the log would refuse the raise
			if _, err := p.Commit(ctx, &store.Command{SetNode: &n}); err != nil {
				return err
			}
		}
	}
	e := store.Event{Time: time.Now(), Severity: string(mgmt.Notice), Kind: "feature-level", Resolved: true,
		Message: fmt.Sprintf("The pool's feature level was raised from %v to %v.", s.Level, level)}
	return p.Spread(ctx, &store.Command{RaiseLevel: level, Events: []store.Event{e}})
}

// migrate raises a pool of level 0 once no node has a release that could serve it. A pool that is being adopted refuses
// every raise, so it has to finish that first.
func (p *Pool) migrate(ctx context.Context) error {
	s := p.State()
	if !s.AwaitsMigration() || s.Handover != "" {
		return nil
	}
	for _, n := range s.Nodes {
		if n.Levels.Oldest == 0 {
			return nil
		}
	}
	if err := p.RaiseLevel(ctx, feature.Supported().Oldest); !Refused(err) { // another node may have been faster
		return err
	}
	return nil
}

// checkMigrated refuses a command while the pool awaits its migration, unless it is a step on the way there.
func (p *Pool) checkMigrated(c *store.Command) error {
	if !p.State().AwaitsMigration() || c.SetNode != nil || c.SetHandover != nil || c.RaiseLevel != 0 {
		return nil
	}
	return refusal{mgmt.Errorf("%s", awaitingMigration)}
}

const awaitingMigration = "the pool is at feature level 0, at which this gofs starts no bricks and changes nothing; " +
	"see 'gofs pool level'"
