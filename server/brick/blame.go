package brick

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// What the daemon asks and records while it changes the bricks of a volume.

// asDaemon is the caller of these requests.
var asDaemon = fop.OwnRequest()

const (
	// maxBlamed is how many inodes a report lists.
	maxBlamed = 10000
	// page is the size of the pieces in which the index is read.
	page = 128 << 10
)

// blame lists the inodes for which this brick blames one of q's bricks.
func (b *process) blame(ctx context.Context, q *mgmt.BlameAsk) (*mgmt.BlameReport, error) {
	if q.OnlyProbe {
		return &mgmt.BlameReport{}, posix.CheckDisk(b.stack.Posix)
	}
	if why := b.whyQuarantined(); why != "" {
		return nil, mgmt.Errorf("The brick cannot determine its pending heals: %s", why)
	}
	r := &mgmt.BlameReport{Inodes: []mgmt.Blame{}}
	err := b.addBlamed(ctx, r, fop.IndexPending, q)
	if err == nil && b.stack.Geometry.Valid() { // disputed fragments are only dirty
		err = b.addBlamed(ctx, r, fop.IndexDirty, q)
	}
	if err != nil && !errors.Is(err, errEnough) {
		return nil, fmt.Errorf("the brick's index cannot be read: %w", err)
	}
	if found := posix.ScrubberOf(b.stack.Posix).Report(); found != nil {
		for _, f := range found.Files {
			r.Lost = r.Lost || f.Lost
			if !f.Lost && len(r.Corrupt) < maxBlamed {
				r.Corrupt = append(r.Corrupt, f.GFID.String())
			}
		}
	}
	return r, nil
}

// addBlamed adds the inodes of one index to r.
func (b *process) addBlamed(ctx context.Context, r *mgmt.BlameReport, index fop.GFID, q *mgmt.BlameAsk) error {
	o, err := b.stack.Base.Opendir(ctx, &fop.OpendirReq{Req: asDaemon, GFID: index})
	if err != nil {
		return err
	}
	defer o.Dir.Close()
	seen := 0
	return xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: asDaemon, Size: page}, func(es []fop.Dirent) error {
		for i := range es {
			if seen++; q.Sample > 0 && seen > q.Sample {
				r.More = true
				return errEnough
			}
			g := es[i].Iatt.GFID
			ids, unfilled, err := b.blamed(ctx, g, q.Bricks)
			r.Unfilled = slices.Compact(slices.Sorted(slices.Values(append(r.Unfilled, unfilled...))))
			switch {
			case err != nil:
				return err
			case len(ids) == 0:
			case len(r.Inodes) == maxBlamed, q.Any && len(r.Inodes) > 0:
				r.More = true
				return errEnough
			default:
				r.Inodes = append(r.Inodes, mgmt.Blame{GFID: g.String(), Bricks: ids})
			}
		}
		return nil
	})
}

// errEnough ends a listing.
var errEnough = errors.New("enough")

// blamed returns which of bricks this one blames for an inode. A mark that cannot be read counts as blame.
// unfilled are those that may lack any name in a directory, which blame for both its entries and its data says.
func (b *process) blamed(ctx context.Context, g fop.GFID, bricks []string) (out, unfilled []string, err error) {
	x, err := b.stack.Base.Getxattr(ctx, &fop.GetxattrReq{Req: asDaemon, GFID: g, Internal: true})
	if fop.IsGone(err) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read the pending counters of %s: %w", g, err)
	}
	dirty, _ := fop.XattrOf(x.Xattrs, changelog.DirtyKey)
	if n, _ := changes.Parse(dirty); int32(n[changes.Data]) >= fop.Disputed {
		return bricks, nil, nil // any fragment may be the corrupt one
	}
	for _, id := range bricks {
		v, _ := fop.XattrOf(x.Xattrs, changelog.KeyPrefix+id)
		n, err := changes.Parse(v)
		if err != nil || !n.IsZero() {
			out = append(out, id)
		}
		if n[changes.Data] != 0 && n[changes.Entry] != 0 {
			unfilled = append(unfilled, id)
		}
	}
	return out, unfilled, nil
}

// blameForAll blames the brick with this ID for everything, by a mark on the root. The mark is on the disk when this
// returns.
func (b *process) blameForAll(ctx context.Context, id string) error {
	if !strings.HasPrefix(id, b.cfg.Volume+"-") {
		return &mgmt.Error{Code: mgmt.CodeBadRequest, Message: fmt.Sprintf("%q is not a brick of volume %s", id,
			b.cfg.Volume)}
	}
	mark := changes.One(changes.Data, changes.Metadata, changes.Entry)
	if err := b.addMark(ctx, fop.RootGFID, changelog.KeyPrefix+id, mark); err != nil {
		return fmt.Errorf("cannot mark the brick for healing: %w", err)
	}
	o, err := b.stack.Base.Opendir(ctx, &fop.OpendirReq{Req: asDaemon, GFID: fop.RootGFID})
	if err == nil {
		_, err = o.Dir.Fsync(ctx, &fop.FsyncReq{Req: asDaemon})
		err = errors.Join(err, o.Dir.Close())
	}
	if err != nil {
		return fmt.Errorf("cannot sync the heal marker to disk: %w", err)
	}
	return nil
}

// paths answers mgmt.AskPaths. Commands take any reply as proof that the brick is online, so one whose disk hangs fails
// even if no inode is named.
func (b *process) paths(_ context.Context, q *mgmt.PathsAsk) (map[string]string, error) {
	if why := b.whyDown(false); why != "" {
		return nil, errors.New(why) // see offlineIfDown
	}
	found := map[string]string{}
	for _, text := range q.GFIDs {
		g, err := fop.ParseGFID(text)
		if err != nil {
			return nil, err
		}
		if p := pathOf(b.cfg.Path, g); strings.HasPrefix(p, "/") {
			found[text] = p
		}
	}
	return found, nil
}

// addMark adds to the counters under one key of an inode.
func (b *process) addMark(ctx context.Context, g fop.GFID, key string, c changes.Counters) error {
	_, err := b.stack.Base.Xattrop(ctx, &fop.XattropReq{Req: asDaemon, GFID: g, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{{Name: key, Value: c.Bytes()}}})
	return err
}

// graph lists the connected clients with graphs older than q's. New connections with one are refused: see admit.
func (b *process) graph(_ context.Context, q *mgmt.GraphAsk) (*mgmt.GraphReport, error) {
	b.mu.Lock()
	r := &mgmt.GraphReport{Graph: b.opts.graph}
	b.mu.Unlock()
	var older []uint64
	for _, c := range b.srv.Clients() {
		if c.Graph < q.Graph && c.Snapshot == 0 {
			r.Older, older = append(r.Older, c.Name), append(older, c.Client)
		}
	}
	if q.Drop {
		b.srv.Reconnect(older, "its set cannot serve without a new brick, which the client does not know")
	}
	return r, nil
}
