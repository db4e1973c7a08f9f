// Package parse reads values as people type them: sizes, periods, percentages, booleans, words and lists. The command
// line, volume options, volfiles, mount options, REST and the CSI driver all use it, so a value means the same in each.
//
// Letter case and blanks around a value or before its unit do not matter. Units are GlusterFS's: a KB has 1024 bytes,
// and a number without a unit counts bytes or seconds.
//
// Options are stored in the pool, where the previous release reads them, and GlusterFS after "gofs adopt --undo". Both
// know fewer spellings, so store what the functions named Plain return.
package parse

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// quantity splits text into a number that is not negative and the letters that follow it.
func quantity(text string) (number string, n float64, unit string, ok bool) {
	text = strings.TrimSpace(text)
	number = strings.TrimRightFunc(text, unicode.IsLetter)
	number, unit = strings.TrimSpace(number), text[len(number):]
	n, err := strconv.ParseFloat(number, 64)
	return number, n, unit, err == nil && n >= 0
}

// Comma returns an error if text is a number with a comma, and otherwise nil. No parser accepts one, since 1,500 is
// 1500 in some countries and 1.5 in others.
func Comma(text string) error {
	rest := strings.NewReplacer(",", "", "%", "").Replace(text)
	if _, _, _, ok := quantity(rest); !ok || !strings.Contains(text, ",") {
		return nil
	}
	return fmt.Errorf("%.40q has a comma; use a point for a fraction, as in 1.5, and nothing between thousands", text)
}

// Size reads a number of bytes below 2^63. 10G, 10gb, 10Gi and "10 GiB" are the same.
func Size(text string) (uint64, error) {
	n, _, err := size(text)
	return n, err
}

// PlainSize respells a size for storing: "10 GiB" becomes 10GB. It returns any other text unchanged.
func PlainSize(text string) string {
	if _, plain, err := size(text); err == nil {
		return plain
	}
	return text
}

func size(text string) (bytes uint64, plain string, _ error) {
	number, n, unit, ok := quantity(text)
	unit, shift := strings.ToUpper(unit), 0
	switch {
	case unit == "" || unit == "B":
	case unit == "BYTE" || unit == "BYTES":
		unit = "B"
	case strings.Contains("KMGTP", unit[:1]) && slices.Contains([]string{"", "B", "I", "IB"}, unit[1:]):
		if shift = 10 * (1 + strings.Index("KMGTP", unit[:1])); len(unit) > 1 {
			unit = unit[:1] + "B"
		}
	default:
		ok = false
	}
	if whole, err := strconv.ParseUint(number, 10, 63-shift); ok && err == nil { // a float would round it
		return whole << shift, number + unit, nil
	}
	switch n = math.Ldexp(n, shift); {
	case !ok:
		return 0, "", cmp.Or(Comma(text),
			fmt.Errorf("%.40q is not a valid size; use a value such as 500M, 10G or 1.5T", text))
	case n >= 1<<63:
		return 0, "", fmt.Errorf("%.40q is too large; use a size below 8192P", text)
	}
	return uint64(n), number + unit, nil
}

// A periodUnit has the names that GlusterFS and every release know, and others.
type periodUnit struct {
	length       time.Duration
	plain, other string
}

func periodUnits() []periodUnit {
	return []periodUnit{
		{7 * 24 * time.Hour, "wk", "w wks week weeks"},
		{24 * time.Hour, "d days", "day"},
		{time.Hour, "h hr", "hrs hour hours"},
		{time.Minute, "min m", "mins minute minutes"},
		{time.Second, "s sec", "secs second seconds"},
		{time.Millisecond, "", "ms"},
	}
}

func among(names, name string) bool { return slices.Contains(strings.Fields(names), name) }

// Period reads a length of time, such as 90, 1.5h, 2w or "5 min".
//
// It refuses a capital M. Someone who means months would otherwise expire the trash after minutes.
func Period(text string) (time.Duration, error) {
	_, n, unit, ok := quantity(text)
	if ok && unit == "M" {
		return 0, fmt.Errorf("%.40q could mean minutes or months; use min for minutes, or d for days", text)
	}
	if unit = strings.ToLower(unit); unit == "" {
		unit = "s"
	}
	for _, u := range periodUnits() {
		if !ok || !among(u.plain+" "+u.other, unit) {
			continue
		}
		if n *= float64(u.length); n >= 1<<62 {
			return 0, fmt.Errorf("%.40q is too long; use a period below 146 years", text)
		}
		return time.Duration(n).Round(time.Microsecond), nil // or 1.1h is not a whole number of seconds
	}
	return 0, cmp.Or(Comma(text),
		fmt.Errorf("%.40q is not a valid period; use a value such as 90s, 5min, 1.5h, 30d or 2w", text))
}

