package tally

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

var root, a, b, file = fop.RootGFID, fop.GFID{1}, fop.GFID{2}, fop.GFID{3}

func dirIn(parent fop.GFID) Charge {
	return Charge{Parents: []fop.GFID{parent}, Usage: fop.Usage{Dirs: 1}}
}

func fileIn(parents ...fop.GFID) Charge {
	return Charge{Parents: parents, Usage: fop.Usage{Bytes: 10, Files: 1}}
}

// counted returns a book of /a/b/file, in which only a has a limit.
func counted() *Book {
	book := New(nil, nil)
	book.SetLimits(1, map[fop.GFID]fop.Space{a: {Bytes: 100}}, nil)
	book.BeginScan()
	book.Found(file, fileIn(b))
	book.Found(b, dirIn(a))
	book.Found(a, dirIn(root))
	book.EndScan()
	return book
}

func wantUsage(t *testing.T, book *Book, dir fop.GFID, want fop.Usage) {
	t.Helper()
	if got := book.Describe(&fop.QuotaReq{Of: dir, Measure: true}, dirIn(root)).Usage; got != want {
		t.Errorf("%v has %+v, want %+v", dir, got, want)
	}
}

func TestRenamesReportedOutOfOrder(t *testing.T) {
	book := counted()
	book.Change(a, dirIn(root), dirIn(b), true)
	book.Change(b, dirIn(a), dirIn(root), true)
	wantUsage(t, book, a, fop.Usage{Dirs: 1})
	wantUsage(t, book, root, fop.Usage{Bytes: 10, Files: 1, Dirs: 2})
}

func TestLinkedFileCountsOnceInEachTree(t *testing.T) {
	book := counted()
	book.Change(file, fileIn(b), fileIn(a, b), true)
	wantUsage(t, book, a, fop.Usage{Bytes: 10, Files: 1, Dirs: 2})
	book.Change(b, dirIn(a), dirIn(root), true)
	wantUsage(t, book, a, fop.Usage{Bytes: 10, Files: 1, Dirs: 1})
	wantUsage(t, book, b, fop.Usage{Bytes: 10, Files: 1, Dirs: 1})
	wantUsage(t, book, root, fop.Usage{Bytes: 10, Files: 1, Dirs: 2})
}

func TestOnlyCrossingsChangeTheScopeVersion(t *testing.T) {
	book := counted()
	scopeVersion := book.State().ScopeVersion
	if book.Change(file, fileIn(b), fileIn(a), true); book.State().ScopeVersion != scopeVersion {
		t.Error("a rename within a limit has changed it")
	}
	if book.Change(file, fileIn(a), fileIn(root), true); book.State().ScopeVersion == scopeVersion {
		t.Error("a rename out of a limit has not")
	}
}

func TestEstimateFollowsChanges(t *testing.T) {
	book := New(counted().Totals(Choice{}).Used,
		func(dir fop.GFID) fop.GFID { return map[fop.GFID]fop.GFID{b: a, a: root}[dir] })
	book.SetLimits(1, map[fop.GFID]fop.Space{a: {Bytes: 100}}, nil)
	book.BeginScan()
	book.Change(fop.GFID{4}, Charge{}, fileIn(b), false)
	wantUsage(t, book, a, fop.Usage{Bytes: 20, Files: 2, Dirs: 2})
}

func TestReservationsEndWithTheClient(t *testing.T) {
	book, want := counted(), []fop.Reservation{{Dir: a, Space: fop.Space{Bytes: 7}}}
	book.Renew(1, want)
	book.Renew(1, want)
	book.Renew(3, []fop.Reservation{{Dir: a, Space: fop.Space{Bytes: -5}}})
	if others := book.Renew(2, want).Accounts[0].Others; others.Bytes != 7 {
		t.Errorf("others have %+v", others)
	}
	if book.Release(1); book.Renew(2, want).Accounts[0].Others.Bytes != 0 {
		t.Error("the reservation has stayed")
	}
}

