package lease

import (
	"context"
	"strings"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

// Programs look for names before they make them, and each look would cost a message. While this client has the lease
// on a directory's names, no other client makes any. So after a few lookups in vain the names are listed once. A name
// that is not listed, and was not touched by this client since, does not exist.
//
// A process that was stopped for a minute must not believe in locks that it has lost meanwhile. So this holds only
// while the set is clean, which is asked twice a second, and all bricks have granted the lease.

const (
	// listAfter is how many lookups in vain under one lease have its names listed.
	listAfter = 4
	// mostNames is how many names are listed at most; a larger directory is not known.
	mostNames = 4096
	listSize  = 64 << 10 // bytes of names asked for at once
)

// knownNames is what a directory's lease knows about names. It is guarded by Inode.mu.
type knownNames struct {
	inVain   int  // lookups of names that do not exist
	listing  bool // the names are listed, or being listed
	complete bool // every name that exists is in mayExist
	// mayExist are the listed names and those touched since the listing began; nil: no listing, or too many.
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

// sure reports whether all bricks have granted the lease, and keep it, as far as can be known without asking. in.mu is
// held.
func (l *Lease) sure(t *Table, v *members.View) bool {
	return l != nil && l.slot != nil && l.slot.state == held && l.slot.lease == l && !l.mustRenew(v) &&
		l.members(v) == t.group.All()
}

// Lacks reports whether a directory is known to lack a name. The set must be clean.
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

// Touch notes that names are about to be made or taken away under l, and returns those that are known not to exist now.
func (t *Table) Touch(l *Lease, names []string) (lacking []string) {
	if l.slot == nil {
		return nil
	}
	v, clean := t.group.View(), t.group.Clean.Now()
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
	k := &l.known
	if k.inVain++; k.inVain < listAfter || k.listing {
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

// listNames returns all names of a directory on child i. Not ok: it cannot be read, or has too many.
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
