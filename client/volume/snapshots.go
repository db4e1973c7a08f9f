package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/client/snapdir"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/xlator"
)

// snapshotIn returns the ID of the snapshot that a volfile is for, or "" if it is for the live volume.
func snapshotIn(text string) (id string) {
	if g, err := volfile.Parse(text); err == nil {
		id, _ = g.Top().Get("snapshot")
	}
	return id
}

// timelineIn returns how often the volume had been restored to a snapshot when its volfile was made.
func timelineIn(text string) (count uint64) {
	if g, err := volfile.Parse(text); err == nil {
		value, _ := g.Nodes[0].Get("timeline")
		count, _ = strconv.ParseUint(value, 10, 64)
	}
	return count
}

// checkSameHistory refuses to go on with a volfile for other contents than the mount has been showing. Its programs
// would otherwise write into restored files as if nothing had happened.
func checkSameHistory(text, next string) error {
	switch {
	case snapshotIn(next) != snapshotIn(text):
		return errors.New("another snapshot has the name of the mounted one now")
	case snapshotIn(text) == "" && timelineIn(next) != timelineIn(text):
		return errors.New("it was restored to a snapshot; stop the programs that use this mount, and mount it again")
	}
	return nil
}

func snapdirSettings(top *volfile.Node) *snapdir.Settings {
	on := func(key string) bool {
		text, _ := top.Get(key)
		value, _ := parse.Bool(text)
		return value
	}
	if name, _ := top.Get("snapshot-directory"); on("uss") {
		return &snapdir.Settings{Name: cmp.Or(name, ".snaps"), Listed: on("show-snapshot-directory"),
			Yields: on("uss-yields")}
	}
	return &snapdir.Settings{}
}

// catalog is a snapdir.Catalog that asks the daemons. The snapshots are not in the volume's volfile, because each new
// one would then make all mounts replace their graphs.
type catalog struct{ v *Volume }

func (c catalog) fetch(ctx context.Context, snapshot string) (string, error) {
	if len(c.v.cfg.Servers) == 0 { // the volfile came from a file
		return "", nil
	}
	return c.v.askEach(ctx, mgmt.SnapshotVolfile(snapshot, strings.TrimPrefix(c.v.cfg.Volume, "/")))
}

func (c catalog) failed(err error) error {
	c.v.log.Warn("cannot reach the volume's snapshots", "volume", c.v.cfg.Volume, "reason", err)
	return syscall.EIO
}

func (c catalog) List(ctx context.Context) (all []snapdir.Snapshot, _ error) {
	text, err := c.fetch(ctx, mgmt.AnySnapshot)
	if err != nil {
		return nil, c.failed(err)
	}
	for line := range strings.Lines(text) {
		var s snapdir.Snapshot
		if _, err := fmt.Sscan(line, &s.ID, &s.Name); err == nil && s.ID != 0 && fop.CheckName(s.Name) == nil {
			all = append(all, s)
		}
	}
	return all, nil
}

func (c catalog) Open(ctx context.Context, s snapdir.Snapshot) (xlator.Xlator, error) {
	text, err := c.fetch(ctx, s.Name)
	if mgmt.ErrorCode(err) != 0 || err == nil && snapshotIn(text) != fmt.Sprint(s.ID) {
		return nil, syscall.ESTALE
	} else if err != nil {
		return nil, c.failed(err)
	}
	// Its connections say nothing about outages of the volume, and are not handed to the mount's next process.
	connect := c.v.newClient()
	types := c.v.typesWith(func(env xlator.Env, opts xlator.Options, subs []xlator.Xlator) (xlator.Xlator, error) {
		opts["mount"], opts["incarnation"] = c.v.name, fmt.Sprint(c.v.cfg.Tenure.Incarnation)
		return connect(env, opts, subs)
	})
	top, err := graph.Build(text, types, c.v.log.With("snapshot", s.Name))
	if err != nil {
		return nil, c.failed(err)
	}
	root := &fop.LookupReq{Req: fop.Req{Caller: &reopener}, GFID: fop.RootGFID}
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if _, err = top.Lookup(ctx, root); err == nil {
			return top, nil
		} else if !fop.IsDown(err) || time.Since(began) > bricksTimeout {
			top.Close()
			return nil, c.failed(err)
		}
	}
}
