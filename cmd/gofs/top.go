package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"golang.org/x/term"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A topList is one of the tables of gofs top.
type topList struct {
	by      string // the word that selects it
	heading string // of the columns that name the subject
	rows    func(*mgmt.Activity) []mgmt.ActivityRow
	subject func(*mgmt.Subject) string
}

func topLists() []topList {
	return []topList{
		{"volume", "Volume", func(a *mgmt.Activity) []mgmt.ActivityRow { return a.Volumes },
			func(s *mgmt.Subject) string { return s.Volume }},
		{"client", "Client", func(a *mgmt.Activity) []mgmt.ActivityRow { return a.Clients },
			func(s *mgmt.Subject) string {
				return fmt.Sprintf("%s %s (%s, from %s)", s.Client.Name, s.Client.Label, s.Volume, s.Client.Address)
			}},
		{"brick", "Brick", func(a *mgmt.Activity) []mgmt.ActivityRow { return a.Bricks },
			func(s *mgmt.Subject) string { return s.Brick }},
		{"file", "File", func(a *mgmt.Activity) []mgmt.ActivityRow { return a.Files },
			func(s *mgmt.Subject) string { return s.Volume + ":" + s.File }},
	}
}

// topOptions is a parsed command line of gofs top.
type topOptions struct {
	request mgmt.ActivityReq
	lists   []topList
	count   int // of intervals; 0 if it was not given
}

func newTopOptions(args grammar.Args) (o *topOptions, err error) {
	o = &topOptions{request: mgmt.ActivityReq{Volume: args.Get("volume"), Sort: args.Get("sort")}}
	o.lists = slices.DeleteFunc(topLists(), func(l topList) bool { return args.Has("by") && l.by != args.Get("by") })
	if len(o.lists) == 0 {
		return nil, usage{fmt.Sprintf("there is no list by %q; use volume, client, brick or file", args.Get("by"))}
	}
	if args.Has("interval") {
		if o.request.Interval, err = parse.Period(args.Get("interval")); err != nil || o.request.Interval == 0 {
			return nil, because(fmt.Sprintf("%q is not a number of seconds", args.Get("interval")), err)
		}
	}
	o.count, err = countAfter(args, "count", "intervals")
	return o, err
}

// top shows who keeps the bricks busy. On a terminal it redraws the screen until it is interrupted. Elsewhere it prints
// one interval, or as many as it is told.
func (c *cli) top(ctx context.Context, args grammar.Args) error {
	o, err := newTopOptions(args)
	if err != nil {
		return err
	}
	screen, _ := c.stdout.(*os.File)
	live := screen != nil && term.IsTerminal(int(screen.Fd())) && !c.json && o.count == 0
	for shown := 0; live || shown < max(o.count, 1); shown++ {
		a, err := mgmt.PoolActivity.Call(mgmt.InAHurry(ctx), c.conn, &o.request)
		switch {
		case ctx.Err() != nil:
			return nil
		case live && errors.Is(err, mgmt.ErrConnection):
			fmt.Fprintln(c.stderr, "Lost the connection to the daemon; waiting for it.")
			c.reconnect(ctx)
			continue
		case err != nil:
			return c.show(nil, err, nil)
		case c.json:
			err = json.NewEncoder(c.stdout).Encode(a)
		case live:
			err = redraw(screen, a, o.lists)
		default:
			if shown > 0 {
				fmt.Fprintln(c.stdout)
			}
			err = printActivity(c.stdout, a, o.lists, math.MaxInt)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// redraw replaces what a terminal shows. Lines that are too long are cut off, since wrapping would scroll the top away.
func redraw(screen *os.File, a *mgmt.Activity, lists []topList) error {
	const clearScreen, noWrap, wrap = "\033[H\033[J", "\033[?7l", "\033[?7h"
	_, height, err := term.GetSize(int(screen.Fd()))
	if err != nil || height == 0 {
		height = 24
	}
	text := bytes.NewBufferString(clearScreen + noWrap)
	printActivity(text, a, lists, height-1)
	_, err = screen.WriteString(text.String() + wrap)
	return err
}

// printActivity prints the lists in about that many lines.
func printActivity(w io.Writer, a *mgmt.Activity, lists []topList, lines int) error {
	fmt.Fprintf(w, "%s  Work of the bricks in %v; a write counts once for each copy.\n",
		a.Time.Local().Format(time.TimeOnly), a.Interval)
	if lines--; len(a.Missing) > 0 {
		fmt.Fprintf(w, "No answer from %s.\n", strings.Join(a.Missing, ", "))
		lines--
	}
	if a.Total.Operations == 0 {
		_, err := fmt.Fprintln(w, "The bricks are idle.")
		return err
	}
	lengths := make([]int, len(lists))
	for i, l := range lists {
		lengths[i] = len(l.rows(a))
	}
	shorten(lengths, lines-2*len(lists))
	table := tabwriter.NewWriter(w, 10, 0, 1, ' ', tabwriter.AlignRight)
	for i, l := range lists {
		fmt.Fprintf(table, "\nOps/s\tRead/s\tWritten/s\tLatency\t  %s\n", l.heading)
		for _, r := range l.rows(a)[:lengths[i]] {
			fmt.Fprintf(table, "%.0f\t%s\t%s\t%s\t  %s\n", math.Ceil(r.Operations), mgmt.FormatSize(uint64(r.Read)),
				mgmt.FormatSize(uint64(r.Written)), formatLatency(r.Latency), l.subject(&r.Subject))
		}
	}
	return table.Flush()
}

// shorten takes rows from the longest lists until they have at most this many together, or one each.
func shorten(lengths []int, rows int) {
	sum := 0
	for _, n := range lengths {
		sum += n
	}
	for ; sum > rows && slices.Max(lengths) > 1; sum-- {
		lengths[slices.Index(lengths, slices.Max(lengths))]--
	}
}

// formatLatency always uses milliseconds, so that a column can be compared at a glance.
func formatLatency(d time.Duration) string { return fmt.Sprintf("%.2fms", d.Seconds()*1000) }
