package snapshots

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/xlators/fop"
)

// The last changes of a client that has died may be on only some bricks, and nobody is blamed for that. A snapshot is
// never healed, so what a reader found there would depend on the brick that it asked.

// healingTime is for how long a snapshot waits for the healers. They may need much longer for a large file.
const healingTime = 3 * time.Second

// settleAbandoned returns an error if the holders in a set may differ. After healingTime it keeps only as many of them
// as it takes to read a file. The others get the snapshot from those, as stale bricks do.
func (c *cut) settleAbandoned(set []*member) error {
	holders := slices.DeleteFunc(slices.Clone(set), func(m *member) bool { return !m.holds() })
	mayDiffer := func(m *member) bool {
		return slices.ContainsFunc(m.Abandoned, func(g fop.GFID) bool { return !slices.Contains(c.split, g) })
	}
	if len(holders) <= c.v.DataBricks() || !slices.ContainsFunc(holders, mayDiffer) {
		return nil
	}
	if !c.settles || len(c.split) > 0 { // a file in split-brain has to keep all its versions
		c.abandoned = true
		return mgmt.Errorf("A client has left changes unfinished in the set of %s, whose bricks may differ; try again "+
			"when gofs volume heal %s info shows that they are healed", set[0].Name(), c.v.Name)
	}
	for _, m := range holders[c.v.DataBricks():] {
		m.stale = true
	}
	return nil
}

// wakeHealers starts a crawl of the bricks with abandoned inodes, which their heal daemons would notice only later.
func (c *cut) wakeHealers(ctx context.Context) {
	inParallel(c.members, func(_ int, m *member) {
		if m.takesPart() && len(m.Abandoned) > 0 { // the snapshot does without a heal daemon that fails
			c.ss.log.Info("a snapshot waits for the healing of a client's unfinished changes", "brick", m.Name(),
				"gfid", m.Abandoned[0])
			q := mgmt.AskHeal.Question(c.v.Name, m.Name(), &mgmt.HealAsk{})
			pool.Each(ctx, c.ss.pool, []string{m.Node}, bricks.AnswerTime, mgmt.MemberAskBricks, q)
		}
	})
}
