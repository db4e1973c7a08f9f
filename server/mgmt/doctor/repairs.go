package doctor

import (
	"fmt"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// moves says what the pool is doing about failed bricks and uneven devices, and where it needs help.
func (e *exam) moves() {
	plan := remedy("See what the pool is going to do", "gofs pool plan")
	running, planned, live := 0, 0, 0
	for _, m := range e.Plan {
		why := strings.TrimSuffix(m.Waiting, ".")
		switch {
		case m.Live && m.State == mgmt.ItemBlocked:
			e.find(mgmt.Warning, "move-blocked", about{volume: m.Volume, subject: m.Brick},
				fmt.Sprintf("The pool cannot move brick %s of volume %s yet: %s.", m.Brick, m.Volume, why), plan)
		case m.Live: // one that has stalled is a job that waits
			live++
		case m.State == mgmt.ItemBlocked:
			e.find(mgmt.Warning, "repair-blocked", about{volume: m.Volume, subject: m.Brick},
				fmt.Sprintf("The pool cannot rebuild brick %s of volume %s yet: %s.", m.Brick, m.Volume, why), plan)
		case m.State == mgmt.ItemStalled:
			e.find(mgmt.Warning, "repair-stalled", about{volume: m.Volume, subject: m.To},
				fmt.Sprintf("The rebuild of brick %s of volume %s has stalled: %s.", m.To, m.Volume, why), plan)
		case m.State == mgmt.ItemRunning:
			running++
		default:
			planned++
		}
	}
	if running > 0 {
		e.find(mgmt.Notice, "repair-running", about{},
			"The pool is rebuilding "+mgmt.FormatCount(running, "brick", "bricks")+".",
			plan)
	}
	if live > 0 {
		e.find(mgmt.Notice, "moves", about{},
			"The pool is moving "+mgmt.FormatCount(live, "brick", "bricks")+", or is about to.",
			plan)
	}
	if planned > 0 {
		e.find(mgmt.Notice, "repair-planned", about{},
			"Automatic repair is waiting to replace "+mgmt.FormatCount(planned, "offline brick", "offline bricks")+".",
			plan)
	}
}

// unfilled reports a set that has lost a second brick while the first was being rebuilt.
func (e *exam) unfilled(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	if set.Unfilled {
		e.find(mgmt.Critical, "set-unfilled", aboutSet(v, set),
			fmt.Sprintf("Files of volume %s may be unavailable: set %d has lost another brick during a rebuild.",
				v.Name, set.Number),
			remedy("Bring that brick back, or else replace it as described below; to see which",
				"gofs volume status %s", v.Name))
	}
}

func (e *exam) webhooks() {
	for _, w := range e.Webhooks {
		if w.Error != "" && w.IsMail() { // with nothing pending, some of the addresses were refused
			e.find(mgmt.Warning, "webhook-failing", about{subject: w.Name},
				fmt.Sprintf("E-mail alert %s does not reach everybody: %s.", w.Name, w.Error),
				remedy("To try it now", "gofs email test %s", w.Name).With(mgmt.ActionTestWebhook, "", w.Name),
				remedy("To change it, add it again after", "gofs email remove %s", w.Name))
		} else if w.Error != "" && w.Pending > 0 {
			e.find(mgmt.Warning, "webhook-failing", about{subject: w.Name},
				fmt.Sprintf("Webhook %s is not receiving events: %s.", w.Name, w.Error),
				remedy("Delivery is retried; to try it now", "gofs webhook test %s", w.Name).
					With(mgmt.ActionTestWebhook, "", w.Name),
				remedy("If it is no longer needed", "gofs webhook remove %s", w.Name))
		}
	}
}
