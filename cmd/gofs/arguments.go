package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A handler runs a command, whose arguments have matched one of its patterns.
type handler func(c *cli, ctx context.Context, args grammar.Args) error

// grammarOf compiles patterns of the command.
func (cmd *command) grammarOf(patterns ...string) grammar.Grammar {
	var arguments []string
	for _, p := range patterns {
		arguments = append(arguments, strings.TrimPrefix(p, cmd.name()))
	}
	return grammar.New(arguments...)
}

// listed returns the patterns that help shows, the main one first.
func (cmd *command) listed() []string {
	patterns := []string{cmd.pattern}
	for _, f := range cmd.more {
		patterns = append(patterns, f.pattern)
	}
	return patterns
}

// accepted returns everything that the command takes.
func (cmd *command) accepted() grammar.Grammar {
	return cmd.grammarOf(append(cmd.listed(), cmd.also...)...)
}

// match reads the words that follow the command's name.
func (c *cli) match(cmd *command, words []string) (grammar.Args, error) {
	if i := slices.Index(words, cmd.flag); i >= 0 && cmd.flag != "" { // like any option, it may stand anywhere
		words = slices.Concat(words[:i], words[i+1:], words[i:i+1])
	}
	args, mismatch := cmd.accepted().Match(words)
	if mismatch == nil {
		return args, nil
	}
	accepted, listed := cmd.accepted().Keywords(), cmd.grammarOf(cmd.listed()...).Keywords()
	mismatch.Expected = slices.DeleteFunc(mismatch.Expected, func(word string) bool {
		return slices.Contains(accepted, word) && !slices.Contains(listed, word) // help leaves it out too
	})
	if cmd.refuse != nil && !mismatch.Twice {
		return nil, cmd.refuse(c, mismatch)
	}
	return nil, usage{mismatch.Error()}
}

// run runs a command with the words that follow its name.
func (c *cli) run(ctx context.Context, cmd *command, words []string) error {
	args, err := c.match(cmd, words)
	if err != nil {
		return err
	}
	return cmd.run(c, ctx, args)
}

// advising returns a function that refuses arguments with the usual reason and a line of advice.
func advising(advice string) func(*cli, *grammar.Mismatch) error {
	return func(_ *cli, m *grammar.Mismatch) error { return usage{m.Error() + "\n" + advice} }
}

// usageFor returns the patterns that a usage error shows: all, or the one that has most of the words as keywords.
func (cmd *command) usageFor(words []string) []string {
	if cmd.moreInUsage {
		return cmd.listed()
	}
	shared := func(pattern string) int {
		absent := func(keyword string) bool { return !slices.Contains(words, keyword) }
		return len(slices.DeleteFunc(cmd.grammarOf(pattern).Keywords(), absent))
	}
	return []string{slices.MaxFunc(cmd.listed(), func(a, b string) int { return shared(a) - shared(b) })}
}

// because refuses a value with GlusterFS's sentence. That seldom names the mistake, so the parser's error follows, if
// there is one.
func because(sentence string, why error) error {
	if why != nil {
		sentence += "\n" + why.Error()
	}
	return usage{sentence}
}

// forEach does a command for each of several names, and goes on after a failure. It says at once how each has ended,
// or gives one result for all with --json or --xml.
func forEach[R any](c *cli, command string, names []string, do func(name string) (R, error)) error {
	results, failed := []R{}, []string{}
	for _, name := range names {
		r, err := do(name)
		switch {
		case err != nil && (c.json || c.xml):
			failed = append(failed, name+": "+err.Error())
		case err != nil:
			failed = append(failed, name)
			fmt.Fprintf(c.stderr, "%s: %s: failed: %v\n", command, name, err)
		case c.json || c.xml:
			results = append(results, r)
		default:
			fmt.Fprintf(c.stdout, "%s: %s: success\n", command, name)
		}
	}
	var err error
	if len(failed) > 0 {
		err = mgmt.Errorf("%d of %d: %s", len(failed), len(names), strings.Join(failed, "; "))
	} else if !c.json && !c.xml {
		return nil
	}
	return c.outcome(command, results, err)
}

// sizeAfter returns the bytes that follow a keyword, or 0 if it was not given.
func sizeAfter(args grammar.Args, keyword string) (uint64, error) {
	if !args.Has(keyword) {
		return 0, nil
	}
	n, err := parse.Size(args.Get(keyword))
	if err != nil {
		return 0, usage{err.Error()}
	} else if n == 0 {
		return 0, usage{fmt.Sprintf("%q is not a valid size here; use one above 0", args.Get(keyword))}
	}
	return n, nil
}

// countAfter returns the positive number of things that follows a keyword, or 0 if it was not given.
func countAfter(args grammar.Args, keyword, things string) (int, error) {
	if !args.Has(keyword) {
		return 0, nil
	}
	n, err := strconv.Atoi(args.Get(keyword))
	if err != nil || n < 1 {
		return 0, usage{fmt.Sprintf("%q is not a number of %s; use 1 or more", args.Get(keyword), things)}
	}
	return n, nil
}
