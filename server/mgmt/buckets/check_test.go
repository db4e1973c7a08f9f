package buckets

import (
	"fmt"
	"path"
	"strings"
	"testing"
)

func TestBucketNames(t *testing.T) {
	for _, name := range []string{"abc", "my-photos.2027", "1a1", "1.2.3", strings.Repeat("a", 63)} {
		if err := checkName(name); err != nil {
			t.Error(err)
		}
	}
	for _, name := range []string{"", "ab", "Photos", "a_b", "-ab", "ab-", "a..b", "a.-b", ".ab", "a/b", "abc\n",
		"10.0.0.1", "xn--abc", "abc-s3alias", strings.Repeat("a", 64)} {
		if checkName(name) == nil {
			t.Errorf("%q is accepted", name)
		}
	}
}

func TestBucketPaths(t *testing.T) {
	for dir, want := range map[string]string{"": "/", "/": "/", "//a/./b/": "/a/b", "/a..b": "/a..b", "/é x": "/é x",
		"/a/.trashcan": "/a/.trashcan", "a": "", "/a/../b": "", "/..": "", "/.trashcan": "", "/./.trashcan/a": "",
		"/a/.snaps/b": "", "/a/.old": "", "/.shard": "", "/a\nb": "", "/\xff": "", "/" + strings.Repeat("a", 256): ""} {
		if got, err := cleanPath(dir, ".old"); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v, want %q", dir, got, err, want)
		}
	}
}

func FuzzCleanPath(f *testing.F) {
	f.Add("/a//b/./c")
	f.Add("/a/../.trashcan")
	f.Fuzz(func(t *testing.T, dir string) {
		got, err := cleanPath(dir, "")
		if err == nil && (!path.IsAbs(got) || path.Clean(got) != got || strings.HasPrefix(got+"/", "/.trashcan/") ||
			strings.Contains(got+"/", "/.snaps/")) {
			t.Errorf("%q gives %q", dir, got)
		}
	})
}

func TestUsers(t *testing.T) {
	for text, want := range map[string]string{"": "{0 0}", "root": "{0 0}", "root:root": "{0 0}", "0:7": "{0 7}",
		"54321": "{54321 54321}", "54321:root": "{54321 0}", "no-such": "no user", "-1": "no user", ":1": "no user",
		"4294967295": "no user", "1:": "no group", "1:no-such": "no group", "1:2:3": "no group"} {
		u, err := LookUpUser(text)
		got := fmt.Sprint(u)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestCredentialsFromElsewhere(t *testing.T) {
	for pair, ok := range map[[2]string]bool{{"minioadmin", "minioadmin"}: true, {"GK31c2", "wJalr/K7MD+bPx="}: true,
		{"app", ""}: false, {"", "minioadmin"}: false, {"a/b", "minioadmin"}: false, {"app", "SEKRIT"}: false,
		{"app", "SEKRIT\x00ab"}: false} {
		err := CheckCredentials(pair[0], pair[1])
		if (err == nil) != ok || strings.Contains(fmt.Sprint(err), "SEKRIT") {
			t.Errorf("%q: %v", pair, err)
		}
	}
}