// withDefault gives each directory in the root a default, of which a overrides the bytes.
func withDefault(book *Book) *Book {
	book.SetLimits(2, map[fop.GFID]fop.Space{root: {}, a: {Bytes: 100}},
		map[fop.GFID]fop.Space{root: {Bytes: 50, Inodes: 5}})
	return book
}

func wantLimit(t *testing.T, book *Book, dir fop.GFID, want fop.Space) {
	t.Helper()
	got := book.Renew(1, []fop.Reservation{{Dir: dir}}).Accounts[0].Limit
	if _, listed := book.Totals(Choice{}).Parents[dir]; got != want || listed != (want != fop.Space{}) {
		t.Errorf("%v has the limit %+v, want %+v; listed: %v", dir, got, want, listed)
	}
}

func TestDefaultFollowsTheDirectory(t *testing.T) {
	book := withDefault(counted())
	wantLimit(t, book, a, fop.Space{Bytes: 100, Inodes: 5})
	wantLimit(t, book, b, fop.Space{})
	book.Change(file, fileIn(b), fileIn(a, b), true)
	book.Change(b, dirIn(a), dirIn(root), true)
	wantLimit(t, book, b, fop.Space{Bytes: 50, Inodes: 5})
	wantUsage(t, book, b, fop.Usage{Bytes: 10, Files: 1, Dirs: 1})
	book.Change(file, fileIn(a, b), fileIn(a), true)
	book.Change(b, dirIn(root), Charge{}, true)
	wantLimit(t, book, b, fop.Space{})
}

func TestDefaultHoldsBeforeTheFirstScanEnds(t *testing.T) {
	before := withDefault(counted())
	before.Change(b, dirIn(a), dirIn(root), true)
	book := withDefault(New(before.Totals(Choice{}).Used,
		func(dir fop.GFID) fop.GFID { return map[fop.GFID]fop.GFID{b: root, a: root}[dir] }))
	wantLimit(t, book, b, fop.Space{Bytes: 50, Inodes: 5})
	wantUsage(t, book, b, fop.Usage{Bytes: 10, Files: 1, Dirs: 1})
}

func TestTooManyChildrenToList(t *testing.T) {
	book, last := withDefault(counted()), fop.GFID{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	for range fop.MaxQuotas + 2 {
		g := fop.NewGFID()
		g[0] |= 2 // above a
		book.Change(g, Charge{}, dirIn(root), true)
	}
	book.Change(last, Charge{}, dirIn(root), true)
	if all := book.Totals(Choice{}); len(all.Parents) != fop.MaxQuotas || all.Omitted != 4 {
		t.Errorf("%d are listed, and %d omitted", len(all.Parents), all.Omitted)
	}
	if book.Totals(Choice{Also: []fop.GFID{last}}).Parents[last] != root {
		t.Error("one that is asked for is omitted too")
	}
	book.Change(fop.GFID{4}, Charge{}, Charge{Parents: []fop.GFID{last}, Usage: fop.Usage{Bytes: 49, Files: 1}}, true)
	if few := book.Totals(Choice{Fullest: 1}); len(few.Parents) != 2 || few.Parents[last] != root {
		t.Errorf("want the fullest and the one with a limit of its own, got %v", few.Parents)
	}
}

func TestTotalIsNotExactWithUnplacedFiles(t *testing.T) {
	book, lost := counted(), fileIn(root)
	isExact := func() bool {
		return !book.Describe(&fop.QuotaReq{Of: b, Measure: true, Exact: true}, dirIn(a)).Estimated
	}
	lost.Unplaced = true
	if book.Change(fop.GFID{4}, Charge{}, lost, true); isExact() {
		t.Error("the file may be in the directory")
	}
	if book.Change(fop.GFID{4}, lost, fileIn(root), true); !isExact() {
		t.Error("its name is known now")
	}
}
