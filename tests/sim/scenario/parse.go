package scenario

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Parse reads the text form of a scenario: settings first, then one step on each line.
func Parse(text string) (Scenario, error) {
	sc := Scenario{Workload: Concurrent, Latency: 20 * time.Microsecond, Cache: CacheNone}
	for i, line := range strings.Split(text, "\n") {
		if err := sc.parseLine(strings.TrimSpace(line)); err != nil {
			return Scenario{}, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	if err := sc.checkVolume(); err != nil {
		return Scenario{}, err
	}
	return sc, nil
}

func (sc *Scenario) parseLine(line string) error {
	switch words := strings.Fields(line); {
	case line == "":
		return nil
	case line[0] == '#':
		sc.Comment = append(sc.Comment, strings.TrimSpace(line[1:]))
		return nil
	case settings[words[0]] != "":
		return sc.parseSetting(words[0], strings.Join(words[1:], " "))
	default:
		return sc.parseStep(words)
	}
}

func (sc *Scenario) parseSetting(name, value string) error {
	if len(sc.Steps) > 0 {
		return fmt.Errorf("the setting %q must come before the first step", name)
	}
	if err := sc.checkWord(settings[name], value); err != nil {
		return err
	}
	switch name {
	case "workload":
		sc.Workload = value
	case "volume":
		sc.Volume = Volume{int(value[0] - '0'), int(value[2] - '0'), strings.HasSuffix(value, "+1"), 0}
		if _, redundancy, ok := strings.Cut(value, "-"); ok {
			sc.Volume.Redundancy = int(redundancy[0] - '0')
		}
		if sc.Volume.Arbiter {
			sc.Volume.Replicas++
		}
	case "seed":
		sc.Seed, _ = strconv.ParseUint(value, 10, 64) // 19 digits always fit
	case "latency":
		sc.Latency = Word(value).Duration()
	case "cache":
		sc.Cache = value
	case "reaches":
		sc.Reaches = value
	case "subtrees":
		sc.Subtrees = value == "yes"
	case "widen-names":
		sc.WidenNames = Word(value).Number() // 0 for off
	case "widen-size":
		sc.WidenSize = Word(value).Number()
	case "witness":
		sc.Witness = value == "yes"
	case "far-arbiter":
		sc.FarArbiter = value == "yes"
	case "small-brick":
		sc.SmallBrick = value == "yes"
	}
	return nil
}

func (sc *Scenario) checkVolume() error {
	switch v := sc.Volume; {
	case v.Sets == 0:
		return errors.New(`no volume is set; start with a line such as "volume 1x3"`)
	case sc.Workload == Sequential && (v.Sets != 1 || v.Replicas != 3):
		return fmt.Errorf("a sequential workload needs volume 1x3 or 1x2+1, not %v", v)
	}
	return nil
}

func (sc *Scenario) parseStep(words []string) (err error) {
	if err := sc.checkVolume(); err != nil {
		return err
	}
	var s Step
	if sc.Workload == Concurrent {
		if s, err = sc.parseTimeAndActor(words); err != nil {
			return err
		}
		words = words[2:]
	}
	s.Verb = words[0]
	known := verbs[s.Actor.Kind()]
	usage, ok := known[s.Verb]
	if !ok {
		return fmt.Errorf("unknown verb %q, want one of %v", s.Verb, slices.Sorted(maps.Keys(known)))
	}
	if err := sc.parseArguments(&s, strings.Fields(usage), words[1:]); err != nil {
		return fmt.Errorf("%w (usage: %s)", err, strings.TrimSpace(s.Verb+" "+usage))
	}
	sc.Steps = append(sc.Steps, s)
	return sc.checkActor(s)
}

func (sc *Scenario) parseTimeAndActor(words []string) (s Step, err error) {
	if err := sc.checkWord("TIME", words[0]); err != nil {
		return s, err
	}
	if len(words) < 3 {
		return s, errors.New("a step needs a time, an actor and a verb")
	}
	s.At, s.Actor = Word(words[0]+"s").Duration().Round(time.Microsecond), Word(words[1])
	if n := len(sc.Steps); n > 0 && s.At <= sc.Steps[n-1].At { // simultaneous steps would start in a random order
		return s, fmt.Errorf("time %s must be later than that of the previous step", words[0])
	}
	return s, sc.checkWord("ACTOR", words[1])
}

func (sc *Scenario) parseArguments(s *Step, usage, words []string) error {
	options := map[string]string{}
	for _, u := range usage {
		if u[0] == '[' {
			name, kind, _ := strings.Cut(strings.Trim(u, "[]"), "=")
			options[name] = kind
			continue
		}
		if len(words) == 0 {
			return fmt.Errorf("%s is missing", u)
		}
		if err := sc.checkWord(u, words[0]); err != nil {
			return err
		}
		s.Args, words = append(s.Args, Word(words[0])), words[1:]
	}
	for _, w := range words {
		name, value, hasValue := strings.Cut(w, "=")
		kind, ok := options[name]
		if !ok || hasValue != (kind != "") {
			return fmt.Errorf("unexpected %q", w)
		}
		if hasValue {
			if err := sc.checkWord(kind, value); err != nil {
				return err
			}
		}
		delete(options, name)
		s.Options = append(s.Options, w)
	}
	return nil
}

// checkWord checks the syntax of a word, and that the volume has the bricks or the set that it names.
func (sc *Scenario) checkWord(kind, word string) error {
	if s := syntaxes[kind]; !s.pattern.MatchString(word) {
		return fmt.Errorf("found %q, want %s", word, s.want)
	}
	for item := range strings.SplitSeq(word, ",") {
		k, n := Word(item).Kind(), Word(item).Number()
		if k == "brick" && n >= sc.Volume.Bricks() || (k == "set" || k == "healer") && n >= sc.Volume.Sets {
			return fmt.Errorf("volume %v has no %s", sc.Volume, item)
		}
	}
	return nil
}

// checkActor checks that the actor is able to perform the step.
func (sc *Scenario) checkActor(s Step) error {
	s, _ = s.Fault()
	switch kind := s.Actor.Kind(); {
	case kind == "writer" && (sc.Volume.Sets == 1 || sc.has("owner") || sc.has("sharer")),
		(kind == "owner" || kind == "sharer") && sc.Sharded():
		return errors.New("writers need a volume with more than one set, and without owners or sharers")
	case sc.HasApps() && (sc.has("owner") || sc.has("sharer") || sc.Sharded()):
		return errors.New("apps need a volume without owners, sharers or writers")
	case kind == "mover" && sc.Volume.Sets == 1:
		return errors.New("a mover needs a volume with more than one set")
	case (kind == "healer" || kind == "pool" || kind == "brick" && s.Verb == "crash") && sc.Volume.Replicas == 1:
		return fmt.Errorf("%s %s needs a replicated volume", s.Actor, s.Verb)
	case kind == "owner" && s.Verb != "read" && s.Verb != "stat" && s.Verb != "lookup":
		for _, path := range s.Args {
			if slices.ContainsFunc(path.Owners(), func(o int) bool { return o != s.Actor.Number() }) {
				return fmt.Errorf("%s cannot change %s, which belongs to another owner", s.Actor, path)
			}
		}
	}
	return nil
}
