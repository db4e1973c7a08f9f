// Package intent renames files across subvolumes, and recovers names that an interrupted operation left without a
// file. docs/design/distribution.md explains the protocol, and tests/model/rename.pml checks it.
//
// The commit point of a rename is one ordinary rename on the subvolume that has the data, so both names change at
// once. Everything before it is reversible preparation:
//
//   - If the new name is free, it gets its linkto file in advance.
//   - If it belongs to a file on another subvolume, an intent takes over the name, and that file is parked under a
//     hidden name. An intent is a linkto file with layout.IntentXattr and a fresh GFID, which is the operation's id.
//     The hidden name contains the id, so a parked file can only ever be brought back by its own intent.
//
// There are three variations, where F is the file that is renamed, and V the one that it replaces:
//
//   - V is not on the new name's hashed subvolume. The intent replaces V's linkto file, and V is then parked where it
//     is.
//   - The new name hashes to F's subvolume. The commit overwrites the intent. If the client then dies, nothing refers
//     to the parked file, and the next rebalance or the directory's removal deletes it.
//   - F and V are on one subvolume. The commit replaces V by itself. It has no fence, so the brick refuses it unless V
//     still has the name.
//
// One procedure, settle, ends the operation, whether it succeeded, failed or lost its client.
//
// Committing at the new name would let recovery always roll forward, but would leave the old name visible, and
// removable, until then.
package intent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// fenceDomain is the lock domain of fences. A name's own lock is on its hashed subvolume, and does not stop a request
// that is on its way to another one. So a rename, link or create also locks the new name on the other subvolumes that
// it changes, and recovery takes the same locks before it looks.
const fenceDomain = "gofs.dht.fence"

// ErrIntentStays means that a rename is settled, but there was no space for the linkto file that replaces its intent.
// The intent can bring nothing back any more, so the name may be changed, in particular to free space.
var ErrIntentStays = fmt.Errorf("cannot replace an intent with a linkto file: %w", syscall.ENOSPC)

// An Entry is an inode that was found on a subvolume.
type Entry struct {
	Sub int
	*fop.LookupReply
}

// Is reports whether a linkto file is an intent. The attribute's value is only informative, so a torn one is harmless.
func Is(link *fop.LookupReply) bool {
	_, is := fop.XattrOf(link.Xattrs, layout.IntentXattr)
	return is
}

// ParkedName returns the hidden name of the file that had name before the linkto file with GFID id took its place.
// Versions without intents used the same form with the file's own GFID, so their renames are recovered too.
func ParkedName(id fop.GFID, name string) string {
	return fmt.Sprintf("%s.%08x", subvols.HiddenName(id), layout.Hash(name))
}

// IsParked reports whether name has the form of a ParkedName.
func IsParked(name string) bool {
	return subvols.Hidden(name) && len(name) == len(ParkedName(fop.GFID{}, ""))
}

// A Name is a name that the caller has locked. It serves one operation, and is not safe for concurrent use.
type Name struct {
	fop.Link
	Vol    *subvols.Volume
	Hashed int
	Locks  subvols.NameLocks // the caller's
	Own    fop.Req           // the header of the requests; see subvols.Unnoticed

	fences subvols.NameLocks
	// announced says that the hashed subvolume durably has a linkto file. It is for assertions.
	announced bool
}

// AssertAnnounced is called before a request gives the name to a file on subvolume sub, if it has had none.
func (n *Name) AssertAnnounced(sub int) {
	assert.That(sub == n.Hashed || n.announced, "distribution 1, 3")
}

// state is what the subvolumes have for a name.
type state struct {
	file     *Entry  // the file that has the name
	parked   *Entry  // the file that had it
	parkedAs string  // its hidden name
	links    []Entry // linkto files that are to go
}

// On returns h as the header of a change on subvolume sub that is refused once a lock is lost.
func (n *Name) On(h fop.Req, sub int) fop.Req { return slices.Concat(n.Locks, n.fences).On(h, sub) }

