package grammar

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// values returns what a placeholder such as <lazy|normal> lists.
func (n *node) values() []string {
	if !strings.Contains(n.name, "|") {
		return nil
	}
	return strings.Split(strings.Trim(n.name, "<>"), "|")
}

// takesSecret reports whether n has a placeholder for a password or a token.
func (n *node) takesSecret() bool {
	return n.name == "<PASSWORD>" || n.name == "<TOKEN>" || slices.ContainsFunc(n.parts, (*node).takesSecret)
}

// fits reports whether a word has the shape that the placeholder's name shows.
func (n *node) fits(word string) bool {
	switch {
	case strings.HasPrefix(n.name, "</"):
		return strings.HasPrefix(word, "/")
	case strings.Contains(n.name, ":/"):
		return strings.Contains(word, ":/")
	case strings.Contains(n.name, "::"):
		return strings.Contains(word, "::")
	case n.name == "<COUNT>" && n.yields: // in "disperse [<COUNT>] <NEW-BRICK>...", only the shape tells them apart
		_, err := strconv.Atoi(word)
		return err == nil
	}
	return true
}

// joins reports whether two words are one value of the placeholder: a number and its unit, or a date and a time.
func (n *node) joins(first, second string) bool {
	hasUnit := strings.TrimRightFunc(first, unicode.IsDigit) != first && second != "" &&
		strings.TrimFunc(second, unicode.IsLetter) == ""
	switch strings.ToUpper(n.name) {
	case "<SIZE>", "<BYTES-PER-SECOND>", "<SECONDS>":
		return hasUnit
	case "<TIME>":
		return hasUnit || strings.Contains(second, ":")
	}
	return false
}
