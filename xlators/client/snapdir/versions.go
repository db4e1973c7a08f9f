package snapdir

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A Version says what a virtual inode stands for, in terms that any process understands.
type Version struct {
	Snapshot fop.SnapshotID // 0 for a hidden directory itself
	Under    fop.GFID       // the live directory whose hidden directory leads to it
	Real     fop.GFID       // its GFID in the snapshot
}

// gfid returns the virtual GFID of the version.
func (v Version) gfid() fop.GFID {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(slices.Concat(v.Under[:], v.Real[:]), v.Snapshot))
	g := fop.GFID(sum[:16])
	g[6] = virtualVersion | g[6]&0x0f
	return g
}

// HiddenIn returns the virtual GFID of the hidden directory in a live one.
func HiddenIn(dir fop.GFID) fop.GFID { return Version{Under: dir, Real: dir}.gfid() }

// Versions lets a front end give out file handles that outlast its process. The methods may be called concurrently.
type Versions interface {
	// VersionOf reports whether g is a virtual inode that has been shown recently, and what it stands for.
	VersionOf(g fop.GFID) (Version, bool)
	// Show returns the virtual GFID of a version, or ESTALE if it cannot be seen any more. It does not check that Real
	// was below Under, so the caller must not pass on what a client that is confined to a directory has made up.
	Show(context.Context, Version) (fop.GFID, error)
}

func (x *snapdir) VersionOf(g fop.GFID) (Version, bool) {
	in, virtual := x.resolve(g)
	return Version{in.snapshot.ID, in.under, in.real}, virtual
}

func (x *snapdir) Show(ctx context.Context, v Version) (fop.GFID, error) {
	in := inode{snapshot: Snapshot{ID: v.Snapshot}, under: v.Under}
	switch g := v.gfid(); {
	case x.settings.Load().Name == "":
		return g, syscall.ESTALE
	case x.isVirtual(g):
		return g, nil
	case in.isHiddenDir():
		return x.hiddenDir(v.Under).GFID, nil
	}
	all, err := x.graphs.catalog.List(ctx)
	i := slices.IndexFunc(all, func(s Snapshot) bool { return s.ID == v.Snapshot })
	if i < 0 {
		return fop.GFID{}, cmp.Or[error](err, syscall.ESTALE)
	}
	in.snapshot = all[i]
	return x.virtual(in, v.Real), nil
}
