package events

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// The leader posts each webhook's events in order, and records after each how far it has got. So delivery is at least
// once: a new leader may repeat the last event. A webhook that hangs holds up only its own events.
const (
	postTimeout  = 10 * time.Second
	longestPause = time.Minute // between two attempts
	longestURL   = 2048        // bytes; also of a token
)

// newClient returns a client that follows no redirect, which would turn the POST into a GET that seems to succeed.
func newClient() *http.Client {
	return &http.Client{Timeout: postTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true,
			MaxResponseHeaderBytes: 64 << 10}}
}

// Webhooks describes the webhooks of a pool, by name.
func Webhooks(s *store.State) []mgmt.Webhook {
	out := []mgmt.Webhook{}
	for _, name := range slices.Sorted(maps.Keys(s.Webhooks)) {
		w := s.Webhooks[name]
		out = append(out, mgmt.Webhook{Name: name, Server: serverOf(w.URL), Severity: mgmt.Severity(w.Severity),
			Pending: len(pending(s, w)), Error: w.Error})
	}
	return out
}

// withAddresses is Webhooks for those who may see where mail goes.
func withAddresses(s *store.State) []mgmt.Webhook {
	list := Webhooks(s)
	for i, w := range list {
		if u, err := url.Parse(s.Webhooks[w.Name].URL); err == nil && w.IsMail() {
			list[i].To = u.Query()["to"]
		}
	}
	return list
}

