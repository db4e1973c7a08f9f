package volgen

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

func TestSubtreePlacement(t *testing.T) {
	for _, c := range []struct {
		level   feature.Level
		options map[string]string
		want    bool
	}{
		{feature.Oldest, nil, false},
		{feature.Subtrees, nil, true},
		{feature.Subtrees, map[string]string{"cluster.subvols-per-directory": "2"}, false},
	} {
		v := &Volume{Name: "v", Level: c.level, Options: c.options, Bricks: []Brick{{ID: "a"}, {ID: "b"}}}
		for _, option := range []string{"subtree-placement", "sole-directories"} {
			if got := strings.Contains(ClientGraph(v).String(), "option "+option+" on"); got != c.want {
				t.Errorf("at level %v with %v: %s = %v", c.level, c.options, option, got)
			}
		}
	}
}

func TestIdleTimeout(t *testing.T) {
	for _, c := range []struct {
		sets        int
		level       feature.Level
		value, want string
	}{{8, 2, "", ""}, {9, 2, "", "300"}, {9, 1, "", ""}, {9, 2, "0", "0"}, {2, 2, "60", "60"}} {
		v := &Volume{Name: "v", Replica: 2, Level: c.level, Options: map[string]string{}}
		for i := range 2 * c.sets {
			v.Bricks = append(v.Bricks, Brick{ID: fmt.Sprint("v-client-", i), Host: "h", Path: fmt.Sprint("/", i)})
		}
		if c.value != "" {
			v.Options[IdleTimeout] = c.value
		}
		g := ClientGraph(v)
		_, onFirst := g.Find("v-client-1").Get("idle-timeout")
		if got, _ := g.Find("v-client-2").Get("idle-timeout"); got != c.want || onFirst {
			t.Errorf("%+v: the second set has %q; the first has one: %v", c, got, onFirst)
		}
	}
}
