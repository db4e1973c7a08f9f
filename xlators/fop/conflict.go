package fop

import (
	"encoding/hex"
	"strings"
	"unicode/utf8"
)

// conflictInfix is followed by conflictDigits hexadecimal digits at the end of a conflict file's name.
const (
	conflictInfix  = ".gofs-conflict-"
	conflictDigits = 8
)

// ConflictName returns the name under which a client keeps its version of a file, the inode g, when another client has
// changed the same name during an outage. For example, report.txt becomes report.txt.gofs-conflict-1a2b3c4d. A long
// name is shortened so that the result fits into 255 bytes.
func ConflictName(name string, g GFID) string {
	if n := 255 - len(conflictInfix) - conflictDigits; len(name) > n {
		for n > 0 && !utf8.RuneStart(name[n]) {
			n--
		}
		name = name[:n]
	}
	return name + conflictInfix + hex.EncodeToString(g[len(g)-conflictDigits/2:])
}

// IsConflictName reports whether name has the form that ConflictName returns.
func IsConflictName(name string) bool {
	n := len(name) - conflictDigits
	return n > 0 && strings.HasSuffix(name[:n], conflictInfix) && strings.Trim(name[n:], "0123456789abcdef") == ""
}
