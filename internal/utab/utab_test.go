package utab

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Whatever a mount is called, it gets exactly one line, and the entries of other mounts stay as they are.
func FuzzEntries(f *testing.F) {
	const other = "ID=7 SRC=nfs:/a TARGET=/mnt/other ROOT=/ ATTRS=vers=4\n"
	for _, target := range []string{"/mnt", "/a b\n\\", "/x TARGET=/mnt/other", "/no\u00a0break"} {
		f.Add("s1,s2:/vol", target)
	}
	f.Fuzz(func(t *testing.T, source, target string) {
		if target == "/mnt/other" {
			return
		}
		path := t.TempDir() + "/utab"
		check := func(err error, lines int) {
			t.Helper()
			text, _ := os.ReadFile(path)
			if err != nil || strings.Count(string(text), "\n") != lines || !strings.Contains(string(text), other) {
				t.Fatalf("want %d lines, got %q, %v", lines, text, err)
			}
		}
		check(os.WriteFile(path, []byte(other), 0o644), 1)
		check(Table(path).MarkNetwork("earlier:/vol", target), 2)
		check(Table(path).MarkNetwork(source, target), 2)
		check(Table(path).Forget(target), 1)
	})
}

// Whatever a directory is called, it is read as it was written.
func FuzzParseMounts(f *testing.F) {
	for _, name := range []string{"mnt", "a b\n\\", `a\040`, "no\u00a0break"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		ParseMounts(name)
		want := Mount{"s1:/vol", filepath.Clean("/" + name), "gofs", ""}
		if got := ParseMounts("# a b c\n\ns1:/vol\t" + escape(want.Dir) + " gofs\n"); len(got) != 1 || got[0] != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
