package feature

import (
	"encoding/json"
	"errors"
	"testing"
)

// Every release has to recognize a level that it does not support, so these forms never change.
func TestFormsAreFrozen(t *testing.T) {
	if text, _ := json.Marshal(Range{1, 2}); string(text) != `{"oldest":1,"newest":2}` || Option != "feature-level" {
		t.Errorf("a range is %s, and the option is %s", text, Option)
	}
	if level, err := Parse("the volume", (Newest + 1).String()); level != Newest+1 || !errors.As(err, new(*Error)) {
		t.Errorf("the next level is read as %v, %v", level, err)
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"", "0", "1", "-1", "4294967296", "one"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if level, err := Parse("the volume", text); err == nil && (level < Oldest || level > Newest) {
			t.Errorf("%q is accepted as level %v", text, level)
		}
	})
}
