package heal

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// attributes heals owner, mode, xattrs and times, under the lock on the whole inode. Regular files get their times with
// their data.
func (j *job) attributes(ctx context.Context, l *lock, c *copies) (done repair, err error) {
	// 1. Check for marks. Those of classes that this file type does not have are cleared here too.
	classes := []changes.Class{changes.Metadata}
	switch c.typ() {
	case fop.TypeReg:
		classes = append(classes, changes.Entry)
	case fop.TypeDir:
	default:
		classes = append(classes, changes.Data, changes.Entry)
	}
	if !j.full && !slices.ContainsFunc(classes, c.m.Marked) {
		return done, nil
	}

	// 2. Choose the source.
	has, known := j.readXattrs(ctx, l, c)
	if has.undecidable(known) {
		if known == c.m.Replied {
			j.reportDiverged(ctx, l, c, known, changes.Metadata)
		}
		return done, nil
	}
	d := c.m.Direct(changes.Metadata)
	from := j.attrSource(has, known, &d)
	if from < 0 {
		return done, nil
	}

	// 3. Copy its attributes to the others.
	equal := quorum.Of(from)
	for i := range (known &^ equal).Each {
		did, err := j.copyAttrs(ctx, l, has, from, i)
		if did {
			done.changed |= quorum.Of(i)
		}
		if err != nil {
			j.refused(i, "setting attributes", err)
			continue
		}
		equal |= quorum.Of(i)
	}

	// 4. Set the times last, since everything else changes them.
	if equal, done.changed, err = j.attrTimes(ctx, l, c, from, equal, done.changed); err != nil {
		return repair{}, err
	}
	done.merge(j.h.marksAfter(c, equal, d.Sources|quorum.Of(from), classes...))
	return done, nil
}

// readXattrs reads the xattrs of all copies. known are the children that answered.
func (j *job) readXattrs(ctx context.Context, l *lock, c *copies) (has *attrSet, known set) {
	got := on(c.m.Replied, func(i int) ([]fop.Xattr, error) {
		r, err := j.h.children[i].Getxattr(ctx, &fop.GetxattrReq{Req: l.Req(i), GFID: j.gfid, Internal: true})
		if err != nil {
			return nil, err
		}
		return replicated(r.Xattrs), nil
	})
	has = &attrSet{c: c}
	for i := range c.m.Replied.Each {
		if got[i].Err != nil {
			j.refused(i, "reading xattrs", got[i].Err)
			continue
		}
		has.xattrs[i] = got[i].Reply
		known |= quorum.Of(i)
	}
	return has, known
}

// attrSet is what the copies have.
type attrSet struct {
	c      *copies
	xattrs [quorum.MaxBricks][]fop.Xattr
}

// same reports whether two copies have the same attributes, times aside.
func (s *attrSet) same(i, k int) bool {
	return sameAttributes(&s.c.iatt[i], &s.c.iatt[k], s.xattrs[i], s.xattrs[k])
}

// SameAttributes reports whether the healer considers two copies' attributes equal, ignoring times. The replies must
// include all stored xattrs, and are not modified.
func SameAttributes(a, b *fop.LookupReply) bool {
	return a.Iatt.Type == b.Iatt.Type &&
		sameAttributes(&a.Iatt, &b.Iatt, replicated(slices.Clone(a.Xattrs)), replicated(slices.Clone(b.Xattrs)))
}

// sameAttributes is SameAttributes for xattrs as replicated returns them.
func sameAttributes(a, b *fop.Iatt, ofA, ofB []fop.Xattr) bool {
	return a.UID == b.UID && a.GID == b.GID && (a.Mode == b.Mode || a.Type == fop.TypeLink) &&
		slices.EqualFunc(ofA, ofB, func(x, y fop.Xattr) bool {
			return x.Name == y.Name && bytes.Equal(x.Value, y.Value)
		})
}

// attrSource picks the source that most others agree with, or in a tie the latest. It returns -1 if there is none.
func (j *job) attrSource(s *attrSet, known set, d *changelog.Direction) int {
	among := d.Sources & known
	switch {
	case d.Doubt == changelog.SplitBrain:
		if among = j.splitBrainAttrs(s, known); among == 0 {
			j.doubt(*d, changes.Metadata)
			return -1
		}
	case among == 0:
		j.doubt(*d, changes.Metadata)
		return -1
	}
	best, votes := -1, 0
	for i := range among.Each {
		n := 0
		for k := range among.Each {
			if s.same(i, k) {
				n++
			}
		}
		if best < 0 || n > votes || n == votes && j.later(s.c, i, best) {
			best, votes = i, n
		}
	}
	return best
}

// later reports whether copy i changed after copy k. A copy without content ranks last, since following it would leave
// the others with different times (TestTimesBesideStaleCopy).
func (j *job) later(c *copies, i, k int) bool {
	if without := j.withoutContent(c); without.Has(i) != without.Has(k) {
		return without.Has(k)
	}
	return i != j.h.Arbiter && (k == j.h.Arbiter || c.iatt[k].Ctime.Before(c.iatt[i].Ctime))
}

// withoutContent returns the copies that lack data or entries. Their mtime may be too old, so it is never propagated
// (TestDirectoryTimeNeverGoesBack).
func (j *job) withoutContent(c *copies) set {
	switch c.typ() {
	case fop.TypeReg:
		return only(j.h.Arbiter) | c.m.Blamed(changes.Data)
	case fop.TypeDir:
		return c.m.Blamed(changes.Data, changes.Entry)
	}
	return 0
}

