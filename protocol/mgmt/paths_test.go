package mgmt

import (
	"encoding/json"
	"testing"
)

func FuzzPathSurvivesJSON(f *testing.F) {
	for _, name := range []string{"", "plain", `"/a"`, `a\xff`, "a\nb", "caf\xe9", "\"\\\xff\ufffd"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		UnquotePath(name) // must not panic
		text, _ := json.Marshal(QuotePath("/" + name))
		var sent string
		if err := json.Unmarshal(text, &sent); err != nil || UnquotePath(sent) != "/"+name {
			t.Errorf("%q arrives as %q: %v", "/"+name, UnquotePath(sent), err)
		}
	})
}
