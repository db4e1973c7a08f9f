package changelog

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
)

// TestDirection replays testdata/direction.txt.
func TestDirection(t *testing.T) {
	f, err := os.Open("testdata/direction.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var m Matrix
	var q quorum.Rule
	name := ""
	sc := bufio.NewScanner(f)
	for line := 1; sc.Scan(); line++ {
		text := strings.TrimSpace(sc.Text())
		switch {
		case text == "" || strings.HasPrefix(text, "#"):
		case strings.HasPrefix(text, "case "):
			name, m = text[5:], Matrix{Pending: make([][quorum.MaxBricks]changes.Counters, quorum.MaxBricks)}
			var kind string
			fmt.Sscanf(name[strings.LastIndex(name, "n=")+2:], "%d %s", &m.N, &kind)
			if q = (quorum.Rule{N: m.N}); kind == "auto" {
				q.Type = quorum.Auto
			}
		case strings.HasPrefix(text, "direct "):
			head, want, _ := strings.Cut(text, " : ")
			var class, stores string
			fmt.Sscanf(head, "direct %s stores=%s", &class, &stores)
			if got := directed(&m, class, q, stores); got != want {
				t.Errorf("line %d, %s: %s: %s, want %s", line, name, class, got, want)
			}
		default:
			parseRow(t, line, &m, text)
		}
	}
}

func directed(m *Matrix, class string, q quorum.Rule, stores string) string {
	var s quorum.Set
	for _, r := range stores {
		s |= quorum.Of(int(r - 'A'))
	}
	for k := changes.Data; k <= changes.Entry; k++ {
		if k.String() != class {
			continue
		}
		m.Quorum, m.Stores = q, s
		d := m.Direct(k)
		doubt := [...]string{"certain", "wait", "split"}[d.Doubt]
		differ := map[bool]string{true: "differ", false: "same"}[d.Differ]
		return fmt.Sprintf("%s %s %s %s", letters(d.Sources), letters(d.Sinks), doubt, differ)
	}
	return "no such class"
}

// TestDirectionKeepsWhatWasAcknowledged makes changes as afr does, some of which fail,
// and checks that no source has missed one that was acknowledged, whichever quorum is asked.
func TestDirectionKeepsWhatWasAcknowledged(t *testing.T) {
	for seed := range uint64(20000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		n := 2 + rng.IntN(3)
		q := quorum.Rule{N: n, Type: quorum.Auto}
		m := NewMatrix(n, q)
		m.Replied = quorum.All(n)
		var missed quorum.Set // who missed an acknowledged change
		for range 1 + rng.IntN(6) {
			missed |= change(rng, &m, q)
		}
		up := quorum.Set(rng.IntN(1<<n)) & quorum.All(n)
		if !q.Met(up) {
			continue
		}
		for i := range (quorum.All(n) &^ up).Each {
			m.Pending[i] = [quorum.MaxBricks]changes.Counters{}
		}
		m.Replied = up
		d := m.Direct(changes.Data)
		if d.Sources&missed != 0 {
			t.Fatalf("seed %d: sources %s, but %s missed something; %d children, %s asked", seed, letters(d.Sources),
				letters(missed), n, letters(up))
		}
		if d.Doubt == SplitBrain {
			t.Fatalf("seed %d: split-brain with quorum", seed)
		}
	}
}

// change is one change: some children take part, the others are blamed first, perhaps not
// by all; then some fail. It returns the children that missed it, if it was acknowledged.
func change(rng *rand.Rand, m *Matrix, q quorum.Rule) quorum.Set {
	part := quorum.Set(rng.IntN(1<<m.N)) & quorum.All(m.N)
	good := part &^ m.Blamed(changes.Data)
	if !q.Met(good) {
		return 0
	}
	missing := quorum.All(m.N) &^ part
	stored := part
	if rng.IntN(4) == 0 {
		stored &= quorum.Set(rng.IntN(1 << m.N))
	}
	blame(m, stored, missing)
	if missing != 0 && stored != part {
		return 0 // the others would be blamed in turn; here the change just fails
	}
	done := part
	if rng.IntN(2) == 0 {
		done &= quorum.Set(rng.IntN(1 << m.N))
	}
	if !q.Met(done & good) {
		return 0
	}
	failed := part &^ done
	stored = done
	if rng.IntN(4) == 0 {
		stored &= quorum.Set(rng.IntN(1 << m.N))
	}
	blame(m, stored, failed)
	if failed != 0 && !q.Met(stored&good) {
		return 0
	}
	return missing | failed
}

func blame(m *Matrix, by, whom quorum.Set) {
	for i := range by.Each {
		for j := range whom.Each {
			m.Pending[i][j][changes.Data]++
		}
	}
}
