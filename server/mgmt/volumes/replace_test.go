package volumes

import (
	"testing"

	"github.com/gofs/gofs/server/mgmt/store"
)

// The pool replaces a brick that it was still filling.
func TestUnfinishedBrickMayHaveOwnData(t *testing.T) {
	for _, c := range []struct {
		replica int
		quorum  string
		want    bool
	}{{3, "", false}, {3, "auto", false}, {3, "none", true}, {3, "fixed", true}, {2, "", true}} {
		b := store.Brick{ID: "a", Disk: 1}
		v := &store.Volume{Replica: c.replica, Bricks: append([]store.Brick{b}, make([]store.Brick, c.replica-1)...),
			Rebuilds: []store.Rebuild{{To: b.Holder()}},
			Options:  []store.Option{{Key: "cluster.quorum-type", Value: c.quorum}}}
		change := &brickChange{v: v, repairs: "its server is offline", dead: []string{b.Name()}}
		if got := change.mayHaveOwnData(0); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
