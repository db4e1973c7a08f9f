package mount

import (
	"cmp"
	"fmt"
	"strings"
)

// An option is one item of a list of mount options.
type option struct {
	key      string // in lower case, unless it is meant for another program
	value    string
	hasValue bool
}

func (opt option) String() string {
	if !opt.hasValue {
		return opt.key
	}
	return opt.key + "=" + opt.value
}

// splitOptions reads a comma-separated list. As in mount(8), a comma between double quotes belongs to the value.
func splitOptions(list string) (options []option) {
	quoted := false
	for _, item := range strings.FieldsFunc(list, func(c rune) bool {
		quoted = quoted != (c == '"')
		return c == ',' && !quoted
	}) {
		key, value, hasValue := strings.Cut(item, "=")
		opt := option{strings.TrimSpace(key), strings.TrimSpace(value), hasValue}
		if len(opt.value) >= 2 && opt.value[0] == '"' && opt.value[len(opt.value)-1] == '"' {
			opt.value = opt.value[1 : len(opt.value)-1]
		}
		// mount(8) and systemd would not know NOAUTO, so we must not accept it for them.
		if lower := strings.ToLower(opt.key); !isForOthers(lower) && lower != "_netdev" {
			opt.key = lower
		}
		if n := len(options); n > 0 && options[n-1].key == "backup-volfile-servers" && opt.isHost() {
			opt = option{"backup-volfile-servers", strings.TrimSpace(item), true}
		}
		if opt != (option{}) {
			options = append(options, opt)
		}
	}
	return options
}

// isHost reports whether an item may be another server, since heketi prints those with commas between them. Without a
// dot or digit it may be a mistyped option.
func (opt option) isHost() bool {
	_, flag := flagOptions[opt.key]
	return !opt.hasValue && !flag && !isForOthers(opt.key) && strings.ContainsAny(opt.key, ".0123456789") &&
		!strings.Contains(opt.key, "ino32")
}

// isForOthers reports whether mount(8), systemd or the like acts on an option, and only passes it on to us.
func isForOthers(key string) bool {
	switch key {
	case "auto", "noauto", "nofail", "defaults", "user", "users", "nouser", "owner", "noowner", "group", "nogroup",
		"comment", "helper", "uhelper", "_rnetdev":
		return true
	}
	return strings.HasPrefix(key, "x-") || strings.HasPrefix(key, "X-") && !strings.HasPrefix(key, "X-systemd")
}

// parse applies a comma-separated list of options.
func (o *Options) parse(list string) error {
	if strings.Count(list, `"`)%2 != 0 && !isServing() {
		return &Exit{ExitFailure, "Invalid options " + list + ": a quote is not closed"}
	}
	for _, opt := range splitOptions(list) {
		// The mount exists, and its release may have let more pass than this one. To refuse would end it.
		if err := o.apply(opt); err != nil && !isServing() {
			return err
		}
		o.given = append(o.given, opt)
	}
	return nil
}

// apply applies one option. Its errors are of type *Exit.
func (o *Options) apply(opt option) error {
	setFlag, isFlag := flagOptions[opt.key]
	value, takesValue := valueOptions[opt.key]
	switch {
	case isForOthers(opt.key), o.Remount && shownByKernel[opt.key]:
	case refused[opt.key]:
		return &Exit{ExitFailure, "Invalid option " + opt.key + ": not supported by gofs"}
	case opt.hasValue && takesValue:
		if changed := *o; value.set == nil || value.set(&changed, opt.value) {
			*o = changed
			return nil
		}
		return &Exit{ExitFailure, fmt.Sprintf("Invalid value %q for option %s: it takes %s", opt.value, opt.key,
			value.takes)}
	case opt.hasValue && isFlag:
		return &Exit{ExitFailure, "Invalid option: " + opt.key + " takes no value"}
	case opt.hasValue:
		return &Exit{ExitFailure, "Invalid option: " + opt.key}
	case isFlag && setFlag != nil:
		setFlag(o)
	case isFlag:
	case takesValue:
		return &Exit{ExitFailure, "Invalid option " + opt.key + ": it takes " + cmp.Or(value.takes, "a value")}
	default:
		return &Exit{ExitFailure, "Invalid option " + opt.key}
	}
	return nil
}
