package volgen

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
)

// kind is what values an option takes.
type kind int

const (
	boolean kind = iota
	number
	count         // a number, in decimal only
	duration      // seconds, or with a unit
	seconds       // a duration that is stored as a count, since its readers take no unit
	percent       // 0 to 100, perhaps with %
	percentOrSize // a percentage with %, or bytes, perhaps with KB, MB, ...
	byteSize      // bytes, perhaps with KB, MB, ...
	enum
	regex     // a POSIX regular expression, or none
	addresses // comma-separated addresses and patterns
	dotName   // a file name that begins with a dot
	patterns  // comma-separated paths with wildcards
	text
)

// check validates a value that plain has respelled, and returns the form to store. The messages are GlusterFS's.
func (a *spec) check(v *Volume, value string) (string, error) {
	switch a.kind {
	case boolean:
		if !isBool(value) {
			return "", fmt.Errorf("option %s %s: '%s' is not a valid boolean value", a.opt, value, value)
		}
		if (a.key == "features.shard" || a.key == Trash || a.key == WORMFiles) && parse.IsOn(value) {
			return "on", nil // the configuration looks for this spelling, to remember that the option was ever on
		}
	case seconds:
		n, err := parse.Seconds(value)
		if err != nil {
			return "", advised(value, err, "invalid number format %q in option %q", value, a.opt)
		}
		value = strconv.FormatInt(n, 10)
		return value, a.inRange(value, float64(n), "%.0f")
	case number, count:
		base := 0
		if a.kind == count {
			base = 10
		}
		n, err := strconv.ParseInt(value, base, 64)
		if err != nil {
			return "", advised(value, parse.Comma(value), "invalid number format %q in option %q", value, a.opt)
		}
		if a.opt == "quorum-count" && (n < 1 || n > int64(v.Replica)) {
			return "", fmt.Errorf("%s in %s %s is out of range [1 - %d]", value, a.key, value, v.Replica)
		}
		return value, a.inRange(value, float64(n), "%.0f")
	case duration:
		d, err := parse.Seconds(value)
		if err != nil {
			return "", advised(value, err, "invalid time format %q in \"option %s\"", value, a.opt)
		} else if a.key == TrashMaxAge && d != 0 && strings.Trim(value, "0123456789.") == "" {
			return "", fmt.Errorf("option %s: write %sd for days or %[2]ss for seconds; older files are deleted "+
				"at once", a.opt, value)
		}
		return value, a.inRange(value, float64(d), "%.0f")
	case percent:
		return a.checkPercent(value)
	case percentOrSize:
		if strings.HasSuffix(value, "%") {
			return a.checkPercent(value)
		}
		if _, err := parse.Size(value); err != nil {
			return "", advised(value, err, "invalid number format %q in option %q", value, a.opt)
		}
	case byteSize:
		n, err := parse.Size(value)
		if err != nil {
			return "", advised(value, err, "invalid number format %q in option %q", value, a.opt)
		}
		return value, a.inRange(value, float64(n), "%.0f")
	case enum:
		if !slices.Contains(a.list, value) {
			return "", fmt.Errorf("option %s %s: '%s' is not valid (possible options are %s.)", a.opt, value, value,
				strings.Join(a.list, ", "))
		}
	case regex:
		if _, err := regexp.CompilePOSIX(value); err != nil {
			return "", fmt.Errorf("option %s %s: it is not a regular expression: %v", a.opt, value, err)
		}
	case dotName:
		if ok, _ := regexp.MatchString(`^\.[\w-]{1,254}$`, value); !ok {
			return "", fmt.Errorf("option %s %s: use a dot, followed by letters, digits, '_' or '-'", a.opt, value)
		}
	case patterns:
		return value, a.checkPatterns(value)
	case addresses:
		return a.checkAddresses(value)
	}
	return value, nil
}

