package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/poolfile"
)

func poolFileCommands() []command {
	return []command{
		{pattern: "apply <FILE> [--dry-run]",
			help:  "make the pool as a file describes it; it never deletes data",
			group: groupPool, flag: dryRun, long: true, noXML: true, run: (*cli).apply,
			examples: []string{"apply pool.yaml --dry-run", "apply pool.yaml"}},
		{pattern: "pool export",
			help:  "print the pool as a file for apply, without secrets",
			group: groupPool, noXML: true, run: (*cli).poolExport,
			examples: []string{"pool export"}},
	}
}

func (c *cli) poolExport(ctx context.Context, _ grammar.Args) error {
	r, err := mgmt.PoolExport.Call(ctx, c.conn, nil)
	return c.show(r, err, func() error {
		_, err := io.WriteString(c.stdout, r.Text)
		return err
	})
}

// applied is the result of gofs apply.
type applied struct {
	Steps   []string `json:"steps"`   // that were taken, or with --dry-run would be
	Notes   []string `json:"notes"`   // differences that stay
	Changed bool     `json:"changed"` // a step was taken
}

// applying is one run of gofs apply.
type applying struct {
	*cli
	name    string // of the file
	request mgmt.CompareReq
	result  applied
	out     io.Writer // for the preview and the progress
}

func (c *cli) apply(ctx context.Context, args grammar.Args) error {
	a := &applying{cli: c, name: args.Get("<FILE>"), out: c.stdout, result: applied{Steps: []string{}}}
	if c.json {
		a.out = c.stderr
	}
	err := a.run(ctx, args.Has(dryRun))
	if err != nil && ctx.Err() != nil {
		err = mgmt.Errorf("it was interrupted; apply the file again to go on")
	}
	a.result.Notes = append([]string{}, a.result.Notes...)
	if c.json {
		return c.printJSON(a.result, err)
	} else if err != nil && !errors.Is(err, errDeclined) {
		return fmt.Errorf("apply: failed: %w", err)
	}
	return err
}

func (a *applying) run(ctx context.Context, onlyShow bool) error {
	if err := a.read(); err != nil {
		return err
	}
	steps, err := a.compare(ctx)
	if err != nil {
		return err
	}
	a.preview(steps)
	switch {
	case len(steps) == 0:
		return nil
	case onlyShow:
		for _, s := range steps {
			a.result.Steps = append(a.result.Steps, s.Text)
		}
		return nil
	case (a.name == "-" || a.json) && !a.script: // the answer could not be read, or the question would spoil the JSON
		return errDeclined
	case !a.askOr("Make "+mgmt.FormatCount(len(steps), "change", "changes")+"?", ""):
		return errDeclined
	}
	return a.carryOut(ctx, steps)
}

// read reads the file, and the environment variables that it names.
func (a *applying) read() (err error) {
	var from io.Reader = a.stdin
	if a.name != "-" {
		file, err := os.Open(a.name)
		if err != nil {
			return err
		}
		defer file.Close()
		from = file
	}
	if a.request.Text, err = io.ReadAll(io.LimitReader(from, poolfile.MaxLength+1)); err != nil {
		return err
	}
	f, refusals := poolfile.Read(a.request.Text)
	if refusals != nil {
		return a.refusal(refusals)
	}
	a.request.Variables = map[string]string{}
	for _, name := range f.Variables() {
		a.request.Variables[name] = os.Getenv(name)
	}
	return nil
}

func (a *applying) refusal(reasons []string) error {
	outcome := "nothing was changed"
	if a.result.Changed {
		outcome = "nothing more was changed"
	}
	return mgmt.BadRequest("%s, because of:\n  %s", outcome, strings.Join(reasons, "\n  "))
}

// compare returns the steps that are left.
func (a *applying) compare(ctx context.Context) ([]mgmt.Step, error) {
	r, err := mgmt.PoolCompare.Call(ctx, a.conn, &a.request)
	if err != nil {
		return nil, err
	} else if r.Refusals != nil {
		return nil, a.refusal(r.Refusals)
	}
	for _, note := range r.Notes {
		if !slices.Contains(a.result.Notes, note) {
			a.result.Notes = append(a.result.Notes, note)
			fmt.Fprintln(a.out, note)
		}
	}
	return r.Steps, nil
}

func (a *applying) preview(steps []mgmt.Step) {
	if len(steps) == 0 {
		fmt.Fprintln(a.out, "Nothing to change.")
		return
	}
	fmt.Fprintln(a.out, "To match the file, gofs would:")
	for _, s := range steps {
		fmt.Fprintln(a.out, "  "+strings.TrimSpace(s.Text+" "+s.Detail))
	}
	if steps[0].Method == mgmt.PeerProbe.Name {
		fmt.Fprintln(a.out, "The disks of new servers are checked once they have joined, and formatted if raw.")
	}
}

// carryOut compares before it takes steps, since the pool may have changed during the question. It takes only those
// that were agreed to, and each only once.
func (a *applying) carryOut(ctx context.Context, shown []mgmt.Step) error {
	agreed := map[string]bool{}
	for _, s := range shown {
		agreed[s.Text] = true
	}
	for {
		steps, err := a.compare(ctx)
		if err != nil {
			return err
		} else if len(steps) == 0 {
			fmt.Fprintln(a.out, "apply: success")
			return nil
		}
		for i, s := range steps {
			if i > 0 && steps[i-1].Reveals && !s.Reveals {
				break
			} else if !agreed[s.Text] {
				return mgmt.Errorf("the pool has changed meanwhile, and now needs this too: %s. Apply the file again",
					s.Text)
			}
			delete(agreed, s.Text)
			if err := a.take(ctx, &s); err != nil {
				return fmt.Errorf("cannot %s: %w\nApply the file again to go on from here", s.Text, err)
			}
		}
	}
}

func (a *applying) take(ctx context.Context, s *mgmt.Step) error {
	fmt.Fprintf(a.out, "[%d] %s\n", len(a.result.Steps)+1, s.Text)
	if s.Method == mgmt.VolumeExpand.Name { // it may have to split the volume
		defer a.watchCopying(ctx, "", func(j *mgmt.Job) bool { return j.Ended.IsZero() && j.MovesFiles() })()
	}
	remarks, err := s.Take(ctx, a.conn)
	for _, remark := range remarks {
		fmt.Fprintln(a.stderr, strings.TrimSpace(remark))
	}
	if err == nil {
		a.result.Steps, a.result.Changed = append(a.result.Steps, s.Text), true
	}
	return err
}
