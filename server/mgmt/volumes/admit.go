package volumes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A client that does not know a new brick changes files on the others alone, without blaming the new one. If the new
// brick's copy was healed by then, it would be stale, and no brick would know. So a new brick (Brick.Joins) starts when
// all clients of the volume know of it. Clients tell bricks which list of bricks they use (Volume.Graph).

const (
	// admitting is how long a command waits until new bricks may run.
	admitting = 6 * time.Second
	// admitPause is the pause between two looks whether they may.
	admitPause = 50 * time.Millisecond
)

// awaitAdmitted waits until no new brick of this node waits for clients of the volume.
func (vs *Volumes) awaitAdmitted(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, admitting)
	defer cancel()
	end, _ := ctx.Deadline()
	for why := ""; ; {
		now := vs.admit(ctx, name)
		if now == "" {
			return nil
		}
		if why == "" || time.Now().Before(end) { // an attempt that hits the deadline would report a brick as silent
			why = now
		}
		select {
		case <-ctx.Done():
			return mgmt.Errorf("%s", why)
		case <-time.After(admitPause):
		}
	}
}

// admit starts the new bricks of this node if all clients know of them. Else it says what they wait for.
func (vs *Volumes) admit(ctx context.Context, name string) (why string) {
	v, err := vs.pool.Volume(name)
	if err != nil || v.Status != store.Started {
		return ""
	}
	after := slices.Clone(v.Bricks)
	var paths []string
	for i := range after {
		if b := &after[i]; b.Node == vs.pool.Self() && b.Joins && !b.Waits {
			b.Joins = false
			paths = append(paths, b.Path)
		}
	}
	if len(paths) == 0 {
		return ""
	}
	clients, why := vs.oldClients(ctx, v)
	if len(clients) > 0 {
		if set := vs.stalledSet(ctx, v, paths); set != nil {
			ask(ctx, vs, set, "", mgmt.AskGraph, &mgmt.GraphAsk{Graph: v.Graph, Drop: true})
			clients, why = vs.oldClients(ctx, set)
		}
	}
	if len(clients) > 0 {
		why = mgmt.Unstarted + whenClients(clients)
	}
	if why == "" {
		c := &brickChange{vs: vs, v: v}
		if _, err := c.commit(ctx, after, nil); err != nil {
			why = err.Error()
		}
		vs.bricks.Drive()
	}
	for _, p := range paths {
		vs.bricks.NoteWaiting(p, why)
	}
	return why
}

// stalledSet returns v with only the sets of this node's bricks at paths, if none of those sets can serve without its
// new brick, and otherwise nil. Clients take a new brick list only once it has a quorum, so they cannot be waited for.
func (vs *Volumes) stalledSet(ctx context.Context, v *store.Volume, paths []string) *store.Volume {
	var bricks []store.Brick
	for i, b := range v.Bricks {
		if b.Node != vs.pool.Self() || !slices.Contains(paths, b.Path) {
			continue
		}
		if r := safety.Configured(v, i); !r.MayBeAhead(r.Named(vs.offline(ctx, v, i)...)) {
			return nil
		}
		bricks = append(bricks, v.SetOf(i)...)
	}
	return only(v, bricks...)
}

// oldClients lists the clients that may still change files without knowing all bricks of v. Or it says why that is not
// known. A brick that does not run has no clients, and knows the present graph when it starts.
func (vs *Volumes) oldClients(ctx context.Context, v *store.Volume) (clients []string, why string) {
	heard := false // from a brick that old clients know
	for i, a := range ask(ctx, vs, v, "", mgmt.AskGraph, &mgmt.GraphAsk{Graph: v.Graph}) {
		switch {
		case a.Silent: // its process runs, and may well serve clients
			return nil, fmt.Sprintf("Cannot get the client list of brick %s: %s", a.Name(), a.Error)
		case !a.Online:
		case a.Err != nil:
			return nil, fmt.Sprintf("Cannot get the client list of brick %s: %v", a.Name(), a.Err)
		case a.Reply.Graph < v.Graph:
			return nil, fmt.Sprintf("Brick %s has not received the new brick list yet", a.Name())
		}
		if a.Err == nil {
			heard = heard || v.Bricks[i].Stage != store.Starting && v.Bricks[i].Stage != store.Arriving
			for _, name := range a.Reply.Older { // it has a connection with each brick
				clients = append(clients, strings.TrimSuffix(name, "-"+a.ID))
			}
		}
	}
	// Bricks serve on while their daemon is down, and new ones cannot tell of clients that do not know them.
	if !heard && nextStage(v) == store.Arriving {
		return nil, "New bricks cannot receive files until an existing brick reports its clients. None is " +
			"responding; start them and their daemons"
	}
	slices.Sort(clients)
	return slices.Compact(clients), ""
}
