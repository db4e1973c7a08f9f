package heald

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/ec/disperse"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An Engine makes the copies of a set's inodes equal: heal.Healer does.
type Engine interface {
	Inode(ctx context.Context, g fop.GFID) (healing.Outcome, error)
	Compare(ctx context.Context, g fop.GFID) (healing.Outcome, error)
	Repair(ctx context.Context, child int, g fop.GFID) (healing.Outcome, error)
	Inspect(ctx context.Context, g fop.GFID) (heal.State, error)
	IsLocked(ctx context.Context, g fop.GFID, on quorum.Set) bool
	Resolve(ctx context.Context, g fop.GFID, how heal.Resolution) error
	MarkLost(ctx context.Context, child int, survivors quorum.Set) error
	MarkAllLost(ctx context.Context, child int, survivors quorum.Set) error
	Confirm(ctx context.Context, child int) (was bool, err error)
	ConfirmWithoutOffline(ctx context.Context, child int) (was bool, err error)
	Pending(ctx context.Context, child int, yield func(fop.GFID) error) error
	Blaming(ctx context.Context, child int, yield func(fop.GFID) error) error
	Dirty(ctx context.Context, child int, yield func(fop.GFID) error) error
	Recover(ctx context.Context, child int) error
	Sweep(ctx context.Context, child int) error
}

var _ Engine = (*heal.Healer)(nil)

// NewEngine makes the engine of the replicate set that stanza n describes.
func NewEngine(n *volfile.Node, children []xlator.Xlator, log *slog.Logger) (Engine, error) {
	cfg := heal.Config{Name: n.Name, Names: n.Subvolumes, Arbiter: -1, Log: log}
	pending, _ := n.Get("afr-pending-xattr")
	for name := range strings.SplitSeq(pending, ",") {
		cfg.Keys = append(cfg.Keys, changelog.KeyPrefix+name)
	}
	if len(cfg.Keys) != len(children) {
		return nil, fmt.Errorf("set %s has %d bricks but %d pending xattr names", n.Name, len(children),
			len(cfg.Keys))
	}
	if arbiters, _ := n.Get("arbiter-count"); arbiters != "" && arbiters != "0" {
		cfg.Arbiter = len(children) - 1
	}
	typ, _ := n.Get("quorum-type")
	count, _ := n.Get("quorum-count")
	var err error
	if cfg.Quorum, err = quorum.Parse(typ, count, len(children)); err != nil {
		return nil, fmt.Errorf("set %s: %w", n.Name, err)
	}
	if text, ok := n.Get("redundancy"); ok {
		redundancy, _ := strconv.Atoi(text) // 0 is refused
		codec, err := ec.NewCodec(len(children), redundancy)
		if err != nil {
			return nil, fmt.Errorf("set %s: %w", n.Name, err)
		}
		cfg.Format, cfg.Quorum = disperse.Format(codec), quorum.Dispersed(len(children), redundancy)
	}
	if policy, ok := n.Get("favorite-child-policy"); ok {
		if cfg.Policy, err = heal.ParsePolicy(policy); err != nil {
			return nil, err
		}
	}
	return heal.New(cfg, children), nil
}
