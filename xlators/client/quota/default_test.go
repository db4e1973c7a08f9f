package quota

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

var home, large = fop.GFID{2}, fop.GFID{3}

// newHomes is a rig in which each directory in /home may have 4 blocks, and /large 20.
func newHomes(t *testing.T) *rig {
	r := newRig(t)
	r.want(0)(nil, posix.SetQuota(r.brick, xlator.Options{"quota": "2",
		"quota-limits":   fmt.Sprintf("%v:0:0 %v:%d:0", home, large, 20*block),
		"quota-defaults": fmt.Sprintf("%v:%d:0", home, 4*block)}))
	r.want(0)(r.brick.Mkdir(ctx, &fop.MkdirReq{Req: program, Parent: root, Name: "home", GFID: home}))
	r.want(0)(r.brick.Mkdir(ctx, &fop.MkdirReq{Req: program, Parent: root, Name: "large", GFID: large}))
	return r
}

func (r *rig) mkdir(dir fop.GFID, name string) fop.GFID {
	g := fop.NewGFID()
	r.want(0)(r.Mkdir(ctx, &fop.MkdirReq{Req: program, Parent: dir, Name: name, GFID: g}))
	return g
}

func TestNewChildHasTheDefaultAtOnce(t *testing.T) {
	r := newHomes(t)
	for i := range 2 * mostIdle {
		f, _ := r.file(r.mkdir(r.mkdir(home, fmt.Sprint(i)), "sub"), "f", 4)
		r.want(syscall.EDQUOT)(f.Writev(ctx, upTo(5)))
	}
}

func TestRenamedChildHasTheDefaultAtOnce(t *testing.T) {
	r := newHomes(t)
	f, g := r.file(r.mkdir(root, "ann"), "f", 5)
	r.want(syscall.EDQUOT)(r.Rename(ctx, move(root, "ann", home, "ann", 0)))
	r.want(0)(r.Truncate(ctx, &fop.TruncateReq{Req: program, GFID: g, Size: 4 * block}))
	r.want(0)(r.Rename(ctx, move(root, "ann", home, "ann", 0)))
	r.want(syscall.EDQUOT)(f.Writev(ctx, upTo(5)))
	r.want(0)(r.Rename(ctx, move(home, "ann", root, "ann", 0)))
	r.want(0)(f.Writev(ctx, upTo(5)))
}

func TestOwnLimitOverridesTheDefault(t *testing.T) {
	r := newHomes(t)
	f, _ := r.file(large, "f", 10)
	r.want(0)(r.Rename(ctx, move(root, "large", home, "large", 0)))
	r.want(0)(f.Writev(ctx, upTo(20)))
	r.want(syscall.EDQUOT)(f.Writev(ctx, upTo(21)))
}
