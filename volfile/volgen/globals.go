package volgen

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
)

// OpVersion is the GlusterFS version whose behaviour gofs has, as GlusterFS counts.
const OpVersion = 100000

// A global is an option of the whole cluster. Without spec.doc it is checked by CheckGlobal or checkPlain.
type global struct {
	row
	spec spec
	why  string // for one that changes nothing
	off  bool   // it can only be off: on would mislead
}

// globals are in the order of "volume get all all".
var globals = []global{
	{row: row{"cluster.server-quorum-ratio", "51", true}, spec: spec{opt: "server-quorum-ratio", kind: percent,
		max: 100,
		doc: "Percentage of the pool's nodes that must be reachable when cluster.server-quorum-type is server."}},
	{row: row{"cluster.enable-shared-storage", "disable", true}, why: "it does not create a shared storage volume",
		off: true},
	{row: row{"cluster.op-version", strconv.Itoa(OpVersion), false}},
	{row: row{"cluster.max-op-version", strconv.Itoa(OpVersion), false}},
	{row: row{"cluster.brick-multiplex", "disable", true}},
	{row: row{"cluster.max-bricks-per-process", "250", true}},
	{row: row{"glusterd.vol_count_per_thread", "100", true}, why: "volumes are not assigned to threads"},
	{row: row{"cluster.localtime-logging", "disable", true}, why: "logs always use local time with a UTC offset"},
	{row: row{"cluster.daemon-log-level", "INFO", true}, spec: spec{opt: "daemon-log-level", kind: enum,
		list: daemonLevels,
		doc:  "Log level of the daemons, and of their child processes other than bricks."}},
	{row: row{"cluster.brick-graceful-cleanup", "disable", true}, why: "bricks always shut down gracefully"},
	{row: row{S3Port, strconv.Itoa(usualS3Port), true}, spec: spec{kind: text, level: feature.S3,
		doc: "The port on which every node serves S3 over HTTPS."}},
	{row: row{S3PlainPort, "off", true}, spec: spec{kind: text, level: feature.S3,
		doc: "A port on which every node also serves S3 over HTTP, without encryption."}},
	{row: row{S3Names, unset, true}, spec: spec{kind: text, level: feature.S3,
		doc: "Comma-separated DNS names that lead to the S3 servers, for which all nodes get certificates."}},
}

var daemonLevels = []string{"INFO", "WARNING", "ERROR", "DEBUG", "TRACE"}

func isGlobal(key string) bool {
	return slices.ContainsFunc(globals, func(g global) bool { return g.key == key })
}

// ErrNotGlobal is what is said of an option of volumes where one of the whole cluster is
// wanted.
var ErrNotGlobal = errors.New("Not a valid option for all volumes")

// NotGlobal is ErrNotGlobal with what to type instead.
func NotGlobal(key string) error {
	return fmt.Errorf("%w\n%s is set for each volume; use a volume's name instead of all", ErrNotGlobal, key)
}

// RefuseGlobal returns an error if key, which was given for one volume, is an option of the whole cluster.
func RefuseGlobal(key string) error {
	if full, _ := Resolve(key); isGlobal(full) {
		return fmt.Errorf("Not a valid option for single volume\n%s is set for the whole pool; use all instead of "+
			"the volume's name", full)
	}
	return nil
}

