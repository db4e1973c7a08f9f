package safety

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/server/mgmt/store"
)

// states are those that a world knows.
const states = "behind corrupt filling given-up going held hidden hung offline only-copy quarantined " +
	"replaced swamped unrepairable wanting"

// TestTranscript replays testdata/decisions.txt, which explains its format.
func TestTranscript(t *testing.T) {
	text, err := os.ReadFile("testdata/decisions.txt")
	if err != nil {
		t.Fatal(err)
	}
	var w *world
	for n, line := range strings.Split(string(text), "\n") {
		question, want, asks := strings.Cut(line, " : ")
		switch words := strings.Fields(question); {
		case len(words) == 0 || words[0] == "#":
		case words[0] == "set":
			w = newWorld(parseVolume(words[1:]))
		case asks:
			got := w.answer(words[0], letters(words[1]))
			if got != want && (want == "yes" || want == "no" || !strings.Contains(got, want)) {
				t.Errorf("line %d: %s: %q, want %q", n+1, question, got, want)
			}
		case words[1] == "is" && slices.Contains(strings.Fields(states), words[2]):
			w.is[words[2]] |= letters(words[0])
		case words[1] == "blames":
			for i := range letters(words[0]).Each {
				w.blames[i][words[4]] |= letters(words[2])
			}
		default:
			t.Fatalf("line %d is not understood", n+1)
		}
	}
}

func letters(word string) (s quorum.Set) {
	for _, c := range word {
		s |= quorum.Of(int(c - 'A'))
	}
	return s
}

func parseVolume(words []string) *store.Volume {
	v := &store.Volume{Name: "v", Level: feature.Witness}
	counts := map[string]*int{"bricks": &v.Replica, "arbiter": &v.Arbiter, "redundancy": &v.Redundancy}
	for _, word := range words {
		if key, value, _ := strings.Cut(word, "="); counts[key] != nil {
			*counts[key], _ = strconv.Atoi(value)
		} else {
			v.Options = append(v.Options, store.Option{Key: "cluster." + key, Value: value})
		}
	}
	return v
}

func (w *world) answer(question string, bricks quorum.Set) string {
	yes := map[bool]string{true: "yes", false: "no"}
	var err error
	switch i := bricks.Lowest(); question {
	case "stop":
		if obstacles := w.mayStop(bricks); obstacles != nil {
			return fmt.Sprintf("%+v", obstacles)
		}
	case "restart":
		err = w.mayRestart(i)
	case "replace", "remove":
		var anyStale bool
		if anyStale, err = w.mayLose(bricks, question == "remove"); anyStale {
			return "any file may be old"
		}
	case "repair":
		err = w.mayRepair(i)
	case "alone":
		return yes[w.configured().MayServeAlone(i)]
	case "filled":
		return yes[w.askedAbout(i).IsFilled(i)]
	case "delete":
		return yes[w.askedAbout(i).MayDelete(i, w.is["wanting"])]
	default:
		return "unknown question"
	}
	if err != nil {
		return err.Error()
	}
	return "yes"
}
