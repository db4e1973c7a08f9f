package xlator

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
)

// Options are the options of one volfile stanza.
type Options map[string]string

// SubvolumesKey is the option with the names of the subvolumes, space-separated and in order. The graph sets it. Linkto
// files and pending xattrs hold such names.
const SubvolumesKey = "\x00subvolumes"

// SubvolumeNames returns the names of n subvolumes; PREFIX-0, PREFIX-1 … where the
// builder gave none.
func (o Options) SubvolumeNames(prefix string, n int) []string {
	names := strings.Fields(o[SubvolumesKey])
	for i := len(names); i < n; i++ {
		names = append(names, prefix+"-"+strconv.Itoa(i))
	}
	return names
}

// Str returns option key, or def if it is not set.
func (o Options) Str(key, def string) string {
	if v, ok := o[key]; ok {
		return v
	}
	return def
}

// Bool reads GlusterFS's booleans: on/off, yes/no, true/false, enable/disable, 1/0.
func (o Options) Bool(key string, def bool) (bool, error) {
	v, ok := o[key]
	if !ok {
		return def, nil
	}
	b, err := parse.Bool(v)
	if err != nil {
		return def, fmt.Errorf("option %s: %w", key, err)
	}
	return b, nil
}

// Int reads a decimal integer.
func (o Options) Int(key string, def int64) (int64, error) {
	v, ok := o[key]
	if !ok {
		return def, nil
	}
	n, err := strconv.ParseInt(strings.TrimSpace(v), 0, 64)
	if err != nil {
		return def, fmt.Errorf("invalid number format %q in option %q", v, key)
	}
	return n, nil
}

// Seconds reads a time in seconds, with an optional fraction or unit (1.5, 30s, 5min).
func (o Options) Seconds(key string, def time.Duration) (time.Duration, error) {
	v, ok := o[key]
	if !ok {
		return def, nil
	}
	d, err := parse.Period(v)
	if err != nil {
		return def, fmt.Errorf("option %s: %w", key, err)
	}
	return d, nil
}

// Size reads a number of bytes, with an optional unit (64MB).
func (o Options) Size(key string, def uint64) (uint64, error) {
	v, ok := o[key]
	if !ok {
		return def, nil
	}
	n, err := parse.Size(v)
	if err != nil {
		return def, fmt.Errorf("option %s: %w", key, err)
	}
	return n, nil
}
