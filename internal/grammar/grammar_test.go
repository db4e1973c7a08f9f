package grammar

import (
	"slices"
	"strings"
	"testing"
)

const create = "<NAME> [replica <COUNT> [arbiter <COUNT>]] [disperse [<COUNT>]] [tag <TAG>]... <BRICK>... [force]"

func (args Args) text() string {
	var words []string
	for _, a := range args {
		words = append(words, a.Name+a.Value)
	}
	return strings.Join(words, " ")
}

func TestMatch(t *testing.T) {
	for _, c := range []struct{ pattern, words, want string }{
		{"", "", ""},
		{"", "x", "unrecognized word: x; expected nothing more"},
		{"<A> [</PATH>] [force]", "a b", "unrecognized word: b; expected </PATH>, force or nothing more"},
		{"<A>... {start | stop [force] | stop now}", "a", "something is missing after a; expected start or stop"},
		{"<A>... to <B> [force]", "a to b forse", "unrecognized word: forse; expected force or nothing more"},
		{"<A> [token <TOKEN>]", "a b", "argument 2 is not recognized; expected token or nothing more"},
		{"<A> <PASSWORD>", "a", "something is missing at the end; expected <PASSWORD>"},
		{"<A>", "", "arguments are missing; expected <A>"},
		{"<A> [force]", "force", "<A>force"},
		{"<A> [<B>] [force]", "a force", "<A>a force"},
		{"<A> rotate [BRICK]", "a rotate b", "<A>a rotate <BRICK>b"},
		{"{all | <A>}", "ALL", "<A>ALL"},
		{"<A|all> <B|all>", "ALL all", "<A>ALL all"},
		{"<lazy|normal>", "LAZY", "<lazy|normal>lazy"},
		{"<lazy|normal>", "hurry", "<lazy|normal>hurry"},
		{"{<A> <B>}...", "a b c d", "<A>a <B>b <A>c <B>d"},
		{"{<A> <B>}...", "a b c", "something is missing after c; expected <B>"},
		{"[</PATH>] [<A>]", "a", "<A>a"},
		{"[<HOST::VOLUME>] [<A>]", "h::v", "<HOST::VOLUME>h::v"},
		{"<size> [<percent>]", "10 GB", "<size>10 GB"},
		{"<size> [<percent>]", "10 80", "<size>10 <percent>80"},
		{"size <SIZE> [thin]", "size 10 thin", "size <SIZE>10 thin"},
		{"since <TIME>", "since 2027-01-31 14:05", "since <TIME>2027-01-31 14:05"},
		{create, "v disperse a b", "<NAME>v disperse <BRICK>a <BRICK>b"},
		{create, "v tag x disperse 3 tag y a force", "<NAME>v tag <TAG>x disperse <COUNT>3 tag <TAG>y <BRICK>a force"},
		{create, "v a force force", "<NAME>v <BRICK>a <BRICK>force force"},
		{create, "v replica", "something is missing after replica; expected <COUNT>"},
		{create, "v replica 3", "something is missing after 3; expected <BRICK>"},
		{create, "v replica 3 replica 3 a", "replica option given twice"},
		{"[gid <N>] size <N> [gid <N>]", "gid 1 size 2 gid 3", "gid option given twice"},
		{"[tag <T>]... size <N> [tag <T>]...", "tag a size 2 tag b", "tag <T>a size <N>2 tag <T>b"},
	} {
		args, mismatch := New(c.pattern).Match(strings.Fields(c.words))
		got := args.text()
		if mismatch != nil {
			got = mismatch.Error()
		}
		if got != c.want {
			t.Errorf("%q against %q: %s, want %s", c.words, c.pattern, got, c.want)
		}
	}
}

func TestArgs(t *testing.T) {
	args, _ := New(create).Match(strings.Fields("v tag x replica 3 tag y a b"))
	got := []string{args.Get("<NAME>"), args.Get("replica"), args.Get("force"), args.GetOr("arbiter", "0"), args.Verb(),
		args.Which("force", "replica"), strings.Join(args.All("tag"), ""), strings.Join(args.All("<BRICK>"), "")}
	if want := []string{"v", "3", "", "0", "tag", "replica", "xy", "ab"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNext(t *testing.T) {
	for words, want := range map[string]string{
		"":            "<NAME>",
		"v replica 3": "<BRICK> arbiter disperse tag",
		"v a":         "<BRICK> force",
		"v speed":     "lazy normal",
		"v speed x y": "",
	} {
		next := New(create, "<NAME> speed <lazy|normal>").Next(strings.Fields(words))
		if slices.Sort(next); strings.Join(slices.Compact(next), " ") != want {
			t.Errorf("after %q comes %q, want %s", words, next, want)
		}
	}
}

func TestUnpairedBrackets(t *testing.T) {
	for _, pattern := range []string{"[a", "a]", "{a]"} {
		func() {
			defer func() { recover() }()
			New(pattern)
			t.Errorf("%q was compiled", pattern)
		}()
	}
}

// FuzzMatch checks that a match has each word once and in its place, and that a mismatch can be worded.
func FuzzMatch(f *testing.F) {
	f.Add("v replica 3 arbiter 1 tag x a b force")
	f.Add("v size 10 GB")
	g := New(create, "<NAME> size <SIZE> [since <TIME>]")
	f.Fuzz(func(t *testing.T, line string) {
		args, mismatch := g.Match(strings.Split(line, " "))
		if mismatch != nil {
			_ = mismatch.Error()
			return
		}
		var words []string
		for _, a := range args {
			if a.isKeyword() {
				a.Value = a.Name
			}
			words = append(words, a.Value)
		}
		if strings.Join(words, " ") != line {
			t.Errorf("%q matches as %s", line, args.text())
		}
	})
}
