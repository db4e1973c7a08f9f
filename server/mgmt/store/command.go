package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A Command is one change of the state: a log entry. Exactly one field but ID and Events is set.
type Command struct {
	// ID makes a command that is given again, because the answer to it was lost, the same
	// command: it is applied once. "": it is never given again.
	ID string `json:"id,omitempty"`
	// Events are added to the history unless the command is refused.
	Events []Event `json:"events,omitempty"`

	SetHandover *string       `json:"setHandover,omitempty"`
	RaiseLevel  feature.Level `json:"raiseLevel,omitempty"`

	Import  *Import  `json:"import,omitempty"`
	Restore *Private `json:"restore,omitempty"`

	AddLogin    *AddLogin `json:"addLogin,omitempty"`
	RemoveLogin *string   `json:"removeLogin,omitempty"` // its name
	ChangeS3    *ChangeS3 `json:"changeS3,omitempty"`

	SetNode      *Node         `json:"setNode,omitempty"`
	AddNode      *Node         `json:"addNode,omitempty"`
	RemoveNode   *RemoveNode   `json:"removeNode,omitempty"`
	RenameHosts  []RenameHost  `json:"renameHosts,omitempty"`
	Rekey        *Rekey        `json:"rekey,omitempty"`
	SetGlobals   []Option      `json:"setGlobals,omitempty"`
	ResetGlobals []string      `json:"resetGlobals,omitempty"`
	CreateVolume *Volume       `json:"createVolume,omitempty"`
	StartVolume  *VolumeChange `json:"startVolume,omitempty"`
	StopVolume   *VolumeChange `json:"stopVolume,omitempty"`
	DeleteVolume *VolumeChange `json:"deleteVolume,omitempty"`
	SetOptions   *SetOptions   `json:"setOptions,omitempty"`
	ResetOptions *ResetOptions `json:"resetOptions,omitempty"`
	ChangeBricks *ChangeBricks `json:"changeBricks,omitempty"`
	ChangePair   *ChangePair   `json:"changePair,omitempty"`
	ChangeQuota  *ChangeQuota  `json:"changeQuota,omitempty"`
	ChangeJob    *ChangeJob    `json:"changeJob,omitempty"`

	AddInvitation  *Invitation     `json:"addInvitation,omitempty"`
	UseInvitation  *UseInvitation  `json:"useInvitation,omitempty"`
	RestrictClient *RestrictClient `json:"restrictClient,omitempty"`
	SetClient      *Client         `json:"setClient,omitempty"`
	RemoveClient   string          `json:"removeClient,omitempty"` // its name

	AddDevice        *Device        `json:"addDevice,omitempty"`
	ResizeDevice     *ResizeDevice  `json:"resizeDevice,omitempty"`
	RemoveDevice     string         `json:"removeDevice,omitempty"` // its ID
	SetLabels        *SetLabels     `json:"setLabels,omitempty"`
	SetSize          *SetSize       `json:"setSize,omitempty"`
	Reserve          *Reservation   `json:"reserve,omitempty"`
	Cancel           string         `json:"cancel,omitempty"`        // a Reservation's Order
	DestroyVolume    string         `json:"destroyVolume,omitempty"` // its ID; it may be started
	Cleared          *Discard       `json:"cleared,omitempty"`
	SetHeketiCluster *HeketiCluster `json:"setHeketiCluster,omitempty"`
	SetHeketiNode    *HeketiNode    `json:"setHeketiNode,omitempty"`

	ChangeSnapshot      *ChangeSnapshot   `json:"changeSnapshot,omitempty"`
	ChangeSession       *ChangeSession    `json:"changeSession,omitempty"`
	SetSnapshotSettings *SnapshotSettings `json:"setSnapshotSettings,omitempty"`

	EndRebuild     *EndRebuild     `json:"endRebuild,omitempty"`
	SetMaintenance *SetMaintenance `json:"setMaintenance,omitempty"`
	ChangeProblems *ChangeProblems `json:"changeProblems,omitempty"`
	AddWebhook     *Webhook        `json:"addWebhook,omitempty"`
	RemoveWebhook  *string         `json:"removeWebhook,omitempty"` // its name
	NoteDelivery   *Delivery       `json:"noteDelivery,omitempty"`

	AddAddress    *Address       `json:"addAddress,omitempty"`
	ChangeAddress *ChangeAddress `json:"changeAddress,omitempty"`
	Monitor       *Monitor       `json:"monitor,omitempty"`

	ListLocks *LockList `json:"listLocks,omitempty"`
}

// RemoveNode takes a node out of the pool.
type RemoveNode struct {
	UUID string `json:"uuid"`
	Name string `json:"name"` // as the user called it, for refusals
	// At is as in ChangeBricks.
	At time.Time `json:"at,omitzero"`
}

// VolumeChange starts, stops or deletes a volume.
type VolumeChange struct {
	Name  string `json:"name"`
	Force bool   `json:"force,omitempty"` // already started (or stopped) is no error
}

// SetOptions sets options of a volume, in order.
type SetOptions struct {
	Name    string   `json:"name"`
	Options []Option `json:"options"`
}

