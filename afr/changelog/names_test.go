package changelog

import (
	"os"
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// A namesCase is one case of testdata/names.txt.
type namesCase struct {
	NameVote
	lives      map[fop.GFID]quorum.Set
	lost       fop.GFID
	unfinished bool
}

// inode reads f1 or d2.
func inode(s string) Seen {
	switch s[0] {
	case 'f':
		return Seen{GFID: fop.GFID{s[1]}, Type: fop.TypeReg}
	case 'd':
		return Seen{GFID: fop.GFID{s[1]}, Type: fop.TypeDir}
	}
	return Seen{}
}

// TestNamesTranscript replays testdata/names.txt.
func TestNamesTranscript(t *testing.T) {
	b, err := os.ReadFile("testdata/names.txt")
	if err != nil {
		t.Fatal(err)
	}
	var c *namesCase
	what, decided := "", 0
	for line, text := range strings.Split(string(b), "\n") {
		w := strings.Fields(text)
		switch {
		case len(w) == 0 || w[0] == "#":
		case w[0] == "case":
			what, c = text[5:], &namesCase{lives: map[fop.GFID]quorum.Set{}}
			c.N = int(text[len(text)-1] - '0')
			c.Lives = func(g fop.GFID) quorum.Set { return c.lives[g] }
			c.ContentLost = func(s Seen) bool { return !s.GFID.IsZero() && s.GFID == c.lost }
			c.Unfinished = func(Seen) bool { return c.unfinished }
		case w[0] == "merge":
			c.Merge = true
		case w[0] == "lost":
			c.lost = inode(w[1]).GFID
		case w[0] == "unfinished":
			c.unfinished = true
		case w[0] == "lives":
			for _, child := range w[2] {
				c.lives[inode(w[1]).GFID] |= quorum.Of(int(child - 'A'))
			}
		case w[0] == "name":
			decided++
			got, want := c.Decide(), w[1]
			if got.Conflict != (want == "conflict") || got.GFID != inode(want).GFID {
				t.Errorf("line %d, %s: Decide() = %+v, want %s", line+1, what, got, want)
			}
			if !got.GFID.IsZero() && c.Seen[got.From].GFID != got.GFID {
				t.Errorf("line %d, %s: child %d does not have it", line+1, what, got.From)
			}
		default:
			c.row(int(w[0][0]-'A'), w[1:])
		}
	}
	if decided < 20 {
		t.Errorf("only %d cases were read", decided)
	}
}

// row reads what child i has.
func (c *namesCase) row(i int, w []string) {
	c.Seen[i] = inode(w[0])
	c.Voters |= quorum.Of(i)
	for _, word := range w[1:] {
		switch word {
		case "sink":
			c.Voters &^= quorum.Of(i)
		case "adopted":
			c.Seen[i].Adopted = true
		case "changed":
			c.Changed |= quorum.Of(i)
		case "complete":
			c.Complete |= quorum.Of(i)
		}
	}
}
