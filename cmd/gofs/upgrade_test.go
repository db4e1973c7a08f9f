package main

import (
	"context"
	"io"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

// The pool may become ready just after the command has looked. A raise cannot be undone, so it still needs a yes.
func TestNoRaiseWithoutQuestion(t *testing.T) {
	for _, seen := range []mgmt.LevelReport{
		{Newest: 1, Obstacles: []mgmt.Obstacle{{Problem: "A mount is old."}}},
		{Newest: 0},
		{Newest: 1},
	} {
		routes := mgmt.Routes{}
		mgmt.PoolLevel.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.LevelReport, error) {
			return &seen, nil
		})
		mgmt.PoolRaiseLevel.Handle(routes, func(context.Context, *mgmt.RaiseReq) (*mgmt.LevelReport, error) {
			t.Errorf("the level is raised after the report %+v", seen)
			return &mgmt.LevelReport{Level: 1}, nil
		})
		c := &cli{stdout: io.Discard, stderr: io.Discard, conn: serveRoutes(t, routes),
			answer: func(string) (string, error) { return "n", nil }}
		if err := c.poolRaiseLevel(t.Context(), false); (err == nil) != (seen.Newest == seen.Level) {
			t.Errorf("after the report %+v: %v", seen, err)
		}
	}
}
