package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

// Placeholders of the commands about S3.
const keyBuckets, keyUser = "<BUCKET[,BUCKET...]>", "<USER[:GROUP]>"

func s3Commands() []command {
	all := []command{
		{pattern: "s3 authority",
			help:     "print the CA certificate that S3 clients need to verify the nodes",
			run:      (*cli).loginAuthority,
			examples: []string{"s3 authority"}},
		{pattern: "s3 bucket create <NAME> {<VOLNAME:/PATH> | <VOLNAME>} [public]",
			help:     "serve a directory of a volume as an S3 bucket, on every node",
			run:      (*cli).bucketCreate,
			featured: true,
			examples: []string{"s3 bucket create photos myvol:/photos", "s3 bucket create downloads web public"}},
		{pattern: "s3 bucket delete <BUCKET>",
			help:     "stop serving a bucket; its files stay",
			run:      (*cli).bucketDelete,
			examples: []string{"s3 bucket delete photos"}},
		{pattern: "s3 bucket list",
			help:     "list the buckets",
			run:      (*cli).bucketList,
			examples: []string{"s3 bucket list"}},
		{pattern: "s3 bucket set <BUCKET> {public|private}",
			help:     "choose whether anybody may download a bucket's objects without a key",
			run:      (*cli).bucketSet,
			examples: []string{"s3 bucket set photos public"}},
		{pattern: "s3 help",
			help: "display help for S3 commands", local: true, run: (*cli).s3Help,
			examples: []string{"s3 help"}},
		{pattern: "s3 key create <NAME> " + keyBuckets + " [read-only] [user " + keyUser + "] " +
			"[id <ID> secret-file <FILE>]",
			help: "create an access key, or enter an existing one (FILE may be -)",
			run:  (*cli).keyCreate, featured: true,
			examples: []string{"s3 key create app photos", "s3 key create viewer photos,downloads read-only user 33:33",
				"s3 key create backup photos id minio-backup secret-file secret.txt"}},
		{pattern: "s3 key delete <KEYNAME>",
			help:     "the same as s3 key revoke",
			run:      (*cli).keyRevoke,
			examples: []string{"s3 key delete app"}},
		{pattern: "s3 key list",
			help:     "list the access keys, without their secrets",
			run:      (*cli).keyList,
			examples: []string{"s3 key list"}},
		{pattern: "s3 key revoke <KEYNAME>",
			help:     "revoke an access key on all nodes",
			run:      (*cli).keyRevoke,
			examples: []string{"s3 key revoke app"}},
		{pattern: "s3 key set <KEYNAME> [buckets " + keyBuckets + "] [read-only|read-write] [user " + keyUser + "]",
			help:     "change what an access key may do",
			run:      (*cli).keySet,
			examples: []string{"s3 key set app buckets photos,downloads", "s3 key set app read-only"}},
		{pattern: "s3 status",
			help:     "show each node's S3 server, and the endpoints",
			run:      (*cli).s3Status,
			examples: []string{"s3 status"}},
	}
	for i := range all {
		all[i].group, all[i].noXML = groupS3, true
	}
	return all
}

func (c *cli) s3Help(context.Context, grammar.Args) error {
	c.helpOf("gofs s3 commands", s3Commands())
	return nil
}

// s3Changed prints how a change has ended. After a success, details returns the warnings and what follows that word.
func (c *cli) s3Changed(command string, r any, err error, details func() (warnings []string, text string)) error {
	if err != nil && !c.json {
		return fmt.Errorf("s3 %s: failed: %w", command, err)
	}
	return c.show(r, err, func() error {
		warnings, text := details()
		fmt.Fprintf(c.stdout, "s3 %s: success%s\n", command, text)
		for _, warning := range warnings {
			fmt.Fprintln(c.stderr, warning)
		}
		return nil
	})
}

// s3Done is s3Changed for a reply that has only warnings.
func (c *cli) s3Done(command string, r *mgmt.S3Reply, err error) error {
	return c.s3Changed(command, r, err, func() ([]string, string) { return r.Warnings, "" })
}

