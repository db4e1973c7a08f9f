package volumes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A new copy is empty, and no file may be changed without a quorum of good copies. If clients knew all new copies of a
// set at once, files could not be used until they are healed. So some of the new bricks stay hidden from clients
// (Brick.Waits) until the other copies are good enough. Example: of one copy three are made. The second one is shown at
// once, the third one when the second is complete.

// hideSome sets Waits of the new bricks in after that clients may not know yet. It refuses if a brick of the volume is
// down.
func (c *brickChange) hideSome(ctx context.Context, after []store.Brick, replica int) error {
	for first := 0; first < len(after); first += replica {
		set := after[first : first+replica]
		old := slices.DeleteFunc(slices.Clone(set), func(b store.Brick) bool { return b.Joins })
		good, down, err := c.vs.goodCopies(ctx, c.v, first/replica*c.v.Replica, old)
		if err != nil {
			return err
		}
		if down != "" {
			return mgmt.Errorf("Brick %s is down, changing replica count needs all the bricks to be up to avoid data "+
				"loss", down)
		}
		room := mostCopies(good) - len(old)
		for i := range set {
			if set[i].Joins {
				set[i].Waits = room <= 0
				room--
			}
		}
	}
	return nil
}

// mostCopies returns the largest set in which that many good copies are a quorum, wherever they stand. Of two copies
// one is enough. It does not ask the volume's quorum.Rule, which is for the set's present size and may be changed.
func mostCopies(good int) int {
	if good < 2 {
		return 2
	}
	return 2*good - 1
}

// goodCopies asks the set of brick i how many of some of its bricks have a good copy of each inode. down is one of them
// that does not run.
func (vs *Volumes) goodCopies(
	ctx context.Context, v *store.Volume, i int, some []store.Brick) (good int, down string, err error) {

	r, q := safety.Configured(v, i), &mgmt.BlameAsk{Bricks: idsOf(some)}
	vs.hear(ctx, v, q, r)
	s := r.WithIDs(q.Bricks...)
	good, err = r.GoodCopies(s)
	return good, cmp.Or(r.Names(s &^ r.Online)...), err
}

func idsOf(bricks []store.Brick) (ids []string) {
	for _, b := range bricks {
		ids = append(ids, b.ID)
	}
	return ids
}

// looks says when to look again whether hidden bricks of a volume may be shown. Bricks read the marks of all their
// files for a look. So the pause after one is pausePerLook times as long as it took.
type looks struct {
	mu   sync.Mutex
	next map[string]time.Time // guarded by mu; by volume
}

const pausePerLook = 20

func (l *looks) due(volume string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !time.Now().Before(l.next[volume])
}

func (l *looks) done(volume string, began time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next = map[string]time.Time{}
	}
	l.next[volume] = time.Now().Add(pausePerLook * time.Since(began))
}

// showHidden lets clients know of the hidden bricks of this node, where the other copies are good enough now.
func (vs *Volumes) showHidden(ctx context.Context, name string) {
	v, err := vs.pool.Volume(name)
	if err != nil || !vs.looks.due(name) {
		return
	}
	began := time.Now()
	after, changed := slices.Clone(v.Bricks), false
	for first := 0; first < len(after); first += v.Replica {
		shown, err := vs.showIn(ctx, v, after[first:first+v.Replica])
		if err != nil {
			vs.log.Info("a new brick is waiting to join", "volume", name, "reason", err)
		}
		changed = changed || shown
	}
	if changed {
		c := &brickChange{vs: vs, v: v}
		if _, err := c.commit(ctx, after, func(q *store.ChangeBricks) { q.Graph++ }); err != nil {
			vs.log.Info("a new brick is waiting to join", "volume", name, "reason", err)
		}
	}
	vs.looks.done(name, began)
}

// showIn is showHidden for one set. It clears Waits of the bricks that are shown.
func (vs *Volumes) showIn(ctx context.Context, v *store.Volume, set []store.Brick) (shown bool, err error) {
	present := slices.DeleteFunc(slices.Clone(set), func(b store.Brick) bool { return b.Waits })
	own := func(b store.Brick) bool { return b.Waits && b.Node == vs.pool.Self() }
	if !slices.ContainsFunc(set, own) || slices.ContainsFunc(present, func(b store.Brick) bool { return !b.Runs() }) {
		return false, nil
	}
	first := v.BrickCalled(set[0].Name())
	good, down, err := vs.goodCopies(ctx, v, first, present)
	if err != nil || down != "" {
		return false, err
	}
	room := mostCopies(good) - len(present)
	if room > 0 {
		if err := vs.allClientsReach(ctx, only(v, present...)); err != nil {
			return false, err
		}
	}
	for i := range set {
		if !set[i].Waits || room <= 0 {
			continue
		}
		if room--; !own(set[i]) { // its own node shows it
			continue
		}
		if err := vs.markMissed(ctx, v, first, present, set[i].ID, true); err != nil {
			return shown, err
		}
		set[i].Waits, shown = false, true
	}
	return shown, nil
}

// allClientsReach returns an error unless each client of one of v's bricks is connected to all of them. Bricks refuse
// new connections with an old brick list, and one of two stops serving alone when it gets a third. A client that has to
// stay on the present list, because it has a deleted file open, would then have no quorum.
func (vs *Volumes) allClientsReach(ctx context.Context, v *store.Volume) error {
	answers := ask(ctx, vs, v, "", mgmt.AskGraph, &mgmt.GraphAsk{Graph: v.Graph + 1})
	for _, a := range answers {
		if a.Err != nil {
			return a.Err
		}
		slices.Sort(a.Reply.Older)
	}
	for _, a := range answers {
		for _, name := range a.Reply.Older {
			client := strings.TrimSuffix(name, "-"+a.ID)
			for _, other := range answers {
				if _, found := slices.BinarySearch(other.Reply.Older, client+"-"+other.ID); !found {
					return fmt.Errorf("the client %s (host-process) cannot reach brick %s", client, other.Name())
				}
			}
		}
	}
	return nil
}

// whichHidden is a line for each brick in after that clients do not know yet.
func whichHidden(volume string, after []store.Brick) (text string) {
	for _, b := range after {
		if b.Waits {
			text += "Brick " + b.Name() + ": " + bricks.WhyHidden(volume) + "\n"
		}
	}
	return text
}