// fence waits until no earlier holder of the name can change it on subs. A subvolume without the directory is skipped
// if optional is set.
func (n *Name) fence(ctx context.Context, subs []int, optional bool) error {
	for _, sub := range n.Vol.InLockOrder() {
		if sub == n.Hashed || !slices.Contains(subs, sub) {
			continue
		}
		l, err := n.Vol.LockEntry(ctx, &n.Own, fenceDomain, sub, n.Link)
		if err == nil {
			n.fences = append(n.fences, l)
		} else if !optional || !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// Unfence releases the fences, for which a lookup that repairs the name would wait.
func (n *Name) Unfence(ctx context.Context) {
	n.fences.Unlock(ctx)
	n.fences = nil
}

// Unlock releases Locks and the fences of a Rename or Announce.
func (n *Name) Unlock(ctx context.Context) { slices.Concat(n.Locks, n.fences).Unlock(ctx) }

// Recover ends an interrupted operation on the name that may have touched subs. It returns the file that the name
// refers to, or nil. That answer is valid if err is nil. If only the repair failed, for example on a read-only mount,
// unrepaired says why; the name can then be read but must not be changed.
func (n *Name) Recover(ctx context.Context, subs []int) (file *Entry, unrepaired, err error) {
	err = n.fence(ctx, subs, true)
	defer n.fences.Unlock(ctx)
	if err != nil {
		return nil, nil, err
	}
	return n.recover(context.WithoutCancel(ctx), subs)
}

// recover is Recover with the fences held.
func (n *Name) recover(ctx context.Context, subs []int) (file *Entry, unrepaired, err error) {
	assert.That(n.Locks.Of(n.Parent, n.Name) != nil, "distribution 4")
	subs = slices.DeleteFunc(n.Vol.InLockOrder(),
		func(i int) bool { return i != n.Hashed && !slices.Contains(subs, i) })
	// What we are about to read must not be undone later, by healing or by a power loss.
	unrepaired = subvols.OnEach(subs, func(sub int) error {
		err := n.Vol.DecideName(ctx, sub, n.Parent, n.Name)
		if err == nil {
			err = n.Vol.MakeDurable(ctx, &n.Own, sub, n.Parent)
		}
		return subvols.UnlessGone(err)
	})
	s, err := n.read(ctx, subs)
	if err != nil {
		return nil, nil, err
	}
	if file = cmp.Or(s.file, s.parked); unrepaired == nil {
		unrepaired = n.settle(ctx, s, n.Own)
	}
	return file, unrepaired, nil
}

// read collects the state of the name from subs.
func (n *Name) read(ctx context.Context, subs []int) (s state, err error) {
	if s.file, s.links, err = n.lookup(ctx, subs, n.Name); err != nil {
		return s, err
	}
	if s.file != nil { // its ordinary linkto files stay
		s.links = slices.DeleteFunc(s.links, func(l Entry) bool { return !Is(l.LookupReply) })
	}
	for _, l := range s.links {
		s.parkedAs = ParkedName(l.Iatt.GFID, n.Name)
		if s.parked, _, err = n.lookup(ctx, subs, s.parkedAs); err != nil || s.parked != nil {
			break
		}
	}
	return s, err
}

// lookup returns the file and the linkto files that subs have under a name in the directory.
func (n *Name) lookup(ctx context.Context, subs []int, name string) (file *Entry, links []Entry, err error) {
	q := &fop.LookupReq{Req: n.Own, Parent: n.Parent, Name: name, Want: subvols.LookupWant}
	for k, a := range xlator.Each(len(subs), func(k int) (*fop.LookupReply, error) {
		return n.Vol.Subs[subs[k]].Lookup(ctx, q)
	}) {
		if a.Err != nil {
			err = cmp.Or(err, subvols.UnlessGone(a.Err))
		} else if _, link := n.Vol.Linkto(a.Reply); link {
			links = append(links, Entry{subs[k], a.Reply})
		} else if !a.Reply.Iatt.IsDir() {
			file = &Entry{subs[k], a.Reply}
		}
	}
	return file, links, err
}

// settle takes a name from any state to a clean one. If a file has the name, the parked file was replaced, and is
// deleted with the header h. Otherwise the parked file gets its name back. The intent goes last, when all of that is
// durable, so settle can be interrupted and repeated at any point.
func (n *Name) settle(ctx context.Context, s state, h fop.Req) error {
	if p := s.parked; p != nil {
		var err error
		if s.file == nil {
			s.file, err = p, n.move(ctx, p.Sub, s.parkedAs, n.Name, fop.RenameReq{})
		} else {
			var r *fop.RemoveReply
			r, err = n.Vol.Subs[p.Sub].Unlink(ctx,
				&fop.UnlinkReq{Req: n.On(h, p.Sub), Parent: n.Parent, Name: s.parkedAs})
			if err == nil {
				p.Iatt = r.Iatt
			}
		}
		// The file may have overwritten the intent.
		s.links = slices.DeleteFunc(s.links, func(l Entry) bool { return l.Sub == s.file.Sub })
		if err == nil && len(s.links) > 0 {
			err = n.Vol.MakeDurable(ctx, &n.Own, p.Sub, n.Parent)
		}
		if err != nil {
			return err
		}
	}
	return subvols.OnEach(s.links, func(l Entry) error {
		own := n.On(n.Own, l.Sub)
		if s.file == nil || l.Sub != n.Hashed {
			return n.Vol.DropLinkto(ctx, &own, l.Sub, n.Parent, n.Name, l.Iatt.GFID)
		}
		err := n.Vol.ReplaceWithLinkto(ctx, &own, l.Sub, s.file.Sub, n.Parent, n.Name, &s.file.Iatt)
		if fop.IsFull(err) {
			return ErrIntentStays
		}
		return err
	})
}

// move renames within the directory on one subvolume, with the flags and conditions of q.
func (n *Name) move(ctx context.Context, sub int, from, to string, q fop.RenameReq) error {
	q.Req, q.NotDir = n.On(n.Own, sub), true
	q.OldParent, q.OldName, q.NewParent, q.NewName = n.Parent, from, n.Parent, to
	_, err := n.Vol.Subs[sub].Rename(ctx, &q)
	return err
}