func (c *cli) bucketCreate(ctx context.Context, args grammar.Args) error {
	q := &mgmt.BucketReq{Name: args.Get("<NAME>"), Public: args.Has("public")}
	q.Volume, q.Path, _ = strings.Cut(args.GetOr("<VOLNAME:/PATH>", args.Get("<VOLNAME>")), ":")
	if strings.Contains(q.Volume, "/") {
		return fmt.Errorf("s3 bucket create: failed: %s is not a volume's name. Give the volume and the directory "+
			"in it, as in vol:/photos, and not a path on a mount", q.Volume)
	}
	r, err := mgmt.BucketCreate.Call(ctx, c.conn, q)
	return c.s3Changed("bucket create", r, err, func() ([]string, string) {
		return r.Warnings, fmt.Sprintf(": %s is %s:%s\nEndpoint: %s\nNext, give an application a key: "+
			"gofs s3 key create NAME %[1]s", r.Name, r.Volume, r.Path, r.Endpoint)
	})
}

func (c *cli) bucketDelete(ctx context.Context, args grammar.Args) error {
	r, err := mgmt.BucketDelete.Call(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<BUCKET>")})
	return c.s3Changed("bucket delete", r, err, func() ([]string, string) {
		return r.Warnings, fmt.Sprintf(": %s is no longer served; its files stay in %s:%s\n"+
			"Its keys have lost it. For a new bucket of that name, use: gofs s3 key set", r.Name, r.Volume, r.Path)
	})
}

func (c *cli) bucketSet(ctx context.Context, args grammar.Args) error {
	q := &mgmt.BucketSetReq{Name: args.Get("<BUCKET>"), What: args.Which(mgmt.BucketPublic, mgmt.BucketPrivate)}
	r, err := mgmt.BucketSet.Call(ctx, c.conn, q)
	return c.s3Done("bucket set", r, err)
}

func (c *cli) bucketList(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.BucketList.Call(ctx, c.conn, nil)
	return c.show(list, err, func() error {
		if len(list) == 0 {
			fmt.Fprintln(c.stdout, noBuckets)
			return nil
		}
		w := c.s3Table("Name\tDirectory\tAccess\tCreated")
		for _, b := range list {
			access := mgmt.BucketPrivate
			if b.Public {
				access = mgmt.BucketPublic
			}
			fmt.Fprintf(w, "%s\t%s:%s\t%s\t%s\n", b.Name, b.Volume, b.Path, access,
				b.Created.Local().Format(time.DateTime))
		}
		return w.Flush()
	})
}

const noBuckets = "The pool has no S3 buckets. Create one with 'gofs s3 bucket create NAME VOLUME:/PATH'."

// s3Table begins a table whose cells are separated by tabs.
func (c *cli) s3Table(heading string) *tabwriter.Writer {
	w := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, heading)
	return w
}

func (c *cli) keyCreate(ctx context.Context, args grammar.Args) (err error) {
	q := &mgmt.KeyReq{Name: args.Get("<NAME>"), Buckets: strings.Split(args.Get(keyBuckets), ","),
		ReadOnly: args.Has("read-only"), User: args.Get(keyUser), ID: args.Get("<ID>")}
	if args.Has("id") {
		if q.Secret, err = c.readSecret(args.Get("<FILE>")); err != nil {
			return fmt.Errorf("s3 key create: failed: cannot read the secret: %w; name a file that has it, or - for "+
				"standard input", err)
		}
	}
	r, err := mgmt.KeyCreate.Call(ctx, c.conn, q)
	return c.s3Changed("key create", r, err, func() ([]string, string) { return r.Warnings, describeNewKey(r) })
}

// readSecret returns the first line of a file, or of standard input for "-".
func (c *cli) readSecret(name string) (string, error) {
	const longest = 4096
	var from io.Reader = c.stdin
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return "", err
		}
		defer file.Close()
		from = file
	}
	line, err := newLines(io.LimitReader(from, longest)).ReadString('\n')
	if err != nil && err != io.EOF {
		return "", err
	}
	return strings.TrimRight(line, "\r\n"), nil
}

