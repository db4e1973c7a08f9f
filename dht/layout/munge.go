package layout

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
)

// RsyncRegex is the default of option rsync-hash-regex: rsync's temporary file
// .name.XXXXXX hashes as name, so that its rename needs no move.
const RsyncRegex = `^\.(.+)\.[^.]+$`

// A Munger turns a name into what is hashed in its place.
type Munger struct {
	// groups has a function for each expression, which returns its first capture group; "": it does not match.
	groups []func(name string) string
}

// NewMunger compiles the two options; "" and "none" turn one off.
func NewMunger(extra, rsync string) (*Munger, error) {
	m := &Munger{}
	for _, o := range []struct{ key, expr string }{{"extra-hash-regex", extra}, {"rsync-hash-regex", rsync}} {
		switch o.expr {
		case "", "none":
		case RsyncRegex:
			m.groups = append(m.groups, rsyncGroup)
		default:
			group, err := compile(o.expr)
			if err != nil {
				return nil, fmt.Errorf("option %s: %q is not a POSIX extended regular expression: %v",
					o.key, o.expr, err)
			}
			m.groups = append(m.groups, group)
		}
	}
	return m, nil
}

// rsyncGroup is what compile makes of RsyncRegex. Compiling that would take milliseconds at each start of a client.
func rsyncGroup(name string) string {
	last := strings.LastIndexByte(name, '.')
	if last < 2 || last == len(name)-1 || name[0] != '.' {
		return ""
	}
	return name[1:last]
}

// compile reads a POSIX extended regular expression as the C library does for GlusterFS. regexp.CompilePOSIX would take
// a name with a newline for two lines, and it would belong on another subvolume.
func compile(expr string) (firstGroup func(name string) string, err error) {
	tree, err := syntax.Parse(expr, syntax.POSIX|syntax.MatchNL|syntax.OneLine)
	if err != nil {
		return nil, err
	}
	re, err := regexp.Compile(tree.String())
	if err != nil {
		return nil, err
	}
	re.Longest()
	return func(name string) string {
		if groups := re.FindStringSubmatch(name); len(groups) > 1 {
			return groups[1]
		}
		return ""
	}, nil
}

// Hash hashes the munged name: the first capture group of the first expression that
// matches with a group shorter than the name, else the name.
func (m *Munger) Hash(name string) uint32 {
	for _, group := range m.groups {
		if part := group(name); part != "" && len(part) < len(name) {
			return Hash(part)
		}
	}
	return Hash(name)
}
