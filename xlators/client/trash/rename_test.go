package trash

import (
	"fmt"
	"slices"
	"testing"
)

// Another client renames a file to the same name, before each step of a rename. No version is lost.
func TestRenamesOverOneName(t *testing.T) {
	for k := range 24 { // the names hash to the sets in many ways
		name, existed := fmt.Sprint("/f", k/2), k%2 == 0
		for step, reached := 0, true; reached; step++ {
			r, want := newRig(t, nil), []string{"first", "second"}
			r.write("/x", "first") // so that the trash exists, which is made under a lock
			r.remove("/x")
			if existed {
				r.write(name, "old")
				want = []string{"first", "old", "second"}
			}
			r.write("/a", "first")
			r.write("/b", "second")
			other := &rig{T: t, below: &interrupter{Volume: r.below.Volume}, now: r.now.Add(longestPause)}
			other.remount(nil)
			left := step
			r.below.before = func() error {
				if left--; left == -1 {
					return other.rename("/b", name)
				}
				return nil
			}
			if err := r.rename("/a", name); err != nil {
				t.Fatal(err)
			}
			if reached = left < 0; !reached {
				break
			}
			got := []string{r.read(name)}
			for _, e := range r.entries(Selection{}) {
				if e.Path == name {
					got = append(got, r.read(e.Location))
				}
			}
			if slices.Sort(got); !slices.Equal(slices.Compact(got), want) {
				t.Errorf("%s, step %d: the versions are %q, want %q", name, step, got, want)
			}
		}
	}
}
