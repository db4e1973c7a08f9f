package client

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

var _ xlator.Ejector = (*client)(nil)

// Eject implements xlator.Ejector.
func (c *client) Eject(reason string) {
	s := c.cur.Load()
	if s == nil {
		return
	}
	c.ejected.Store(true)
	c.env.Log.Warn("treating the brick as offline until its disk completes a write", "reason", reason)
	s.conn.Close()
}

// probe has a brick that was ejected write to its disk. It waits for as long as s lasts, or a disk with a long queue
// would never be used again.
func (c *client) probe(ctx context.Context, s *session) error {
	if !c.ejected.Load() {
		return nil
	}
	ctx, end := s.whileAlive(ctx)
	defer end()
	q := &fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
	if _, err := do(ctx, s, &wire.ProbeDisk, q, transfer{}); err != nil {
		return fmt.Errorf("the brick is treated as offline because its disk still does not complete writes: %w", err)
	}
	c.ejected.Store(false)
	return nil
}
