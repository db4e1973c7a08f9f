package fop

import (
	"strings"
	"testing"
)

func TestNoXattrRowIsShadowed(t *testing.T) {
	for _, row := range internalXattrs {
		name := strings.Replace(row.name, "*", "x"+row.containing, 1)
		for trait := XattrInternal; trait <= XattrUnservable; trait <<= 1 {
			if want := (row.traits|XattrInternal)&trait != 0; XattrIs(name, trait) != want {
				t.Errorf("%s has trait %#x: want %v", name, trait, want)
			}
		}
	}
}

// An application may use names that only resemble internal ones, and healing must copy them.
func TestApplicationXattrsHaveNoTraits(t *testing.T) {
	for _, name := range []string{"", "user.glusterfs.x", ACLAccess, "trusted.gfids", "trusted.backup.xtime",
		"trusted.afr"} {
		if XattrIs(name, ^XattrTraits(0)) {
			t.Errorf("%q is taken for internal", name)
		}
	}
}
