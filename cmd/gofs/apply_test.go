package main

import (
	"bufio"
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestApplyWithoutAnswer(t *testing.T) {
	routes := mgmt.Routes{}
	mgmt.PoolCompare.Handle(routes, func(context.Context, *mgmt.CompareReq) (*mgmt.Comparison, error) {
		return &mgmt.Comparison{Steps: []mgmt.Step{{Text: "do it"}}}, nil
	})
	var out strings.Builder
	c := &cli{stdin: bufio.NewReader(strings.NewReader("")), stdout: &out, stderr: &out, conn: serveRoutes(t, routes)}
	a := &applying{cli: c, name: t.TempDir() + "/pool.yaml", out: &out}
	if err := os.WriteFile(a.name, []byte("servers: {s1: {}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := a.run(t.Context(), false)
	if !errors.Is(err, errDeclined) || !strings.HasSuffix(out.String(), "Make 1 change? (y/n) \n") {
		t.Errorf("%v, after:\n%s", err, &out)
	}
}
