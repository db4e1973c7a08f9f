package poolfile

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/events"
	"github.com/gofs/gofs/server/mgmt/store"
)

// addresses adds floating addresses. Removing one would hang its clients, so that takes the command.
func (c *comparison) addresses() {
	s := c.state
	for text, a := range sorted(c.file.Addresses) {
		prefix, _ := netip.ParsePrefix(text) // Read has checked it
		old := s.AddressAt(prefix.Addr())
		if old != nil && (old.Prefix != prefix || old.Interface != a.Interface) {
			c.refuse(a.line, "%s is a floating address with another length or interface; correct the file, or first "+
				"run 'gofs address remove %[1]s'", prefix.Addr())
		}
		if old != nil {
			continue
		}
		added := &store.Address{ID: text, Prefix: prefix, Interface: a.Interface}
		next, err := s.Apply(&store.Command{AddAddress: added})
		if err != nil {
			c.refuse(a.line, "%v", err)
			continue
		}
		s = next
		c.take(mgmt.AddressAdd.Step("add floating address "+text,
			&mgmt.AddressReq{Address: text, Interface: a.Interface}))
	}
	for _, a := range c.state.Addresses {
		if c.file.Addresses[a.Prefix.String()] == nil && !a.Removed {
			c.note("Floating address %s is not in the file, and stays; 'gofs address remove' removes it.", a.IP())
		}
	}
}

// webhooks adds and replaces webhooks. Removing one would lose its secrets, so that takes the command.
func (c *comparison) webhooks() {
	listed := c.file.receivers()
	for name, w := range sorted(listed) {
		c.webhook(name, w)
	}
	for name, w := range sorted(c.state.Webhooks) {
		if listed[name] == nil {
			noun, command := w.Kind()
			c.note("The %s %s is not in the file, and stays; 'gofs %s remove' removes it.", noun, name, command)
		}
	}
}

// webhook needs the secrets only for a change. It does not take them from the old webhook, which an interrupted
// replacement has removed.
func (c *comparison) webhook(name string, w *Webhook) {
	old, exists := c.state.Webhooks[name]
	var unset []string
	q := &mgmt.WebhookReq{Name: name, URL: c.secret(w.URL, old.URL, &unset),
		Token: c.secret(w.Token, old.Token, &unset), Severity: cmp.Or(mgmt.Severity(w.Severity), mgmt.Notice)}
	noun, _ := store.Webhook{URL: q.URL}.Kind()
	switch err := events.CheckWebhook(c.state.Level, q); {
	case exists && q.URL == old.URL && q.Token == old.Token && string(q.Severity) == old.Severity:
	case unset != nil:
		c.refuse(w.line, "%s %s needs its secrets; put %s in the environment", noun, name, strings.Join(unset, " and "))
	case err != nil:
		c.refuse(w.line, "%s %s: %v", noun, name, err)
	case !store.ValidClient(name):
		c.refuse(w.line, "%.80q is not a valid name for the %s; use up to 64 letters, digits and . - _", name, noun)
	default:
		if exists {
			was, _ := old.Kind()
			c.take(mgmt.WebhookRemove.Step("remove "+was+" "+name+", which has changed", &mgmt.NameReq{Name: name}))
		}
		c.take(mgmt.WebhookAdd.Step("add "+noun+" "+name, q))
	}
}

// secret returns text, or the value of the variable that it names. If that has none, it returns old, and adds the name
// to unset.
func (c *comparison) secret(text, old string, unset *[]string) string {
	name, isVariable := variableIn(text)
	if !isVariable {
		return text
	} else if value := strings.TrimSpace(c.facts.Variables[name]); value != "" {
		return value
	}
	*unset = append(*unset, name)
	return old
}
