package volgen

import (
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
