package grammar

import (
	"slices"
	"strings"
)

// An Arg is a keyword, or a placeholder with its value.
type Arg struct {
	Name  string // as in the pattern, such as force or <VOLNAME>
	Value string
}

func (a Arg) isKeyword() bool { return !strings.HasPrefix(a.Name, "<") }

// Args are the arguments of a command, in the order in which they were typed.
type Args []Arg

// Has reports whether a keyword or a placeholder was given.
func (args Args) Has(name string) bool {
	return slices.ContainsFunc(args, func(a Arg) bool { return a.Name == name })
}

// All returns the values of a placeholder, as for "<BRICK>", or those that follow a keyword, as for "tag".
func (args Args) All(name string) (values []string) {
	for i, a := range args {
		if !a.isKeyword() && (a.Name == name || i > 0 && args[i-1].isKeyword() && args[i-1].Name == name) {
			values = append(values, a.Value)
		}
	}
	return values
}

// Get returns the last value that All has, or "".
func (args Args) Get(name string) string { return args.GetOr(name, "") }

// GetOr is Get with a default.
func (args Args) GetOr(name, absent string) string {
	if values := args.All(name); values != nil {
		return values[len(values)-1]
	}
	return absent
}

// Keywords returns the keywords that were given.
func (args Args) Keywords() (names []string) {
	for _, a := range args {
		if a.isKeyword() {
			names = append(names, a.Name)
		}
	}
	return names
}

// Verb returns the first keyword that was given, or "". It selects the form of a command such as "volume heal".
func (args Args) Verb() string { return args.Which(args.Keywords()...) }

// Which returns the first of names that was given, or "".
func (args Args) Which(names ...string) string {
	if i := slices.IndexFunc(names, args.Has); i >= 0 {
		return names[i]
	}
	return ""
}
