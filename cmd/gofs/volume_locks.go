package main

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

// clearRequest returns false if the range is not valid.
func clearRequest(args grammar.Args) (q *mgmt.ClearReq, ok bool) {
	q = &mgmt.ClearReq{Name: args.Get("<VOLNAME>"), ClearAsk: mgmt.ClearAsk{Path: mgmt.QuotePath(args.Get("<path>")),
		Kind: args.Which("inode", "entry", "posix"), Blocked: !args.Has("granted"), Granted: !args.Has("blocked"),
		Ranged: args.Has("<range>"), Named: args.Has("<basename>"), Name: args.Get("<basename>")}}
	return q, !q.Ranged || parseRange(args.Get("<range>"), &q.ClearAsk)
}

// parseRange reads WHENCE,START-LENGTH. The whence can only be 0: a range counts from the
// beginning of the file.
func parseRange(s string, q *mgmt.ClearAsk) bool {
	var whence int
	var rest string
	n, err := fmt.Sscanf(s, "%d,%d-%d%s", &whence, &q.Start, &q.Len, &rest)
	return n == 3 && err != nil && whence == 0 && q.Start >= 0 && q.Len >= 0
}

func (c *cli) volumeClearLocks(ctx context.Context, args grammar.Args) error {
	q, ok := clearRequest(args)
	if !ok {
		fmt.Fprintln(c.stdout, errorParsing)
		return usage{"a range has the form 0,START-LENGTH"}
	}
	r, err := mgmt.VolumeClearLocks.Call(ctx, c.conn, q)
	if done, err := c.report(r, err, func() error {
		x := newXML(nil)
		x.open("volClearLocks")
		for _, b := range r.Bricks {
			x.open("brick")
			x.leaf("name", b.Brick.Name())
			x.leaf("blocked", b.Blocked)
			x.leaf("granted", b.Granted)
			x.close("brick")
		}
		x.close("volClearLocks")
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("Volume clear-locks unsuccessful\n%w", err)
	}
	fmt.Fprintln(c.stdout, "Volume clear-locks successful")
	for _, b := range r.Bricks {
		if b.Granted+b.Blocked == 0 {
			fmt.Fprintln(c.stdout, "No locks cleared.")
		} else {
			fmt.Fprintf(c.stdout, "%s/: %s blocked locks=%d granted locks=%d\n", b.Brick.Name(), q.Kind, b.Blocked,
				b.Granted)
		}
	}
	return nil
}
