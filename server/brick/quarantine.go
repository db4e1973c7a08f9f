package brick

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/xlators/quarantine"
)

const (
	// quarantineFor is how long a brick waits for a healer to confirm it, from when a quorum of its set is there.
	quarantineFor = 30 * time.Second
	// longestQuarantine bounds the wait for that quorum. Clients may reach bricks that the healer does not.
	longestQuarantine = 15 * time.Minute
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
			"must mark what it may have lost for healing before clients are admitted", "brick", m.dir,
			"timeout", quarantineFor)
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

// endQuarantine lets clients come if no healer has confirmed the brick in time. It returns when the quarantine, or
// ctx, has ended.
func endQuarantine(ctx context.Context, q *quarantine.Quarantine, log *slog.Logger) {
	wait := time.NewTimer(quarantineFor)
	defer wait.Stop()
	began, said := time.Now(), ""
	for q.Active() {
		select {
		case <-ctx.Done():
			return
		case <-wait.C:
		}
		if !q.Active() {
			return
		}
		if left := quarantineFor - q.Waited(); left > 0 && time.Since(began) < longestQuarantine {
			wait.Reset(left)
			continue
		}
		switch err := q.End(); {
		case err == nil:
			log.Warn("admitting clients although no heal daemon has confirmed the brick: another brick of its " +
				"replica set is also offline, or this node's heal daemon is not running; unsynced writes from just " +
				"before the power loss may be missing here without being marked for healing")
		case err.Error() != said && ctx.Err() == nil:
			said = err.Error()
			log.Error("the brick is not admitting clients yet", "error", err)
		}
		wait.Reset(time.Second)
	}
}

// whyQuarantined is what clients and people are told meanwhile; "": the brick is not in quarantine.
func (b *process) whyQuarantined() string {
	if !b.stack.Quarantine.Active() {
		return ""
	}
	return fmt.Sprintf("the brick's machine lost power; clients will be admitted once the other bricks have marked "+
		"what it may have lost for healing, or %v after most bricks of its replica set are online", quarantineFor)
}
