package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// follow makes gofs events wait for new ones.
const follow = "--follow"

func eventCommands() []command {
	return []command{
		{pattern: "email add <NAME> <ADDRESS>... server <HOST> [from <SENDER>] [user <USER>] [password <PASSWORD>] " +
			"[severity <notice|warning|critical>]",
			help:  "send warnings and critical events by e-mail",
			group: groupMonitor, run: (*cli).emailAdd,
			examples: []string{"email add ops admin@example.com server mail.example.com"}},
		{pattern: "email list",
			help:  "list who gets events by e-mail, and whether that works",
			group: groupMonitor, noXML: true, run: (*cli).emailList,
			examples: []string{"email list"}},
		{pattern: "email remove <NAME>",
			help:  "stop sending events by e-mail",
			group: groupMonitor, run: byEmailName("email remove", mgmt.WebhookRemove),
			examples: []string{"email remove ops"}},
		{pattern: "email test <NAME>",
			help:  "send a test mail from this server",
			group: groupMonitor, run: byEmailName("email test", mgmt.WebhookTest),
			examples: []string{"email test ops"}},
		{pattern: "report [<FILE>]",
			help:  "collect all servers' state and logs for a bug report, without secrets",
			group: groupMonitor, local: true, long: true, noXML: true, run: (*cli).writeReport,
			examples: []string{"report"}},
		{pattern: "events [volume <VOLNAME>] [last <COUNT>] [--follow]",
			help:  "show what has failed and recovered, and what the pool has done about it",
			group: groupMonitor, flag: follow, noXML: true, run: (*cli).events,
			examples: []string{"events", "events volume vol last 20", "events --follow"}},
		{pattern: "webhook add <NAME> <URL> [token <TOKEN>] [severity <notice|warning|critical>]",
			help:  "post new events to a URL",
			group: groupMonitor, run: (*cli).webhookAdd,
			examples: []string{"webhook add chat https://chat.example.com/hooks/KEY severity warning"}},
		{pattern: "webhook list",
			help:  "list the webhooks, and whether they are receiving events",
			group: groupMonitor, noXML: true, run: (*cli).webhookList,
			examples: []string{"webhook list"}},
		{pattern: "webhook remove <NAME>",
			help:  "stop posting events to a webhook",
			group: groupMonitor, run: byName("webhook remove", mgmt.WebhookRemove),
			examples: []string{"webhook remove chat"}},
		{pattern: "webhook test <NAME>",
			help:  "post a test event from this server",
			group: groupMonitor, run: byName("webhook test", mgmt.WebhookTest),
			examples: []string{"webhook test chat"}},
	}
}

// byName makes a command that passes its one argument to m.
func byName(command string, m mgmt.Method[mgmt.NameReq, mgmt.None]) handler {
	return func(c *cli, ctx context.Context, args grammar.Args) error {
		return c.outcome(command, nil, m.Do(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<NAME>")}))
	}
}

func (c *cli) events(ctx context.Context, args grammar.Args) error {
	last, err := countAfter(args, "last", "events")
	if err != nil {
		return err
	}
	q := &mgmt.EventsReq{Volume: args.Get("volume"), Last: uint(last)}
	if args.Has(follow) {
		q.Last = cmp.Or(q.Last, 10)
		return c.followEvents(ctx, q)
	}
	r, err := mgmt.EventList.Call(ctx, c.conn, q)
	return c.show(r, err, func() error {
		if r.Leaderless {
			fmt.Fprintln(c.stderr, leaderless)
		}
		if len(r.Events) == 0 {
			fmt.Fprintln(c.stdout, "No events")
		}
		return c.printEvents(r.Events)
	})
}

const leaderless = "This server cannot reach a majority of the pool, so it may lack recent events."

// followEvents prints events as they come, also across a restart of the daemon, until it is interrupted.
func (c *cli) followEvents(ctx context.Context, q *mgmt.EventsReq) error {
	for warned := false; ; {
		r, err := mgmt.EventList.Call(ctx, c.conn, q)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, mgmt.ErrConnection):
			fmt.Fprintln(c.stderr, "Lost the connection to the daemon; waiting for it.")
			c.reconnect(ctx)
			continue
		case err != nil:
			return err
		case r.Leaderless && !warned:
			fmt.Fprintln(c.stderr, leaderless)
		}
		if err := c.printEvents(r.Events); err != nil {
			return err
		}
		q.After, q.Last, q.Wait, warned = r.Newest, 0, true, r.Leaderless
	}
}

