package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func stateRequest(args grammar.Args) (*mgmt.StateReq, error) {
	if daemon := args.Get("<daemon>"); args.Has("<daemon>") && daemon != "gofs" && daemon != "glusterd" {
		return nil, usage{"glusterd is the only supported daemon."}
	}
	return &mgmt.StateReq{Dir: args.Get("odir"), File: args.Get("file"),
		Kind: args.Which(mgmt.StateDetail, mgmt.StateOptions)}, nil
}

// getState makes the daemon write its state to a file. GlusterFS ignores --xml here.
func (c *cli) getState(ctx context.Context, args grammar.Args) error {
	q, err := stateRequest(args)
	if err != nil {
		return err
	}
	if q.Dir != "" {
		if q.Dir, err = filepath.Abs(q.Dir); err != nil {
			return err
		}
	}
	r, err := mgmt.GetState.Call(mgmt.InAHurry(ctx), c.conn, q)
	switch {
	case err != nil && !refused(err):
		return err
	case c.json:
		return c.printJSON(r, err)
	case err != nil:
		return fmt.Errorf("Failed to get daemon state: %w", err)
	}
	fmt.Fprintf(c.stdout, "glusterd state dumped to %s\n", r.Path)
	return nil
}
