package volumes

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Nobody but the administrator knows that a disk will never come back. So a brick that has the only good copy of
// something is replaced only if mgmt.LoseChanges names it, and every other offline brick of its set, which might have
// a good copy too.

// nobody is the value of mgmt.LoseChanges that names no brick.
const nobody = "none"

// GivenUp returns the bricks of v that mgmt.LoseChanges names. The option may also name one that has been removed.
func GivenUp(v *store.Volume) []string {
	value, _ := v.Option(mgmt.LoseChanges)
	return slices.DeleteFunc(splitConsent(value), func(name string) bool { return v.BrickCalled(name) < 0 })
}

// areGivenUp reports whether mgmt.LoseChanges names all these bricks.
func areGivenUp(v *store.Volume, bricks []string) bool {
	return !slices.ContainsFunc(bricks, func(b string) bool { return !slices.Contains(GivenUp(v), b) })
}

// splitConsent parses a value of mgmt.LoseChanges.
func splitConsent(value string) []string {
	if value == "" || value == nobody {
		return nil
	}
	return strings.Split(value, ",")
}

// offline returns the names of the bricks in the set of brick i that do not answer.
func (vs *Volumes) offline(ctx context.Context, v *store.Volume, i int) (names []string) {
	for _, a := range ask(ctx, vs, only(v, v.SetOf(i)...), "", mgmt.AskPaths, &mgmt.PathsAsk{}) {
		if !a.Online {
			names = append(names, a.Name())
		}
	}
	return names
}

// IsOffline reports whether a brick of a started volume does not answer.
func (vs *Volumes) IsOffline(ctx context.Context, v *store.Volume, b store.Brick) bool {
	return v.Status == store.Started && !ask(ctx, vs, v, b.Name(), mgmt.AskPaths, &mgmt.PathsAsk{})[0].Online
}

// isQuarantined reports whether a brick runs, but admits no clients.
func (vs *Volumes) isQuarantined(ctx context.Context, v *store.Volume, brick string) bool {
	a := ask(ctx, vs, v, brick, mgmt.AskStatus, &mgmt.None{})[0]
	return a.Err == nil && a.Reply.Serving && a.Reply.Reason != ""
}

// checkConsent refuses a value of mgmt.LoseChanges among options that names anything but offline or quarantined bricks
// of v.
func (vs *Volumes) checkConsent(ctx context.Context, v *store.Volume, options []store.Option) error {
	for _, o := range options {
		if o.Key != mgmt.LoseChanges {
			continue
		}
		for _, name := range splitConsent(o.Value) {
			if i := v.BrickCalled(name); i < 0 {
				return mgmt.Errorf("%s takes the dead bricks, separated by commas, and %s is not a brick of volume "+
					"%s; gofs doctor prints the command", o.Key, name, v.Name)
			} else if !slices.Contains(vs.offline(ctx, v, i), name) && !vs.isQuarantined(ctx, v, name) {
				return mgmt.Errorf("Brick %s is running, so its changes need not be lost; wait until they are "+
					"healed: gofs volume heal %s info", name, v.Name)
			}
		}
	}
	return nil
}

// checkReplaceable is checkCopies for brick i, whose place an empty one is to take. If it does not run, the
// administrator may have accepted the loss. That is decided here, before hold stops the brick, so that the consent
// never applies to one that could still be healed from.
func (c *brickChange) checkReplaceable(ctx context.Context, i int) error {
	if c.repairs != "" {
		return c.checkRepairable(ctx, i)
	}
	v := c.v
	if offline := c.vs.offline(ctx, v, i); slices.Contains(offline, v.Bricks[i].Name()) {
		c.dead, c.losesChanges = offline, areGivenUp(v, offline)
	}
	return c.checkCopies(ctx, []int{i})
}

// markLost has the heal daemons mark the files whose data is lost with brick i, if that was accepted. Otherwise healing
// would pass off the stale copies as good, since the new brick does not blame them.
func (c *brickChange) markLost(ctx context.Context, i int) error {
	if !c.losesChanges {
		return nil
	}
	for _, b := range mates(c.v, i) {
		if slices.Contains(c.dead, b.Name()) || b.Hidden() {
			continue
		}
		q := &mgmt.LostAsk{Dead: c.dead, All: c.losesAny}
		for _, a := range ask(ctx, c.vs, c.v, b.Name(), mgmt.AskHealLost, q) {
			if a.Err != nil {
				return mgmt.Errorf("The heal daemon of brick %s could not mark the files whose changes are lost: %v; "+
					"see gofs doctor, and try again", a.Name(), a.Err)
			}
		}
	}
	return nil
}

// useConsent takes bricks out of mgmt.LoseChanges along with the change that gives up their disks, so that the consent
// does not apply to the next disk with that name.
func (c *brickChange) useConsent(q *store.ChangeBricks, leaving ...int) {
	names := GivenUp(c.v)
	left := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains(leaving, c.v.BrickCalled(name))
	})
	if len(left) < len(names) {
		value := cmp.Or(strings.Join(left, ","), nobody)
		q.Options = append(q.Options, store.Option{Key: mgmt.LoseChanges, Value: value})
	}
}