// serverOf returns the scheme and host of a URL, or "" if nothing can be posted to it.
func serverOf(text string) string {
	u, err := url.Parse(text)
	if err != nil || !slices.Contains([]string{"http", "https", "smtp", "smtps"}, u.Scheme) || u.Hostname() == "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// pending returns the events that a webhook has yet to receive.
func pending(s *store.State, w store.Webhook) []store.Event {
	return slices.DeleteFunc(slices.Clone(s.EventsAfter(w.Sent)), func(e store.Event) bool {
		return mgmt.Severity(w.Severity).Exceeds(mgmt.Severity(e.Severity))
	})
}

// CheckWebhook refuses one that a pool at this level cannot have. Its errors go to the audit log, so they quote no
// secret.
func CheckWebhook(level feature.Level, q *mgmt.WebhookReq) error {
	severity, byMail := cmp.Or(q.Severity, mgmt.Notice), store.Webhook{URL: q.URL}.IsMail()
	if byMail {
		if level < feature.Mail {
			return mgmt.BadRequest("e-mail needs feature level %v; see gofs pool level", feature.Mail)
		} else if err := checkMail(q.URL, q.Token); err != nil {
			return mgmt.BadRequest("%v", err)
		}
	}
	switch {
	case serverOf(q.URL) == "" || len(q.URL) > longestURL:
		return mgmt.BadRequest("the URL is not valid; use http://HOST/PATH or https://HOST/PATH, of up to %d bytes",
			longestURL)
	case len(q.Token) > longestURL ||
		!byMail && strings.ContainsFunc(q.Token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return mgmt.BadRequest("the token is not valid; use up to %d ASCII characters without spaces", longestURL)
	case !severity.Exceeds(""):
		return mgmt.BadRequest("%.20q is not a severity; use notice, warning or critical", severity)
	}
	return nil
}

// addWebhook answers mgmt.WebhookAdd.
func (h *History) addWebhook(ctx context.Context, q *mgmt.WebhookReq) error {
	if err := CheckWebhook(h.pool.State().Level, q); err != nil {
		return err
	}
	w := &store.Webhook{Name: q.Name, URL: q.URL, Token: q.Token, Severity: string(cmp.Or(q.Severity, mgmt.Notice))}
	return h.pool.Spread(ctx, &store.Command{AddWebhook: w})
}

func (h *History) removeWebhook(ctx context.Context, q *mgmt.NameReq) error {
	return h.pool.Spread(ctx, &store.Command{RemoveWebhook: &q.Name})
}

func (h *History) testWebhook(ctx context.Context, q *mgmt.NameReq) error {
	s := h.pool.State()
	w, err := s.Webhook(q.Name)
	if err != nil {
		return err
	}
	noun, _ := w.Kind()
	err = h.send(ctx, w, store.Event{Time: time.Now(), Severity: string(mgmt.Notice), Kind: "test",
		Message: "This is a test of " + noun + " " + w.Name + "."})
	if err == nil && w.IsMail() && w.Error != "" && len(pending(s, w)) == 0 { // or doctor warns until the next event
		_, err = h.pool.Commit(ctx, &store.Command{NoteDelivery: &store.Delivery{Name: w.Name, Sent: w.Sent}})
	}
	return err
}

// deliverAll keeps a goroutine running for each webhook that has events pending, until ctx ends.
func (h *History) deliverAll(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var busy sync.Map // names of webhooks
	for sleep.For(ctx, time.Second) == nil {
		for name := range h.pool.State().Webhooks {
			if _, running := busy.LoadOrStore(name, true); !running {
				wg.Go(func() {
					defer busy.Delete(name)
					h.deliver(ctx, name)
				})
			}
		}
	}
}

// deliver posts a webhook's events for as long as it has any, and this node leads.
func (h *History) deliver(ctx context.Context, name string) {
	backoff := sleep.Doubling(time.Second, longestPause)
	for ctx.Err() == nil && h.pool.Leads() {
		s := h.pool.State()
		w, exists := s.Webhooks[name]
		events := pending(s, w)
		if !exists || len(events) == 0 || s.Handover != "" { // nothing can be recorded during a handover
			return
		}
		most := 1
		if w.IsMail() {
			most = mostPerMail
		}
		if err := h.deliverSome(ctx, w, events[:min(len(events), most)]); err != nil {
			sleep.For(ctx, backoff.NextBackOff())
		} else {
			backoff.Reset()
		}
	}
}

// deliverSome sends events and records the outcome. Of a series of failures it records only the first.
func (h *History) deliverSome(ctx context.Context, w store.Webhook, events []store.Event) error {
	outcome := &store.Delivery{Name: w.Name, Sent: events[len(events)-1].ID}
	failure := h.send(ctx, w, events...)
	if errors.Is(failure, errSomeRefused) { // another attempt would repeat the mail to the others
		outcome.Error, failure = failure.Error(), nil
	} else if failure != nil {
		if w.Error != "" && !strings.HasPrefix(w.Error, errSomeRefused.Error()) || ctx.Err() != nil {
			return failure
		}
		outcome.Sent, outcome.Error = w.Sent, failure.Error()
	}
	_, err := h.pool.Commit(ctx, &store.Command{NoteDelivery: outcome})
	return cmp.Or(failure, err)
}

// send sends events once. Only a mail can have several.
func (h *History) send(ctx context.Context, w store.Webhook, events ...store.Event) error {
	if w.IsMail() {
		return sendMail(ctx, w, events)
	}
	return h.post(ctx, w, events[0])
}

// post sends an event once. Its error shows no more of the URL than the server.
func (h *History) post(ctx context.Context, w store.Webhook, e store.Event) error {
	event := describe(e)
	body, err := json.Marshal(struct {
		mgmt.Event
		Text string `json:"text"` // what chat services display
	}{event, "gofs " + event.Label() + ": " + e.Message})
	if err != nil {
		return err
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, w.URL, bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL is not valid")
	}
	q.Header.Set("Content-Type", "application/json")
	if w.Token != "" {
		q.Header.Set("Authorization", "Bearer "+w.Token)
	}
	r, err := h.client.Do(q)
	if failure, ok := errors.AsType[*url.Error](err); ok && failure.Timeout() {
		return fmt.Errorf("%s did not answer within %v", serverOf(w.URL), postTimeout)
	} else if err != nil {
		return fmt.Errorf("cannot post to %s: %.200v", serverOf(w.URL), errors.Unwrap(err))
	}
	r.Body.Close()
	if r.StatusCode/100 != 2 {
		return fmt.Errorf("%s answered %d %s", serverOf(w.URL), r.StatusCode, http.StatusText(r.StatusCode))
	}
	return nil
}
