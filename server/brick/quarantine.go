package brick

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/xlators/brick/quarantine"
)

// restart tells the graph how the brick last stopped. A brick without copies has no other bricks that could blame it,
// and is never in quarantine.
func (m *crashMarker) restart(copies bool, log *slog.Logger) stack.Restart {
	crashed, _ := m.crashed()
	return stack.Restart{LostPower: crashed, Redundant: copies, Confirmed: func() error { return m.writeOrWarn(log) }}
}

// begin records that the brick serves, unless it is in quarantine.
//
// The old record stays until the brick is confirmed. If the machine loses power again before, the brick may have
// forgotten as much as now.
func (m *crashMarker) begin(q *quarantine.Quarantine, log *slog.Logger) error {
	crashed, recorded := m.crashed()
	if err := m.numberCrash(crashed); err != nil {
		log.Warn("cannot keep a record of the last power loss; a client that was offline then may not learn of it",
			"brick", m.dir, "error", err)
	}
	if q.Active() {
		log.Warn("the machine lost power while the brick was running, or its disk was unmounted; the other bricks "+
			"must mark what it may have lost for healing before clients are admitted", "brick", m.dir)
	} else if !recorded {
		return m.writeOrWarn(log)
	}
	return nil
}

// writeOrWarn is write, but a full disk keeps no brick from serving: only its clients can free space.
func (m *crashMarker) writeOrWarn(log *slog.Logger) error {
	err := m.write()
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		log.Warn("the disk is full: the brick may fail to detect a power loss", "brick", m.dir, "error",
			err)
		return nil
	}
	return err
}

// stopInOrder notes that the brick has ended with all on the disk. A brick in quarantine keeps its marker.
func stopInOrder(m *crashMarker, q *quarantine.Quarantine) error {
	if q.Active() {
		return nil
	}
	return m.remove()
}

// endQuarantine lets clients come without a confirmation once the administrator has accepted the loss of changes in the
// brick's set, which is the way out if no healer can ever confirm it. It returns when the quarantine or ctx ends.
func (b *process) endQuarantine(ctx context.Context) {
	said, q := "", b.stack.Quarantine
	if q.Active() && b.isLossAccepted() && sleep.For(ctx, healerFirst) != nil {
		return
	}
	for q.Active() && sleep.For(ctx, time.Second) == nil {
		if !b.isLossAccepted() || !q.Active() {
			continue
		}
		b.stack.Witness.Claim(ctx, false) // or it would resign, and count as behind although it is not
		switch err := q.End(); {
		case err == nil:
			b.cfg.Log.Warn("admitting clients although no heal daemon has confirmed the brick, because of " +
				mgmt.LoseChanges + "; writes from just before the power loss may be missing here")
		case err.Error() != said && ctx.Err() == nil:
			said = err.Error()
			b.cfg.Log.Error("the brick is not admitting clients yet", "error", err)
		}
	}
}

// healerFirst is how long a consent from before the power loss waits. It may be left over from another failure.
const healerFirst = 2 * time.Minute

func (b *process) isLossAccepted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opts.lossAccepted
}

// whyQuarantined is what clients and people are told meanwhile; "": the brick is not in quarantine.
func (b *process) whyQuarantined() string {
	if !b.stack.Quarantine.Active() {
		return ""
	}
	return fmt.Sprintf("the brick's machine lost power; clients will be admitted once the other bricks have marked "+
		"what it may have lost for healing. If that cannot happen, accept the loss: gofs volume set %s %s BRICK, "+
		"naming the dead bricks of its set, or else this one", b.cfg.Volume, mgmt.LoseChanges)
}
