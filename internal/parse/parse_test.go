package parse

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSize(t *testing.T) {
	for text, want := range map[string]uint64{"0": 0, "7": 7, "7B": 7, "7b": 7, "7 bytes": 7, "5K": 5 << 10,
		"5KB": 5 << 10, "5kb": 5 << 10, "1.5MB": 3 << 19, "2G": 2 << 30, "+2G": 2 << 30, " 10 GB\r\n": 10 << 30,
		"10Gi": 10 << 30, "10gib": 10 << 30, "10\u00a0GB": 10 << 30, "1TB": 1 << 40, "1.5T": 3 << 39, "1PB": 1 << 50,
		"1e3": 1000, "9223372036854775807": 1<<63 - 1} {
		if got, err := Size(text); err != nil || got != want {
			t.Errorf("Size(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "B", "K", "x", "-1", "5KK", "5%", "1e30", "NaN", "inf", "9999PB", "8192P",
		"1,5G", "1,000", "1 0G", "10 G B", "10XB", "5iB"} {
		if got, err := Size(text); err == nil || !strings.Contains(err.Error(), "; use ") {
			t.Errorf("Size(%q) = %d, %v, want an error with advice", text, got, err)
		}
	}
}

func TestPeriod(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{"0": 0, "90": 90 * time.Second, "90s": 90 * time.Second,
		"90SEC": 90 * time.Second, "0.25": 250 * time.Millisecond, "250ms": 250 * time.Millisecond,
		"5m": 5 * time.Minute, "5 min": 5 * time.Minute, "5 Minutes\r": 5 * time.Minute, "1.1h": 66 * time.Minute,
		"2hr": 2 * time.Hour, "30D": 30 * day, "1days": day, "200.5d": 4812 * time.Hour, "2w": 14 * day,
		"2wk": 14 * day, "4294967295": 4294967295 * time.Second} {
		if got, err := Period(text); err != nil || got != want {
			t.Errorf("Period(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "s", "-1", "NaN", "inf", "6M", "1 month", "1h30m", "1e9d", "5GB", "1,5h"} {
		if got, err := Period(text); err == nil || !strings.Contains(err.Error(), "; use ") {
			t.Errorf("Period(%q) = %v, %v, want an error with advice", text, got, err)
		}
	}
	if n, err := Seconds("1.5"); err == nil {
		t.Errorf("Seconds(1.5) = %d", n)
	}
}

func TestComma(t *testing.T) {
	_, _, part := PercentOrSize("7,5 %")
	_, bytes := Size("1,5GB")
	_, period := Seconds("1,000,000")
	for _, err := range []error{part, bytes, period} {
		if err == nil || !strings.Contains(err.Error(), " has a comma; use a point ") {
			t.Errorf("got %v, want the comma named", err)
		}
	}
	for _, text := range []string{"1.5GB", "a,b", ","} {
		if err := Comma(text); err != nil {
			t.Error(err)
		}
	}
}

func TestPlain(t *testing.T) {
	for _, c := range []struct {
		plain      func(string) string
		text, want string
	}{
		{PlainSize, "10G", "10G"}, {PlainSize, "10 gb", "10GB"}, {PlainSize, "1.5TiB", "1.5TB"},
		{PlainSize, "50 bytes", "50B"}, {PlainSize, "much", "much"},
		{PlainSeconds, "60", "60"}, {PlainSeconds, "60.0", "60"}, {PlainSeconds, "1min", "1min"},
		{PlainSeconds, "30 d", "30d"}, {PlainSeconds, "2w", "2wk"}, {PlainSeconds, "1.5h", "90min"},
		{PlainSeconds, "1.5s", "1.5s"},
		{PlainPercent, " 5 %", "5%"}, {PlainPercent, "5 0", "5 0"},
		{PlainBool, "Enable", "Enable"}, {PlainBool, "enabled", "on"}, {PlainBool, "no\r", "off"},
		{PlainBool, "maybe", "maybe"},
	} {
		if got := c.plain(c.text); got != c.want {
			t.Errorf("%q is stored as %q, want %q", c.text, got, c.want)
		}
	}
}

func TestWord(t *testing.T) {
	if got, err := Word(" ALWAYS\r", "auto", "always", "never"); got != "always" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	const want = `"al" is not valid here; use auto, always or never`
	if _, err := Word("al", "auto", "always", "never"); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestList(t *testing.T) {
	if got, want := List(" a, b c ,\r\nd\r\n,"), []string{"a", "b c", "d"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// FuzzPlain checks that a value keeps its meaning when it is respelled, and then has a form that release 0.10 reads.
func FuzzPlain(f *testing.F) {
	for _, text := range []string{"5KB", "1.5 tib", "2w", "1e3", "-0", "0x1p4 min", "Enabled ", "50 %", "a, b\r\n"} {
		f.Add(text)
	}
	oldSize := regexp.MustCompile(`^\S*[0-9.][KMGTP]?B?$`)
	oldPeriod := regexp.MustCompile(`^[0-9]+(s|sec|m|min|h|hr|d|days|wk)?$`)
	oldBool := regexp.MustCompile(`^(?i:on|yes|true|enable|1|off|no|false|disable|0)$`)
	f.Fuzz(func(t *testing.T, text string) {
		keeps(t, text, Size, PlainSize, oldSize)
		keeps(t, text, Seconds, PlainSeconds, oldPeriod)
		keeps(t, text, Bool, PlainBool, oldBool)
		keeps(t, text, Percent, PlainPercent, regexp.MustCompile(`^\S+$`))
		if n, _ := Size(text); n >= 1<<63 {
			t.Errorf("Size(%q) = %d", text, n)
		}
		if d, _ := Period(text); d < 0 {
			t.Errorf("Period(%q) = %v", text, d)
		}
		if items := List(text); !slices.Equal(List(strings.Join(items, ",")), items) {
			t.Errorf("List(%q) = %q, which reads differently when it is joined", text, items)
		}
	})
}

func keeps[T comparable](t *testing.T, text string, read func(string) (T, error), plain func(string) string,
	old *regexp.Regexp) {
	want, refused := read(text)
	stored := plain(text)
	got, err := read(stored)
	if refused != nil && stored != text || refused == nil && (err != nil || got != want || !old.MatchString(stored)) {
		t.Errorf("%q is %v, %v, and is stored as %q, which is %v, %v", text, want, refused, stored, got, err)
	}
}

func TestPercentOrSize(t *testing.T) {
	type part struct {
		percent float64
		bytes   uint64
	}
	for text, want := range map[string]part{"10%": {10, 0}, "10": {10, 0}, "2.5 ": {2.5, 0}, "100%": {100, 0},
		"100": {0, 100}, "10B": {0, 10}, "2 kb": {0, 2048}} {
		if percent, bytes, err := PercentOrSize(text); err != nil || (part{percent, bytes}) != want {
			t.Errorf("%q: %v %%, %d bytes, %v; want %v", text, percent, bytes, err, want)
		}
	}
	for _, text := range []string{"", "ten", "10GB%", "-1"} {
		if _, _, err := PercentOrSize(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
