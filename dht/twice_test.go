package dht

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// Files with one name were put on two bricks. A listing has the one that a lookup finds, and both stay. In a large
// directory that holds from the second listing on.
func TestNameOnTwoSubvolumes(t *testing.T) {
	for _, others := range []int{0, 300} {
		for hashed := range 3 {
			subs := newSubs(t, 3)
			d := newDHT(t, subs)
			var log bytes.Buffer
			d.vol.Log = slog.New(slog.NewTextHandler(&log, nil))
			dir := dirs(t, d, fop.RootGFID, "dir")
			for i := range others {
				make1(t, d, dir, fmt.Sprint("other", i), fop.NewGFID(), false)
			}
			name, files := nameOn(d, dir, hashed, "f"), []fop.GFID{fop.NewGFID(), fop.NewGFID()}
			for i, g := range files {
				make1(t, subs[i], dir, name, g, false)
			}
			if others > 0 {
				list(t, d, dir)
			}
			for range 2 {
				if listed, found := list(t, d, dir)[name], look(t, d, dir, name)[name]; listed != found {
					t.Errorf("%d others, hashed %d: listed %v, found %v", others, hashed, listed, found)
				}
			}
			for i, g := range files {
				if look(t, subs[i], dir, name)[name] != g {
					t.Errorf("the file on subvolume %d is lost", i)
				}
			}
			if n := strings.Count(log.String(), "a file with this name"); n != 1 {
				t.Errorf("%d others, hashed %d: the log says it %d times", others, hashed, n)
			}
		}
	}
}

// A name that is a directory, and a file on another subvolume, is listed once.
func TestFileBesideDirectoryListedOnce(t *testing.T) {
	for hashed := range 2 {
		subs := newSubs(t, 2)
		d := newDHT(t, subs)
		name := nameOn(d, fop.RootGFID, hashed, "f")
		make1(t, subs[hashed], fop.RootGFID, name, fop.NewGFID(), true)
		make1(t, subs[1-hashed], fop.RootGFID, name, fop.NewGFID(), false)
		if got := list(t, d, fop.RootGFID); len(got) != 1 {
			t.Errorf("listed: %v", got)
		}
	}
}
