package volgen

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
)

// plain respells the value of an option so that the previous release and GlusterFS understand it. It comes before all
// checks, which therefore see one spelling. A value that makes no sense is left for them to refuse.
func plain(key, value string) string {
	if a := specOf(key); a != nil {
		return a.plain(value)
	}
	def := defaultOf(key)
	for i := range globals {
		if g := &globals[i]; g.key == key && g.spec.doc != "" {
			return g.spec.plain(value)
		} else if g.key == key {
			def = g.def
		}
	}
	if word, err := parse.Word(value, words[key]...); err == nil {
		return word
	}
	switch { // of the other options, only the default tells what they take
	case isSwitch(def):
		return parse.PlainBool(value)
	case isSize(def) && isPeriod(def) && isPeriod(value): // a bare number can be either, and 1.5m is both
		return parse.PlainSeconds(value)
	case isSize(def):
		return parse.PlainSize(value)
	}
	return value
}

func (a *spec) plain(value string) string {
	switch a.kind {
	case boolean:
		return parse.PlainBool(value)
	case number, count, seconds:
		return strings.TrimSpace(value)
	case duration:
		return parse.PlainSeconds(value)
	case percent, percentOrSize, byteSize:
		return parse.PlainSize(parse.PlainPercent(value))
	case enum:
		word, _ := parse.Word(value, a.list...)
		return cmp.Or(word, value)
	case patterns:
		return cmp.Or(strings.Join(parse.List(value), ","), value)
	case addresses:
		return cmp.Or(plainAddresses(value), value)
	}
	return value
}

// plainAddresses drops blanks, as GlusterFS does. Between two whole addresses a blank stands for a comma, since
// "10.0.0.1 10.0.0.2" would otherwise become one host name, and auth.reject would reject nobody.
func plainAddresses(list string) string {
	items := parse.List(list)
	incomplete := func(s string) bool { return !strings.ContainsAny(s, ".:") || !validAddress(s) }
	for i, item := range items {
		if parts := strings.Fields(item); slices.ContainsFunc(parts, incomplete) {
			items[i] = strings.Join(parts, "")
		} else {
			items[i] = strings.Join(parts, ",")
		}
	}
	return strings.Join(items, ",")
}
