package names

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// maxBallots is how often a recovery starts over because another client is recovering the same epoch. The pauses in
	// between double from about a millisecond.
	maxBallots = 12
	// maxRetries is how often a request is repeated because further epochs were fenced during a recovery.
	maxRetries = 64
)

// Recovery recovers the epochs of one set of bricks. It takes no locks on the bricks, so its methods may be called
// with any locks held, and concurrently.
type Recovery struct {
	bricks []xlator.Xlator
	quorum quorum.Rule
	log    *slog.Logger
	id     fop.GFID      // random; makes clients recover epochs in different orders and back off by different times
	busy   chan struct{} // a lock, so that the requests of this process do not compete with each other
}

// NewRecovery returns a Recovery for bricks, which remain the caller's to close.
func NewRecovery(bricks []xlator.Xlator, q quorum.Rule, log *slog.Logger) *Recovery {
	return &Recovery{bricks: bricks, quorum: q, log: log, id: fop.NewGFID(), busy: make(chan struct{}, 1)}
}

// Retry makes a request to brick i that has fop.Req.Recovers set. If the brick asks for recovery, it recovers the
// brick's fenced epochs and repeats the request. It returns ENOTCONN if they cannot be recovered now.
func Retry[R any](ctx context.Context, r *Recovery, i int, request func() (R, error)) (R, error) {
	for tries := 0; ; tries++ {
		reply, err := request()
		if fop.Errno(err) != fop.ErrRecover {
			return reply, err
		}
		if tries == maxRetries || r.Recover(context.WithoutCancel(ctx), i) != nil && tries > 0 {
			return reply, syscall.ENOTCONN
		}
	}
}

// Sweep recovers the fenced epochs of brick i, and makes the bricks forget those that none of them needs any more. It
// returns ENOTCONN without a quorum, and EPERM to a client with restricted rights.
func (r *Recovery) Sweep(ctx context.Context, i int) error {
	return r.recoverListed(ctx, i, fop.JournalEnded)
}

// Recover is like Sweep, but skips the epochs whose verdict brick i already knows.
func (r *Recovery) Recover(ctx context.Context, i int) error {
	return r.recoverListed(ctx, i, fop.JournalFenced)
}

func (r *Recovery) recoverListed(ctx context.Context, i int, listing fop.JournalStep) error {
	r.busy <- struct{}{}
	defer func() { <-r.busy }()
	list, err := r.send(ctx, i, fop.JournalReq{Step: listing, Epoch: fop.Epoch{Writer: r.id}})
	if err != nil {
		return err
	}
	for _, e := range list.Epochs {
		if _, err := r.recover(ctx, e, false); err != nil {
			return err
		}
	}
	return nil
}

func (r *Recovery) send(ctx context.Context, i int, q fop.JournalReq) (*fop.JournalReply, error) {
	q.Caller = &fop.Caller{Role: fop.Translator}
	return r.bricks[i].Brick().Journal(ctx, &q)
}

// broadcast sends a step to the bricks in to at once. It returns the replies by brick, and the bricks that gave one.
func (r *Recovery) broadcast(ctx context.Context, to quorum.Set,
	q fop.JournalReq) (replies []*fop.JournalReply, answered quorum.Set) {
	replies = make([]*fop.JournalReply, len(r.bricks))
	send := func(i int) (*fop.JournalReply, error) { return r.send(ctx, i, q) }
	for i, a := range xlator.EachOf(len(r.bricks), to.Each, send) {
		if to.Has(i) && a.Err == nil {
			replies[i], answered = a.Reply, answered|quorum.Of(i)
		}
	}
	return replies, answered
}

// An ending is the verdict on an epoch, and the replies of the bricks that were told to carry it out.
type ending struct {
	*fop.Verdict
	replies []*fop.JournalReply
}

