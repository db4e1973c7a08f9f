package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func loginCommands() []command {
	return []command{
		{pattern: "login authority",
			help:  "print the CA certificate that HTTPS clients need to verify the nodes",
			group: groupAccess, run: (*cli).loginAuthority,
			examples: []string{"login authority"}},
		{pattern: "login create <NAME> [read-only]",
			help:  "create a token for the web page and the REST API",
			group: groupAccess, run: (*cli).loginCreate,
			examples: []string{"login create anna", "login create monitoring read-only"}},
		{pattern: "login list",
			help:  "list the logins",
			group: groupAccess, run: (*cli).loginList,
			examples: []string{"login list"}},
		{pattern: "login revoke <NAME>",
			help:  "revoke a login on all nodes",
			group: groupAccess, run: (*cli).loginRevoke,
			examples: []string{"login revoke anna"}},
	}
}

// loginCreate prints nothing but the token on standard output, for scripts.
func (c *cli) loginCreate(ctx context.Context, args grammar.Args) error {
	q := &mgmt.LoginReq{Name: args.Get("<NAME>"), ReadOnly: args.Has("read-only")}
	r, err := mgmt.LoginCreate.Call(ctx, c.conn, q)
	if done, err := c.report(r, err, func() error {
		x := newXML(nil)
		x.leaf("token", r.Token)
		x.leaf("url", r.URL)
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("login create: failed: %w", err)
	}
	fmt.Fprintln(c.stdout, r.Token)
	if r.URL == "" {
		fmt.Fprintln(c.stderr,
			"The token will not be shown again. This node does not serve the web page; other nodes may.")
	} else {
		fmt.Fprintf(c.stderr, "The token will not be shown again. Log in with it at %s or any other node.\n", r.URL)
	}
	return nil
}

func (c *cli) loginList(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.LoginList.Call(ctx, c.conn, nil)
	if done, err := c.report(list, err, func() error {
		x := newXML(nil)
		x.open("logins")
		for _, l := range list {
			x.open("login")
			x.leaf("name", l.Name)
			x.leaf("readOnly", l.ReadOnly)
			x.leaf("created", l.Created.Format(time.RFC3339))
			x.close("login")
		}
		x.close("logins")
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		return err
	}
	const row = "%-24s %-10s %s\n"
	fmt.Fprintf(c.stdout, row, "Name", "Access", "Created")
	for _, l := range list {
		access := "full"
		if l.ReadOnly {
			access = "read-only"
		}
		fmt.Fprintf(c.stdout, row, l.Name, access, l.Created.Local().Format(time.DateTime))
	}
	return nil
}

func (c *cli) loginRevoke(ctx context.Context, args grammar.Args) error {
	err := mgmt.LoginRevoke.Do(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<NAME>")})
	return c.plainly(nil, "login revoke: success", "login revoke: failed: ", err)
}

func (c *cli) loginAuthority(ctx context.Context, _ grammar.Args) error {
	r, err := mgmt.LoginAuthority.Call(ctx, c.conn, nil)
	if done, err := c.report(r, err, func() error {
		x := newXML(nil)
		x.leaf("certificate", r.Text)
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err == nil {
		fmt.Fprint(c.stdout, r.Text)
	}
	return err
}
