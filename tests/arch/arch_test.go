// Package arch holds the layering of gofs as a test: which package may not import which,
// and why. The table is the architecture; it cannot rot.
package arch

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/gofs/gofs/"

// A law forbids some packages to import others. Both sides are lists of package paths
// below the module; "x/..." is x and all below it. What is in unless is allowed.
type law struct {
	of, not string
	unless  string // for packages or for what they import
	why     string
}

var laws = []law{
	{of: "xlators/fop", not: "...", why: "the nouns are at the bottom: nothing is below them"},
	{of: "xlators/xlator", not: "...", unless: "internal/parse xlators/fop",
		why: "the waist knows the nouns, and how options are written"},
	{of: "internal/rules/retention", not: "...", unless: "xlators/fop",
		why: "bricks and daemons must come to the same answer"},
	{of: "volfile", not: "...", why: "the volfile is pure text"},
	{of: "volfile/volgen", not: "...", unless: "internal/rules/feature internal/parse internal/rules/retention volfile",
		why: "volfiles are made from values, not from a running daemon"},
	{of: "cluster/quorum cluster/changes", not: "...", why: "they are pure"},
	{of: "cluster/...", not: "afr/... dht/... xlators/... protocol/... server/... client/... cmd/... volfile/...",
		unless: "xlators/fop xlators/xlator", why: "replicated and dispersed sets share it"},
	{of: "afr/changelog", not: "...", unless: "xlators/fop cluster/quorum cluster/changes",
		why: "verdicts about copies are pure"},
	{of: "ec ec/code", not: "...", unless: "ec/code xlators/fop xlators/xlator cluster/quorum",
		why: "the data path of a dispersed set knows nothing of locks and blame"},
	{of: "ec/disperse", not: "...", unless: "afr/... cluster/... ec/code xlators/fop xlators/xlator",
		why: "it only joins that data path to a replica set"},
	{of: "afr/... cluster/...", not: "ec/...", why: "dispersal builds on replication, through afr.Set and heal.Format"},
	{of: "dht/... xlators/... protocol/... server/mgmt/...", not: "ec/disperse", why: "it is a translator, like afr"},
	{of: "dht/layout", not: "...", unless: "xlators/fop", why: "where a name belongs is pure"},
	{of: "dht/placement", not: "...", unless: "xlators/fop", why: "where a directory belongs is pure"},
	{of: "dht/directory dht/intent", not: "dht/...", unless: "dht/layout dht/placement dht/subvols",
		why: "lookups start recovery, so recovery must not depend on them"},

	{of: "afr/... dht/... xlators/...", not: "protocol/... server/... client/... cmd/...",
		why: "a translator does not know that a network or a process exists"},
	{of: "afr/... dht/... xlators/...", not: "volfile/...", unless: "xlators/graph",
		why: "only graph turns text into translators"},
	{of: "afr/...", not: "dht/... xlators/...", unless: "xlators/fop xlators/xlator",
		why: "translators are siblings: they meet in a volfile only"},
	{of: "dht/...", not: "afr/... xlators/...", unless: "xlators/fop xlators/xlator",
		why: "translators are siblings: they meet in a volfile only"},
	{of: "...", not: "dht/migrate", unless: "server/workers/rebalance", why: "only the server's mover copies files"},
	{of: "xlators/...", not: "afr/... dht/...", why: "translators are siblings: they meet in a volfile only"},
	{of: "xlators/...", not: "xlators/...",
		unless: "xlators/fop xlators/xlator xlators/brick/posix/checksum xlators/testing/xlatortest",
		why:    "translators are siblings: they meet in a volfile only"},
	{of: "...", not: "xlators/brick/...", unless: "server/brick/... xlators/brick/posix/checksum",
		why: "they run only in a brick"},
	{of: "server/brick/...", not: "xlators/client/... afr/... dht/... client/...", unless: "afr/changelog dht/guard",
		why: "a brick is no client"},

	{of: "protocol/client protocol/server protocol/wire",
		not: "server/... client/... cmd/... protocol/mgmt volfile/... afr/... dht/...",
		why: "the wire carries fops for any translator"},
	{of: "protocol/snap", not: "...", unless: "protocol/mgmt xlators/fop internal/rules/timeouts",
		why: "daemons and bricks share it"},
	{of: "protocol/geo", not: "...", unless: "protocol/mgmt protocol/snap xlators/fop",
		why: "daemons and workers share it"},
	{of: "server/workers/georep", not: "...",
		unless: "client/recovery internal/rules/timeouts protocol/geo protocol/mgmt protocol/snap xlators/fop " +
			"xlators/xlator",
		why: "it works between any two kinds of volume"},
	{of: "protocol/oncrpc", not: "...", why: "it only decodes and encodes"},
	{of: "protocol/portmap", not: "...", unless: "protocol/oncrpc protocol/strangers", why: "it knows only ports"},
	{of: "protocol/gluster", not: "...", unless: "xlators/fop", why: "it only decodes and encodes"},
	{of: "protocol/mgmt", not: "...",
		unless: "internal/rules/feature internal/rules/jobkind internal/rules/retention internal/sleep",
		why:    "the management protocol is values and frames"},

	{of: "internal/rules/feature", not: "...", why: "every format depends on the level"},
	{of: "internal/rules/jobkind", not: "...", why: "the state machine, bricks and the command line all read it"},
	{of: "internal/installed", not: "...", unless: "internal/rules/feature", why: "daemons and mounts both use it"},
	{of: "internal/durable", not: "...", unless: "internal/tuning", why: "a file on the disk is below everything"},
	{of: "internal/disk/brickid", not: "...", unless: "internal/durable",
		why: "the daemon and the brick's process both read it"},
	{of: "internal/disk/blocksum", not: "...", unless: "xlators/fop", why: "bricks and mounts both verify blocks"},
	{of: "...", not: "xlators/brick/posix/checksum", unless: "xlators/brick/posix server/brick",
		why: "only posix sees every change of a file"},
	{of: "internal/rules/tally", not: "...", unless: "xlators/fop internal/rules/timeouts",
		why: "the books of quotas are pure"},
	{of: "internal/disk/healindex", not: "...", unless: "xlators/fop", why: "it reads a brick that may not be running"},
	{of: "internal/disk/ballast", not: "...", why: "the daemon and the bricks both use it"},
	{of: "internal/rules/timeouts", not: "...", why: "clients and bricks must agree on them"},
	{of: "internal/assert", not: "...", why: "anything may have invariants"},
	{of: "internal/parse", not: "...", why: "anything may read what people type"},
	{of: "internal/grammar", not: "...", unless: "internal/parse", why: "it knows the notation, and no command"},
	{of: "internal/sleep", not: "...", why: "anything may have to wait"},
	{of: "internal/logfile", not: "...", why: "a log is a file"},
	{of: "internal/systemd internal/utab internal/disk/project", not: "...",
		why: "they speak to the operating system only"},
	{of: "internal/disk/diskstats", not: "...", unless: "internal/utab", why: "it speaks to the operating system only"},
	{of: "internal/tuning", not: "...", why: "work-arounds know nothing of what they speed up"},
	{of: "internal/inspect", not: "...", unless: "protocol/mgmt xlators/iostats",
		why: "bricks, mounts and the daemon share it"},
	{of: "protocol/rest", not: "...", unless: "protocol/mgmt", why: "programs outside this module use it"},
	{of: "server/adopt/glusterd", not: "...", unless: "internal/durable protocol/gluster xlators/fop",
		why: "it knows only GlusterFS"},
	{of: "server/mgmt/doctor", not: "...",
		unless: "internal/rules/jobkind protocol/mgmt cluster/quorum server/mgmt/safety",
		why:    "findings are pure"},
	{of: "server/mgmt/safety", not: "...", unless: "protocol/mgmt cluster/quorum server/mgmt/store",
		why: "whether a brick may go is pure"},
	{of: "server/mgmt/web", not: "...",
		unless: "internal/parse protocol/mgmt protocol/rest protocol/strangers server/mgmt/store server/mgmt/audit",
		why:    "the API reaches the daemon through the methods that the command line uses"},
	{of: "server/child", not: "...", unless: "internal/inspect internal/logfile internal/rules/feature protocol/mgmt",
		why: "the daemon and all its children share it"},
	{of: "server/brick/... server/workers/... server/frontends/...", not: "server/mgmt/...",
		unless: "server/mgmt/store", why: "a child knows its daemon through server/child and protocol/mgmt"},
	{of: "server/brick/stack", not: "server/... protocol/...", why: "tests run it without a process or a network"},
	{of: "server/mgmt/metrics", not: "...", unless: "protocol/mgmt", why: "it shows values; others gather them"},

	{of: "server/mgmt/store", not: "...", unless: "internal/durable internal/rules/feature internal/rules/jobkind",
		why: "the state machine depends on nothing that could differ between nodes"},
	{of: "server/mgmt/audit", not: "...", unless: "protocol/mgmt internal/logfile",
		why: "it notes what others tell it"},
	{of: "server/mgmt/portmap", not: "...", unless: "internal/durable", why: "ports are this node's alone"},
	{of: "server/mgmt/pool", not: "server/... volfile/...",
		unless: "server/mgmt/store server/mgmt/members volfile/volgen",
		why:    "a pool is nodes and their log; it knows no bricks"},
	{of: "server/mgmt/volfiles", not: "server/...", unless: "server/mgmt/store",
		why: "volfiles are made from the configuration alone"},
	{of: "server/mgmt/planner", not: "...",
		unless: "internal/parse protocol/mgmt server/mgmt/placement server/mgmt/store server/mgmt/safety " +
			"volfile/volgen",
		why: "plans are pure"},
	{of: "server/mgmt/events", not: "...",
		unless: "internal/durable internal/rules/feature internal/sleep protocol/mgmt server/mgmt/store",
		why:    "it records what others have found and done"},
	{of: "server/mgmt/placement", not: "...", unless: "protocol/mgmt", why: "where a brick belongs is pure"},
	{of: "server/mgmt/devices", not: "server/mgmt/volumes server/mgmt/provision",
		why: "a node's disks follow the configuration, not commands"},
	{of: "server/mgmt/bricks", not: "server/mgmt/volumes",
		why: "a node's bricks follow the configuration, not commands"},
	{of: "server/mgmt/...",
		not: "server/brick/... xlators/... afr/... dht/... client/... " +
			"protocol/wire protocol/server protocol/client",
		unless: "xlators/fop", why: "the daemon starts bricks; it is not one"},
	{of: "server/...", not: "client/... cmd/...", unless: "client/volume client/recovery",
		why: "a server may be a client of a volume, but does not mount"},
	{of: "client/volume", not: "client/...", unless: "client/recovery",
		why: "every front end builds on it, also those without FUSE"},
	{of: "client/recovery", not: "...",
		unless: "internal/rules/receipt internal/sleep internal/rules/timeouts xlators/fop xlators/xlator",
		why:    "it works between any front end and any graph"},
	{of: "client/gofs", not: "client/...", unless: "client/volume client/recovery",
		why: "programs outside this module use it, and need no FUSE"},
	{of: "client/fstool", not: "...", unless: "client/gofs", why: "it shows that the public API is enough"},
	{of: "s3/...", not: "...", unless: "client/gofs internal/... protocol/mgmt protocol/strangers server/child",
		why: "the S3 server reaches volumes through the public library, and its daemon as any child does"},
	{of: "client/...", not: "server/... cmd/...", why: "a mount does not serve"},
	{of: "afr/... dht/... xlators/... protocol/... server/... client/... volfile/...", not: "tests/...",
		why: "tests are above everything"},
	{of: "...", not: "xlators/testing/xlatortest", why: "the conformance suite is for tests"},
}

