package store

import (
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// A Session is this pool's end of a geo-replication session. Both ends have the same form, so that they can swap roles.
type Session struct {
	ID       string `json:"id"`       // UUID, the same at both ends
	Revision uint64 `json:"revision"` // counts its changes
	Role     Role   `json:"role"`

	// Key and Certificate identify this end, and Fingerprint is that of Key.
	Key         []byte `json:"key"`
	Certificate []byte `json:"certificate"`
	Fingerprint string `json:"fingerprint"`
	// PeerKey is the fingerprint of the other end. It is empty until the Invitation is used, and after a revocation.
	PeerKey      string         `json:"peerKey,omitempty"`
	Invitation   SiteInvitation `json:"invitation,omitzero"`
	Peer         string         `json:"peer,omitempty"` // HOST::VOLUME
	PeerVolumeID string         `json:"peerVolumeID,omitempty"`
	PeerHosts    []string       `json:"peerHosts,omitempty"`

	Options map[string]string `json:"options,omitempty"`
	// Last is the last complete round, and Synced the latest time at which the primary is known to have had its state.
	Last    string    `json:"last,omitempty"`
	Synced  time.Time `json:"synced,omitzero"`
	Problem string    `json:"problem,omitempty"` // why the last attempt has failed

	// Receiving is the round that a secondary has begun since Last. Without one, the volume is in the state of Last.
	Receiving Attempt `json:"receiving,omitzero"`
	// Pinned is the ID of the newest snapshot from before the volume was last promoted or offered to another primary.
	// Later rounds need not contain what those have, so retention leaves them alone.
	Pinned uint64 `json:"pinned,omitempty"`
	// Hold is a round that is being verified, and Verifier the node of the primary that does so.
	Hold     string `json:"hold,omitempty"`
	Verifier string `json:"verifier,omitempty"`

	// The remaining fields are the primary's.

	// Resync, if not 0, asks for a round that compares everything, with a snapshot whose ID is at least this.
	Resync      uint64     `json:"resync,omitempty"`
	Differences uint64     `json:"differences,omitempty"` // found by the last verification
	Checkpoint  Checkpoint `json:"checkpoint,omitzero"`
	Sent        uint64     `json:"sent,omitempty"` // bytes, over all attempts
	// LeftOut has geo.Progress.LeftOut of the rounds since the last one that compared everything.
	LeftOut []string `json:"leftOut,omitempty"`
}

// A Role is what a volume is to a session. Applications can write to it only while it is Primary.
//
//	invite:   (none)    → Demoting  → Secondary
//	promote:  Secondary → Promoting → Primary
//	reverse:  Primary   → Demoting  → Reverting → Secondary
//
// A command that is interrupted leaves one of the roles in between, and continues when it is given again.
type Role string

// The roles.
const (
	Primary   Role = "primary"
	Secondary Role = "secondary"
	Promoting Role = "promoting" // it is being restored to Session.Last
	Demoting  Role = "demoting"  // its files have yet to be preserved in a snapshot
	Reverting Role = "reverting" // like Promoting
)

// A SiteInvitation lets one volume become the primary of a session.
type SiteInvitation struct {
	Hash  []byte    `json:"hash"`            // SHA-256 of its secret
	Login []byte    `json:"login,omitempty"` // the token hash of the login that issued it
	Until time.Time `json:"until"`
}

// An Attempt is one at receiving a round, relative to the round Base if there is one.
type Attempt struct {
	Round   string `json:"round"`
	Base    string `json:"base,omitempty"`
	Resumed bool   `json:"resumed,omitempty"` // it is not the first since Session.Last
}

// A Checkpoint is completed by the first round whose snapshot has an ID above After.
type Checkpoint struct {
	Set       time.Time `json:"set"`
	After     uint64    `json:"after"`
	Completed time.Time `json:"completed,omitzero"`
}

// IsPending reports whether a checkpoint is set, and not completed yet.
func (c *Checkpoint) IsPending() bool { return !c.Set.IsZero() && c.Completed.IsZero() }

// A Round marks a snapshot as belonging to a session. Snapshots with the same ID have the same files on both sites.
type Round struct {
	Session  string    `json:"session"`
	ID       string    `json:"id"`   // UUID
	Time     time.Time `json:"time"` // when the primary had this state
	Received bool      `json:"received,omitempty"`
}

// Session returns the session with an ID, or nil.
func (v *Volume) Session(id string) *Session {
	if i := slices.IndexFunc(v.Sessions, func(e *Session) bool { return e.ID == id }); i >= 0 {
		return v.Sessions[i]
	}
	return nil
}

// IsSecondary reports whether only geo-replication may write to the volume, which then has just one session.
func (v *Volume) IsSecondary() bool {
	return slices.ContainsFunc(v.Sessions, func(e *Session) bool { return e.Role != Primary })
}

// Rounds returns a session's snapshots, oldest first.
func (v *Volume) Rounds(e *Session) []*Snapshot {
	return slices.DeleteFunc(v.Listed(), func(n *Snapshot) bool { return n.Round.Session != e.ID })
}

// Round returns the snapshot of a round, or nil.
func (v *Volume) Round(e *Session, id string) *Snapshot {
	for _, n := range v.Snapshots {
		if n.Round.Session == e.ID && n.Round.ID == id {
			return n
		}
	}
	return nil
}

// Counted returns the snapshots to which the limits and auto-delete apply: those that no session manages.
func (v *Volume) Counted() []*Snapshot {
	return slices.DeleteFunc(v.Listed(), func(n *Snapshot) bool { return v.Session(n.Round.Session) != nil })
}

// InUse reports whether a session depends on a snapshot. Bricks then serve it even if it is not activated.
func (v *Volume) InUse(n *Snapshot) bool {
	e := v.Session(n.Round.Session)
	return e != nil && (n.Round.ID == e.Last || n.Round.ID == e.Hold || e.Role == Primary && !n.Round.Received)
}

// Sending returns the job of a session that is started, or nil.
func (s *State) Sending(v *Volume, e *Session) *Job {
	if j := s.Job(v.Name, jobkind.Geo, e.Peer); j != nil && j.Active() {
		return j
	}
	return nil
}

// PeersUsing returns the peers of the sessions that keep any of v's snapshots with these names from being deleted.
func (s *State) PeersUsing(v *Volume, names []string) (secondaries, primaries []string) {
	for _, n := range v.Snapshots {
		if !slices.Contains(names, n.Name) || s.checkNotInUse(v, n) == nil {
			continue
		}
		if e := v.Session(n.Round.Session); e.Role == Primary {
			secondaries = append(secondaries, e.Peer)
		} else {
			primaries = append(primaries, e.Peer)
		}
	}
	slices.Sort(secondaries)
	return slices.Compact(secondaries), primaries // a volume has one last round from a primary
}

// ChangeSession replaces a session, together with the changes that have to be atomic with that.
type ChangeSession struct {
	VolumeID string `json:"volumeID"`
	// Session must have the Revision of the one that it replaces, or 0 if it is new.
	Session
	Delete bool `json:"delete,omitempty"`
	// Fence raises Volume.FencingToken.
	Fence bool `json:"fence,omitempty"`
	// Keep makes a temporary snapshot permanent, with this Name, Description, Round and Active.
	Keep *Snapshot `json:"keep,omitempty"`
	// Drop are snapshots to delete. Those that a brick still needs stay, for a later change to drop.
	Drop []uint64 `json:"drop,omitempty"`
}

func (s *State) changeSession(c *ChangeSession) (next *State, err error) {
	v := s.VolumeWithID(c.VolumeID)
	if v == nil {
		return nil, refuse("The volume has been deleted")
	}
	e, old := c.Session, v.Session(c.ID)
	switch {
	case old == nil && e.Revision != 0, old != nil && e.Revision != old.Revision:
		return nil, refuse("The session was changed by another command in the meantime; try again")
	case old != nil && s.Sending(v, old) != nil && (c.Delete || e.Role != Primary || e.Peer != old.Peer):
		return nil, refuse("The session between %s and %s is still active; stop it first", v.Name, old.Peer)
	}
	e.Revision++
	next = s.with(v, func(v *Volume) {
		v.Sessions = slices.DeleteFunc(slices.Clone(v.Sessions), func(o *Session) bool { return o == old })
		if !c.Delete {
			v.Sessions = append(v.Sessions, &e)
		}
		if c.Fence {
			v.FencingToken++
		}
		v.Snapshots = v.afterDrop(c)
		if v.IsSecondary() && len(v.Sessions) > 1 {
			err = refuse("Volume %s cannot be a secondary and have another session as well", v.Name)
		} else if c.Keep != nil {
			err = s.keep(v, c.Keep)
		}
	})
	if err != nil {
		return nil, err
	} else if j := s.Job(v.Name, jobkind.Geo, e.Peer); j != nil && (c.Delete || e.Role != Primary) {
		next = next.archived(v, j)
	}
	return next, nil
}

// afterDrop returns the snapshots that remain. A brick rebuilds one that it lacks from the next one that it has, and
// would never finish if each round took that away.
func (v *Volume) afterDrop(c *ChangeSession) (left []*Snapshot) {
	for _, n := range v.Snapshots {
		needed := v.checkNotRestoring(n) != nil
		for set := range v.BrickSets() {
			needed = needed || !c.Delete && left != nil && slices.ContainsFunc(left[len(left)-1].Lacking(set), n.Holds)
		}
		if needed || !slices.Contains(c.Drop, n.ID) {
			left = append(left, n)
		}
	}
	return left
}

// keep changes v, which is a copy.
func (s *State) keep(v *Volume, as *Snapshot) error {
	i := slices.Index(v.Snapshots, v.Snapshot(as.ID))
	if _, same := s.SnapshotCalled(as.Name); same != nil {
		return refuse("Snapshot %s already exists", as.Name)
	} else if i < 0 || v.Snapshots[i].Holders == nil {
		return refuse("The snapshot has been deleted")
	}
	n := *v.Snapshots[i]
	n.Owner, n.Name, n.Description, n.Round, n.Active = "", as.Name, as.Description, as.Round, as.Active
	v.Snapshots[i] = &n
	return nil
}

// checkNotInUse refuses to delete the snapshot that a secondary would be promoted at, or that a primary is sending.
func (s *State) checkNotInUse(v *Volume, n *Snapshot) error {
	switch e := v.Session(n.Round.Session); {
	case !v.InUse(n):
	case e.Role != Primary && n.Round.ID == e.Last:
		return refuse("Snapshot %s is the last complete round of geo-replication; promote volume %s or delete its "+
			"session first", n.Name, v.Name)
	case s.Sending(v, e) != nil:
		return refuse("Geo-replication to %s uses snapshot %s; stop it first. Without the snapshot, its next round "+
			"has to compare everything", e.Peer, n.Name)
	}
	return nil
}

// checkNotSending refuses to stop a volume while one of its sessions is started.
func (s *State) checkNotSending(v *Volume) error {
	for _, e := range v.Sessions {
		if s.Sending(v, e) != nil {
			return refuse("geo-replication sessions are active for the volume '%s'; stop the one to %s first, or "+
				"use force", v.Name, e.Peer)
		}
	}
	return nil
}

// checkMayRestore refuses a restore that would take a secondary away from the state that its primary builds on.
func (v *Volume) checkMayRestore(n *Snapshot) error {
	if !v.IsSecondary() {
		return nil
	} else if e := v.Sessions[0]; (e.Role == Promoting || e.Role == Reverting) && n.Round.ID == e.Last {
		return nil
	}
	return refuse("Volume %s is a secondary of geo-replication; to go back to a round, use gofs volume "+
		"geo-replication %[1]s promote SNAPSHOT", v.Name)
}
