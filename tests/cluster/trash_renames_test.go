package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// Two clients keep renaming files over one name. The trash gets every version but the last.
func TestTrashKeepsEveryVersion(t *testing.T) {
	t.Parallel()
	for name, lay := range map[string]layout{"two sets": twoArbiters, "dispersed": dispersed3, "plain": plain3,
		"subtrees": together(twoArbiters)} {
		t.Run(name, func(t *testing.T) {
			if name != "two sets" {
				tier.All(t)
			}
			t.Parallel()
			lay.heals, lay.options = true, []string{"features.trash", "on"}
			c := start(t, lay)
			const each = 40
			var renaming sync.WaitGroup
			for k, m := range []*mounted{c.mount(""), c.mount("")} {
				renaming.Go(func() {
					if out, err := gofsd.Shell(3*time.Minute, `set -e; cd %s; for i in $(seq %d); do
						echo version %[3]d $i >new%[3]d.$i; done; sync -f .
						perl -e 'rename $_, "f" or die "$_: $!" for @ARGV' new%[3]d.*; sync -f .`,
						m.dir, each, k); err != nil {
						t.Errorf("client %d: %v: %s", k, err, out)
					}
				})
			}
			renaming.Wait()
			out := c.Sh("cd %s && grep -rh ^version f .trashcan | sort -u | wc -l", c.mount("").dir)
			if strings.TrimSpace(out) != fmt.Sprint(2*each) {
				t.Errorf("of %d versions there are %s", 2*each, out)
			}
			c.WaitFor(time.Minute, c.unclean)
		})
	}
}
