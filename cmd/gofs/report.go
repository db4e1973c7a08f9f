package main

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/report"
)

// reportTime is how long each part of a report may take. A pool that hangs is what a report is for.
const reportTime = 45 * time.Second

// A bundle is the files of a report, by name.
type bundle map[string][]byte

// writeReport works without a daemon too, on a client or when the daemon does not start.
func (c *cli) writeReport(ctx context.Context, args grammar.Args) error {
	name := args.GetOr("<FILE>", time.Now().Format("gofs-report-20060102-150405.tar.gz"))
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("report: failed: %w; name a new file in a directory that you may write to", err)
	}
	b := bundle{"version": []byte(versionText(c.program))}
	if err := c.connect(ctx); err == nil {
		defer c.conn.Close()
		c.addPool(ctx, b)
	} else {
		b.addAll("local", report.Collect(defaultLogDir, report.NewRedactor()))
		b.addError("pool", fmt.Errorf("cannot ask the daemon, so the report has only this machine: %w", err))
	}
	if err := errors.Join(ctx.Err(), b.write(f), f.Close()); err != nil {
		os.Remove(name)
		return fmt.Errorf("report: failed: %w", err)
	}
	for _, part := range slices.Sorted(maps.Keys(b)) {
		if what, failed := strings.CutSuffix(part, ".error"); failed {
			fmt.Fprintf(c.stderr, "Missing from the report: %s: %s", what, b[part])
		}
	}
	fmt.Fprintln(c.stderr, "The report has no keys, tokens or contents of files. It does have names and addresses of "+
		"machines, and paths of files.")
	return c.plainly(map[string]string{"file": name}, name, "", nil)
}

// addPool adds the answers of commands that show no secret, and the files of each server.
func (c *cli) addPool(ctx context.Context, b bundle) {
	addAnswer(ctx, c, b, "doctor", mgmt.PoolHealth, &mgmt.HealthReq{Fresh: true})
	addAnswer(ctx, c, b, "events", mgmt.EventList, &mgmt.EventsReq{})
	addAnswer(ctx, c, b, "level", mgmt.PoolLevel, nil)
	addAnswer(ctx, c, b, "jobs", mgmt.JobHistory, &mgmt.NameReq{})
	addAnswer(ctx, c, b, "bricks", mgmt.VolumeStatus, &mgmt.StatusReq{Name: "all", Detail: true})
	volumes := addAnswer(ctx, c, b, "volumes", mgmt.VolumeInfo, &mgmt.NameReq{})
	for _, v := range volumes {
		for i, o := range v.Options {
			if strings.HasPrefix(o.Key, "user.") {
				v.Options[i].Value = report.Blank
			}
		}
	}
	if volumes != nil {
		b.addJSON("volumes", volumes)
	}
	for _, peer := range addAnswer(ctx, c, b, "servers", mgmt.PoolList, nil) {
		fmt.Fprintf(c.stderr, "Collecting the logs of %s\n", peer.Host)
		limited, cancel := context.WithTimeout(ctx, reportTime)
		files, err := mgmt.ReportNode.Call(limited, c.conn, &mgmt.NameReq{Name: peer.UUID})
		if cancel(); err != nil {
			b.addError("servers/"+peer.Host, err)
		}
		b.addAll("servers/"+peer.Host, files)
	}
}

// addAnswer adds what a method answers, or why it does not, and returns the answer.
func addAnswer[Q, R any](ctx context.Context, c *cli, b bundle, name string, m mgmt.Method[Q, R], q *Q) R {
	ctx, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	r, err := m.Call(ctx, c.conn, q)
	if err != nil {
		b.addError(name, err)
	} else {
		b.addJSON(name, r)
	}
	return r
}

func (b bundle) addJSON(name string, value any) {
	b[name+".json"], _ = json.MarshalIndent(value, "", "  ") // it has arrived as JSON
}

func (b bundle) addError(name string, err error) { b[name+".error"] = []byte(err.Error() + "\n") }

func (b bundle) addAll(dir string, files map[string][]byte) {
	for name, text := range files {
		b[dir+"/"+name] = text
	}
}

func (b bundle) write(to io.Writer) error {
	zipped := gzip.NewWriter(to)
	archive := tar.NewWriter(zipped)
	for _, name := range slices.Sorted(maps.Keys(b)) {
		header := &tar.Header{Name: "gofs-report/" + name, Mode: 0o600, Size: int64(len(b[name])), ModTime: time.Now()}
		if err := archive.WriteHeader(header); err != nil {
			return err
		} else if _, err := archive.Write(b[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), zipped.Close())
}
