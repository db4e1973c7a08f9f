package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func addressCommands() []command {
	return []command{
		{pattern: "address add <ADDRESS/LENGTH> [interface <NAME>]",
			help:  "add an IP address for NFS and S3 clients that stays on a healthy node",
			group: groupPool, run: (*cli).addressAdd,
			examples: []string{"address add 10.0.0.100/24", "address add fd00::100/64 interface bond0"}},
		{pattern: "address list",
			help:  "show which node has each floating address",
			group: groupPool, run: (*cli).addressList,
			examples: []string{"address list"}},
		{pattern: "address remove <ADDRESS>",
			help:  "remove a floating address; its clients wait until they are unmounted",
			group: groupPool, run: (*cli).addressRemove,
			examples: []string{"address remove 10.0.0.100"}},
	}
}

func (c *cli) addressAdd(ctx context.Context, args grammar.Args) error {
	q := &mgmt.AddressReq{Address: args.Get("<ADDRESS/LENGTH>"), Interface: args.Get("interface")}
	a, err := mgmt.AddressAdd.Call(ctx, c.conn, q)
	if done, err := c.report(a, err, func() error { return c.addressesXML([]mgmt.Address{*a}) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("address add: failed: %w", err)
	}
	if a.State == mgmt.AddressServed {
		fmt.Fprintf(c.stdout, "address add: success: %s is on %s\n", a.Address.Addr(), a.Node)
	} else {
		fmt.Fprintf(c.stdout, "address add: success, but no node has %s yet\n", a.Address.Addr())
	}
	c.printUnfit(a)
	return nil
}

func (c *cli) addressRemove(ctx context.Context, args grammar.Args) error {
	err := mgmt.AddressRemove.Do(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<ADDRESS>")})
	return c.plainly(nil, "address remove: success", "address remove: failed: ", err)
}

func (c *cli) addressList(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.AddressList.Call(mgmt.InAHurry(ctx), c.conn, nil)
	if done, err := c.report(list, err, func() error { return c.addressesXML(list) }); done {
		return err
	}
	if err != nil {
		return err
	}
	if len(list) == 0 {
		fmt.Fprintln(c.stdout, "The pool has no floating addresses. Add one with 'gofs address add ADDRESS/LENGTH'.")
		return nil
	}
	const row = "%-30s %-10s %-9s %s\n"
	fmt.Fprintf(c.stdout, row, "Address", "Interface", "State", "Node")
	for _, a := range list {
		fmt.Fprintf(c.stdout, row, a.Address, cmp.Or(a.Interface, "auto"), a.State, cmp.Or(a.Node, "-"))
	}
	for _, a := range list {
		c.printUnfit(&a)
	}
	return nil
}

func (c *cli) printUnfit(a *mgmt.Address) {
	for _, node := range slices.Sorted(maps.Keys(a.Unfit)) {
		fmt.Fprintf(c.stderr, "%s is kept away from %s: %s\n", a.Address.Addr(), node, a.Unfit[node])
	}
}

func (c *cli) addressesXML(list []mgmt.Address) error {
	x := newXML(nil)
	x.open("addresses")
	for _, a := range list {
		x.open("address")
		x.leaf("prefix", a.Address)
		x.leaf("interface", a.Interface)
		x.leaf("state", a.State)
		x.leaf("node", a.Node)
		x.close("address")
	}
	x.close("addresses")
	return x.print(c.stdout)
}
