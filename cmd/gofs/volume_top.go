package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
)

// topOps are the kinds of top, in the order of GlusterFS's numbers, which begin with 1.
var topOps = []string{mgmt.TopOpen, mgmt.TopRead, mgmt.TopWrite, mgmt.TopOpendir, mgmt.TopReaddir, mgmt.TopReadPerf,
	mgmt.TopWritePerf}

func topRequest(args grammar.Args) (*mgmt.TopReq, error) {
	list, badList := strconv.Atoi(args.GetOr("list-cnt", "100"))
	size, badSize := parse.Size(args.GetOr("bs", "0"))
	count, badCount := strconv.ParseInt(args.GetOr("count", "0"), 10, 64)
	switch {
	case args.Has("nfs"):
		return nil, errNoNFS
	case badList != nil || list < 0 || list > 100:
		return nil, usage{"list-cnt should be between 0 to 100"}
	case badSize != nil:
		return nil, because("block size is an invalid number", badSize)
	case args.Has("bs") && size == 0:
		return nil, usage{"block size should be an integer greater than zero"}
	case badCount != nil:
		return nil, because("count is an invalid number", parse.Comma(args.Get("count")))
	case args.Has("count") && count <= 0:
		return nil, usage{"count should be an integer greater than zero"}
	}
	q := &mgmt.TopReq{Name: args.Get("<VOLNAME>"), TopAsk: mgmt.TopAsk{Kind: args.Verb(), List: list}}
	q.Brick, q.BlockSize, q.Count = args.Get("brick"), int64(size), count
	const most = 10 << 30
	if (q.BlockSize > 0) != (q.Count > 0) {
		return nil, usage{"Need to give both 'bs' and 'count'"}
	}
	if q.Count > 0 && (q.BlockSize > most || q.Count > most/q.BlockSize) {
		return nil, usage{fmt.Sprintf("'bs * count' value %d is greater than maximum allowed value of 10GB",
			uint64(q.BlockSize)*uint64(q.Count))}
	}
	return q, nil
}

func (c *cli) volumeTop(ctx context.Context, args grammar.Args) error {
	q, err := topRequest(args)
	if err != nil {
		return err
	}
	r, err := mgmt.VolumeTop.Call(mgmt.InAHurry(ctx), c.conn, q)
	if done, err := c.report(r, err, func() error { return c.printTopXML(q, r) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w\nvolume top unsuccessful", err)
	}
	for i := range r.Bricks {
		c.printTop(q, &r.Bricks[i])
	}
	return nil
}

func (c *cli) printTop(q *mgmt.TopReq, b *mgmt.BrickTop) {
	switch {
	case b.Error != "":
		c.offline(&b.Brick, b.Error)
		return
	case q.Kind == mgmt.TopClear:
		fmt.Fprintf(c.stdout, "Cleared stats for brick %s\n", b.Name())
		return
	}
	fmt.Fprintf(c.stdout, "Brick: %s\n", b.Name())
	if b.Throughput != nil {
		fmt.Fprintf(c.stdout, "Throughput %.2f MBps time %.4f secs\n", b.Throughput.MBps, b.Throughput.Seconds)
	}
	if q.Kind == mgmt.TopOpen {
		fmt.Fprintf(c.stdout, "Current open fds: %d, Max open fds: %d, Max openfd time: %s\n", b.Open, b.MostOpen,
			topTime(b.MostAt))
	}
	if len(b.Files) == 0 {
		return
	}
	const row = "%4v %-47s %-26s\n"
	perf := q.Kind == mgmt.TopReadPerf || q.Kind == mgmt.TopWritePerf
	if perf {
		fmt.Fprintf(c.stdout, row+row, "MBps", "Filename", "Time", "====", "========", "====")
	} else {
		fmt.Fprint(c.stdout, "Count\t\tfilename\n=======================\n")
	}
	for _, f := range b.Files {
		if !perf {
			fmt.Fprintf(c.stdout, "%d\t\t%s\n", f.Value, f.Name)
			continue
		}
		name := f.Name
		if len(name) > 47 {
			name = "..." + name[len(name)-44:]
		}
		fmt.Fprintf(c.stdout, row, f.Value, name, rowTime(f.At))
	}
}

// topTime prints a moment as GlusterFS does.
func topTime(t *time.Time) string {
	if t == nil {
		return "N/A"
	}
	return t.UTC().Format("2006-01-02 15:04:05.000000 -0700")
}

// rowTime is topTime as it is in the rows of the table: the microseconds are last.
func rowTime(t *time.Time) string {
	if t == nil {
		return "N/A"
	}
	return t.UTC().Format("2006-01-02 15:04:05 -0700") + fmt.Sprintf(".%06d", t.Nanosecond()/1000)
}

func (c *cli) printTopXML(q *mgmt.TopReq, r *mgmt.TopReply) error {
	x := newXML(nil)
	x.open("volTop")
	x.leaf("brickCount", len(r.Bricks))
	x.leaf("topOp", slices.Index(topOps, q.Kind)+1)
	for _, b := range r.Bricks {
		x.open("brick")
		x.leaf("name", b.Name())
		x.leaf("members", len(b.Files))
		if q.Kind == mgmt.TopOpen {
			x.leaf("currentOpen", b.Open)
			x.leaf("maxOpen", b.MostOpen)
			x.leaf("maxOpenTime", topTime(b.MostAt))
		}
		if b.Throughput != nil {
			x.leaf("throughput", fmt.Sprintf("%f", b.Throughput.MBps))
			x.leaf("timeTaken", fmt.Sprintf("%f", 1e6*b.Throughput.Seconds)) // microseconds, unlike in the table
		}
		for _, f := range b.Files {
			x.open("file")
			x.leaf("filename", f.Name)
			x.leaf("count", f.Value)
			if f.At != nil {
				x.leaf("time", topTime(f.At))
			}
			x.close("file")
		}
		x.close("brick")
	}
	x.close("volTop")
	return x.print(c.stdout)
}
