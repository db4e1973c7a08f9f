package bricks

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// Of two volumes that are created on the same directories at the same time, each of them first on
// some, the order with the smaller name must get all.
func TestPreparationsThatMeet(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	log := slog.New(slog.DiscardHandler)
	p, err := pool.Open(t.Context(), pool.Config{Dir: t.TempDir(), Routes: mgmt.Routes{}, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	b := New(p, nil, nil, mgmt.Routes{}, log)
	volume := func(id string) *store.Volume {
		return &store.Volume{Name: id, ID: id, Bricks: []store.Brick{{Node: p.Self(), Host: "here",
			Path: filepath.Join(dir, "brick")}}}
	}
	small, large := volume("10000000-0000-4000-8000-000000000000"), volume("20000000-0000-4000-8000-000000000000")
	prepare := func(ctx context.Context, v *store.Volume) error {
		text, err := json.Marshal(v)
		if err != nil {
			t.Error(err)
		}
		return b.prepare(ctx, &mgmt.PrepareReq{Order: v.ID, Volume: text, Force: true})
	}
	if err := prepare(t.Context(), large); err != nil {
		t.Fatal(err)
	}
	waited := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() { waited <- prepare(ctx, small) }()
	if err := prepare(ctx, volume("30000000-0000-4000-8000-000000000000")); err == nil ||
		!strings.Contains(err.Error(), "not available") {
		t.Errorf("the last to come got %v", err)
	}
	b.unprepare(ctx, &mgmt.NameReq{Name: large.ID})
	if err := <-waited; err != nil {
		t.Errorf("the smallest got %v", err)
	}
	if err := prepare(ctx, volume("21000000-0000-4000-8000-000000000000")); err == nil {
		t.Error("a directory that is the smaller's is prepared for the larger, too")
	}

	// A slow node hears that a command was given up before it hears the command.
	late := volume("40000000-0000-4000-8000-000000000000")
	b.unprepare(ctx, &mgmt.NameReq{Name: small.ID})
	b.unprepare(ctx, &mgmt.NameReq{Name: late.ID})
	prepare(ctx, late)
	if err := prepare(ctx, volume("50000000-0000-4000-8000-000000000000")); err != nil {
		t.Errorf("the next try of a command that was given up: %v", err)
	}
}

// Two bricks of a volume whose paths differ only in slashes and dashes would have one volfile and one pid file.
func TestPathsWithOneName(t *testing.T) {
	dir := t.TempDir()
	log := slog.New(slog.DiscardHandler)
	p, err := pool.Open(t.Context(), pool.Config{Dir: t.TempDir(), Routes: mgmt.Routes{}, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := os.Mkdir(dir+"/brick", 0o755); err != nil {
		t.Fatal(err)
	}
	v := &store.Volume{Name: "v", ID: "10000000-0000-4000-8000-000000000000", Bricks: []store.Brick{
		{Node: p.Self(), Host: "here", Path: dir + "/brick/1"}, {Node: p.Self(), Host: "here", Path: dir + "/brick-1"}}}
	_, err = New(p, nil, nil, mgmt.Routes{}, log).tryPrepare(v, &mgmt.PrepareReq{Order: v.ID, Force: true})
	if err == nil || !strings.Contains(err.Error(), "slashes and dashes") {
		t.Errorf("bricks with the volfiles %s and %s: %v", specOf(v, &v.Bricks[0]).VolfileID,
			specOf(v, &v.Bricks[1]).VolfileID, err)
	}
}

func TestUnfitFilesystemIsRefused(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "ramfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	for _, joins := range []bool{false, true} {
		p := &prepared{volumeID: fop.NewGFID().String(), brick: store.Brick{Path: dir + "/b"}, path: dir + "/b"}
		err := p.prepare(&mgmt.PrepareReq{Force: true, Joins: joins})
		if !strings.Contains(fmt.Sprint(err), "cannot store extended") {
			t.Errorf("got %v", err)
		}
		p.undo(slog.Default())
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("%v is left", left)
		}
	}
}