// Seconds is Period for settings that count whole seconds.
func Seconds(text string) (int64, error) {
	d, err := Period(text)
	if d%time.Second != 0 {
		return 0, fmt.Errorf("%.40q has a fraction of a second; use whole seconds", text)
	}
	return int64(d / time.Second), err
}

// PlainSeconds respells a period for storing: 2w becomes 2wk, and 1.5h becomes 90min. It returns any other text
// unchanged.
func PlainSeconds(text string) string {
	seconds, err := Seconds(text)
	if err != nil {
		return text
	}
	number, _, unit, _ := quantity(text)
	_, notWhole := strconv.ParseUint(number, 10, 32)
	isPlain := func(u periodUnit) bool { return unit == "" || among(u.plain, unit) }
	switch {
	case notWhole == nil && slices.ContainsFunc(periodUnits(), isPlain):
		return number + unit
	case unit == "": // it must not gain a unit, since some options refuse a period without one
		return strconv.FormatInt(seconds, 10)
	}
	units := periodUnits()
	d := time.Duration(seconds) * time.Second
	u := units[slices.IndexFunc(units, func(u periodUnit) bool { return d%u.length == 0 })]
	return fmt.Sprint(int64(d/u.length), strings.Fields(u.plain)[0])
}

// Percent reads a number that is not negative, with or without %. The caller checks how large it may be.
func Percent(text string) (float64, error) {
	_, n, unit, ok := quantity(strings.TrimSuffix(strings.TrimSpace(text), "%"))
	if !ok || unit != "" || math.Signbit(n) {
		return 0, cmp.Or(Comma(text), fmt.Errorf("%.40q is not a percentage; use a value such as 80%%", text))
	}
	return n, nil
}

// PercentOrSize reads a part of a disk, such as 10% or 20GB, and returns one of the two. As in GlusterFS, a number
// below 100 without a unit is a percentage.
func PercentOrSize(text string) (percent float64, bytes uint64, err error) {
	if percent, err = Percent(text); strings.Contains(text, "%") || err == nil && percent < 100 {
		return percent, 0, err
	}
	bytes, err = Size(text)
	return 0, bytes, err
}

// PlainPercent removes the blanks from a percentage. It returns any other text unchanged.
func PlainPercent(text string) string {
	if _, err := Percent(text); err != nil {
		return text
	}
	return strings.Join(strings.Fields(text), "")
}

// The booleans that GlusterFS and every release know.
const (
	plainOn  = "on yes true enable 1"
	plainOff = "off no false disable 0"
)

// Bool reads on or off, or one of their synonyms. With an error it returns false.
func Bool(text string) (bool, error) {
	switch word := strings.ToLower(strings.TrimSpace(text)); {
	case among(plainOn+" enabled t", word):
		return true, nil
	case among(plainOff+" disabled f", word):
		return false, nil
	}
	return false, fmt.Errorf("%.40q is not a valid boolean value; use on or off", text)
}

// IsOn reports whether text is a boolean that means on.
func IsOn(text string) bool {
	on, _ := Bool(text)
	return on
}

// PlainBool respells a boolean for storing: enabled becomes on. It returns any other text unchanged.
func PlainBool(text string) string {
	switch on, err := Bool(text); {
	case err != nil, among(plainOn+" "+plainOff, strings.ToLower(text)):
		return text
	case on:
		return "on"
	}
	return "off"
}

// Word returns the one of words that text is, in the spelling that it has there.
func Word(text string, words ...string) (string, error) {
	for _, word := range words {
		if strings.EqualFold(strings.TrimSpace(text), word) {
			return word, nil
		}
	}
	return "", fmt.Errorf("%.40q is not valid here; use %s", text, Choices(words))
}

// Choices lists words for a message: "lazy, normal or aggressive".
func Choices(words []string) string {
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " or " + words[last]
	}
	return strings.Join(words, "")
}

// List splits text at commas and at the ends of lines. It trims the items, and drops those that are empty. A blank
// within an item belongs to it, as in a path.
func List(text string) (items []string) {
	for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' || r == '\r' }) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
