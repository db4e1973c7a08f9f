package main

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func clientCommands() []command {
	return []command{
		{pattern: "client invite <NAME> [{all|<VOLNAME>} [ro]]",
			help:  "allow a machine to mount all volumes, one volume, or only VOLNAME:/DIR",
			group: groupAccess, run: (*cli).clientInvite,
			examples: []string{"client invite web1", "client invite backup1 data ro"}},
		{pattern: "client list",
			help:  "list the invited machines",
			group: groupAccess, run: (*cli).clientList,
			examples: []string{"client list"}},
		{pattern: "client invitations",
			help:  "list the invitations that have not been used yet",
			group: groupAccess, noXML: true, run: (*cli).clientInvitations,
			examples: []string{"client invitations"}},
		{pattern: "client revoke <NAME>",
			help:  "revoke a machine's access and disconnect its mounts",
			group: groupAccess, run: (*cli).clientRevoke,
			examples: []string{"client revoke web1"}},
		{pattern: "client upgrade [<MOUNTPOINT>]",
			help:  "switch this machine's mounts to the installed gofs, without unmounting them",
			group: groupAccess, local: true, long: true, noXML: true, run: (*cli).clientUpgrade,
			examples: []string{"client upgrade"}},
	}
}

func (c *cli) clientInvite(ctx context.Context, args grammar.Args) error {
	q := &mgmt.InviteReq{Name: args.Get("<NAME>"), Grant: mgmt.Grant{ReadOnly: args.Has("ro")}}
	if args.Has("<VOLNAME>") {
		if q.Volume, q.Dir, _ = strings.Cut(args.Get("<VOLNAME>"), ":"); q.Volume == "" {
			return usage{"the name of the volume is empty; write VOLNAME, VOLNAME:/DIR or all"}
		}
	}
	r, err := mgmt.ClientInvite.Call(ctx, c.conn, q)
	switch {
	case err != nil && !refused(err):
		return err
	case c.json:
		return c.printJSON(r, err)
	case err != nil:
		return fmt.Errorf("client invite: failed: %w", err)
	}
	host := cmp.Or(r.Host, "SERVER")
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	source := host + ":" + path.Join("/", cmp.Or(q.Volume, "VOLUME"), path.Clean("/"+q.Dir))
	fmt.Fprintf(c.stdout, "mount -t gofs -o invite=%s %s /mnt\n", r.Token, source)
	fmt.Fprintln(c.stderr, "Run this on the client within an hour. Later mounts need no invitation.")
	return nil
}

func (c *cli) clientList(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.ClientList.Call(ctx, c.conn, nil)
	switch {
	case err != nil:
		return err
	case c.json:
		return c.printJSON(list, nil)
	case c.xml:
		x := newXML(nil)
		x.open("clients")
		for _, m := range list {
			x.open("client")
			x.leaf("name", m.Name)
			x.leaf("key", m.Key)
			x.leaf("mayUse", mayUse(&m))
			x.close("client")
		}
		x.close("clients")
		return x.print(c.stdout)
	}
	for _, m := range list {
		fmt.Fprintf(c.stdout, "%-24s %s  %s\n", m.Name, m.Key, mayUse(&m))
	}
	return nil
}

func (c *cli) clientInvitations(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.ClientInvitations.Call(ctx, c.conn, nil)
	return c.show(list, err, func() error {
		for _, n := range list {
			fmt.Fprintf(c.stdout, "%-24s until %s  %s\n", n.Name, n.Expires.Local().Format(time.TimeOnly), n.Grant)
		}
		return nil
	})
}

func (c *cli) clientRevoke(ctx context.Context, args grammar.Args) error {
	err := mgmt.ClientRevoke.Do(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<NAME>")})
	return c.plainly(nil, "client revoke: success", "client revoke: failed: ", err)
}

// mayUse says what a machine may mount.
func mayUse(m *mgmt.InvitedClient) string {
	if !m.Until.IsZero() {
		return "volumes with server.ssl, by its certificate until " + m.Until.Format(time.DateOnly)
	}
	var grants []string
	for _, g := range m.Grants {
		grants = append(grants, g.String())
	}
	return strings.Join(grants, ", ")
}