// ResetOptions removes options of a volume that are set.
type ResetOptions struct {
	Name string   `json:"name"`
	Keys []string `json:"keys"`
}

// A Refusal is the reason why a command does not fit the state, in GlusterFS's words.
type Refusal struct{ Text string }

func (r *Refusal) Error() string { return r.Text }

func refuse(format string, a ...any) error { return &Refusal{fmt.Sprintf(format, a...)} }

// NoVolume is the refusal for a volume that does not exist.
func NoVolume(name string) error { return refuse("Volume %s does not exist", name) }

// Check returns why c would be refused in this state, or nil.
func (s *State) Check(c *Command) error {
	_, err := s.Apply(c)
	return err
}

// Apply returns the state after c, or why c does not fit s.
func (s *State) Apply(c *Command) (*State, error) {
	next, err := s.applyChange(c)
	if err != nil {
		return next, err
	}
	if c.Import == nil { // its volumes are not new, which would make both bricks of each pair current
		s.chargeLeftovers(next)
		s.reviewPairs(next)
	}
	s.reviseS3(next)
	if len(c.Events) == 0 {
		return next, nil
	}
	return next.withEvents(c.Events), nil
}

// applyChange is Apply without the events.
func (s *State) applyChange(c *Command) (*State, error) {
	switch {
	case s.Handover != "" || c.SetHandover != nil:
		return s.applyDuringHandover(c)
	case c.RaiseLevel != 0:
		return s.raiseLevel(c.RaiseLevel)
	case c.Import != nil:
		return s.importDisks(c.Import)
	case c.Restore != nil:
		return s.restorePrivate(c.Restore)
	case c.SetNode != nil:
		return s.setNode(c.SetNode)
	case c.AddNode != nil:
		return s.addNode(c.AddNode)
	case c.RemoveNode != nil:
		return s.removeNode(c.RemoveNode)
	case c.RenameHosts != nil:
		return s.renameHosts(c.RenameHosts)
	case c.Rekey != nil:
		return s.rekey(c.Rekey)
	case c.AddLogin != nil:
		return s.addLogin(c.AddLogin)
	case c.RemoveLogin != nil:
		return s.removeLogin(*c.RemoveLogin)
	case c.ChangeS3 != nil:
		return s.changeS3(c.ChangeS3)
	case c.SetGlobals != nil:
		next := s.clone()
		next.Options = setOptions(s.Options, c.SetGlobals)
		return next, nil
	case c.ResetGlobals != nil:
		next := s.clone()
		next.Options = resetOptions(s.Options, c.ResetGlobals)
		return next, nil
	case c.CreateVolume != nil:
		return s.create(c.CreateVolume)
	case c.StartVolume != nil:
		return s.start(c.StartVolume)
	case c.StopVolume != nil:
		return s.stop(c.StopVolume)
	case c.DeleteVolume != nil:
		return s.remove(c.DeleteVolume)
	case c.SetOptions != nil:
		return s.setOptions(c.SetOptions)
	case c.ResetOptions != nil:
		return s.resetOptions(c.ResetOptions)
	case c.ChangeQuota != nil:
		return s.changeQuota(c.ChangeQuota)
	case c.ChangeBricks != nil:
		return s.changeBricks(c.ChangeBricks)
	case c.ChangePair != nil:
		return s.changePair(c.ChangePair)
	case c.ChangeJob != nil:
		return s.changeJob(c.ChangeJob)
	case c.ChangeSnapshot != nil:
		return s.changeSnapshot(c.ChangeSnapshot)
	case c.ChangeSession != nil:
		return s.changeSession(c.ChangeSession)
	case c.SetSnapshotSettings != nil:
		next := s.clone()
		next.SnapshotSettings = c.SetSnapshotSettings.or(s.SnapshotSettings)
		return next, nil
	case c.AddInvitation != nil:
		return s.addInvitation(c.AddInvitation), nil
	case c.UseInvitation != nil:
		return s.useInvitation(c.UseInvitation)
	case c.SetClient != nil:
		return s.setClient(c.SetClient)
	case c.RestrictClient != nil:
		return s.restrictClient(c.RestrictClient)
	case c.RemoveClient != "":
		next := s.cancelInvitations(c.RemoveClient, "")
		next.Clients = withoutClient(s.Clients, c.RemoveClient)
		return next, nil
	}
	return s.applyToDevices(c)
}

// applyToDevices is Apply for the commands of provisioning.
func (s *State) applyToDevices(c *Command) (*State, error) {
	switch {
	case c.AddDevice != nil:
		return s.addDevice(c.AddDevice)
	case c.ResizeDevice != nil:
		return s.resizeDevice(c.ResizeDevice)
	case c.RemoveDevice != "":
		return s.removeDevice(c.RemoveDevice)
	case c.SetLabels != nil:
		return s.setLabels(c.SetLabels)
	case c.SetSize != nil:
		return s.setSize(c.SetSize)
	case c.Reserve != nil:
		return s.reserve(c.Reserve)
	case c.Cancel != "":
		return s.cancel(c.Cancel), nil
	case c.DestroyVolume != "":
		return s.destroy(s.VolumeWithID(c.DestroyVolume))
	case c.Cleared != nil:
		return s.cleared(c.Cleared), nil
	case c.SetHeketiCluster != nil:
		return s.setHeketiCluster(*c.SetHeketiCluster), nil
	case c.SetHeketiNode != nil:
		return s.setHeketiNode(c.SetHeketiNode)
	}
	return s.applyToUpkeep(c)
}

