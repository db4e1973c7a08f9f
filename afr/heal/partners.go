package heal

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A rename that was cut short could lose both of its names. Example (tests/sim, TestCutRenameKeepsOneName):
//
//  1. Brick C is away. "mv a/x b/y" comes to brick A, and not to B.
//  2. B and C heal b, and blame A. The new name is gone.
//  3. A and C heal a, and blame B. The old name is gone.
//
// So A records that a and b are partners, until one of them is no longer dirty there (xlators/index). Before a partner
// is healed, votes are taken away by blame:
//
//   - A brick with the record that has no vote in the new directory loses its vote in the old one. If no other voter is
//     up there, healing waits. That is what step 3 does; step 2 knows of no record, and needs none.
//   - If it votes in both, they get the same voters. Bricks that are away, or stale in one, are blamed in both.
//
// With the same voters, each keeps one of the two names all the time (needsOtherNameFirst).

// partnerPatience is how long the lock of a partner is waited for. A client that hangs may have it.
const partnerPatience = time.Second

// The reasons for which a directory waits for its partners.
var (
	errPartnersUnknown = errors.New("a brick cannot report the target directories of its renames")
	errPartnersDiffer  = errors.New("no online brick has good copies of both directories of an unfinished rename")
	errPartnerBusy     = errors.New("a client is modifying the other directory of a rename")
	errPartnerUnmarked = errors.New("pending counters could not be stored on the other directory of a rename")
)

// A partner is the old or the new directory of a recorded rename.
type partner struct {
	gfid    fop.GFID
	copies  *copies
	movedTo []*partner // the directories that have got names from this one
	// losers are the children that have to be blamed here. Only partnership.judge sets them.
	losers set
}

// voters returns the children that keep their vote.
func (dir *partner) voters() set {
	if m := &dir.copies.m; !m.Quorum.Met(m.Replied) { // the others may have removed the directory
		return 0
	}
	return dir.copies.voters() &^ dir.losers
}

// A move is a child's record of renames from one directory to another.
type move struct {
	child    int
	from, to *partner
}

// A partnership is a directory, its partners, and theirs as far as they matter.
type partnership struct {
	h      *Healer
	dirs   []*partner // the first is the one to be healed
	byGFID map[fop.GFID]*partner
	moves  []move
}

// lockWithPartners is lockNames at the beginning of a healing. If the rules above cannot be followed now,
// d.partnersWait says why. Names are still made then, but none is removed, and the marks stay.
func (d *dirHealing) lockWithPartners(ctx context.Context) error {
	if err := d.lockNames(ctx); err != nil || d.direction.Doubt != changelog.Certain {
		return err
	}
	p, why := d.h.findPartners(ctx, d.gfid, d.copies)
	if why == nil && p.needsBlame() {
		replied := d.copies.m.Replied
		d.held.release(ctx) // else the healers of two partners could wait for each other
		why = p.blameLosers(ctx)
		d.job.out.Weakened = append(d.job.out.Weakened, p.weakened()...)
		if err := d.lockNames(ctx); err != nil {
			return err
		}
		if why == nil && replied&^d.copies.m.Replied != 0 {
			why = errPartnersUnknown
		}
	}
	if d.partnersWait = why; why != nil {
		d.awaitPartners(ctx, p, why)
	}
	return nil
}

// awaitPartners postpones the directory. A partner that a child lacks can take no blame there, so it is made first.
func (d *dirHealing) awaitPartners(ctx context.Context, p *partnership, why error) {
	if why == errPartnerBusy {
		d.busy(why.Error())
		return
	}
	d.postpone(why.Error())
	for _, dir := range p.dirs[1:] {
		if c := dir.copies; c.missing != 0 && c.m.Replied != 0 {
			for _, at := range xlator.LinksOn(ctx, d.h.children[c.m.Replied.Lowest()], caller(), dir.gfid) {
				d.noteFirst(at)
			}
		}
	}
}

// leavePartners is called before a stale copy of directory g is removed. Its record would go with it, and its child
// could still vote in the partners. false: the copy has to stay.
func (d *dirHealing) leavePartners(ctx context.Context, g fop.GFID, c *copies) bool {
	p, why := d.h.findPartners(ctx, g, c)
	if why == nil {
		why = p.blameLosers(ctx)
	}
	if why != nil {
		d.awaitPartners(ctx, p, why)
	}
	return why == nil
}

