package report

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRedact(t *testing.T) {
	r := NewRedactor("https://chat/KEY", "", "sesame")
	for text, want := range map[string]string{
		"post to https://chat/KEY with sesame\n":       "post to REDACTED with REDACTED\n",
		"mount -o invite=abc-def,ro s1:/v\nnext\n":     "mount -o invite=REDACTED\nnext\n",
		`{"about":"v user.db-pass=a b","from":"root"}`: `{"about":"v user.db-pass=REDACTED","from":"root"}`,
		`msg=x Password="a \" b" port=1`:               `msg=x Password=REDACTED port=1`,
		`{"about":"v user.a/b:c={\"pw\":\"x\"}"}`:      `{"about":"v user.a/b:c=REDACTED"}`,
		"the fencing token is 4":                       "the fencing token is 4",
	} {
		if got := string(r.Redact([]byte(text))); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestCollect(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, age time.Duration) {
		path := filepath.Join(dir, name)
		os.MkdirAll(filepath.Dir(path), 0o700)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		os.Chtimes(path, time.Time{}, time.Now().Add(-age))
	}
	write("gofsd.log", strings.Repeat("token=abc\n", logBytes)+"the end\n", 1000*time.Hour)
	write("identity.pem", "key", 0)
	os.Symlink(filepath.Join(dir, "identity.pem"), filepath.Join(dir, "link.log"))
	for i := range 2 * mostLogs {
		write(fmt.Sprintf("bricks/%d.log", i), "text\n", time.Duration(i)*time.Hour)
	}
	files := Collect(dir, NewRedactor())
	if own := string(files["log/gofsd.log"]); !strings.HasSuffix(own, "the end\n") || strings.Contains(own, "bc") {
		t.Errorf("the daemon's log begins with %.100q", own)
	}
	for name, want := range map[string]bool{"log/bricks/0.log": true, "log/bricks/40.log": false,
		"log/identity.pem": false, "log/link.log": false, "system/version": true, "system/mountinfo": true} {
		if (len(files[name]) > 0) != want {
			t.Errorf("%s: %q", name, files[name])
		}
	}
}
