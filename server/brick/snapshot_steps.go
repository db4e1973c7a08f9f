package brick

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The brick's part in taking a snapshot. Package snap describes the steps.

// survey reads the heal index if that does not know whom it blames, so that freeze need not.
func (s *snapshots) survey(ctx context.Context, _ *snap.Step) ([]string, error) {
	if why := s.b.whyQuarantined(); why != "" {
		return nil, mgmt.Errorf("%s", why)
	}
	if err := s.b.stack.Index.SurveyBlame(ctx); err != nil {
		return nil, err
	}
	return s.blamed()
}

func (s *snapshots) blamed() ([]string, error) {
	keys := s.b.stack.Index.SurveyedBlame()
	if slices.Contains(keys, fop.AllBlamed) {
		return nil, errors.New("the brick does not know yet which bricks need healing")
	}
	for i := range keys {
		keys[i] = strings.TrimPrefix(keys[i], fop.MarkPrefix)
	}
	return keys, nil
}

func (s *snapshots) blames(ctx context.Context, _ *snap.Step) (list snap.BlameList, err error) {
	list.Inodes, list.More, err = s.b.stack.Index.Blames(ctx, snap.MostBlames)
	for g, keys := range list.Inodes {
		// An inode that cannot be looked up may be a directory too.
		r, err := s.b.stack.Index.Lookup(ctx, &fop.LookupReq{Req: asDaemon, GFID: g})
		if err != nil || r.Iatt.IsDir() {
			list.Dirs = append(list.Dirs, g)
		}
		for i := range keys {
			keys[i] = strings.TrimPrefix(keys[i], fop.MarkPrefix)
		}
	}
	return list, err
}

func (s *snapshots) gather(ctx context.Context, _ *snap.Step) (bool, error) {
	for client, at := range s.b.stack.Upcall.SuspendWriteBack(ctx, snap.Gather.Limit+snap.HoldTime) {
		if s.b.srv.MayStillSend(client, at) {
			return true, ctx.Err()
		}
	}
	return false, ctx.Err()
}

// pause reports whether a mount has not answered in time.
func (s *snapshots) pause(ctx context.Context, _ *snap.Step) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, snap.Patience)
	defer cancel()
	return s.b.srv.Pause(ctx), nil
}

func (s *snapshots) freeze(_ context.Context, q *snap.Step) (f snap.Frozen, err error) {
	drained := make(chan struct{})
	s.b.stack.Gate.Hold(q.ID, snap.HoldTime, func() { close(drained) })
	select {
	case <-drained:
	case <-time.After(snap.Patience):
		s.b.stack.Gate.Thaw(q.ID)
		return f, fmt.Errorf("a change has been waiting for its disk for more than %v", snap.Patience)
	}
	f.Epochs = map[fop.Epoch]snap.Epoch{}
	for _, e := range s.b.stack.Journal.Epochs() {
		ops := map[uint64]snap.Operation{}
		for _, r := range e.Records {
			ops[r.Seq] = snap.Operation{Targets: r.Targets, Progress: r.Progress}
		}
		f.Epochs[e.Epoch] = snap.Epoch{Phase: e.Phase, Self: e.Self, Done: e.Done, Operations: ops}
	}
	f.Blamed, err = s.blamed()
	return f, err
}

func (s *snapshots) resume(ctx context.Context, q *snap.Step) (err error) {
	x := s.b.stack
	if !x.Gate.Pin(q.ID) {
		err = errors.New("it did not stay frozen until all other bricks were")
	} else if q.Keep {
		err = s.begun(q.ID, s.store.Take(q.ID, q.Split...))
	}
	x.Gate.Thaw(q.ID)
	x.Upcall.SuspendWriteBack(ctx, max(time.Until(s.b.barrierEnds.Get()), 0))
	s.b.srv.Resume()
	return err
}

// sync refuses a snapshot from before a restart, of which a power failure may have taken a part.
func (s *snapshots) sync(ctx context.Context, q *snap.Step) (snap.Status, error) {
	s.mu.Lock()
	fresh := s.fresh[q.ID]
	delete(s.fresh, q.ID)
	s.mu.Unlock()
	if !fresh {
		return snap.Status{}, errors.New("the brick has restarted meanwhile")
	}
	st := s.status()
	st.Paths = map[fop.GFID]string{}
	for _, g := range q.Split {
		if path := pathOf(s.b.cfg.Path, g); strings.HasPrefix(path, "/") {
			st.Paths[g] = shownPath(path, "")
		}
	}
	return st, xlator.SyncFS(ctx, s.store, asDaemon)
}
