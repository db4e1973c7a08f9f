package wire

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gofs/gofs/xlators/fop"
)

var recordNew = flag.Bool("record", false, "add examples of new fields to testdata/next.txt")

// leaves appends "PATH=VALUE" for each field in v that is not zero, so a field that is added changes nothing.
func leaves(out []string, path string, v reflect.Value) []string {
	switch {
	case v.IsZero():
	case v.Kind() == reflect.Pointer:
		return leaves(out, path, v.Elem())
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			out = leaves(out, path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	case (v.Kind() == reflect.Slice || v.Kind() == reflect.Array) && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			out = leaves(out, fmt.Sprintf("%s[%d]", path, i), v.Index(i))
		}
	case v.Kind() == reflect.Slice, v.Kind() == reflect.Array:
		var b []byte
		for i := range v.Len() {
			b = append(b, byte(v.Index(i).Uint()))
		}
		return append(out, fmt.Sprintf("%s=%x", path, b))
	case v.Kind() == reflect.String:
		return append(out, fmt.Sprintf("%s=%x", path, v.String()))
	case v.CanInt():
		return append(out, fmt.Sprint(path, "=", v.Int()))
	case v.CanUint():
		return append(out, fmt.Sprint(path, "=", v.Uint()))
	case v.Kind() == reflect.Map:
		return append(out, fmt.Sprintf("%s=%x", path, v)) // with one entry; see TestRecordedMessages
	default:
		return append(out, fmt.Sprint(path, "=", v))
	}
	return out
}

// A recording is a line of testdata: the name of a message, its bytes in hexadecimal, and its leaves.
func recording(h half, message []byte) (string, error) {
	v, err := h.read(message)
	if err == nil && !bytes.Equal(h.append(v), message) {
		err = fmt.Errorf("it is now written as %x", h.append(v))
	}
	if err != nil {
		return "", err
	}
	return strings.Join(leaves([]string{h.name, hex.EncodeToString(message)}, "", reflect.ValueOf(v)), " "), nil
}

// A coverage has the fields that occur in recordings. One function writes every fop.Req, so a message needs only some
// field of that, as long as each occurs somewhere.
type coverage map[string]bool

var indexOrValue = regexp.MustCompile(`\[\d+\]|=.*`)

// lacks returns the fields of a recording that are not covered yet.
func (c coverage) lacks(line string) (fields []string) {
	words := strings.Split(line, " ")
	for _, leaf := range words[2:] {
		field := words[0] + indexOrValue.ReplaceAllString(leaf, "")
		if message, inReq, ok := strings.Cut(field, ".Req."); ok {
			fields = append(fields, message+".Req", inReq)
		} else {
			fields = append(fields, field)
		}
	}
	return slices.DeleteFunc(fields, func(field string) bool { return c[field] })
}

func (c coverage) add(line string) {
	for _, field := range c.lacks(line) {
		c[field] = true
	}
}

// TestRecordedMessages: what a release has sent still means the same, and is still written in the same way. Each field
// has a recording. See docs/design/feature-levels.md.
func TestRecordedMessages(t *testing.T) {
	byName := map[string]half{}
	for _, h := range append(halves(), halfOf("Offer", Offers)) {
		byName[h.name] = h
	}
	covered := coverage{}
	files, _ := filepath.Glob("testdata/*.txt")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for want := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
			words := strings.Split(want, " ")
			message, _ := hex.DecodeString(words[1])
			if h, ok := byName[words[0]]; !ok {
				t.Errorf("%s: %s is gone", file, words[0])
			} else if got, err := recording(h, message); got != want {
				t.Errorf("%s: a message has changed: %v\n got %s\nwant %s", file, err, got, want)
			}
			covered.add(want)
		}
	}

	var added []string
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		h := byName[name]
		examples := rapid.Custom(func(t *rapid.T) []byte {
			rapid.Bool().Draw(t, "a generator must draw, also for a message without fields")
			v := reflect.New(reflect.TypeOf(h.zero).Elem())
			fill(t, v.Elem())
			if r, ok := v.Interface().(*fop.Regions); ok { // a map with several entries is written in any order
				r.Covered = map[string]uint32{"vol-client-0": 7}
			}
			return h.append(v.Interface())
		})
		var lines []string
		for seed := range 60 {
			line, err := recording(h, examples.Example(seed))
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			lines = append(lines, line)
		}
		slices.SortStableFunc(lines, func(a, b string) int { return strings.Count(b, " ") - strings.Count(a, " ") })
		for _, line := range lines {
			if len(covered.lacks(line)) > 0 {
				covered.add(line)
				added = append(added, line+"\n")
			}
		}
	}
	if len(added) > 0 && *recordNew {
		old, _ := os.ReadFile("testdata/next.txt")
		if err := os.WriteFile("testdata/next.txt", append(old, strings.Join(added, "")...), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if len(added) > 0 {
		t.Errorf("%d messages have new fields, such as %.30s... If the previous release must not ignore them, send "+
			"them only at a new feature level. Then run 'make record'.", len(added), added[0])
	}
}
