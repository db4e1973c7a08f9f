package lease

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

// Applications look names up before creating them, at a round trip each. While we hold a directory's entry lease, no
// other client can add names. So after a few negative lookups we list the directory once, and then know that a name
// does not exist unless it was listed or we have touched it since.
//
// A process that was suspended must not rely on locks that it has lost. So this cache is used only while there
// are sound bricks, which is checked twice a second.

const (
	// listAfter is the number of negative lookups under one lease that triggers a listing.
	listAfter = 4
	// mostNames is the size of the largest directory that is cached.
	mostNames = 4096
	listSize  = 64 << 10 // bytes of names asked for at once
)

// knownNames is what a directory's lease knows about names. It is guarded by Inode.mu.
type knownNames struct {
	inVain   int  // lookups of names that do not exist
	listing  bool // the names are listed, or being listed
	complete bool // every name that exists is in mayExist
	// mayExist has the names listed or touched since the listing began. It is nil without a usable listing.
	mayExist map[string]struct{}
}

func (k *knownNames) lacks(name string) bool {
	if !k.complete {
		return false
	}
	_, may := k.mayExist[name]
	return !may && len(name) <= 255 && name != "." && name != ".." && !strings.ContainsAny(name, "/\x00")
}

func (k *knownNames) touch(name string) {
	if k.mayExist != nil && name != "" {
		k.mayExist[name] = struct{}{}
	}
}

// sure reports whether the lease keeps all other clients out, as far as can be known without asking. While a brick is
// missing, the copies must not be dirty, since they could differ for long. in.mu is held.
func (l *Lease) sure(t *Table, v *members.View) bool {
	return l != nil && l.slot != nil && l.slot.state == held && l.slot.lease == l && !l.mustRenew(v) && !l.shared() &&
		(l.members(v) == t.group.All() || l.onlyOwnMarks && t.group.Quorum.InAllQuorums(l.members(v)))
}

// Lacks reports whether a directory is known to lack a name. The set must have sound bricks.
func (t *Table) Lacks(dir fop.GFID, name string, v *members.View) bool {
	in := t.peek(dir)
	if in == nil {
		return false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	l := in.names.lease
	return l.sure(t, v) && l.known.lacks(name)
}

// Touch records that names are about to be created or removed under l, and returns those known not to exist yet.
func (t *Table) Touch(l *Lease, names []string) (lacking []string) {
	v, clean := t.group.View(), t.group.Clean.Sound() != 0
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	for _, n := range names {
		if clean && l.sure(t, v) && l.known.lacks(n) {
			lacking = append(lacking, n)
		}
		l.known.touch(n)
	}
	return lacking
}

// LookedInVain counts a lookup of a name that does not exist. After some, the directory's names are listed.
func (t *Table) LookedInVain(dir fop.GFID, v *members.View) {
	in := t.peek(dir)
	if in == nil {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	l := in.names.lease
	if !l.sure(t, v) {
		return
	}
	k := l.known
	// A running batch does not say which names it creates, and the listing could overtake it.
	batch := slices.ContainsFunc(in.names.running, func(f Footprint) bool { return f.allNames })
	if k.inVain++; k.inVain < listAfter || k.listing || batch {
		return
	}
	k.listing, k.mayExist = true, map[string]struct{}{}
	for _, f := range in.names.running {
		k.touch(f.name1)
		k.touch(f.name2)
	}
	child := t.group.Prefer(dir, l.good[changes.Entry]&l.members(v))
	t.Get(dir) // so that the slot stays in the table
	t.group.Tasks.Go(func() {
		defer t.Put(in)
		names, ok := t.listNames(dir, child)
		in.mu.Lock()
		defer in.mu.Unlock()
		if !ok || !l.sure(t, t.group.View()) {
			k.mayExist = nil
			return
		}
		for _, n := range names {
			k.touch(n)
		}
		k.complete = true
	})
}

// listNames returns all names in child i's copy of dir, or false if it is unreadable or too large.
func (t *Table) listNames(dir fop.GFID, i int) (names []string, ok bool) {
	if i < 0 {
		return nil, false
	}
	ctx := context.Background()
	req := fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: fop.TimeOf(time.Now())}}
	d, err := t.group.Children[i].Opendir(ctx, &fop.OpendirReq{Req: req, GFID: dir})
	if err != nil {
		return nil, false
	}
	defer d.Dir.Close()
	for off := uint64(0); len(names) <= mostNames; {
		l, err := d.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req, Off: off, Size: listSize})
		if err != nil {
			return nil, false
		}
		for k := range l.Entries {
			names, off = append(names, l.Entries[k].Name), l.Entries[k].Off
		}
		if l.EOF || len(l.Entries) == 0 {
			return names, true
		}
	}
	return nil, false
}
