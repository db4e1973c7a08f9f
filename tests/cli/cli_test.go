// Package cli replays GlusterFS's transcripts against real daemons: the words, tables,
// streams and exit codes of the command line. They include deliberate differences: new volumes restrict access
// with auth.allow and client.ssl and have features.bitrot on, and mistakes get a reason or a suggestion on standard
// error.
//
// Every script in testdata has a daemon of its own on a loopback address of its own,
// which "daemon start" starts. It finds in its environment:
//
//	ADDR    the daemon's address
//	BRICKS  an empty directory on a filesystem of its own
//	ROOT    an empty directory on the root partition
//	SOCK    the daemon's unix socket, which gofs uses
package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

func TestScripts(t *testing.T) {
	tier.Root(t)
	tier.Needs(t, "mkfs.ext4")
	bin := t.TempDir()
	gofs, err := gofsd.Build(bin)
	if err != nil {
		t.Fatal(err)
	}
	var last atomic.Int32
	testscript.Run(t, testscript.Params{
		Dir: "testdata",
		Setup: func(e *testscript.Env) error {
			d := &daemon{Node: gofsd.Node{CLI: gofs, Addr: fmt.Sprintf("127.%d.%d.1", 20+os.Getpid()%200, last.Add(1))}}
			e.Values[daemonKey{}] = d
			return d.setup(e, bin)
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"daemon":    daemonCmd,
			"plain":     plainCmd,
			"killbrick": killBrick,
			"waitfor":   waitFor,
			"pool":      poolCmd,
			"replay":    replayCmd,
			"s3server":  s3ServerCmd,
		},
	})
}

type daemonKey struct{}

// daemon is a script's daemon.
type daemon struct {
	gofsd.Node
	peers []*daemon // server2 and server3, after "pool"
}

// setup makes the directories and what is cleaned up after the script.
func (d *daemon) setup(e *testscript.Env, bin string) error {
	var err error
	// Not the script's own directory: its name is too long for a socket.
	if d.Home, err = os.MkdirTemp("", "gofs"); err != nil {
		return err
	}
	if err := os.Chmod(d.Home, 0o755); err != nil {
		return err
	}
	e.Defer(func() { os.RemoveAll(d.Home) })
	// Short, so that a row of the status table is one line.
	bricks := fmt.Sprintf("/dev/shm/g%s", strings.TrimPrefix(d.Addr, "127."))
	// What is there is of a run that was killed: the address is this process's.
	syscall.Unmount(bricks, syscall.MNT_DETACH)
	const disk = `rm -rf $0 $0.img; mkdir $0; mkfs.ext4 -q -b 4096 -I 512 -O ^has_journal $0.img 2G
		mount -o loop,noinit_itable $0.img $0; rm $0.img; rmdir $0/lost+found`
	if out, err := exec.Command("sh", "-ec", disk, bricks).CombinedOutput(); err != nil {
		return fmt.Errorf("making a disk: %w: %s", err, out)
	}
	e.Defer(func() { syscall.Unmount(bricks, syscall.MNT_DETACH); os.Remove(bricks) })
	e.Defer(d.end)
	e.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	e.Setenv("ADDR", d.Addr)
	e.Setenv("BRICKS", bricks)
	e.Setenv("ROOT", d.Home)
	e.Setenv("SOCK", d.Socket())
	e.Setenv("GOFS_SOCK", d.Socket())
	return nil
}

// start starts the daemon and waits until it answers.
func (d *daemon) start(flags ...string) error {
	d.Flags = flags
	if err := d.Launch(); err != nil {
		return err
	}
	return d.Await()
}

// end leaves no process behind.
func (d *daemon) end() {
	for _, p := range d.peers {
		p.End()
	}
	d.End()
}

// daemon start [FLAG...] | stop | kill
func daemonCmd(ts *testscript.TestScript, neg bool, args []string) {
	d := ts.Value(daemonKey{}).(*daemon)
	if neg || len(args) == 0 {
		ts.Fatalf("usage: daemon start [FLAG...] | stop | kill")
	}
	switch args[0] {
	case "start":
		ts.Check(d.start(args[1:]...))
	case "stop":
		ts.Check(d.Terminate())
	case "kill":
		d.KillDaemon()
	default:
		ts.Fatalf("daemon %s?", args[0])
	}
}

var (
	uuids  = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`)
	rows   = regexp.MustCompile(`(?m)(4915\d)( +0 +Y +)\d+ *$`)
	healer = regexp.MustCompile(`^(Self-heal Daemon on \S+ +N/A +N/A +Y +)\d+ *$`)
	pids   = regexp.MustCompile(`<pid>[0-9]+</pid>`)
)

// plain FROM TO copies a file or stdout with what differs from run to run replaced:
// UUIDs by UUID, processes by PID, the daemon's address by server1 and the bricks'
// directory by /bricks.
func plainCmd(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: plain FROM TO")
	}
	text := ts.ReadFile(args[0])
	text = uuids.ReplaceAllString(text, "UUID")
	text = pids.ReplaceAllString(text, "<pid>PID</pid>")
	// The table's columns are as wide as they are: names are padded again.
	var out strings.Builder
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		table := rows.MatchString(line) || strings.Contains(line, "N/A       N/A        N       N/A")
		line = rows.ReplaceAllString(line, "${1}${2}PID")
		if healer.MatchString(line) {
			line, table = healer.ReplaceAllString(line, "${1}PID"), true
		}
		line = strings.ReplaceAll(line, ts.Getenv("ADDR")+":"+ts.Getenv("BRICKS"), "server1:/bricks")
		line = strings.ReplaceAll(line, ts.Getenv("BRICKS"), "/bricks")
		line = strings.ReplaceAll(line, ts.Getenv("ADDR"), "server1")
		if table {
			line = strings.Join(strings.Fields(line), " ")
		}
		out.WriteString(line + "\n")
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[1]), []byte(out.String()), 0o644))
}

// killbrick PATH kills the process of a brick.
func killBrick(ts *testscript.TestScript, neg bool, args []string) {
	d := ts.Value(daemonKey{}).(*daemon)
	if neg || len(args) != 1 {
		ts.Fatalf("usage: killbrick PATH")
	}
	file := strings.ReplaceAll(strings.TrimPrefix(args[0], "/"), "/", "-")
	found, err := filepath.Glob(d.Home + "/run/vols/*/*-" + file + ".pid")
	ts.Check(err)
	if len(found) != 1 {
		ts.Fatalf("brick %s has pid files %v", args[0], found)
	}
	pids := gofsd.Running(found[0])
	if len(pids) == 0 {
		ts.Fatalf("brick %s does not run", args[0])
	}
	ts.Check(syscall.Kill(pids[0], syscall.SIGKILL))
}

// waitfor REGEXP COMMAND... runs the command until its output matches, for 20 seconds.
func waitFor(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: waitfor REGEXP COMMAND...")
	}
	re := regexp.MustCompile("(?m)" + args[0])
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	var out []byte
	for ctx.Err() == nil {
		cmd := exec.CommandContext(ctx, args[1], args[2:]...)
		if strings.HasPrefix(args[1], "gofs") {
			cmd = exec.CommandContext(ctx, ts.Value(daemonKey{}).(*daemon).CLI, args[2:]...)
		}
		cmd.Env = append(os.Environ(), "GOFS_SOCK="+ts.Getenv("SOCK"))
		out, _ = cmd.CombinedOutput()
		if re.Match(out) {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	ts.Fatalf("%v never said %s; last:\n%s", args[1:], args[0], out)
}
