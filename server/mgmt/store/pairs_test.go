package store

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// Each case begins with a new, empty volume on bricks a and b. A step that starts with "!" has to be refused.
func TestPairRecord(t *testing.T) {
	for steps, current := range map[string]string{
		"":                                   "ab",
		"claim-a !claim-b !resume-b claim-a": "a",
		"!resume-a claim-b resume-b":         "b",
		"claim-a look readmit-b claim-b":     "b",
		"claim-a look claim-a !readmit-b":    "a", // a client has had the right since the look
		"claim-a look resign-b !readmit-b":   "a",
		"claim-a resign-a !claim-a !claim-b": "",
		"replace-b":                          "a",
		"claim-a replace-a !claim-b":         "",
		"claim-a none !claim-a reset":        "", // either may have served alone meanwhile
		"stop !claim-a":                      "ab",
		"shrink grow":                        "a",
	} {
		s, err := (&State{Level: feature.Witness, Nodes: map[string]Node{"n": {}}}).complete().Apply(&Command{
			CreateVolume: &Volume{Name: "v", ID: "v", Status: Started, Replica: 2, Checksummed: time.Now(),
				Bricks: []Brick{{ID: "a", Node: "n", Path: "/a"}, {ID: "b", Node: "n", Path: "/b"}}}})
		if err != nil {
			t.Fatal(err)
		}
		var term uint64
		for step := range strings.FieldsSeq(steps) {
			step, refused := strings.CutPrefix(step, "!")
			if step == "look" {
				term = s.Volumes["v"].PairOf(0).Term
			} else if next, err := s.Apply(pairStep(s.Volumes["v"], step, term)); (err != nil) != refused {
				t.Fatalf("%s: %s: %v", steps, step, err)
			} else if err == nil {
				s = next
			}
		}
		v, got := s.Volumes["v"], ""
		for i, b := range v.Bricks {
			if !v.IsBehind(i) {
				got += b.ID
			}
		}
		if got != current {
			t.Errorf("%s: the current bricks are %q, want %q", steps, got, current)
		}
	}
}

// pairStep returns the command for a step of TestPairRecord.
func pairStep(v *Volume, step string, term uint64) *Command {
	verb, id, _ := strings.Cut(step, "-")
	i := slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.ID == id })
	change := &ChangeBricks{Name: "v", ID: "v", Before: v.Bricks, After: slices.Clone(v.Bricks), Replica: 2}
	switch verb {
	case "none":
		return &Command{SetOptions: &SetOptions{Name: "v", Options: []Option{{"cluster.quorum-type", "none"}}}}
	case "reset":
		return &Command{ResetOptions: &ResetOptions{Name: "v", Keys: []string{"cluster.quorum-type"}}}
	case "stop":
		return &Command{StopVolume: &VolumeChange{Name: "v"}}
	case "replace":
		change.After[i].Disk++
	case "shrink":
		change.After, change.Replica = v.Bricks[:1], 1
	case "grow":
		change.After = append(change.After, Brick{ID: "c", Node: "n", Path: "/c"})
	default:
		return &Command{ChangePair: &ChangePair{Volume: "v", Brick: v.Bricks[i].Holder(), Do: PairChange(verb),
			Term: term}}
	}
	return &Command{ChangeBricks: change}
}