// applyToUpkeep is Apply for the commands of repairs, maintenance, events, floating addresses and gateways.
func (s *State) applyToUpkeep(c *Command) (*State, error) {
	switch {
	case c.EndRebuild != nil:
		return s.endRebuild(c.EndRebuild)
	case c.SetMaintenance != nil:
		return s.setMaintenance(c.SetMaintenance)
	case c.ChangeProblems != nil:
		return s.changeProblems(c.ChangeProblems), nil
	case c.AddWebhook != nil:
		return s.addWebhook(*c.AddWebhook)
	case c.RemoveWebhook != nil:
		return s.removeWebhook(*c.RemoveWebhook)
	case c.NoteDelivery != nil:
		return s.noteDelivery(c.NoteDelivery)
	case c.AddAddress != nil:
		return s.addAddress(c.AddAddress)
	case c.ChangeAddress != nil:
		return s.changeAddress(c.ChangeAddress)
	case c.Monitor != nil:
		return s.monitor(c.Monitor)
	case c.ListLocks != nil:
		return s.listLocks(c.ListLocks)
	}
	return nil, errors.New("the log entry was written by a newer version of gofs")
}

func (s *State) volume(name string) (*Volume, error) {
	if v := s.Volumes[name]; v != nil {
		return v, nil
	}
	return nil, NoVolume(name)
}

func (s *State) create(v *Volume) (*State, error) {
	if s.Volumes[v.Name] != nil {
		return nil, refuse("Volume %s already exists", v.Name)
	}
	if err := cmp.Or(checkShape(v.Bricks, v.Replica, v.Arbiter), s.checkReserved(v)); err != nil {
		return nil, err
	}
	for i := range v.Bricks {
		if err := s.checkPlace(v.Bricks, i); err != nil {
			return nil, err
		}
	}
	if other := s.VolumeWithID(v.ID); other != nil && v.ID != "" {
		return nil, refuse("Volume %s already has the ID %s", other.Name, v.ID)
	}
	next := s.with(v, func(v *Volume) { v.Level = s.Level })
	next.Reservations = drop(s.Reservations, v.Name)
	return next, nil
}

func (s *State) start(c *VolumeChange) (*State, error) {
	v, err := s.volume(c.Name)
	if err != nil {
		return nil, err
	}
	if v.Status == Started && !c.Force {
		return nil, refuse("Volume %s already started", v.Name)
	}
	if err := v.checkRestored(); err != nil && !c.Force {
		return nil, err
	}
	return s.with(v, func(v *Volume) {
		v.Status, v.Undo, v.Starts = Started, 0, v.Starts+1
		v.Bricks = slices.Clone(v.Bricks)
		for i := range v.Bricks {
			v.Bricks[i].Held = ""
		}
	}), nil
}

func (s *State) stop(c *VolumeChange) (*State, error) {
	v, err := s.volume(c.Name)
	if err != nil {
		return nil, err
	}
	if v.Status != Started && !c.Force {
		return nil, refuse("Volume %s is not in the started state", v.Name)
	}
	if err := s.checkNotSending(v); err != nil && !c.Force {
		return nil, err
	}
	return s.with(v, func(v *Volume) { v.Status = Stopped }), nil
}

func (s *State) remove(c *VolumeChange) (*State, error) {
	v, err := s.volume(c.Name)
	if err != nil {
		return nil, err
	}
	if v.Status == Started {
		return nil, refuse("Volume %s has been started. Volume needs to be stopped before deletion.", v.Name)
	}
	return s.destroy(v)
}

func (s *State) setOptions(c *SetOptions) (*State, error) {
	v, err := s.volume(c.Name)
	if err != nil {
		return nil, err
	}
	return s.with(v, func(v *Volume) { v.SetOptions(c.Options) }), nil
}

func (s *State) resetOptions(c *ResetOptions) (*State, error) {
	v, err := s.volume(c.Name)
	if err != nil {
		return nil, err
	}
	return s.with(v, func(v *Volume) { v.ResetOptions(c.Keys) }), nil
}

// setOptions returns a copy of list in which the options are set, new ones first. An
// option that is set again keeps its place.
func setOptions(list, set []Option) []Option {
	list = slices.Clone(list)
	for _, o := range set {
		if i := slices.IndexFunc(list, func(p Option) bool { return p.Key == o.Key }); i >= 0 {
			list[i] = o
		} else {
			list = slices.Insert(list, 0, o)
		}
	}
	return list
}

// resetOptions returns a copy of list without keys.
func resetOptions(list []Option, keys []string) []Option {
	return slices.DeleteFunc(slices.Clone(list), func(o Option) bool { return slices.Contains(keys, o.Key) })
}
