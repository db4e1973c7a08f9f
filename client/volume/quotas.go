package volume

import (
	"context"
	"slices"

	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Only clients enforce quotas, and a daemon tells them when to begin. A client that reaches the bricks but no daemon
// would go on without limits. So it asks the bricks, and adds the translator to its graph by itself.

// noteQuotas makes translators with make, and keeps the last for followQuotas.
func (c *connections) noteQuotas(make xlator.New) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		x, err := make(env, opts, subvols)
		c.quotas, _ = x.(xlator.Quotas)
		return x, err
	}
}

// followQuotas is called whenever no daemon has answered. It replaces a graph without quotas if the bricks have them.
// text is the volfile in use before, and the result is the one afterwards.
func (v *Volume) followQuotas(ctx context.Context, s *graphSwitch, text string) string {
	next := withQuotas(text)
	if next == text || v.conns.quotas == nil {
		return text
	}
	soon, cancel := context.WithTimeout(ctx, askFirst)
	defer cancel()
	r, err := v.conns.quotas.Quota(soon, &fop.QuotaReq{Req: fop.OwnRequest()})
	if err != nil || r.Version == 0 || v.replace(ctx, s, next) != nil {
		return text
	}
	v.log.Info("the bricks say that quotas have been enabled, enforcing them", "volume", v.cfg.Volume)
	return next
}

// withQuotas adds features/quota to the volfile of a mount that can write, unless that has it.
func withQuotas(text string) string {
	g, err := volfile.Parse(text)
	needless := func(n *volfile.Node) bool { return n.Type == "features/quota" || n.Type == "features/read-only" }
	if err != nil || g.Top().Type != "debug/io-stats" || slices.ContainsFunc(g.Nodes, needless) {
		return text
	}
	top := g.Top()
	quota := &volfile.Node{Name: top.Name + "-quota", Type: "features/quota", Subvolumes: top.Subvolumes}
	quota.Set("deem-statfs", "on")
	quota.Set("truncate-delay", "4") // as on a dispersed volume; on others, EDQUOT only comes later
	top.Subvolumes = []string{quota.Name}
	g.Nodes = slices.Insert(g.Nodes, len(g.Nodes)-1, quota)
	return g.String()
}
