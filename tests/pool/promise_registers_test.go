package pool

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/gofs/gofs/tests/s3client"
)

// The S3 clients of the promise test use a few objects as registers: each looks at one, and then replaces or deletes it
// if it is unchanged. No value is written twice, so an ETag stands for one write. Porcupine judges the history.

// An access is a request to a register, and what is known of its outcome.
type access struct {
	Kind    string // "get", "put" or "delete"
	If      s3client.Condition
	ETag    string // of what was put or got; "" for no object
	Outcome outcome
}

// An outcome is what a client knows of the effect of an access.
type outcome string

const (
	accessDone    outcome = "done"
	accessRefused outcome = "refused" // since its condition did not hold
	accessVoid    outcome = "void"    // it had no effect, and says nothing about the register
	accessUnknown outcome = "unknown" // it may take effect at any time, or never
)

// registerAt returns the register that all clients use at a time. They move on to new ones, since every unknown outcome
// makes the search for an order longer.
func registerAt(now time.Time) string { return fmt.Sprint(bucketDir, "registers/", now.Unix()/20) }

// registerValue returns a value that begins with its name, from which the rest follows.
func registerValue(name string) []byte { return append([]byte(name+"\n"), content(name, 5*page)...) }

// raceForRegisters begins each round at the same instant as the other clients.
func (p *programs) raceForRegisters(c *s3client.Client) {
	const round = 400 * time.Millisecond
	for n := range p.numbers(0) {
		time.Sleep(time.Until(time.Now().Truncate(round).Add(round)))
		e, err := look(c, registerAt(time.Now()))
		if e.Client, e.N = p.Client, n; p.record(e, err) {
			p.swap(c, e.Path, n, e.Access.ETag)
		}
	}
}

// look reads a register, whose value has to be whole and to fit its ETag.
func look(c *s3client.Client, path string) (event, error) {
	e := event{Began: time.Now(), Step: "look", Path: path, Access: &access{Kind: "get", Outcome: accessVoid}}
	got, err := c.Get(keyOf(path))
	name, _, _ := bytes.Cut(got.Data, []byte("\n"))
	switch want := registerValue(string(name)); {
	case s3client.Code(err) == "NoSuchKey":
	case err != nil:
		return e, err
	case !bytes.Equal(got.Data, want):
		return e, wrongBytes{fmt.Errorf("%s has %s", path, wrong(got.Data, want))}
	case got.ETag != s3client.ETag(want):
		return e, wrongBytes{fmt.Errorf("the value %s has the ETag %s, not %s", name, got.ETag, s3client.ETag(want))}
	}
	e.Access.ETag, e.Access.Outcome = got.ETag, accessDone
	return e, nil
}

// swap changes a register that had the ETag seen. It records the request first, since the client may crash during it.
func (p *programs) swap(c *s3client.Client, path string, n int, seen string) {
	value := registerValue(fmt.Sprint(p.Client, "-", n))
	a := drawChange(seen, s3client.ETag(value))
	e := event{Began: time.Now(), Client: p.Client, Step: "propose", Path: path, N: n, Access: a}
	p.record(e, nil)
	var err error
	if a.Kind == "put" {
		err = c.PutIf(a.If, keyOf(path), value)
	} else {
		err = c.DeleteIf(a.If, keyOf(path))
	}
	e.Step = "swap"
	a.Outcome, err = outcomeOf(a, err)
	p.record(e, err)
}

// drawChange mostly returns a compare-and-swap.
func drawChange(seen, etag string) *access {
	a := &access{Kind: "put", If: s3client.Condition{Absent: seen == "", Match: seen}, ETag: etag,
		Outcome: accessUnknown}
	switch dice := rand.IntN(12); {
	case dice == 0:
		a.If = s3client.Condition{}
	case dice == 1:
		a.If = s3client.Condition{Absent: true}
	case dice < 5 && seen != "":
		a.Kind, a.ETag = "delete", ""
	}
	return a
}

// outcomeOf judges the reply to a change. It returns the error unless that is a proper answer.
func outcomeOf(a *access, err error) (outcome, error) {
	switch code := s3client.Code(err); {
	case err == nil:
		return accessDone, nil
	case code == "PreconditionFailed", code == "NoSuchKey" && a.If.Match != "":
		return accessRefused, nil
	case code == "ConditionalRequestConflict":
		return accessVoid, nil
	case s3client.IsUnsent(err):
		return accessVoid, err
	}
	return accessUnknown, err
}