// nouns that name no responsibility.
var vague = []string{"util", "utils", "common", "helper", "helpers", "manager", "misc", "core", "types"}

// list returns what "go list" prints with these flags for the packages of the main module and of the S3 server's.
func list(t *testing.T, flags ...string) (text string) {
	t.Helper()
	for _, dir := range []string{"../..", "../../s3"} {
		out, err := exec.Command("go", slices.Concat([]string{"-C", dir, "list"}, flags, []string{"./..."})...).Output()
		if err != nil {
			t.Fatalf("go list in %s: %v", dir, err)
		}
		text += string(out)
	}
	return text
}

// imports returns those packages with what each imports outside of tests.
func imports(t *testing.T) map[string][]string {
	t.Helper()
	all := map[string][]string{}
	for d := json.NewDecoder(strings.NewReader(list(t, "-json=ImportPath,Imports,Doc"))); ; {
		var p struct {
			ImportPath string
			Imports    []string
		}
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		name := strings.TrimPrefix(p.ImportPath, module)
		all[name] = nil
		for _, i := range p.Imports {
			if in, ok := strings.CutPrefix(i, module); ok {
				all[name] = append(all[name], in)
			}
		}
	}
}

// in tells whether pkg is in a list of patterns.
func in(pkg, list string) bool {
	for p := range strings.FieldsSeq(list) {
		root, below := strings.CutSuffix(p, "/...")
		if p == "..." || pkg == root || below && strings.HasPrefix(pkg, root+"/") {
			return true
		}
	}
	return false
}

