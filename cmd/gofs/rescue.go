package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func rescueCommands() []command {
	return []command{
		{pattern: "pool backup <FILE>",
			help:  "save the secrets, clients, logins and webhooks, which data disks lack",
			group: groupPool, noXML: true, run: (*cli).poolBackup,
			examples: []string{"pool backup gofs.backup"}},
		{pattern: "pool import [server <HOSTNAME>]... [from <DIRECTORY>]... [use <DISK>] [force]",
			help:  "bring back a pool, or a replaced server's bricks, from the data disks",
			group: groupPool, noXML: true, long: true, run: (*cli).poolImport,
			examples: []string{"pool import", "pool import server s3", "pool import from s1:/var/bricks"}},
		{pattern: "pool restore <FILE>",
			help:  "add what a backup has to a pool that has been imported",
			group: groupPool, noXML: true, yields: true, run: (*cli).poolRestore,
			examples: []string{"pool restore gofs.backup"}},
	}
}

func (c *cli) poolImport(ctx context.Context, args grammar.Args) error {
	if err := c.addReplacements(ctx, args.All("server")); err != nil {
		return err
	}
	q := &mgmt.ImportReq{From: args.All("from"), Use: args.Get("use"), Force: args.Has("force")}
	fmt.Fprintln(c.stderr, "Searching the disks of all servers...")
	plan, err := mgmt.PoolImport.Call(ctx, c.conn, q)
	if err != nil {
		return c.outcome("pool import", nil, err)
	}
	if !c.json {
		printImportPlan(c.stdout, plan)
	}
	if plan.Digest != "" && (c.script || !c.json) {
		if !c.ask("Import these disks? The servers that had them must not be using them.") {
			return errDeclined
		}
		q.Accept = plan.Digest
		if plan, err = mgmt.PoolImport.Call(ctx, c.conn, q); err != nil {
			return c.outcome("pool import", nil, err)
		}
	}
	return c.endImport(plan)
}

// addReplacements probes new servers, which may have the names of lost ones.
func (c *cli) addReplacements(ctx context.Context, hosts []string) error {
	for _, host := range hosts {
		if !validHost(host) {
			return c.badHost(host)
		}
	}
	question := "Add " + strings.Join(hosts, ", ") + " to the pool, in place of any lost node of that name?"
	if len(hosts) > 0 && !c.ask(question) {
		return errDeclined
	}
	for _, host := range hosts {
		if _, err := mgmt.PeerReplace.Call(ctx, c.conn, &mgmt.NameReq{Name: host}); err != nil {
			return c.outcome("pool import", nil, err)
		}
	}
	return nil
}

// endImport says how an import has ended. With --json and without --yes, that is after its plan.
func (c *cli) endImport(plan *mgmt.ImportPlan) error {
	switch {
	case c.json && plan.Done:
		return c.printJSON(plan, nil)
	case c.json:
		return cmp.Or(c.printJSON(plan, nil), error(failure{1}))
	case !plan.Done:
		return errors.New("pool import: failed: nothing was imported\n" + strings.Join(plan.Obstacles, "\n"))
	}
	fmt.Fprintln(c.stdout, "pool import: success")
	if plan.Source != "" {
		fmt.Fprintln(c.stderr, "Invited clients, logins and webhooks are not on the disks. Run 'gofs pool restore "+
			"FILE' if you have a backup, or else create them again.")
	}
	return nil
}

func printImportPlan(out io.Writer, plan *mgmt.ImportPlan) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer w.Flush()
	if len(plan.Disks) > 0 {
		fmt.Fprintln(w, "DISK\tPOOL\tWAS IN\tGENERATION\tWRITTEN\tBRICKS\tPLAN")
	}
	for _, d := range plan.Disks {
		origin := "-\t-\t-\t-"
		if d.Pool != "" {
			origin = fmt.Sprintf("%.8s\t%s\t%d\t%s", printable(d.Pool), printable(d.Server), d.Generation,
				d.Written.Local().Format(time.DateTime))
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", printable(d.Name), origin, d.Bricks, cmp.Or(printable(d.Verdict), "-"))
	}
	if len(plan.Volumes) > 0 {
		fmt.Fprintln(w, "\nVOLUME\tSTATUS\tBRICKS\tSNAPSHOTS")
	}
	for _, v := range plan.Volumes {
		fmt.Fprintf(w, "%s\t%s\t%d of %d\t%d\n", printable(v.Name), printable(v.Status), v.Found, v.Bricks,
			v.Snapshots)
	}
	if plan.Source != "" {
		fmt.Fprintf(w, "\nThe configuration is that on %s.\n", printable(plan.Source))
	}
	for _, note := range plan.Notes {
		fmt.Fprintln(w, printable(note))
	}
}

func (c *cli) poolBackup(ctx context.Context, args grammar.Args) error {
	text, err := mgmt.PoolBackup.Call(ctx, c.conn, nil)
	if err == nil {
		if err := writeSecret(args.Get("<FILE>"), text); err != nil {
			return fmt.Errorf("pool backup: failed: %w", err)
		}
		fmt.Fprintln(c.stderr, "The file has the pool's secrets; keep it safe on another machine.")
	}
	return c.outcome("pool backup", nil, err)
}

// writeSecret replaces a file in one step by one that only its owner can read. Others may be able to write to its
// directory, so the temporary name cannot be foreseen.
func writeSecret(path string, text []byte) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file; name one", path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".gofs-backup")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(text)
	if err := errors.Join(err, durable.Sync(f), f.Close()); err != nil {
		return err
	}
	return durable.Rename(f.Name(), path)
}

func (c *cli) poolRestore(ctx context.Context, args grammar.Args) error {
	f, err := os.Open(args.Get("<FILE>"))
	if err != nil {
		return fmt.Errorf("pool restore: failed: %w", err)
	}
	defer f.Close()
	q := &mgmt.PoolRestoreReq{DryRun: true}
	if q.Backup, err = io.ReadAll(io.LimitReader(f, mgmt.MaxFrame/2)); err != nil {
		return fmt.Errorf("pool restore: failed: %w", err)
	}
	r, err := mgmt.PoolRestore.Call(ctx, c.conn, q)
	if err != nil || len(r.Added) == 0 {
		return c.plainly(r, "pool restore: success: the pool already has all of it", "pool restore: failed: ", err)
	}
	if !c.json {
		fmt.Fprintf(c.stdout, "The backup of %s adds:\n", r.Made.Local().Format(time.DateTime))
		for _, what := range r.Added {
			fmt.Fprintln(c.stdout, " ", printable(what))
		}
	}
	if !c.ask("Any of these that was revoked since then works again. Do you want to continue?") {
		return errDeclined
	}
	q.DryRun = false
	r, err = mgmt.PoolRestore.Call(ctx, c.conn, q)
	return c.outcome("pool restore", r, err)
}
