package volumes

import (
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

func TestSplitBrick(t *testing.T) {
	for _, c := range []struct{ spec, host, dir, want string }{
		{"server1:/b", "server1", "/b", ""},
		{"server1:/b//c/", "server1", "/b/c", ""},
		{"[fe80::1]:/b", "fe80::1", "/b", ""},
		{"fe80::1:/b", "fe80::1", "/b", ""},
		{"server1", "", "", "Wrong brick type"},
		{":/b", "", "", "Wrong brick type"},
		{"server1:/", "", "", "must not be /"},
		{"server1:/a b", "", "", "or contain spaces"},
		{"server1:/a\nb", "", "", "or contain spaces"},
	} {
		host, dir, err := SplitBrick(c.spec)
		if c.want != "" {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("SplitBrick(%q) = %v, want ...%s...", c.spec, err, c.want)
			}
		} else if err != nil || host != c.host || dir != c.dir {
			t.Errorf("SplitBrick(%q) = %q, %q, %v", c.spec, host, dir, err)
		}
	}
	for name, want := range map[string]string{"": "", "s:/b/": "s:/b", "[fe80::1]:/b": "fe80::1:/b",
		"nonsense": "nonsense"} {
		if got := brickName(name); got != want {
			t.Errorf("brickName(%q) = %q, want %q", name, got, want)
		}
	}
}

// Doctor builds its command from these names, and "volume set" refuses one that is not a brick.
func TestOnlyBricksAreGivenUp(t *testing.T) {
	v := &store.Volume{Bricks: []store.Brick{{Host: "a", Path: "/b"}},
		Options: []store.Option{{Key: mgmt.LoseChanges, Value: "removed:/b,a:/b"}}}
	if got := strings.Join(GivenUp(v), ","); got != "a:/b" {
		t.Errorf("GivenUp = %s, want a:/b", got)
	}
}

func TestCheckSpread(t *testing.T) {
	volume := func(replica int, nodes ...string) *store.Volume {
		v := &store.Volume{Replica: replica}
		for _, n := range nodes {
			v.Bricks = append(v.Bricks, store.Brick{Node: n})
		}
		return v
	}
	for _, c := range []struct {
		name string
		v    *store.Volume
		good bool
	}{
		{"spread", volume(3, "a", "b", "c"), true},
		{"two sets", volume(2, "a", "b", "a", "b"), true},
		{"one node twice", volume(3, "a", "b", "a"), false},
		{"in the second set", volume(2, "a", "b", "c", "c"), false},
		{"distribute", volume(1, "a", "a"), true},
	} {
		if err := checkSpread(c.v); (err == nil) != c.good {
			t.Errorf("%s: checkSpread = %v", c.name, err)
		}
	}
}
