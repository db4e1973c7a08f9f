package brick

import (
	"context"
	"errors"
	"fmt"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/brick/witness"
)

// poolLog is the witness.Log of a brick, which it reaches through its daemon.
type poolLog struct{ daemon, volumeID, path string }

func (l poolLog) Claim(ctx context.Context, onlyIfAlone bool) error {
	if onlyIfAlone {
		return l.change(ctx, store.Resume)
	}
	return l.change(ctx, store.Claim)
}

func (l poolLog) Resign(ctx context.Context) error { return l.change(ctx, store.Resign) }

func (l poolLog) change(ctx context.Context, do store.PairChange) error {
	c, err := mgmt.Dial(ctx, l.daemon)
	if err != nil {
		return fmt.Errorf("cannot reach this server's daemon: %w", err)
	}
	defer c.Close()
	err = mgmt.BrickPair.Do(ctx, c, &mgmt.PairReq{VolumeID: l.volumeID, Path: l.path, Do: string(do)})
	if mgmt.ErrorCode(err) == mgmt.CodeConflict {
		return fmt.Errorf("%w: %w", witness.ErrRefused, err)
	}
	return err
}

// pair answers mgmt.AskPair.
func (b *process) pair(ctx context.Context, q *mgmt.PairAsk) (*mgmt.PairReport, error) {
	if why := b.whyDown(false); why != "" {
		return nil, errors.New(why) // see offlineIfDown
	}
	r, err := b.stack.Pair(ctx, stack.PairAsk(*q))
	return (*mgmt.PairReport)(&r), err
}