// reconnect replaces a lost connection, unless ctx ends first.
func (c *cli) reconnect(ctx context.Context) {
	lost := c.conn
	for sleep.For(ctx, time.Second) == nil {
		if c.connect(ctx) == nil {
			lost.Close()
			return
		}
	}
	c.conn = lost
}

// printEvents prints one line for each event, as text or JSON.
func (c *cli) printEvents(events []mgmt.Event) (err error) {
	for _, e := range events {
		if c.json {
			err = json.NewEncoder(c.stdout).Encode(e)
		} else {
			_, err = fmt.Fprintf(c.stdout, "%s  %-8s  %s\n", e.Time.Local().Format(time.DateTime), e.Label(), e.Message)
		}
	}
	return err
}

func (c *cli) webhookAdd(ctx context.Context, args grammar.Args) error {
	q := &mgmt.WebhookReq{Name: args.Get("<NAME>"), URL: args.Get("<URL>"), Token: args.Get("token"),
		Severity: mgmt.Severity(args.Get("severity"))}
	return c.outcome("webhook add", nil, mgmt.WebhookAdd.Do(ctx, c.conn, q))
}

func (c *cli) emailAdd(ctx context.Context, args grammar.Args) error {
	to := parse.List(strings.Join(args.All("<ADDRESS>"), ","))
	q := &mgmt.WebhookReq{Name: args.Get("<NAME>"), Token: args.Get("password"),
		URL:      mgmt.MailURL(strings.TrimSpace(args.Get("server")), args.Get("user"), args.Get("from"), to),
		Severity: mgmt.Severity(args.GetOr("severity", string(mgmt.Warning)))}
	return c.outcome("email add", nil, mgmt.WebhookAdd.Do(ctx, c.conn, q))
}

// emails returns the webhooks that are e-mail alerts.
func (c *cli) emails(ctx context.Context) ([]mgmt.Webhook, error) {
	list, err := mgmt.WebhookList.Call(ctx, c.conn, nil)
	return slices.DeleteFunc(list, func(w mgmt.Webhook) bool { return !w.IsMail() }), err
}

// byEmailName is byName for an e-mail alert. The daemon would also take the name of a webhook.
func byEmailName(command string, m mgmt.Method[mgmt.NameReq, mgmt.None]) handler {
	return func(c *cli, ctx context.Context, args grammar.Args) error {
		name := args.Get("<NAME>")
		list, err := c.emails(ctx)
		if err == nil && !slices.ContainsFunc(list, func(w mgmt.Webhook) bool { return w.Name == name }) {
			err = mgmt.Errorf("there is no e-mail alert %q; 'gofs email list' shows them", name)
		} else if err == nil {
			err = m.Do(ctx, c.conn, &mgmt.NameReq{Name: name})
		}
		return c.outcome(command, nil, err)
	}
}

func (c *cli) emailList(ctx context.Context, _ grammar.Args) error {
	list, err := c.emails(ctx)
	return c.show(list, err, func() error {
		table := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "Name\tTo\tServer\tSeverity\tPending\tError")
		for _, w := range list {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%s\n", w.Name, printable(strings.Join(w.To, ",")), w.Server,
				w.Severity, w.Pending, cmp.Or(w.Error, "-"))
		}
		return table.Flush()
	})
}

func (c *cli) webhookList(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.WebhookList.Call(ctx, c.conn, nil)
	return c.show(list, err, func() error {
		table := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "Name\tServer\tSeverity\tPending\tError")
		for _, w := range list {
			fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%s\n", w.Name, w.Server, w.Severity, w.Pending, cmp.Or(w.Error, "-"))
		}
		return table.Flush()
	})
}
