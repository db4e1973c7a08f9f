package mgmt

import (
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// The pool's history, and the webhooks that receive it (docs/manual/events.md).
var (
	// EventList returns events, oldest first, from this node's copy of the history.
	EventList = Method[EventsReq, *EventsReply]{"events", Root}
	// WebhookAdd registers a webhook for the events from now on.
	WebhookAdd = Method[WebhookReq, None]{"webhook add", Root}
	// WebhookRemove removes one, with whatever it has yet to receive.
	WebhookRemove = Method[NameReq, None]{"webhook remove", Root}
	// WebhookList lists them by name, without their secrets.
	WebhookList = Method[None, []Webhook]{"webhook list", Root}
	// WebhookTest posts a test event from this node, once, and returns the receiver's error.
	WebhookTest = Method[NameReq, None]{"webhook test", Root}
)

// An Event is the beginning or the end of a problem, or something that the pool has done.
type Event struct {
	// ID counts from 1. It is 0 in a post that does not come from the history.
	ID   uint64    `json:"id"`
	Time time.Time `json:"time"`
	// Severity is that of the problem, also in the event that resolves it.
	Severity Severity `json:"severity"`
	Kind     string   `json:"kind"` // for a problem, its Finding.Check
	Resolved bool     `json:"resolved,omitempty"`
	Volume   string   `json:"volume,omitempty"`
	Node     string   `json:"node,omitempty"`    // its name
	Subject  string   `json:"subject,omitempty"` // as in Finding
	Message  string   `json:"message"`           // one line for a person
}

// Label is the event's severity, or "resolved".
func (e *Event) Label() string {
	if e.Resolved {
		return "resolved"
	}
	return string(e.Severity)
}

// EventsReq selects events.
type EventsReq struct {
	After  uint64 `json:"after,omitempty"`  // only those with a higher ID
	Volume string `json:"volume,omitempty"` // leave out those of other volumes
	Last   uint   `json:"last,omitempty"`   // only so many of the newest; 0 means all
	Wait   bool   `json:"wait,omitempty"`   // if After is the newest, wait up to 10 s for another
}

// EventsReply has the selected events.
type EventsReply struct {
	Events []Event `json:"events"`
	Newest uint64  `json:"newest"` // the After of the next request
	// Leaderless says that the node is out of touch with the majority, and may lack recent events.
	Leaderless bool `json:"leaderless,omitempty"`
}

// WebhookReq describes a new webhook.
type WebhookReq struct {
	Name     string   `json:"name"`
	URL      string   `json:"url"`                // http or https, or a MailURL
	Token    string   `json:"token,omitempty"`    // sent as a bearer token (RFC 6750), or the password for mail
	Severity Severity `json:"severity,omitempty"` // the lowest that it receives; "" means Notice
}

// MailURL returns the URL of a webhook that gets its events as e-mail, such as
// smtp://USER@HOST:PORT?from=ADDRESS&to=ADDRESS. server is HOST or HOST:PORT, and user and from may be "". The scheme
// is smtps for port 465, which has TLS from the start.
func MailURL(server, user, from string, to []string) string {
	u, query := url.URL{Scheme: "smtp", Host: server}, url.Values{"to": to}
	if address, err := netip.ParseAddr(server); err == nil && address.Is6() {
		u.Host = "[" + server + "]"
	} else if u.Port() == "465" {
		u.Scheme = "smtps"
	}
	if user != "" {
		u.User = url.User(user)
	}
	if from != "" {
		query.Set("from", from)
	}
	u.RawQuery = query.Encode()
	return u.String()
}

// A Webhook is a receiver of events.
type Webhook struct {
	Name     string   `json:"name"`
	Server   string   `json:"server"` // the scheme and host of its URL; the rest is often a secret
	Severity Severity `json:"severity"`
	Pending  int      `json:"pending"`         // events that it has yet to receive
	Error    string   `json:"error,omitempty"` // why delivery is failing, or who has not got the last mail
	To       []string `json:"to,omitempty"`    // the addresses of e-mail; only from WebhookList
}

// IsMail reports whether it gets its events as e-mail.
func (w Webhook) IsMail() bool { return strings.HasPrefix(w.Server, "smtp") }