// findPartners returns the partnership of directory g, which has the copies c. It takes no lock. The result is not
// nil, even with an error.
func (h *Healer) findPartners(ctx context.Context, g fop.GFID, c *copies) (*partnership, error) {
	first := &partner{gfid: g, copies: c}
	p := &partnership{h: h, dirs: []*partner{first}, byGFID: map[fop.GFID]*partner{g: first}}
	if h.Quorum.Divides() {
		return p, nil
	}
	// A client may have renamed into thousands of directories. Their partners matter only where a vote is lost.
	asked := map[*partner]bool{}
	for next := p.dirs; len(next) > 0; {
		for _, dir := range next {
			asked[dir] = true
			if err := p.addPartnersOf(ctx, dir); err != nil {
				return p, err
			}
		}
		if err := p.judge(); err != nil {
			return p, err
		}
		next = slices.DeleteFunc(slices.Clone(p.dirs), func(dir *partner) bool { return asked[dir] || dir.losers == 0 })
	}
	return p, nil
}

// addPartnersOf enters the directories that the children have recorded as partners of dir.
func (p *partnership) addPartnersOf(ctx context.Context, dir *partner) error {
	for i := range (dir.copies.m.Replied &^ dir.copies.m.NotDirty(changelog.Entry)).Each {
		for _, into := range [...]bool{false, true} {
			q := &fop.PartnersReq{Req: fop.Req{Caller: caller()}, GFID: dir.gfid, Into: into}
			r, err := p.h.children[i].Brick().Partners(ctx, q)
			if isUnknownQuestion(err) {
				continue
			}
			if err != nil {
				return errPartnersUnknown
			}
			for _, l := range r.Links {
				if other := p.partner(ctx, l.Parent); !into {
					p.addMove(move{i, dir, other})
				} else {
					p.addMove(move{i, other, dir})
				}
			}
		}
	}
	return nil
}

// isUnknownQuestion reports whether err is the answer of a brick that keeps no index.
func isUnknownQuestion(err error) bool {
	return fop.Errno(err) == syscall.ENODATA || fop.Errno(err) == syscall.EPERM
}

// partner returns directory g. It is looked at when it is first asked for.
func (p *partnership) partner(ctx context.Context, g fop.GFID) *partner {
	if p.byGFID[g] == nil {
		p.byGFID[g] = &partner{gfid: g, copies: p.h.lookUnlocked(ctx, g)}
		p.dirs = append(p.dirs, p.byGFID[g])
	}
	return p.byGFID[g]
}

// addMove enters a record. It is outdated if its child has removed one of the directories.
func (p *partnership) addMove(m move) {
	if !(m.from.copies.missing | m.to.copies.missing).Has(m.child) {
		p.moves, m.from.movedTo = append(p.moves, m), append(m.from.movedTo, m.to)
	}
}

// judge finds the losers of all partners by the two rules, until neither finds another. errPartnersDiffer: the first
// rule would leave no voter, and a child that has not answered may be one. If all have answered, waiting would never
// end: then name_stranded.go keeps what it can.
func (p *partnership) judge() error {
	for _, dir := range p.dirs {
		dir.losers = 0
	}
	for more := true; more; {
		more = p.applyToAll(p.takeOldVote) || p.applyToAll(p.joinVoters)
	}
	for _, m := range p.moves {
		away := p.h.unheard(m.from.copies) | p.h.unheard(m.to.copies)
		if away != 0 && (p.votesInOldOnly(m) || p.mayVoteInOldOnly(m)) {
			return errPartnersDiffer
		}
	}
	return nil
}

// applyToAll applies a rule to each move, and reports whether it has found a new loser.
func (p *partnership) applyToAll(rule func(move)) (found bool) {
	for _, m := range p.moves {
		from, to := m.from.losers, m.to.losers
		rule(m)
		found = found || m.from.losers != from || m.to.losers != to
	}
	return found
}

// votesInOldOnly reports whether the move's child could vote the old name away, and not keep the new one.
func (p *partnership) votesInOldOnly(m move) bool {
	return (m.from.voters() &^ m.to.voters()).Has(m.child)
}

// mayVoteInOldOnly is votesInOldOnly where only a child that is away can tell the voters of the old directory. The
// others blame each other there, or one has missed its mkdir (TestDenseFaults, seed 5456771).
func (p *partnership) mayVoteInOldOnly(m move) bool {
	c := m.from.copies
	unknown := m.from.voters() == 0 && c.missing == p.h.neverHad(c, c.missing)
	possible := c.m.PossibleSources(changelog.Entry) &^ c.m.BlamedAsPrecaution() // a quorum has stored that blame
	return unknown && (possible &^ m.to.voters()).Has(m.child)
}

