package volumes

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// create creates a volume. The bricks' directories are marked as the volume's before it is in the configuration.
// Whatever fails, they are left as they were.
func (vs *Volumes) create(ctx context.Context, q *mgmt.CreateReq) (*mgmt.VolumeReply, error) {
	if err := CheckName(q.Name); err != nil {
		return nil, err
	}
	if err := vs.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	if vs.pool.State().Volumes[q.Name] != nil {
		return nil, mgmt.Errorf("Volume %s already exists", q.Name)
	}
	v, err := vs.define(ctx, q)
	if err != nil {
		return nil, err
	}
	warning, err := vs.acceptUsedBricks(ctx, v)
	if err != nil {
		return nil, err
	}
	if !q.Force {
		if err := checkSpread(v); err != nil {
			return nil, err
		}
	}
	order := fop.NewGFID().String()
	err = vs.prepare(ctx, v, &mgmt.PrepareReq{Order: order, Force: q.Force}, pool.Staging)
	if err == nil {
		err = hooks.Around(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.Create), func() error {
			index, err := vs.pool.Commit(ctx, &store.Command{CreateVolume: v})
			if err == nil {
				vs.spread(ctx, index, v.Bricks...)
			}
			return err
		})
	}
	if err != nil {
		vs.unprepare(v, order)
		return nil, err
	}
	return &mgmt.VolumeReply{Name: v.Name, ID: v.ID, Warning: warning,
		Note: volgen.OpenNote(volfiles.Definition(v))}, nil
}

// CheckName repeats what the command line checks, for other clients.
func CheckName(name string) error {
	bad := func(r rune) bool {
		return r != '-' && r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	if name == "" || name == all || name == "volume" || len(name) > 200 || name[0] == '-' ||
		strings.ContainsFunc(name, bad) {
		return mgmt.Errorf("%q cannot be the name of a volume.", name)
	}
	return nil
}

// define makes the definition that q asks for.
func (vs *Volumes) define(ctx context.Context, q *mgmt.CreateReq) (*store.Volume, error) {
	v := &store.Volume{Name: q.Name, ID: fop.NewGFID().String(), Status: store.Created, Replica: max(q.Replica, 1),
		Arbiter: q.Arbiter, Redundancy: q.Redundancy, Transport: "tcp"}
	if err := CheckDispersal(v.Replica, v.Arbiter, v.Redundancy); err != nil {
		return nil, err
	}
	if q.Transport != "" && q.Transport != "tcp" {
		return nil, mgmt.Errorf("transport %s is not supported; use tcp", q.Transport)
	}
	if q.Arbiter != 0 && (q.Arbiter != 1 || v.Replica != 3) {
		return nil, mgmt.Errorf("For arbiter configuration, replica count must be 2 and arbiter count must be 1. The " +
			"3rd brick of the replica will be the arbiter")
	}
	if len(q.Bricks) == 0 || len(q.Bricks)%v.Replica != 0 {
		return nil, mgmt.Errorf("number of bricks is not a multiple of replica count")
	}
	for i, spec := range q.Bricks {
		host, dir, err := SplitBrick(spec)
		if err != nil {
			return nil, err
		}
		node, ok := vs.pool.HostOfBrick(ctx, host)
		if !ok {
			return nil, mgmt.Errorf("Host %s is not in 'Peer in Cluster' state", host)
		}
		v.Bricks = append(v.Bricks, store.Brick{Node: node, Host: host, Path: dir,
			ID: fmt.Sprintf("%s-client-%d", v.Name, i)})
	}
	SetFirstOptions(v)
	if q.Sharded {
		v.SetOptions([]store.Option{store.ShardingOn()})
	}
	return v, keepAccess(v)
}

// SetFirstOptions gives v the options of a new, empty volume.
func SetFirstOptions(v *store.Volume) {
	for _, o := range slices.Concat(volgen.Created(v.Copies()), volgen.Closed(), [][2]string{{volgen.Bitrot, "on"}}) {
		v.Options = append(v.Options, store.Option{Key: o[0], Value: o[1]})
	}
	v.Checksummed = time.Now().UTC().Truncate(time.Second)
}

// SplitBrick reads host:/path.
func SplitBrick(spec string) (host, dir string, err error) {
	i := strings.LastIndex(spec, ":/")
	if i <= 0 || len(spec) > 4096 {
		return "", "", mgmt.Errorf("Wrong brick type: %s, use <HOSTNAME>:<export-dir-abs-path>", spec)
	}
	host, dir = strings.Trim(spec[:i], "[]"), path.Clean(spec[i+1:])
	odd := func(r rune) bool { return r <= ' ' || r == '"' || r == '`' || r == 0x7f }
	if strings.ContainsFunc(host, odd) || strings.ContainsFunc(dir, odd) || dir == "/" {
		return "", "", mgmt.Errorf("Brick %s: the path must not be / or contain spaces, quotes or control characters",
			spec)
	}
	return host, dir, nil
}

// brickName is how the definition writes a brick that a person wrote as name: an IPv6 address without brackets, and a
// clean path.
func brickName(name string) string {
	if host, dir, err := SplitBrick(name); err == nil {
		return host + ":" + dir
	}
	return name
}

// checkSpread refuses a replica set with two bricks on one node: both would be lost with the node.
func checkSpread(v *store.Volume) error {
	if v.Replica < 2 {
		return nil
	}
	kind := "replicate"
	if v.Redundancy > 0 {
		kind = "disperse"
	}
	for i := range v.Bricks {
		for j := i - i%v.Replica; j < i; j++ {
			if v.Bricks[j].Node == v.Bricks[i].Node {
				return mgmt.Errorf("Multiple bricks of a %s volume are present on the same server. This setup "+
					"is not optimal. Bricks should be on different nodes to have best fault tolerant configuration. "+
					"Use 'force' at the end of the command if you want to override this behavior.", kind)
			}
		}
	}
	return nil
}