// inRange checks n, which value stands for, against min and max.
func (a *spec) inRange(value string, n float64, format string) error {
	shown := fmt.Sprintf(format, n)
	switch {
	case a.min == 0 && a.max == 0:
		return nil
	case a.max >= inf32 && n < a.min:
		return fmt.Errorf("'%s' in 'option %s %s' is smaller than minimum value '%.0f'", shown, a.opt, value, a.min)
	case a.max != inf && (n < a.min || n > a.max):
		return fmt.Errorf("'%s' in 'option %s %s' is out of range [%.0f - %.0f]", shown, a.opt, value, a.min, a.max)
	}
	return nil
}

func (a *spec) checkPercent(value string) (string, error) {
	f, err := parse.Percent(value)
	if err != nil {
		return "", advised(value, err, "invalid percent format %q in \"option %s\"", value, a.opt)
	}
	return value, a.inRange(value, f, "%f")
}

// checkAddresses checks every part: an address, a network, a pattern of digits and *, or a host name.
func (a *spec) checkAddresses(value string) (string, error) {
	parts := []Allowance{{Addresses: strings.Split(value, ",")}}
	if a.key == "auth.allow" || a.key == NFSAllow {
		parts = ParseAllow(value)
	}
	for _, p := range parts {
		if len(p.Addresses) == 0 || slices.ContainsFunc(p.Addresses, func(s string) bool { return !validAddress(s) }) {
			return "", fmt.Errorf("option %s %s: '%s' is not a valid internet-address-list", a.opt, value, value)
		}
	}
	return value, nil
}

func validAddress(s string) bool {
	if _, err := netip.ParseAddr(s); err == nil {
		return true
	}
	if _, err := netip.ParsePrefix(s); err == nil {
		return true
	}
	if strings.ContainsAny(s, "*?[") {
		_, err := path.Match(s, "")
		return err == nil && strings.Trim(s, "0123456789.*?[]-:abcdefABCDEF") == ""
	}
	name := strings.Trim(s, "-.")
	return s != "" && name == s && !strings.ContainsFunc(s, func(r rune) bool {
		return r != '-' && r != '.' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	})
}

func isBool(s string) bool {
	_, err := parse.Bool(s)
	return err == nil
}

func isSize(s string) bool {
	_, err := parse.Size(s)
	return err == nil
}

func isPeriod(s string) bool {
	_, err := parse.Seconds(s)
	return err == nil
}

// advised adds the parser's advice, if any, to GlusterFS's sentence if the value begins with a number. Its unit or a
// comma is then the mistake, of which GlusterFS says nothing.
func advised(value string, advice error, format string, args ...any) error {
	if advice != nil && value != "" && '0' <= value[0] && value[0] <= '9' {
		return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), advice)
	}
	return fmt.Errorf(format, args...)
}

// LogLevels are the names of levels of logs.
func LogLevels() []string { return slices.Clone(logLevels) }

// CheckTogether refuses options of a volume that are good one by one but not together.
func CheckTogether(v *Volume) error {
	if err := checkAccess(v); err != nil {
		return err
	}
	if err := cmp.Or(checkQuota(v), checkWORM(v)); err != nil {
		return err
	}
	text := v.Options["cluster.quorum-count"]
	if v.Options["cluster.quorum-type"] != "fixed" || text == "" {
		return nil
	}
	if n, err := strconv.ParseInt(text, 0, 64); v.replicated() && (err != nil || n > int64(v.Replica)) {
		return fmt.Errorf("cluster.quorum-count %s is more than the %d copies of each file; lower it with gofs "+
			"volume set", text, v.Replica)
	}
	return nil
}

// HostNames lists what only DNS can tell in a list of addresses, networks, patterns and names.
func HostNames(list string) (names []string) {
	for _, part := range parse.List(list) {
		_, notAddress := netip.ParseAddr(part)
		_, notNetwork := netip.ParsePrefix(part)
		if notAddress != nil && notNetwork != nil && !strings.ContainsAny(part, "*?[") {
			names = append(names, part)
		}
	}
	return names
}