// recover decides an epoch and has the reachable bricks carry out the verdict. own says that we are its writer.
func (r *Recovery) recover(ctx context.Context, e fop.Epoch, own bool) (*ending, error) {
	v, err := r.agree(ctx, e)
	if err != nil {
		return nil, err
	}
	all := quorum.All(len(r.bricks))
	replies, answered := r.broadcast(ctx, all, fop.JournalReq{Step: fop.JournalDecide, Epoch: e, Verdict: v, Own: own})
	r.log.Debug("recovered an epoch", "epoch", e, "done", v.Done, "committed", len(v.Commit), "complete", v.Complete,
		"bricks", answered)
	needed := cmp.Or(quorum.Set(v.Members), all)&all&^answered != 0
	for i := range answered.Each {
		s := &replies[i].State
		if assert.On() && s.Verdict != nil {
			assert.That(!contradicts(s.Verdict, v) && !contradicts(v, s.Verdict), "names N1")
		}
		needed = needed || s.Phase < fop.EpochClosed || s.Connected
	}
	if !needed {
		r.broadcast(ctx, answered, fop.JournalReq{Step: fop.JournalForget, Epoch: e})
	}
	return &ending{v, replies}, nil
}

// contradicts reports whether verdict a commits an operation that b aborts.
func contradicts(a, b *fop.Verdict) bool {
	return b.Complete && slices.ContainsFunc(a.Commit, func(r fop.Record) bool {
		return r.Seq > b.Done && count(b.Commit, r.Seq, r.Seq, fop.Applied, fop.Prepared) == 0
	})
}

// agree runs Paxos until a quorum has accepted a verdict on the epoch, or a brick already knows it.
func (r *Recovery) agree(ctx context.Context, e fop.Epoch) (*fop.Verdict, error) {
	var highest uint64
	for try := range maxBallots {
		q := fop.JournalReq{Step: fop.JournalFence, Epoch: e, Ballot: highest + 1}
		replies, answered := r.broadcast(ctx, quorum.All(len(r.bricks)), q)
		reports := make([]*fop.EpochState, len(replies))
		for i := range answered.Each {
			s := &replies[i].State
			if s.Phase >= fop.EpochDecided && s.Verdict != nil {
				return s.Verdict, nil
			}
			highest, reports[i] = max(highest, s.Promised), s
		}
		rule := r.ruleWith(ctx, answered)
		if !rule.Entitles(answered) {
			break
		}
		// A quorum of grants is enough for safety, but the records of the other bricks are just as final. Using them
		// avoids aborting an operation that a reachable brick has applied.
		if fenced := granted(replies); r.quorum.Met(fenced) && (fenced == answered || !r.quorum.Divides()) {
			q.Step, q.Verdict = fop.JournalPropose, Decide(rule, reports)
			if replies, _ = r.broadcast(ctx, fenced, q); rule.Entitles(granted(replies)) {
				return q.Verdict, nil
			}
		}
		select {
		case <-time.After(time.Millisecond << try * time.Duration(128+int(r.id[try])) / 256):
		case <-ctx.Done():
			return nil, syscall.EINTR
		}
	}
	return nil, syscall.ENOTCONN
}

// ruleWith returns the quorum for a verdict of the bricks that have answered. A healer holds no right to use one brick
// of a witnessed pair alone, so it asks. The answer stays true, since the epoch's dirty marks keep the partner behind.
func (r *Recovery) ruleWith(ctx context.Context, answered quorum.Set) quorum.Rule {
	rule, alone := r.quorum, quorum.Set(0)
	if !rule.Witnessed() || rule.Alone != nil {
		return rule
	}
	if answered.Len() == 1 {
		q := &fop.WitnessReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Healer}}, Do: fop.FollowAlone}
		if a, err := r.bricks[answered.Lowest()].Brick().Witness(ctx, q); err == nil && a.Yes {
			alone = answered
		}
	}
	rule.Alone = func() quorum.Set { return alone }
	return rule
}

func granted(replies []*fop.JournalReply) (s quorum.Set) {
	for i, reply := range replies {
		if reply != nil && reply.Granted {
			s |= quorum.Of(i)
		}
	}
	return s
}
