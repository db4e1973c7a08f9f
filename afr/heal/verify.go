package heal

import (
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// A full heal can find copies that differ although no mark says so, for example after bit rot. Size, age and brick
// order say nothing about which one is good then, so only a majority may decide. The healer records the result as
// marks, and leaves the rest to ordinary healing and split-brain resolution.

// A comparison tracks which copies of a file have had the same contents so far.
type comparison struct {
	among   set
	differs [quorum.MaxBricks]set // for each copy, those that it differs from
	errs    [quorum.MaxBricks]error
}

// separate records the pairs of copies for which same is false.
func (v *comparison) separate(same func(i, k int) bool) {
	for i := range v.among.Each {
		for k := range (v.among &^ only(i)).Each {
			if !same(i, k) {
				v.differs[i] |= only(k)
			}
		}
	}
}

// largestGroup returns the largest set of identical copies.
func (v *comparison) largestGroup() set {
	return v.among.LargestSide(func(i, k int) bool { return !v.differs[i].Has(k) })
}

// verifyData compares the copies of a regular file that the marks call good, and blames those that a majority
// contradicts. It reports whether healing may continue; if not, j.out says why.
func (j *job) verifyData(ctx context.Context) (bool, error) {
	l := j.h.newLock(j.gfid)
	if err := j.turn.Wait(ctx, l.Lock); err != nil {
		return false, err
	}
	defer l.Release(ctx)
	c := j.h.look(ctx, l, j.gfid)
	d := c.m.Direct(changes.Data)
	if c.m.HasDiverged(changes.Data) {
		j.doubt(d, changes.Data)
		return false, nil
	}
	if d.Sources.Len() < 2 || !c.oneType() {
		return true, nil
	}
	v := &comparison{among: d.Sources}
	v.separate(func(i, k int) bool {
		return c.iatt[i].Size == c.iatt[k].Size && (!d.Differ || c.iatt[i].Mtime == c.iatt[k].Mtime)
	})
	if d.Differ && v.largestGroup() != v.among {
		return true, nil // an interrupted write explains the difference
	}

	from := largest(c, v.among)
	t := &transfer{j: j, from: from, to: v.among &^ only(from), size: int64(c.iatt[from].Size)}
	defer t.close()
	if !t.open(ctx, l) || t.to|only(from) != v.among {
		return false, nil
	}
	if err := v.compareFile(ctx, t, l); err != nil {
		return false, err
	}
	if v.largestGroup() == v.among {
		return true, nil
	}
	now := j.h.look(ctx, l, j.gfid)
	if l.Session != t.session || now.m.Replied != c.m.Replied || now.m.Dirty != c.m.Dirty ||
		!slices.Equal(now.m.Pending, c.m.Pending) {
		j.out.Finding = "the comparison was interrupted; run the full heal again"
		j.out.Note(healing.Partly, j.out.Finding)
		return false, nil
	}
	return j.recordVerdict(ctx, l, c, v), nil
}

// compareFile compares the whole file, which l locks. So that applications can keep writing to a large file, it
// releases l, locks one range at a time, and takes l again at the end.
func (v *comparison) compareFile(ctx context.Context, t *transfer, l *lock) error {
	if t.size <= t.j.h.Short {
		v.compareRange(ctx, t, l, 0, t.size)
		return ctx.Err()
	}
	l.Release(ctx)
	for off := t.pastHoles(ctx, 0); off < t.size && ctx.Err() == nil; {
		t.j.turn.Next(ctx)
		part := t.j.h.newLock(t.j.gfid)
		part.Start, part.N = off, t.next(off).End-off
		if err := t.j.turn.Wait(ctx, part.Lock); err != nil {
			return err
		}
		v.compareRange(ctx, t, part, off, part.N)
		part.Release(ctx)
		off = t.pastHoles(ctx, off+part.N)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return t.j.turn.Wait(ctx, l.Lock)
}

// compareRange compares n bytes by checksum. A copy that cannot be read differs from all others.
func (v *comparison) compareRange(ctx context.Context, t *transfer, l *lock, off, n int64) {
	for w := range t.windows(off, n) {
		got := on(v.among, func(i int) (*fop.RchecksumReply, error) {
			r, err := t.files[i].Rchecksum(ctx, &fop.RchecksumReq{Req: l.Req(i), Off: w.Off, Len: w.End - w.Off})
			if err != nil {
				v.errs[i] = err
			}
			return r, err
		})
		v.separate(func(i, k int) bool {
			a, b := got[i], got[k]
			return a.Err == nil && b.Err == nil && a.Reply.N == b.Reply.N && a.Reply.SHA256 == b.Reply.SHA256
		})
	}
	t.j.out.BytesCompared += n
}

// outvotedCount is the blame for a copy that the majority contradicts. Like any blame it keeps readers away. It also
// tells every later heal to keep the old bytes as evidence, and so to wait while the brick has no space for them.
const outvotedCount = 1 << 27

// outvoted returns the copies that another blames with outvotedCount.
func (c *copies) outvoted() (s set) {
	for i := range c.m.Replied.Each {
		for k := range (c.m.Replied &^ only(i)).Each {
			if int32(c.m.Pending[i][k][changes.Data]) >= outvotedCount {
				s |= only(k)
			}
		}
	}
	return s
}

// recordVerdict turns a comparison that found a difference into marks, and reports whether healing may continue.
func (j *job) recordVerdict(ctx context.Context, l *lock, c *copies, v *comparison) bool {
	if good := v.largestGroup(); 2*good.Len() > j.h.stores().Len() {
		var names []string
		for i := range (v.among &^ good).Each {
			names = append(names, j.h.Names[i])
		}
		j.out.Finding = "the contents on " + strings.Join(names, ", ") + " differ from the majority and will be " +
			"replaced; check that disk, which keeps the old bytes in " + EvidenceDir
		blame := j.h.blameDeltas(changes.Counters{changes.Data: outvotedCount}, v.among&^good)
		err := l.addMarks(ctx, j.gfid, good, blame)
		if err != nil {
			j.out.Note(healing.Failed, "marking a damaged copy: "+err.Error())
		}
		return err == nil
	}
	for i, err := range v.errs {
		if err != nil {
			j.refused(i, "comparing data", err)
			j.out.Finding = "the copy on " + j.h.Names[i] + " cannot be read: " + err.Error()
			return false
		}
	}
	if c.m.Direct(changes.Data).Differ {
		return true // after an interrupted write, either version is valid
	}
	j.reportDiverged(ctx, l, c, v.among, changes.Data)
	return false
}

// reportDiverged records that the rivals differ in class k and that nothing identifies the good copy. That is a
// split-brain, unless a brick that could still break the tie is offline or lacks the inode.
func (j *job) reportDiverged(ctx context.Context, l *lock, c *copies, rivals set, k changes.Class) {
	j.out.Finding = "the copies differ (" + k.String() + ") and no majority agrees, so all were kept; "
	if c.m.Replied != j.h.all() {
		j.out.Finding += "run the full heal again when all bricks are online"
		j.out.Note(healing.Partly, j.out.Finding)
		return
	}
	if k == changes.Metadata && c.typ() == fop.TypeDir {
		// Marking the directory would make everything below it inaccessible.
		j.out.Finding += "set the directory's owner, mode and xattrs through a mount"
		j.out.Note(healing.SplitBrain, j.out.Finding)
		return
	}
	j.out.Finding += "choose one with gofs volume heal VOL split-brain source-brick"
	j.out.Note(healing.SplitBrain, j.out.Finding)
	var mark changes.Counters
	mark[k] = changelog.Diverged
	for i := range rivals.Each {
		if err := l.addMarks(ctx, j.gfid, only(i), j.h.blameDeltas(mark, only(i))); err != nil {
			j.refused(i, "recording a split-brain", err)
		}
	}
}

// undecidable reports whether copies without any marks have different attributes, and no majority. It ignores the
// volume's own xattrs, which bricks also set by themselves, for example when they adopt existing files.
func (s attrSet) undecidable(known set) bool {
	if s.c.marked() {
		return false
	}
	for i := range known.Each {
		s.xattrs[i] = slices.DeleteFunc(slices.Clone(s.xattrs[i]), func(x fop.Xattr) bool {
			return strings.HasPrefix(x.Name, "trusted.glusterfs.")
		})
	}
	most := known.LargestSide(s.same)
	return most != known && 2*most.Len() <= s.c.m.N
}

// undecidable reports whether a name in a directory without marks refers to different inodes, none on a majority.
func (n *nameHealing) undecidable() bool {
	var inodes []fop.GFID
	for i := range n.dir.voters.Each {
		if g := n.seen[i].GFID; !g.IsZero() {
			inodes = append(inodes, g)
		}
	}
	return n.dir.unmarked() && conflicting(inodes, len(n.h.children))
}

// unmarked reports whether a full heal is comparing the directory although no namespace operation in it is pending.
func (d *dirHealing) unmarked() bool {
	return d.job.full && !d.first.m.Marked(changes.Entry) && !d.first.m.Marked(changes.Data)
}