func describeNewKey(k *mgmt.NewKey) string {
	lines := []string{"", "Access key ID: " + k.ID, "Secret access key: " + cmp.Or(k.Secret, "as given"),
		"Endpoint: " + k.Endpoint}
	if k.Secret != "" {
		lines = append(lines, "The secret will not be shown again.")
	}
	if !k.OwnCertificate {
		lines = append(lines, "Clients have to trust the pool's certificate: gofs s3 authority > gofs-ca.pem")
	}
	return strings.Join(lines, "\n")
}

func (c *cli) keySet(ctx context.Context, args grammar.Args) error {
	q := &mgmt.KeySetReq{Name: args.Get("<KEYNAME>"), User: args.Get(keyUser)}
	if args.Has("buckets") {
		q.Buckets = strings.Split(args.Get(keyBuckets), ",")
	}
	if args.Has("read-only") || args.Has("read-write") {
		q.ReadOnly = new(args.Has("read-only"))
	}
	r, err := mgmt.KeySet.Call(ctx, c.conn, q)
	return c.s3Done("key set", r, err)
}

func (c *cli) keyRevoke(ctx context.Context, args grammar.Args) error {
	r, err := mgmt.KeyRevoke.Call(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<KEYNAME>")})
	return c.s3Done("key revoke", r, err)
}

func (c *cli) keyList(ctx context.Context, _ grammar.Args) error {
	list, err := mgmt.KeyList.Call(ctx, c.conn, nil)
	return c.show(list, err, func() error {
		if len(list) == 0 {
			fmt.Fprintln(c.stdout, "The pool has no S3 keys. Create one with 'gofs s3 key create NAME BUCKET'.")
			return nil
		}
		w := c.s3Table("Name\tID\tAccess\tUser\tCreated\tBuckets")
		for _, k := range list {
			access := "read-write"
			if k.ReadOnly {
				access = "read-only"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%d:%d\t%s\t%s\n", k.Name, k.ID, access, k.UID, k.GID,
				k.Created.Local().Format(time.DateTime), cmp.Or(strings.Join(k.Buckets, ","), "-"))
		}
		return w.Flush()
	})
}

func (c *cli) s3Status(ctx context.Context, _ grammar.Args) error {
	r, err := mgmt.S3Overview.Call(mgmt.InAHurry(ctx), c.conn, nil)
	return c.show(r, err, func() error {
		if len(r.Servers) == 0 {
			fmt.Fprintln(c.stdout, noBuckets)
			return nil
		}
		w := c.s3Table("Node\tOnline\tEndpoint\tRequests\tErrors 4xx\tErrors 5xx")
		for _, s := range r.Servers {
			online := "N"
			if s.Online {
				online = "Y"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%d\n", s.Node, online,
				cmp.Or(strings.TrimSpace(s.Endpoint+" "+s.PlainEndpoint), "-"), s.Requests, s.ClientErrors,
				s.ServerErrors)
		}
		fmt.Fprintln(w)
		for _, s := range r.Servers {
			printS3Problems(w, &s)
		}
		for _, a := range r.Addresses {
			fmt.Fprintf(w, "Floating address %s is on %s\n", a.Address.Addr(), cmp.Or(a.Node, "no node"))
		}
		fmt.Fprintln(w, "Endpoint for applications:", r.Endpoint)
		return w.Flush()
	})
}

func printS3Problems(w io.Writer, s *mgmt.S3Server) {
	if s.Problem != "" {
		fmt.Fprintf(w, "%s: %s\n", s.Node, s.Problem)
	}
	if s.Status == nil {
		return
	}
	for _, bucket := range slices.Sorted(maps.Keys(s.Status.Unreachable)) {
		fmt.Fprintf(w, "%s cannot reach bucket %s: %s\n", s.Node, bucket, s.Status.Unreachable[bucket])
	}
}
