package gateway

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A gateway on the client's own machine has no pool, so no session yields when a client moves to it or back. But the
// old session lasts until the client has reopened its files, and the new one sees its locks on the bricks. It cannot
// tell them from other clients', so a file with any lock counts as having lost one.
//
// The client also syncs each file at the old session, and only logs the result. So a session follows a failed sync with
// a lock, which it keeps until the client's next request on that file (TestMoveToOwnGateway).

// loseIfLocked is called for a file that a client has reopened in a graph switch without a predecessor.
func (s *session) loseIfLocked(ctx context.Context, h *handle) {
	holder, err := h.file.Lk(ctx, &fop.LkReq{Req: fop.OwnRequest(), Cmd: fop.LkGet, Type: fop.LkWrite,
		End: math.MaxInt64})
	if err == nil && holder.Type == fop.LkUnlock {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lose(h.gfid, errors.Join(errors.New("the client has moved here without its locks, and the file is locked"), err))
}

// flagLoss locks the last byte that a file can have, until unflag. If another lock is in the way, that does as well.
func (s *session) flagLoss(ctx context.Context, g fop.GFID) {
	r, err := s.graph.Open(ctx, &fop.OpenReq{Req: fop.OwnRequest(), GFID: g})
	if err != nil {
		return
	}
	if _, err = r.File.Lk(ctx, &fop.LkReq{Req: fop.OwnRequest(), Cmd: fop.LkSet, Type: fop.LkRead,
		Owner: fop.LkOwner(rand.Uint64()), Start: math.MaxInt64, End: math.MaxInt64}); err != nil {
		r.File.Close()
	} else if earlier, ok := s.flags.Swap(g, r.File); ok {
		earlier.(xlator.File).Close()
	}
}

// unflag undoes flagLoss, if that has been called.
func (s *session) unflag(g fop.GFID) {
	if file, ok := s.flags.LoadAndDelete(g); ok {
		file.(xlator.File).Close()
	}
}
