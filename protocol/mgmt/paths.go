package mgmt

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// QuotePath returns an absolute path in a volume as a request has it. JSON would replace the bytes that are not UTF-8,
// so a path with any becomes a quoted Go string, such as "/caf\xe9" with the quotes.
func QuotePath(path string) string {
	if utf8.ValidString(path) || !strings.HasPrefix(path, "/") {
		return path
	}
	return strconv.Quote(path)
}

// UnquotePath undoes QuotePath. It takes any absolute path in quotes, as listings print those with control characters.
func UnquotePath(text string) string {
	if path, err := strconv.Unquote(text); err == nil && strings.HasPrefix(text, `"/`) {
		return path
	}
	return text
}
