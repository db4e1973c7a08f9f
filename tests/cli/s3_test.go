package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
)

// TestMain lets the test's binary stand in for gofs-s3.
func TestMain(m *testing.M) {
	c, isChild, err := child.Inherited(os.Args)
	if !isChild {
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err == nil {
		err = child.Run(ctx, c, followS3Config)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// followS3Config talks to the daemon as an S3 server does, and serves nothing. It finds port 1 taken.
func followS3Config(ctx context.Context, p child.Process) error {
	var status atomic.Pointer[mgmt.S3Status]
	status.Store(&mgmt.S3Status{Problem: "it is starting"})
	routes := p.Routes(nil)
	mgmt.AskS3Status.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.S3Status, error) {
		return status.Load(), nil
	})
	return p.Serve(ctx, routes, mgmt.S3ConfigID, func(text string) error {
		var c mgmt.S3Config
		err := json.Unmarshal([]byte(text), &c)
		status.Store(&mgmt.S3Status{Revision: c.Revision, Problem: map[int]string{1: "port 1 is in use"}[c.Port]})
		return err
	})
}

// s3server install | remove puts the stand-in beside the daemon's gofs, or takes it away. Its first use has to come
// before the daemon's start: it gives that a copy of gofs, since other tests need the real server beside the original.
func s3ServerCmd(ts *testscript.TestScript, neg bool, args []string) {
	d := ts.Value(daemonKey{}).(*daemon)
	if neg || len(args) != 1 {
		ts.Fatalf("usage: s3server install | remove")
	}
	if own := ts.MkAbs("gofs"); d.CLI != own {
		ts.Check(exec.Command("cp", d.CLI, own).Run())
		d.CLI = own
	}
	ts.Check(os.RemoveAll(child.S3Program(d.CLI)))
	if args[0] == "install" {
		self, err := os.Executable()
		ts.Check(err)
		ts.Check(os.Symlink(self, child.S3Program(d.CLI)))
	}
}