// takeOldVote is the first rule. A child could vote the old name away after others have voted the new one away. So it
// loses its vote in the old directory, unless it is the last voter there.
func (p *partnership) takeOldVote(m move) {
	if p.votesInOldOnly(m) && m.from.voters() != only(m.child) {
		m.from.losers |= only(m.child)
	}
}

// joinVoters is the second rule. A child that votes in both directories could win in the old one, and lose in the new
// one. So only children that vote in both keep a vote in either.
func (p *partnership) joinVoters(m move) {
	if both := m.from.voters() & m.to.voters(); both.Has(m.child) {
		m.from.losers |= p.h.mayVote(m.from.copies) &^ both
		m.to.losers |= p.h.mayVote(m.to.copies) &^ both
	}
}

// mayVote returns the voters of a directory, and the children that may be voters when they are back.
func (h *Healer) mayVote(c *copies) set {
	return c.voters() | h.unheard(c)&^c.m.BlamedByQuorum(changelog.Entry)
}

// needsBlame reports whether blameLosers has anything to do.
func (p *partnership) needsBlame() bool {
	return slices.ContainsFunc(p.dirs, func(dir *partner) bool { return dir.losers != 0 })
}

// weakened returns the other partners in which blameLosers leaves fewer voters than a quorum.
func (p *partnership) weakened() (dirs []fop.GFID) {
	for _, dir := range p.dirs[1:] {
		if dir.losers != 0 && !p.h.Quorum.Met(dir.voters()) {
			dirs = append(dirs, dir.gfid)
		}
	}
	return dirs
}

// blameLosers blames the losers. The healer may die halfway, and other children decide the rest. So the directory of a
// new name comes before that of the old one: then both names stay at worst.
func (p *partnership) blameLosers(ctx context.Context) error {
	return p.blameNewFirst(ctx, p.dirs, map[*partner]bool{})
}

// blameNewFirst is blameLosers for those of dirs that are not in begun.
func (p *partnership) blameNewFirst(ctx context.Context, dirs []*partner, begun map[*partner]bool) error {
	for _, dir := range dirs {
		if begun[dir] {
			continue
		}
		begun[dir] = true
		if err := p.blameNewFirst(ctx, dir.movedTo, begun); err != nil {
			return err
		}
		if err := p.blameIn(ctx, dir); err != nil {
			return err
		}
	}
	return nil
}

// blameIn is blameLosers for one directory. Its marks may have changed, so they are read again under its lock.
func (p *partnership) blameIn(ctx context.Context, dir *partner) error {
	if dir.losers == 0 {
		return nil
	}
	l := p.h.newLock(dir.gfid)
	l.entry = true
	soon, cancel := context.WithTimeout(ctx, partnerPatience)
	defer cancel()
	if l.take(soon, fop.LockWait) != nil {
		return errPartnerBusy
	}
	defer l.release(ctx)
	c := p.h.look(ctx, l, dir.gfid)
	if !p.h.Quorum.Met(c.m.Replied) || dir.voters()&^c.voters() != 0 {
		return errPartnerBusy
	}
	losers := dir.losers & p.h.mayVote(c)
	if losers == 0 || !c.m.Direct(changelog.Entry).Differ { // another healer has been there, or a client has finished
		return nil
	}
	// No other child could tell what the last voter forgets with its power (TestLastVoterLosesPower).
	if voters := dir.voters(); l.sync(ctx, voters) != voters {
		return errPartnerUnmarked
	}
	deltas := p.h.blameDeltas(changelog.Precaution(), losers)
	var stored set
	for i := range c.m.Replied.Each {
		if l.addMarks(ctx, dir.gfid, only(i), deltas) == nil {
			stored |= only(i)
		}
	}
	if !p.h.Quorum.Met(l.sync(ctx, stored)) {
		return errPartnerUnmarked
	}
	return nil
}

// healWeakened heals partners that were left with too few voters. Else programs would get ENOTCONN there when the next
// brick goes. A program waits, so what takes longer than partnerPatience is left to the self-heal daemon.
func (h *Healer) healWeakened(ctx context.Context, dirs []fop.GFID) {
	if len(dirs) == 0 {
		return
	}
	soon, cancel := context.WithTimeout(ctx, partnerPatience)
	defer cancel()
	for _, g := range dirs {
		if _, err := h.Inode(soon, g); err != nil {
			return
		}
	}
}
