package scenario

import (
	"context"
	"reflect"
	"strings"
	"testing"
)

func checkRoundTrip(t *testing.T, sc Scenario) {
	t.Helper()
	if again, err := Parse(sc.String()); err != nil || !reflect.DeepEqual(again, sc) {
		t.Fatalf("%v\nis read back as\n%v\nwith error %v", sc, again, err)
	}
}

func TestGenerate(t *testing.T) {
	used := map[[2]string]bool{{"", "lookup"}: true} // other sequential steps include a lookup
	for _, p := range Profiles() {
		for seed := range uint64(p.Kinds()) {
			sc := p.Generate(seed)
			checkRoundTrip(t, sc)
			if !reflect.DeepEqual(sc, p.Generate(seed)) {
				t.Errorf("profile %s gives different scenarios for seed %d", p.Name, seed)
			}
			for _, s := range sc.Steps {
				used[[2]string{s.Actor.Kind(), s.Verb}] = true
			}
		}
	}
	for actor, known := range verbs {
		for verb := range known {
			if !used[[2]string{actor, verb}] {
				t.Errorf("no profile generates %s %s", actor, verb)
			}
		}
	}
}

func TestParseErrors(t *testing.T) {
	const v = "volume 1x3\n"
	for _, c := range []struct{ text, want string }{
		{"", "no volume is set"},
		{"volume 9x9", `line 1: found "9x9", want up to 3 sets`},
		{"volume 2x3\nworkload sequential", "needs volume 1x3 or 1x2+1"},
		{"volume 3x1\n1 healer0 heal", "needs a replicated volume"},
		{v + "sede 4", `line 2: found "sede", want a setting, or a time`},
		{v + "widen-names 0", "want off, or a number from 1 to 999"},
		{v + "1 client0", "needs a time, an actor and a verb"},
		{v + "1 client0 explode", `unknown verb "explode", want one of [crash cut disconnect slow-link]`},
		{v + "1 brick0 offline", "DURATION is missing (usage: offline DURATION)"},
		{v + "1 brick0 crash 1s hard", `unexpected "hard"`},
		{v + "1 brick0 disk-full 1s one-in=0", "want a number from 1 to 99"},
		{v + "1 brick3 offline 1s", "volume 1x3 has no brick3"},
		{v + "1 mover crash", "more than one set"},
		{v + "1 owner0 unlink /o1.f0", "belongs to another owner"},
		{v + "1 client0 crash\n1 client1 crash", "line 3: time 1 must be later"},
		{v + "1 client0 crash\nseed 1", "must come before the first step"},
	} {
		if _, err := Parse(c.text); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: error %v, want %q", c.text, err, c.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, p := range Profiles() {
		sc := p.Generate(1)
		sc.Comment, sc.Steps = []string{p.Name}, sc.Steps[:10]
		f.Add(sc.String())
	}
	f.Fuzz(func(t *testing.T, text string) {
		if sc, err := Parse(text); err == nil {
			checkRoundTrip(t, sc)
		}
	})
}

func TestShrink(t *testing.T) {
	sc := Profiles()[0].Generate(0)
	original := sc.String()
	fails := func(sc Scenario) bool {
		_, rest, _ := strings.Cut(sc.String(), "owner0  list")
		return strings.Contains(rest, "owner1  write")
	}
	if got := Shrink(t.Context(), sc, fails); !fails(got) || len(got.Steps) != 2 || len(got.Steps[0].Options) != 0 {
		t.Errorf("want a list without options and a write, got\n%v", got)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if Shrink(ended, sc, fails).String() != original {
		t.Error("Shrink changed its argument, or continued after its context ended")
	}
}