// splitBrainAttrs returns the candidates in a split-brain: all copies if they are equal, and otherwise the choice of
// the user or the policy, if any.
func (j *job) splitBrainAttrs(s *attrSet, known set) set {
	same := true
	for i := range known.Each {
		same = same && s.same(i, known.Lowest())
	}
	if same && known == s.c.m.Replied {
		return known
	}
	if j.source >= 0 {
		return quorum.Of(j.source) & known
	}
	return only(j.h.preferred(j.h.Policy, s.c, known))
}

// resizes reports whether copying the attributes gives a sharded file another size.
func (s *attrSet) resizes(from, to int) bool {
	size, sharded := fop.ShardedSize(s.xattrs[from])
	was, _ := fop.ShardedSize(s.xattrs[to])
	return sharded && size != was
}

// copyAttrs copies attributes between two children, and reports whether anything may have changed.
func (j *job) copyAttrs(ctx context.Context, l *lock, s *attrSet, from, to int) (did bool, err error) {
	if s.same(from, to) {
		return false, nil
	}
	x, a, b := j.h.children[to], &s.c.iatt[from], &s.c.iatt[to]
	chown := a.UID != b.UID || a.GID != b.GID
	if chown { // first: it clears bits of the mode, and capabilities
		if _, err := x.Setattr(ctx, &fop.SetattrReq{Req: l.Req(to), GFID: j.gfid, Valid: fop.SetUID | fop.SetGID,
			UID: a.UID, GID: a.GID}); err != nil {
			return true, err
		}
	}
	var drop []string
	var set []fop.Xattr
	for _, y := range s.xattrs[to] {
		if _, ok := fop.XattrOf(s.xattrs[from], y.Name); ok {
			continue
		} else if y.Name == fop.ShardReceiptsXattr && s.resizes(from, to) {
			set = append(set, fop.Xattr{Name: y.Name}) // the brick removes them once the size has changed
		} else {
			drop = append(drop, y.Name)
		}
	}
	if len(drop) > 0 {
		if _, err := x.Removexattr(ctx, &fop.RemovexattrReq{Req: l.Req(to), GFID: j.gfid, Names: drop,
			Internal: true}); err != nil {
			return true, err
		}
	}
	for _, y := range s.xattrs[from] {
		if v, ok := fop.XattrOf(s.xattrs[to], y.Name); !ok || !bytes.Equal(v, y.Value) ||
			chown && strings.HasPrefix(y.Name, "security.") {
			set = append(set, y)
		}
	}
	// On ext4 all xattrs share one block, so shrink values first to free space for those that grow.
	growth := func(y fop.Xattr) int {
		was, _ := fop.XattrOf(s.xattrs[to], y.Name)
		return len(y.Value) - len(was)
	}
	slices.SortStableFunc(set, func(y, z fop.Xattr) int { return growth(y) - growth(z) })
	if len(set) > 0 {
		if _, err := x.Setxattr(ctx, &fop.SetxattrReq{Req: l.Req(to), GFID: j.gfid, Xattrs: set,
			Internal: true}); err != nil {
			return true, err
		}
	}
	if a.Type == fop.TypeLink {
		return true, nil
	}
	_, err = x.Setattr(ctx, &fop.SetattrReq{Req: l.Req(to), GFID: j.gfid, Valid: fop.SetMode, Mode: a.Mode})
	return true, err
}

// attrTimes gives the copies in equal the times of from. If from lacks content (withoutContent), each keeps its mtime
// and gets a ctime no older than the source's. It returns the copies whose times are now correct, and those that were
// changed.
func (j *job) attrTimes(ctx context.Context, l *lock, c *copies, from int, equal, changed set) (right, touched set,
	err error) {
	own := j.withoutContent(c).Has(from)
	late := changed
	for i := range equal.Each {
		// An arbiter gets no writes, so its times may differ, unless the healer has just created the copy without any.
		mayDiffer := i == j.h.Arbiter && c.typ() == fop.TypeReg && c.iatt[i].Mtime != fop.Unnoticed
		if !own && !mayDiffer && !sameTimes(&c.iatt[i], &c.iatt[from]) {
			late |= quorum.Of(i)
		}
	}
	now := c
	if c.typ() == fop.TypeDir && late != 0 { // names change a directory's times, under another lock
		names := j.h.newLock(j.gfid)
		names.Entry = true
		if err := j.turn.Wait(ctx, names.Lock); err != nil {
			return 0, changed, err
		}
		defer names.Release(ctx)
		if now = j.h.look(ctx, l, j.gfid); now.m.Replied&c.m.Replied != c.m.Replied {
			return equal &^ late, changed, nil
		}
	}
	if !own {
		return equal &^ (late &^ j.times(ctx, l, late, &now.iatt[from])), changed | late, nil
	}
	for i := range late.Each {
		t := now.iatt[i]
		t.Ctime = c.iatt[i].Ctime.Later(now.iatt[from].Ctime)
		if j.times(ctx, l, quorum.Of(i), &t) == 0 {
			equal &^= quorum.Of(i)
		}
	}
	return equal, changed, nil
}

// sameTimes compares mtime, ctime and writer stamp. It ignores atime, which a read updates on one copy only.
func sameTimes(a, b *fop.Iatt) bool {
	return a.Mtime == b.Mtime && a.Ctime == b.Ctime && a.Writer == b.Writer
}

// replicated drops the per-brick xattrs from xs and sorts the rest.
func replicated(xs []fop.Xattr) []fop.Xattr {
	xs = slices.DeleteFunc(xs, func(x fop.Xattr) bool { return fop.XattrIs(x.Name, fop.XattrPerBrick) })
	slices.SortFunc(xs, func(a, b fop.Xattr) int { return strings.Compare(a.Name, b.Name) })
	return xs
}
