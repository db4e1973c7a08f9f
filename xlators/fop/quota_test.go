package fop

import (
	"slices"
	"testing"
)

func TestQuotaCountsEachDirectoryOnce(t *testing.T) {
	r := QuotaOfSubvolumes([]*QuotaReply{{Usage: Usage{Dirs: 12, Sole: 10}}, {Usage: Usage{Dirs: 2}},
		{Usage: Usage{Dirs: 102, Sole: 100}}})
	if r.Usage.Dirs != 112 {
		t.Errorf("2 distributed and 110 sole directories count as %d", r.Usage.Dirs)
	}
}

// The limits have changed, and the only subvolume with the directory has not heard of that yet.
func TestQuotaOfSoleDirectoryOnSlowSubvolume(t *testing.T) {
	dir, limit := NewGFID(), Space{Bytes: 1 << 20}
	r := QuotaOfSubvolumes([]*QuotaReply{{Version: 8, Accounts: make([]QuotaAccount, 1)},
		{Version: 7, Found: true, Scope: []GFID{dir}, Accounts: []QuotaAccount{{Limit: limit, Used: Usage{Dirs: 1}}}}})
	if !slices.Equal(r.Scope, []GFID{dir}) || r.Accounts[0].Limit != limit {
		t.Errorf("the directory has the scope %v and the limit %v", r.Scope, r.Accounts[0].Limit)
	}
}
