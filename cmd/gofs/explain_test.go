package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gofs/gofs/client/mount"
	"github.com/gofs/gofs/protocol/mgmt"
	daemon "github.com/gofs/gofs/server/mgmt"
)

// runOffline runs a command line with no daemon to connect to.
func runOffline(t *testing.T, line string) (stdout, stderr string, status int) {
	t.Setenv("GOFS_SOCK", "/nonexistent/gofsd.socket")
	var out, errs strings.Builder
	c := &cli{stdout: &out, stderr: &errs}
	status = c.main(t.Context(), strings.Fields(line))
	return out.String(), errs.String(), status
}

func TestEveryCommandHasHelp(t *testing.T) {
	for _, cmd := range allCommands() {
		name := cmd.name()
		if !slices.Contains(groups(), cmd.group) || len(cmd.examples) == 0 || cmd.help == "" {
			t.Errorf("%s needs a group, a description and an example", name)
			continue
		}
		for _, line := range []string{"--help", "-h", cmd.words[0] + " --help"} {
			out, _, status := runOffline(t, line)
			listed := strings.Contains(out, " "+name+" ") || strings.Contains(out, "\n  "+name+"\n") // if it is long
			if status != 0 || !listed || !strings.Contains(out, cmd.summary()) ||
				!strings.Contains(out, "Examples:") {
				t.Errorf("gofs %s: status %d, want %s and examples in:\n%s", line, status, name, out)
			}
		}
		example := cmd.examples[0]
		for _, line := range []string{name + " --help", "help " + name, "-h " + example, example + " --nosuch -h"} {
			out, errs, status := runOffline(t, line)
			if status != 0 || errs != "" || !strings.Contains(out, "Usage:\n  gofs "+name) ||
				!strings.Contains(out, "Examples:\n  gofs "+example+"\n") {
				t.Errorf("gofs %s: status %d:\n%s%s", line, status, out, errs)
			}
		}
	}
}

// stubDaemon returns a connection to a daemon that reports its host name and rejects every other request as unknown.
func stubDaemon(t *testing.T) *mgmt.Client { return serveRoutes(t, stubRoutes()) }

func stubRoutes() mgmt.Routes {
	routes := mgmt.Routes{}
	mgmt.NodeInfo.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.Node, error) {
		return &mgmt.Node{Host: "s1"}, nil
	})
	return routes
}

// serveRoutes returns a connection to a daemon that answers routes.
func serveRoutes(t *testing.T, routes mgmt.Routes) *mgmt.Client {
	return serveRecording(t, routes, io.Discard)
}

// A recordingConn copies what is written to it.
type recordingConn struct {
	net.Conn
	record io.Writer
}

func (c recordingConn) Write(p []byte) (int, error) { return io.MultiWriter(c.record, c.Conn).Write(p) }

// serveRecording is serveRoutes, and copies the requests to record.
func serveRecording(t *testing.T, routes mgmt.Routes, record io.Writer) *mgmt.Client {
	near, far := net.Pipe()
	var serving sync.WaitGroup
	serving.Go(func() { mgmt.Serve(t.Context(), far, routes, mgmt.Root, nil) })
	conn := mgmt.NewMember(recordingConn{near, record})
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	return conn
}

// Each example must get past the real parser: a local command succeeds, and any other reports the daemon's error.
func TestExamplesParse(t *testing.T) {
	t.Chdir(t.TempDir()) // gofs man writes files
	os.WriteFile("gofs.backup", nil, 0o600)
	os.WriteFile("secret.txt", nil, 0o600)
	os.WriteFile("pool.yaml", []byte("servers: [s1]"), 0o600)
	conn := stubDaemon(t)
	for _, want := range commands() {
		for _, example := range want.examples {
			var out strings.Builder
			c := &cli{stdout: &out, stderr: &out, conn: conn}
			words, _ := c.options(strings.Fields(example + " --mode=script"))
			c.socket = "gofsd.socket" // or "client upgrade" would find this machine's mounts
			cmd, n, _ := lookup(commands(), words)
			if cmd == nil || cmd.pattern != want.pattern {
				t.Errorf("%q is not an example of %s", example, want.name())
				continue
			}
			err := c.run(t.Context(), cmd, words[n:])
			sent := strings.Contains(fmt.Sprint(err, out.String()), "unknown request")
			succeeds := cmd.local || cmd.name() == "peer fingerprint" // which only needs NodeInfo
			if succeeds != (err == nil) || !succeeds && !sent {
				t.Errorf("gofs %s: %v\n%s", example, err, &out)
			}
		}
	}
}

func TestProcessExamplesParse(t *testing.T) {
	sets := map[string]*flag.FlagSet{"gateway": gatewayFlags(new(gatewayConfig))}
	sets["adopt"] = adoptFlags(new(adoptConfig))
	sets["daemon"], _ = daemonFlags(new(daemon.Config))
	for _, cmd := range processCommands() {
		for _, example := range cmd.examples {
			args := strings.Fields(strings.TrimPrefix(example, cmd.name()))
			switch cmd.words[0] {
			case "fs":
				set := (&fsRun{verb: cmd.words[1]}).flags()
				if flags, operands := flagsFirst(set, args); set.Parse(flags) != nil || len(operands) == 0 {
					t.Errorf("gofs %s does not parse", example)
				}
			case "csi": // its parser is in another module
			case "mount":
				if o, err := mount.ParseHelperArgs(args); err != nil {
					t.Errorf("gofs %s: %v, %+v", example, err, o)
				}
			default:
				set := sets[cmd.name()]
				if err := set.Parse(args); err != nil || set.NArg() > 0 != (cmd.name() == "gateway") {
					t.Errorf("gofs %s: %v, left over: %q", example, err, set.Args())
				}
			}
		}
	}
}

func TestSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"volme list":               "'volume'",
		"VOLUME list":              "'volume'",
		"vol craete v":             "'volume create'",
		"volume sta":               "'volume start' or 'volume statedump' or 'volume status'",
		"volume lsit --help":       "'volume list'",
		"help docter":              "'doctor'",
		"deamon --port 1":          "'daemon'",
		"moun s1:/v /mnt":          "'mount'",
		"probe s2":                 "'peer probe'",
		"device help":              "'device --help'",
		"volume list --jsno":       "'--json'",
		"volume --timout=3 list":   "'--timeout'",
		"volume ganesha v on":      "",
		"volume list --unheard-of": "",
	} {
		_, errs, status := runOffline(t, line)
		_, got, _ := strings.Cut(strings.TrimSuffix(errs, "?\n"), "Did you mean ")
		if status == 0 || got != want {
			t.Errorf("gofs %s: status %d, %q; want a failure that suggests %q", line, status, errs, want)
		}
	}
}
