package main

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"path"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

const replica2Warning = "A volume with two copies goes on without one of them only if a majority of the pool's " +
	"servers agrees. In a pool of two servers, a crash can stop it until you run 'gofs cluster recover'.\n" +
	"Do you still want to continue?\n"

func (c *cli) volumeCreate(ctx context.Context, args grammar.Args) error {
	if args.Has("size") {
		return c.volumeProvision(ctx, args)
	}
	q, d, err := createRequest(args)
	if err != nil {
		return err
	}
	node, err := mgmt.NodeInfo.Call(ctx, c.conn, nil)
	if err != nil {
		return err
	}
	if err := checkBricks(q.Bricks, node.Host); err != nil {
		return err
	}
	if d.wanted {
		question, err := d.complete(len(q.Bricks), q.Replica)
		if err != nil || question != "" && !c.ask(question) {
			return cmp.Or(err, error(usage{errDeclined.Error()}))
		}
		q.Replica, q.Redundancy = d.bricks, d.redundancy
	}
	if q.Replica == 2 && !q.Force && !c.ask(replica2Warning) {
		return usage{errDeclined.Error()}
	}
	if len(q.Bricks)%max(q.Replica, 1) != 0 {
		return usage{"number of bricks is not a multiple of replica count"}
	}
	r, err := mgmt.VolumeCreate.Call(ctx, c.conn, q)
	if c.xml && refused(err) {
		return newXMLCode(-1, 0, err.Error()).print(c.stdout) // no errno, unlike everywhere else
	}
	if err == nil && q.Sharded {
		fmt.Fprintln(c.stderr, "Sharding has replaced striping, so the volume has features.shard on: files are cut "+
			"into 64 MiB shards, which are spread over all bricks whatever the stripe count.")
	}
	if err == nil && r.Note != "" {
		fmt.Fprintf(c.stderr, "The volume keeps the auth.allow that it had in GlusterFS; %s\n", r.Note)
	}
	return c.acted("create", "volCreate", q.Name, ": please start the volume to access data", r, err)
}

// anyCreatePattern also takes what gofs replaces or refuses, so that it can say so.
const anyCreatePattern = "volume create <NEW-VOLNAME> [stripe <COUNT>] [replica <COUNT>] [arbiter <COUNT>] " +
	"[thin-arbiter <COUNT>] [disperse [<COUNT>]] [disperse-data <COUNT>] [redundancy <COUNT>] [transport <tcp>] " +
	"<NEW-BRICK>... [force]"

// createRequest checks the name and the layout of a new volume, with bricks or with a size.
func createRequest(args grammar.Args) (q *mgmt.CreateReq, d dispersal, err error) {
	q = &mgmt.CreateReq{Name: args.Get("<NEW-VOLNAME>"), Transport: "tcp", Bricks: args.All("<NEW-BRICK>"),
		Force: args.Has("force")}
	err = checkName(q.Name)
	for _, word := range []string{"stripe", "replica", "arbiter", "thin-arbiter", "transport"} {
		if args.Has(word) {
			err = cmp.Or(err, createOption(q, word, args.Get(word)))
		}
	}
	if q.Arbiter > 0 {
		q.Replica = 3
	}
	d, bad := newDispersal(args)
	return q, d, cmp.Or(err, bad)
}

// createOption reads one option and its value.
func createOption(q *mgmt.CreateReq, word, value string) error {
	switch word {
	case "replica":
		n, err := strconv.Atoi(value)
		if err != nil || n < 2 {
			return usage{"replica count should be greater than 1"}
		}
		q.Replica = n
	case "stripe":
		if n, err := strconv.Atoi(value); err != nil || n < 2 {
			return usage{"stripe count should be greater than 1"}
		}
		q.Sharded = true
	case "arbiter":
		if q.Replica == 0 {
			return usage{"arbiter option must be preceded by replica option."}
		}
		if value != "1" || q.Replica != 2 && q.Replica != 3 {
			return usage{"For arbiter configuration, replica count must be 2 and arbiter count must be 1. The 3rd " +
				"brick of the replica will be the arbiter"}
		}
		q.Arbiter = 1
	case "thin-arbiter":
		if q.Replica == 0 {
			return usage{"thin-arbiter option must be preceded by replica option."}
		}
		return usage{"this version of gofs does not support thin arbiters; use replica 2 arbiter 1"}
	case "transport":
		if value != "tcp" {
			return usage{"transport " + value + " is not supported; use tcp"}
		}
	}
	return nil
}

func checkName(name string) error {
	if name == "" || name[0] == '-' || name[0] == '/' {
		return usage{fmt.Sprintf("%q cannot be the name of a volume; begin it with a letter, a digit or '_'", name)}
	}
	if name == "all" || name == "volume" {
		return usage{fmt.Sprintf("%q cannot be the name of a volume.", name)}
	}
	for _, r := range name {
		if r != '-' && r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') {
			return usage{fmt.Sprintf("Volume name should not contain \"%c\" character.\nVolume names can only "+
				"contain alphanumeric, '-' and '_' characters.", r)}
		}
	}
	return nil
}

// checkBricks checks the form of the bricks and cleans their paths. own is the address
// of the daemon: if that is a loopback one, so may those of the bricks, else not.
func checkBricks(bricks []string, own string) error {
	seen := map[string]bool{}
	for i, b := range bricks {
		at := strings.LastIndex(b, ":/")
		if at <= 0 {
			return usage{fmt.Sprintf("Wrong brick type: %s, use <HOSTNAME>:<export-dir-abs-path>", b)}
		}
		host := b[:at]
		b = host + ":" + path.Clean(b[at+1:])
		if isLoopback(host) && (host == "localhost" || !isLoopback(own)) {
			return usage{"Please provide a valid hostname/ip other than localhost, 127.0.0.1 or loopback address " +
				"(0.0.0.0 to 0.255.255.255)."}
		}
		if seen[b] {
			return usage{"Found duplicate exports " + b}
		}
		seen[b] = true
		bricks[i] = b
	}
	return nil
}

func isLoopback(host string) bool {
	a, err := netip.ParseAddr(strings.Trim(host, "[]"))
	if err != nil {
		return host == "localhost"
	}
	a = a.Unmap()
	return a.IsLoopback() || a.IsUnspecified() || a.Is4() && a.As4()[0] == 0
}