func TestLayering(t *testing.T) {
	all := imports(t)
	if len(all) < 5 {
		t.Fatalf("go list found %d packages; the test looks at the wrong place", len(all))
	}
	for pkg, imported := range all {
		for _, l := range laws {
			if !in(pkg, l.of) || in(pkg, l.unless) && l.of != pkg || strings.HasPrefix(pkg, "tests/") {
				continue
			}
			for _, i := range imported {
				if i == "internal/assert" { // it has no effect on the product
					continue
				}
				if in(pkg, "s3/...") && in(i, "s3/...") { // one module
					continue
				}
				// What is below a package's own folder is its own business.
				if in(i, l.not) && !in(i, l.unless) && (!strings.HasPrefix(i, pkg+"/") || i == l.not) &&
					!strings.HasPrefix(pkg, i+"/") {
					t.Errorf("%s imports %s: %s", pkg, i, l.why)
				}
			}
		}
	}
}

func TestPackageNames(t *testing.T) {
	for pkg := range imports(t) {
		for part := range strings.SplitSeq(pkg, "/") {
			for _, v := range vague {
				if part == v {
					t.Errorf("package %s: %q names no responsibility", pkg, part)
				}
			}
		}
	}
}

// Every package says what it is for, in exactly one file.
func TestPackageDocs(t *testing.T) {
	for line := range strings.Lines(list(t, "-f", "{{.ImportPath}}\t{{len .Doc}}\t{{len .GoFiles}}")) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		if f[1] == "0" && f[2] != "0" {
			t.Errorf("package %s has no package comment", f[0])
		}
	}
}

// A program that uses a volume without mounting it must not have to link FUSE.
func TestVolumeNeedsNoFUSE(t *testing.T) {
	deps, err := exec.Command("go", "list", "-deps", module+"client/volume").Output()
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(deps), "go-fuse") {
		t.Error("client/volume depends on go-fuse")
	}
}
