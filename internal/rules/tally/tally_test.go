package tally

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

var root, a, b, file = fop.RootGFID, fop.GFID{1}, fop.GFID{2}, fop.GFID{3}

func dirIn(parent fop.GFID) Charge { return Charge{[]fop.GFID{parent}, fop.Usage{Dirs: 1}} }

func fileIn(parents ...fop.GFID) Charge { return Charge{parents, fop.Usage{Bytes: 10, Files: 1}} }

// counted returns a book of /a/b/file, in which only a has a limit.
func counted() *Book {
	book := New(nil, nil)
	book.SetLimits(1, map[fop.GFID]fop.Space{a: {Bytes: 100}})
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
	book := New(counted().Totals(), func(dir fop.GFID) fop.GFID { return map[fop.GFID]fop.GFID{b: a, a: root}[dir] })
	book.SetLimits(1, map[fop.GFID]fop.Space{a: {Bytes: 100}})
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
