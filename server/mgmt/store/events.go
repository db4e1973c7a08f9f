package store

import (
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// MostEvents is how many events the history keeps.
	MostEvents = 1000
	// longestMessage bounds Event.Message, in bytes. Some quote paths that users have chosen.
	longestMessage = 600
	// mostWebhooks bounds State.Webhooks.
	mostWebhooks = 16
)

// An Event is an entry of the history, as in package mgmt. The store assigns its ID.
type Event struct {
	ID       uint64    `json:"id,omitempty"`
	Time     time.Time `json:"time"`
	Severity string    `json:"severity"`
	Kind     string    `json:"kind"`
	Resolved bool      `json:"resolved,omitempty"`
	Volume   string    `json:"volume,omitempty"`
	Node     string    `json:"node,omitempty"`
	Subject  string    `json:"subject,omitempty"`
	Message  string    `json:"message"`
}

// Key identifies the problem that an event is about.
func (e *Event) Key() string { return strings.Join([]string{e.Kind, e.Volume, e.Node, e.Subject}, " ") }

// NewestEvent returns the ID of the last event, or 0.
func (s *State) NewestEvent() uint64 {
	if len(s.Events) == 0 {
		return 0
	}
	return s.Events[len(s.Events)-1].ID
}

// EventsAfter returns the events with a higher ID that the history still has. The caller must not change them.
func (s *State) EventsAfter(id uint64) []Event {
	newer := s.NewestEvent() - min(id, s.NewestEvent())
	return s.Events[len(s.Events)-int(min(newer, uint64(len(s.Events)))):]
}

func (s *State) withEvents(events []Event) *State {
	next := s.clone()
	next.Events = slices.Clip(s.Events)
	for _, e := range events {
		e.ID, e.Message = next.NewestEvent()+1, oneLine(e.Message)
		next.Events = append(next.Events, e)
	}
	next.Events = next.Events[max(0, len(next.Events)-MostEvents):]
	return next
}

// oneLine bounds a message, and removes what would control a terminal.
func oneLine(text string) string {
	if len(text) > longestMessage {
		text = strings.ToValidUTF8(text[:longestMessage], "") + "..."
	}
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
}

// ChangeProblems updates State.Problems. Without any it is the command that only adds Command.Events.
type ChangeProblems struct {
	Changes []Event `json:"changes,omitempty"` // each raises a problem, or resolves it
}

func (s *State) changeProblems(c *ChangeProblems) *State {
	next := s.clone()
	next.Problems = map[string]Event{}
	maps.Copy(next.Problems, s.Problems)
	for _, e := range c.Changes {
		if e.Message = oneLine(e.Message); e.Resolved {
			delete(next.Problems, e.Key())
		} else {
			next.Problems[e.Key()] = e
		}
	}
	return next
}

// A Webhook is a receiver of events, and how far it has got.
type Webhook struct {
	Name     string `json:"name"`
	URL      string `json:"url"`
	Token    string `json:"token,omitempty"`
	Severity string `json:"severity"`
	Sent     uint64 `json:"sent"`            // the ID of the last event that it needs no more
	Error    string `json:"error,omitempty"` // why the next one has not arrived
}

// IsMail reports whether it gets its events as e-mail.
func (w Webhook) IsMail() bool { return strings.HasPrefix(strings.ToLower(w.URL), "smtp") }

// Kind returns what users call it, and the first word of the commands for it.
func (w Webhook) Kind() (noun, command string) {
	if w.IsMail() {
		return "e-mail alert", "email"
	}
	return "webhook", "webhook"
}

// A Delivery updates the fields of a Webhook that have these names.
type Delivery struct {
	Name  string `json:"name"`
	Sent  uint64 `json:"sent"`
	Error string `json:"error,omitempty"`
}

// Webhook returns the webhook with this name, or a *Refusal.
func (s *State) Webhook(name string) (Webhook, error) {
	w, ok := s.Webhooks[name]
	if !ok {
		return w, refuse("there is no webhook %q; 'gofs webhook list' shows them", name)
	}
	return w, nil
}

func (s *State) addWebhook(w Webhook) (*State, error) {
	switch old, exists := s.Webhooks[w.Name]; {
	case !ValidClient(w.Name):
		return nil, refuse("%q is not a valid name; use up to 64 letters, digits and . - _", w.Name)
	case exists:
		noun, command := old.Kind()
		return nil, refuse("%s %s exists; to replace it, first run 'gofs %s remove %[2]s'", noun, w.Name, command)
	case len(s.Webhooks) >= mostWebhooks:
		return nil, refuse("a pool can have at most %d receivers of events; remove one first", mostWebhooks)
	}
	next := s.clone()
	w.Sent = s.NewestEvent()
	next.Webhooks = put(s.Webhooks, w.Name, w)
	return next, nil
}

func (s *State) removeWebhook(name string) (*State, error) {
	if _, err := s.Webhook(name); err != nil {
		return nil, err
	}
	next := s.clone()
	next.Webhooks = drop(s.Webhooks, name)
	return next, nil
}

func (s *State) noteDelivery(d *Delivery) (*State, error) {
	w, err := s.Webhook(d.Name)
	if err != nil {
		return nil, err
	}
	next := s.clone()
	if d.Sent >= w.Sent { // otherwise it comes from a former leader, or is about an earlier webhook of this name
		w.Sent, w.Error = d.Sent, oneLine(d.Error)
		next.Webhooks = put(s.Webhooks, w.Name, w)
	}
	return next, nil
}