// CheckGlobal validates one option of the whole cluster and returns the key and value to
// store; set are those that are set. The errors are the sentences that volume set prints.
func CheckGlobal(set map[string]string, key, value string) (fullKey, stored string, err error) {
	full, ok := Resolve(key)
	if !ok {
		return "", "", fmt.Errorf("option : %s does not exist\n%s", key, Hint(key))
	}
	i := slices.IndexFunc(globals, func(g global) bool { return g.key == full })
	if i < 0 {
		return "", "", NotGlobal(full)
	}
	value = plain(full, value)
	switch g := &globals[i]; full {
	case "cluster.op-version":
		return "", "", checkOpVersion(value)
	case "cluster.max-op-version":
		return "", "", errors.New("Not a valid option to set")
	case "cluster.max-bricks-per-process":
		if !parse.IsOn(set["cluster.brick-multiplex"]) {
			return "", "", errors.New("Brick-multiplexing is not enabled. Please enable brick multiplexing before " +
				"trying to set this option.")
		}
		return full, value, g.checkPlain(value)
	case "cluster.daemon-log-level":
		if !slices.Contains(daemonLevels, value) {
			return "", "", fmt.Errorf("Invalid option(%s). Valid options are 'INFO' or 'WARNING' or 'ERROR' or "+
				"'DEBUG' or  'TRACE'", value)
		}
		return full, value, nil
	case S3Port, S3PlainPort:
		stored, err = checkS3Port(set, full, value)
		return full, stored, err
	case S3Names:
		stored, err = checkS3Names(value)
		return full, stored, err
	default:
		if g.spec.doc != "" {
			stored, err = g.spec.check(nil, value)
			return full, stored, err
		}
		return full, value, g.checkPlain(value)
	}
}

// CheckGlobalLevel refuses an option of the whole cluster that needs a higher feature level. key is the full one.
func CheckGlobalLevel(key string, level feature.Level) error {
	for _, g := range globals {
		if g.key == key && level < g.spec.level {
			return errLevel(key, g.spec.level, level)
		}
	}
	return nil
}

// checkPlain checks a switch or a number.
func (g *global) checkPlain(value string) error {
	switch {
	case g.def == "disable" && !isBool(value):
		return fmt.Errorf("%s is not a valid boolean value. %s expects a valid boolean value.", value, g.key)
	case g.off && parse.IsOn(value):
		return fmt.Errorf("option %s does not apply to gofs: %s", g.key, g.why)
	case g.def == "disable":
		return nil
	}
	if _, err := strconv.ParseUint(value, 10, 32); err != nil {
		return fmt.Errorf("invalid number format \"%s\" in option \"%s\"", value, g.key)
	}
	return nil
}

// idleGlobal returns why an option of the whole cluster changes nothing, "" if it does.
func idleGlobal(key string) string {
	return globals[slices.IndexFunc(globals, func(g global) bool { return g.key == key })].why
}

// checkOpVersion refuses every version: this one is the only one there is.
func checkOpVersion(value string) error {
	n, err := strconv.ParseUint(value, 10, 32)
	switch {
	case err != nil:
		return fmt.Errorf("invalid number format \"%s\" in option \"cluster.op-version\"", value)
	case n <= OpVersion:
		return fmt.Errorf("Required op-version (%d) should not be equal or lower than current cluster op-version (%d).",
			n, OpVersion)
	}
	return fmt.Errorf("Required op_version (%d) is not supported. Max supported op version is %d", n, OpVersion)
}

// Globals returns the options of the whole cluster with their values in force, or the
// one called key; set are those that were set.
func Globals(set map[string]string, key string) ([]Value, error) {
	full, known := Resolve(key)
	if key == "all" {
		full, known = key, true
	}
	if !known {
		return nil, errors.New(Hint(key))
	}
	var out []Value
	for _, g := range globals {
		if full != "all" && full != g.key {
			continue
		}
		if value, ok := set[g.key]; ok {
			out = append(out, Value{g.key, value, false})
		} else if full != "all" || !IsS3Option(g.key) { // otherwise the list is GlusterFS's
			out = append(out, Value{g.key, g.def, g.marked})
		}
	}
	if out == nil {
		return nil, NotGlobal(full)
	}
	return out, nil
}

// ResolveGlobal returns the full key of an option of the whole cluster that is to be
// reset. The errors are the sentences that volume reset prints.
func ResolveGlobal(key string) (string, error) {
	full, known := Resolve(key)
	switch {
	case !known || strings.HasPrefix(full, "user."):
		return "", fmt.Errorf("Option %s does not exist\n%s", key, Hint(key))
	case !isGlobal(full):
		return "", NotGlobal(full)
	}
	return full, nil
}
