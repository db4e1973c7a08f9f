package snapshots

import (
	"testing"

	"github.com/gofs/gofs/server/mgmt/store"
)

// Only progress may skip the pause. A turn that fails changes the volume too, with its temporary snapshot.
func TestGainedHolders(t *testing.T) {
	bricks := []store.Brick{{ID: "a"}, {ID: "b"}}
	one, both := []store.Holder{{ID: "a"}}, []store.Holder{{ID: "a"}, {ID: "b"}}
	type list = []*store.Snapshot
	for name, c := range map[string]struct {
		before, now list
		want        bool
	}{
		"rebuilt":   {list{{ID: 1, Holders: one}}, list{{ID: 1, Holders: both}}, true},
		"unchanged": {list{{ID: 1, Holders: one}}, list{{ID: 1, Holders: one}}, false},
		"lost":      {list{{ID: 1, Holders: both}}, list{{ID: 1, Holders: one}}, false},
		"deleted":   {list{{ID: 1, Holders: one}}, nil, false},
		"new":       {nil, list{{ID: 1, Holders: both}}, false},
		"temporary": {list{{ID: 1, Owner: "n"}}, list{{ID: 1, Owner: "n", Holders: both}}, false},
	} {
		before := &store.Volume{Bricks: bricks, Snapshots: c.before}
		if gainedHolders(before, &store.Volume{Bricks: bricks, Snapshots: c.now}) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}