// checkRegisters reads every register once more, and checks that all that its clients were told fits one order.
func (t *trial) checkRegisters(clients []*s3client.Client, history []event) {
	registers, outcomes := accessesIn(history), map[string]int{}
	for i, path := range slices.Sorted(maps.Keys(registers)) {
		last, err := look(clients[i%len(clients)], path)
		last.Client, last.Ended = firstS3Client+i%len(clients), time.Now()
		t.failed(synced, "", err)
		events := append(t.withoutForgottenReads(registers[path]), last)
		if result := linearize(events); result != porcupine.Ok {
			t.Keep(keyOf(path), textOf(events))
			t.broke(oneFilesystem, "", "no order was found for the requests to %s, which are among the artifacts: %s",
				path, result)
		}
		for _, e := range events {
			outcomes[fmt.Sprint(e.Access.Kind, "-", e.Access.Outcome)]++
		}
	}
	t.note("requests to the registers: %v", outcomes)
}

// textOf returns a line for each event.
func textOf(events []event) string {
	var text strings.Builder
	for _, e := range events {
		fmt.Fprintln(&text, e)
	}
	return text.String()
}

// accessesIn returns the requests by register. A proposal stands for its swap if the client has crashed during that.
func accessesIn(history []event) map[string][]event {
	registers := map[string][]event{}
	for _, e := range history {
		if e.Access != nil {
			registers[e.Path] = append(slices.DeleteFunc(registers[e.Path], func(earlier event) bool {
				return earlier.Step == "propose" && earlier.Client == e.Client && earlier.N == e.N
			}), e)
		}
	}
	return registers
}

// withoutForgottenReads leaves out what may have seen an unconfirmed change that a blackout then took back. Like a
// file, an object can be read before it is synced.
func (t *trial) withoutForgottenReads(events []event) []event {
	return slices.DeleteFunc(slices.Clone(events), func(read event) bool {
		onlyReads := read.Access.Kind == "get" || read.Access.Outcome == accessRefused
		return onlyReads && slices.ContainsFunc(events, func(change event) bool {
			return change.Access.Outcome == accessUnknown && change.Began.Before(read.Ended) &&
				slices.ContainsFunc(t.forgot, func(f forgetting) bool {
					return f.client < 0 && f.at.After(read.Began) && f.at.Before(change.Ended.Add(writtenBack))
				})
		})
	})
}

// linearize searches for an order of the requests to one register. The state is its ETag. A request of unknown outcome
// has no end: it either takes effect, or is placed after the end of the history, where anything goes.
func linearize(events []event) porcupine.CheckResult {
	const over, end = "over", math.MaxInt64 - 1
	operations := []porcupine.Operation{{Input: access{}, Call: end, Return: end}}
	for _, e := range events {
		op := porcupine.Operation{Input: *e.Access, Call: e.Began.UnixNano(), Return: e.Ended.UnixNano()}
		if e.Access.Outcome == accessUnknown {
			op.Return = end + 1
		}
		if e.Access.Outcome != accessVoid {
			operations = append(operations, op)
		}
	}
	return porcupine.CheckOperationsTimeout(porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			if a := input.(access); state != over && a != (access{}) {
				return a.apply(state.(string))
			}
			return true, over
		},
	}, operations, patience)
}

// apply reports whether the access can come when the register has this ETag, and returns the next one.
func (a access) apply(etag string) (possible bool, next string) {
	holds := (!a.If.Absent || etag == "") && (a.If.Match == "" || a.If.Match == etag)
	switch {
	case a.Kind == "get":
		return a.ETag == etag, etag
	case a.Outcome == accessRefused:
		return !holds, etag
	}
	return holds, a.ETag
}

// TestLinearize gives the judge requests that follow each other.
func TestLinearize(t *testing.T) {
	get := func(etag string) access { return access{Kind: "get", ETag: etag, Outcome: accessDone} }
	swap := func(from, to string, o outcome) access {
		return access{Kind: "put", If: s3client.Condition{Absent: from == "", Match: from}, ETag: to, Outcome: o}
	}
	first := swap("", "a", accessDone)
	for name, c := range map[string]struct {
		want     porcupine.CheckResult
		accesses []access
	}{
		"one winner":       {porcupine.Ok, []access{first, swap("", "b", accessRefused), get("a")}},
		"late effect":      {porcupine.Ok, []access{first, swap("a", "b", accessUnknown), get("a"), get("b")}},
		"no effect":        {porcupine.Ok, []access{first, swap("x", "b", accessUnknown), get("a")}},
		"two winners":      {porcupine.Illegal, []access{first, swap("", "b", accessDone)}},
		"lost write":       {porcupine.Illegal, []access{first, get("")}},
		"needless refusal": {porcupine.Illegal, []access{first, swap("a", "b", accessRefused)}},
		"taken back":       {porcupine.Illegal, []access{first, swap("a", "b", accessUnknown), get("b"), get("a")}},
		"late and wrong":   {porcupine.Illegal, []access{swap("", "b", accessUnknown), first, get("b")}},
	} {
		var events []event
		for i, a := range c.accesses {
			events = append(events, event{Began: time.Unix(int64(i), 0), Ended: time.Unix(int64(i), 1), Access: &a})
		}
		if got := linearize(events); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
