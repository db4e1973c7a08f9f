package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/gofs/gofs/volfile/volgen"
)

// suggest prints the guesses, if there are any. Callers pass standard error, so that standard output stays the same
// as GlusterFS's.
func suggest(w io.Writer, guesses []string) {
	if len(guesses) > 0 {
		fmt.Fprintf(w, "Did you mean '%s'?\n", strings.Join(guesses, "' or '"))
	}
}

// suggestCommand prints a hint for words that do not name a management command, and reports whether it had one.
func (c *cli) suggestCommand(words []string) bool {
	if cmd, _, _ := lookup(commands(), words); cmd != nil || len(words) == 0 {
		return false
	}
	if processCommandIn(words) != nil {
		fmt.Fprintf(c.stderr, "Run 'gofs %s' from the system shell, with no options before '%[1]s'.\n", words[0])
		return true
	}
	guesses := intendedCommands(words)
	suggest(c.stderr, guesses)
	return len(guesses) > 0
}

// intendedCommands corrects the first word of a command name that is unknown or ambiguous.
func intendedCommands(words []string) (guesses []string) {
	var known []string
	for _, word := range words {
		next := nextWords(known)
		if slices.Contains(next, word) {
			known = append(known, word)
			continue
		}
		near := closest(word, next)
		if word == "delete" && slices.Contains(next, "remove") {
			near = []string{"remove"}
		}
		if len(near) == 1 && strings.HasPrefix(near[0], word) && len(nextWords(append(known, near[0]))) > 0 {
			known = append(known, near[0]) // a valid abbreviation, such as "vol"
			continue
		}
		for _, guess := range near {
			guesses = append(guesses, strings.Join(append(known, guess), " "))
		}
		// The word may be right but in the wrong place, as in "gofs probe" or "gofs peer list".
		for _, cmd := range commands() {
			if (len(known) == 0 || len(near) == 0) && slices.Contains(cmd.words[1:], word) && word != "help" {
				guesses = append(guesses, cmd.name())
			}
		}
		if word == "help" {
			guesses = []string{strings.Join(append(known, "--help"), " ")}
		}
		return guesses
	}
	return nil
}

// intendedKeywords corrects the first argument that resembles a keyword of the command, such as "inof" for "info".
func (cmd *command) intendedKeywords(args []string) []string {
	for i, arg := range args {
		keywords, _ := cmd.next(args[:i])
		if guesses := closest(arg, keywords); len(guesses) > 0 && len(arg) > 2 {
			return guesses
		}
	}
	return nil
}

// intendedFlags corrects the first argument that resembles one of the long flags.
func intendedFlags(args []string, flags []form) []string {
	names := append(flagNames(flags), "--help")
	for _, arg := range args {
		name := strings.TrimLeft(flagName(arg), "-")
		if guesses := closest("--"+name, names); strings.HasPrefix(arg, "-") && len(name) > 1 && len(guesses) > 0 {
			return guesses
		}
	}
	return nil
}

// flagName strips the value or placeholder from a flag.
func flagName(flag string) string {
	if i := strings.IndexAny(flag, "=[ "); i >= 0 {
		return flag[:i]
	}
	return flag
}

func flagNames(flags []form) (names []string) {
	for _, f := range flags {
		names = append(names, flagName(f.pattern))
	}
	return names
}

// closest returns the candidates that word is most likely a typo or an abbreviation of, sorted. It returns nothing
// if word is itself a candidate, or is not close to any.
func closest(word string, candidates []string) (best []string) {
	letters := len(strings.TrimLeft(word, "-"))
	if letters == 0 || slices.Contains(candidates, word) {
		return nil
	}
	limit := 1
	if letters > 5 {
		limit = 2
	}
	for _, candidate := range candidates {
		switch n := typos(strings.ToLower(word), candidate); {
		case n < limit:
			limit, best = n, []string{candidate}
		case n == limit:
			best = append(best, candidate)
		}
	}
	slices.Sort(best)
	return slices.Compact(best)
}

// typos counts the mistakes in typed. An abbreviation has none, and letters in the wrong order count as one.
func typos(typed, word string) int {
	sorted := func(s string) string { return string(slices.Sorted(slices.Values([]byte(s)))) }
	switch {
	case strings.HasPrefix(word, typed):
		return 0
	case sorted(typed) == sorted(word):
		return 1
	}
	return volgen.Distance(typed, word)
}
