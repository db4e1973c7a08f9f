// Package adopt moves pools of three real GlusterFS servers to gofs and back. rig.sh, which provides the machines, can
// also be used by hand.
package adopt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// gofs is the binary that the machines run.
var gofs string

func TestMain(m *testing.M) {
	var err error
	switch { // the machines run this binary too
	case len(os.Args) == 3 && os.Args[1] == "writer":
		err = runWriter(os.Args[2])
	case len(os.Args) == 3 && os.Args[1] == "populate":
		err = populate("/srv/vol", os.Args[2])
	default:
		os.Exit(gofsd.Main(m, &gofs))
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

const (
	patience = 5 * time.Minute
	adopt    = "gofs adopt --yes --via ssh"
	undo     = adopt + " --undo"
)

type rig struct {
	*testing.T
	dir string
}

func newRig(t *testing.T) *rig {
	tier.All(t)
	tier.Needs(t, "glusterd", "mkfs.xfs")
	r := &rig{t, t.TempDir()}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := r.try("s1", "tail -n 15 /var/log/gofs/*.log /var/log/glusterfs/glusterd.log; "+
				"ssh c1 'tail -n 30 /var/log/glusterfs/*.log'")
			t.Log(logs)
		}
		r.do("down")
	})
	r.do("up", gofs)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
	r.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "./rig.sh", args...)
	cmd.Env, cmd.WaitDelay = append(os.Environ(), "RIG="+r.dir), 10*time.Second
	return cmd
}

// do runs rig.sh.
func (r *rig) do(args ...string) {
	r.Helper()
	if out, err := r.command(args...).CombinedOutput(); err != nil {
		r.Fatalf("%s: %v\n%s", args, err, out)
	}
}

// try runs a script on a machine, where "pids PATTERN" lists that machine's processes.
func (r *rig) try(host, script string) (string, error) {
	out, err := r.command("on", host, `set -e; pids() { pgrep --ns $$ --nslist net -f "$1"; }; `+script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s: %s: %w\n%s", host, script, err, out)
	}
	return string(out), err
}

func (r *rig) on(host, script string) string {
	r.Helper()
	out, err := r.try(host, script)
	r.must(err)
	return out
}

func (r *rig) await(host, script string) {
	r.Helper()
	r.must(gofsd.Eventually(2*time.Minute, func() error { _, err := r.try(host, script); return err }))
}

// refuses runs a script that has to fail, and to print something that matches each pattern.
func (r *rig) refuses(host, script string, patterns ...string) {
	r.Helper()
	out, err := r.try(host, script)
	for _, pattern := range patterns {
		if err == nil || !regexp.MustCompile(pattern).MatchString(out) {
			r.Fatalf("%s should fail with %q, but printed:\n%s", script, pattern, out)
		}
	}
}

// volume creates a GlusterFS volume with a brick on each server, and mounts it on the client. Options are "KEY VALUE".
func (r *rig) volume(name, kind, server string, options ...string) {
	r.Helper()
	r.on("s1", fmt.Sprintf("gluster --mode=script volume create %s %s s{1,2,3}:/srv/%[1]s", name, kind))
	for _, o := range options {
		r.on("s1", "gluster --mode=script volume set "+name+" "+o)
	}
	r.on("s1", "gluster volume start "+name)
	r.await("s1", "gluster volume status "+name+" | grep -c '^Brick.* Y ' | grep 3")
	r.on("c1", fmt.Sprintf("mkdir /mnt/%s; mount -t glusterfs %s:/%[1]s /mnt/%[1]s", name, server))
}

// follow runs the commands below a heading of docs/manual/migrating.md, and answers their questions with yes.
func (r *rig) follow(host, heading string) string {
	r.Helper()
	text, err := os.ReadFile("../../docs/manual/migrating.md")
	r.must(err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	block := regexp.MustCompile("(?s)```sh\n(.*?)```").FindStringSubmatch(section)
	if block == nil {
		r.Fatalf("docs/manual/migrating.md has no commands under %q", heading)
	}
	return r.on(host, "{\n"+block[1]+"} <<<y")
}
