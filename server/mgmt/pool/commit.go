package pool

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// patience is how long a change waits for a leader with a majority.
	patience = 5 * time.Second
	// slowLeader is how long it waits if there is one all the time, but that is slow to answer.
	slowLeader = 15 * time.Second
	// Attempt is how long one call to another daemon may take that needs no work there.
	Attempt = time.Second
	// retrying is the pause between attempts.
	retrying = 20 * time.Millisecond
)

// Commit makes a change of the configuration, wherever the pool's leader is. It returns when the change is durable on a
// majority and visible here, with its place in the log. A command that does not fit is an *mgmt.Error with the reason.
func (p *Pool) Commit(ctx context.Context, c *store.Command) (uint64, error) {
	if err := p.checkMigrated(c); err != nil {
		return 0, err
	}
	c.ID = fop.NewGFID().String()
	r, maybe := untilAnswered(ctx, p.cfg.Log, p.followsLeader, func(ctx context.Context) *mgmt.CommitReply {
		return p.commitOnce(ctx, c)
	})
	switch {
	case !r.Answered():
		return 0, p.noMajority(maybe)
	case r.Refusal != "":
		return 0, refusal{mgmt.Errorf("%s", r.Refusal)}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := p.store.Await(ctx, r.Index); err != nil {
		return 0, mgmt.Errorf("The change was committed, but has not reached this node yet: %v", err)
	}
	return r.Index, nil
}

// untilAnswered repeats an attempt to reach the leader until one answers, or patience is over. It returns the last
// reply. maybe: a leader may have got an attempt that it did not answer.
//
// The first attempt is short, since the connection may be dead. But a leader whose log is on a slow disk needs longer,
// and each attempt gives it one more entry to write. So one that runs out of time is followed by one of twice the
// length, and for up to slowLeader while this node follows a leader.
func untilAnswered(ctx context.Context, log *slog.Logger, follows func() bool,
	attempt func(context.Context) *mgmt.CommitReply) (r *mgmt.CommitReply, maybe bool) {
	ctx, cancel := context.WithTimeout(ctx, slowLeader)
	defer cancel()
	began, limit := time.Now(), Attempt
	for {
		trying, cancel := context.WithTimeout(ctx, limit)
		r = attempt(trying)
		slow := r.Unknown != "" && trying.Err() != nil && follows()
		cancel()
		if r.Answered() {
			return r, maybe
		}
		log.Debug("no leader has answered", "reason", r.Unknown)
		maybe = maybe || r.Unknown != ""
		if slow {
			limit *= 2
		} else if time.Since(began) >= patience {
			return r, maybe
		}
		select {
		case <-ctx.Done():
			return r, maybe
		case <-time.After(retrying):
		}
	}
}

// followsLeader tells whether this node hears from another one that leads.
func (p *Pool) followsLeader() bool {
	leader := p.store.Leader()
	return leader != "" && leader != p.uuid
}

// Check returns the refusal that Commit would get in this node's present state, or nil. It changes nothing.
func (p *Pool) Check(c *store.Command) error {
	if err := p.State().Check(c); err != nil {
		return refusal{mgmt.Errorf("%v", err)}
	}
	return nil
}

// Spread is Commit for a change that the next command may rely on at any node. Example: a machine is let in, and mounts
// at once. It waits a moment until the other nodes know the change. One that is offline learns of it when it is back.
func (p *Pool) Spread(ctx context.Context, c *store.Command) error {
	index, err := p.Commit(ctx, c)
	if err == nil {
		Each(ctx, p, p.aliveNodes(), Attempt, mgmt.MemberAwait, &mgmt.AwaitReq{Index: index, Timeout: Attempt})
	}
	return err
}

// Revoke is Commit for a change that takes access away. Each node enforces its own copy of the configuration, so Revoke
// succeeds only if all of them confirm the change. It stays committed either way.
func (p *Pool) Revoke(ctx context.Context, c *store.Command) error {
	index, err := p.Commit(ctx, c)
	if err != nil {
		return err
	}
	return p.confirmRevoked(ctx, index)
}

// confirmRevoked returns an error that names the nodes which do not confirm the log up to index.
func (p *Pool) confirmRevoked(ctx context.Context, index uint64) error {
	var names []string
	for id := range p.Confirm(ctx, p.State().NodeIDs(), index) {
		names = append(names, p.NameOf(id))
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	return mgmt.Errorf("the change is committed, but the old access may still work on %s, which did not confirm it. "+
		"It takes effect there once the node catches up; run 'gofs doctor' to see why it has not",
		strings.Join(names, ", "))
}

// Confirm gives nodes a few seconds to apply the log up to index, and returns an error for each one that does not.
func (p *Pool) Confirm(ctx context.Context, nodes []string, index uint64) Errors {
	const limit = 3 * Attempt
	_, errs := Each(ctx, p, nodes, limit+Attempt, mgmt.MemberAwait, &mgmt.AwaitReq{Index: index, Timeout: limit})
	return errs
}

// refusal is the error of a command that does not fit the state.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// Refused tells whether an error of Commit says that the command did not fit the state. Then nothing was changed.
func Refused(err error) bool { return errors.As(err, new(refusal)) }

// CatchUp waits until this node's state has everything that the leader's has. Otherwise a command that is given here
// would be checked against a state that lacks what was done on another node just before.
func (p *Pool) CatchUp(ctx context.Context) error {
	r, _ := untilAnswered(ctx, p.cfg.Log, p.followsLeader, p.leaderIndex)
	if !r.Answered() {
		return p.noMajority(false)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if p.store.Await(ctx, r.Index) != nil {
		return mgmt.Errorf("%s This node has not caught up with the majority yet; nothing was changed", mgmt.NoQuorum)
	}
	return nil
}

// ConfirmedState returns a state with all changes that were made before the call, at the node that leads. A leader that
// has been replaced without knowing it gets an error, since it asks a majority of the voters for their terms (Ongaro's
// dissertation, section 6.4). Raft's own VerifyLeader also counts nodes that have no vote.
func (p *Pool) ConfirmedState(ctx context.Context) (*store.State, error) {
	term := p.store.Term()
	if _, err := p.store.Sync(); err != nil {
		return nil, err
	}
	s, members := p.State(), p.store.Members()
	maps.DeleteFunc(members, func(_ string, m store.Membership) bool { return !m.Voter })
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	agree := make(chan bool, len(members))
	for id := range members {
		wg.Go(func() {
			theirs := p.store.Term()
			if id != p.uuid {
				theirs, _ = call(ctx, p, id, mgmt.MemberTerm, nil) // 0 after an error, which is no leader's term
			}
			agree <- theirs == term
		})
	}
	lacking := len(members)/2 + 1
	for range members {
		if <-agree {
			lacking--
		}
		if lacking == 0 {
			return s, nil
		}
	}
	return nil, store.ErrNotLeader
}

// leaderIndex asks the present leader how far its state is.
func (p *Pool) leaderIndex(ctx context.Context) *mgmt.CommitReply {
	var r *mgmt.CommitReply
	var err error
	if leader := p.store.Leader(); leader == p.uuid || leader == "" {
		r, err = p.indexFor(ctx, nil)
	} else {
		r, err = call(ctx, p, leader, mgmt.MemberIndex, nil)
	}
	if err != nil {
		return &mgmt.CommitReply{Unknown: err.Error()}
	}
	return r
}

// commitOnce asks the present leader, if there is one.
func (p *Pool) commitOnce(ctx context.Context, c *store.Command) *mgmt.CommitReply {
	leader := p.store.Leader()
	if leader == "" {
		return &mgmt.CommitReply{NotLeader: true}
	}
	if leader == p.uuid {
		return p.append(c)
	}
	body, err := json.Marshal(c)
	if err != nil {
		return &mgmt.CommitReply{Refusal: err.Error()}
	}
	r := &mgmt.CommitReply{NotLeader: true} // unless it is reached
	p.peers.conns.use(ctx, leader, func(peer *peerConn) (err error) {
		if r, err = mgmt.MemberCommit.Call(ctx, peer.Client, (*json.RawMessage)(&body)); err != nil {
			r = &mgmt.CommitReply{Unknown: err.Error()}
		}
		return err
	})
	return r
}

// append appends to the log if this node leads.
func (p *Pool) append(c *store.Command) *mgmt.CommitReply {
	index, err := p.store.Do(c)
	var refusal *store.Refusal
	switch {
	case err == nil:
		return &mgmt.CommitReply{Index: index}
	case errors.Is(err, store.ErrNotLeader):
		return &mgmt.CommitReply{NotLeader: true}
	case errors.As(err, &refusal):
		return &mgmt.CommitReply{Refusal: refusal.Text}
	}
	return &mgmt.CommitReply{Unknown: err.Error()}
}

// commitFor answers mgmt.MemberCommit.
func (p *Pool) commitFor(_ context.Context, command *json.RawMessage) (*mgmt.CommitReply, error) {
	c := new(store.Command)
	if err := json.Unmarshal(*command, c); err != nil {
		return nil, mgmt.Errorf("the command cannot be read: %v", err)
	}
	return p.append(c), nil
}

// indexFor answers mgmt.MemberIndex.
func (p *Pool) indexFor(context.Context, *mgmt.None) (*mgmt.CommitReply, error) {
	index, err := p.store.Sync()
	return &mgmt.CommitReply{Index: index}, err
}

// noMajority is the error of a change that found no leader. maybe: a leader may have taken it before it was lost.
func (p *Pool) noMajority(maybe bool) error {
	var down []string
	for _, id := range p.State().NodeIDs() {
		if up, _ := p.Alive(id); !up {
			down = append(down, p.NameOf(id))
		}
	}
	text := mgmt.NoQuorum + " A majority of the voting nodes cannot be reached"
	if len(down) > 0 {
		text += fmt.Sprintf(" (not connected: %s)", strings.Join(down, ", "))
	}
	if maybe {
		return mgmt.Errorf("%s; the outcome of the change is unknown until they are back online", text)
	}
	return mgmt.Errorf("%s; nothing was changed", text)
}

// AwaitState returns the first state that is as wanted, or the error of ctx.
func (p *Pool) AwaitState(ctx context.Context, wanted func(*store.State) bool) (*store.State, error) {
	for {
		changed := p.Changed()
		if s := p.State(); wanted(s) {
			return s, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// clearing is how long AwaitCleared waits.
const clearing = 10 * time.Second

// AwaitCleared gives the nodes that are alive some time to remove discards, so that the next command finds their space.
// It reports whether all those discards are gone.
func (p *Pool) AwaitCleared(ctx context.Context, which func(store.Discard) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, clearing)
	defer cancel()
	_, _ = p.AwaitState(ctx, func(s *store.State) bool {
		return !slices.ContainsFunc(s.Discards, func(x store.Discard) bool {
			alive, _ := p.Alive(x.Node)
			return alive && which(x)
		})
	})
	return !slices.ContainsFunc(p.State().Discards, which)
}
