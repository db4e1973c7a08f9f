// Package site tests the static site that "make site" builds from the documents.
package site

import (
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

func TestSite(t *testing.T) {
	tier.All(t)
	tier.Needs(t, "mkdocs")
	dir := t.TempDir() + "/site"
	if out, err := exec.Command("make", "-C", "../..", "site", "SITE="+dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	files := readAll(t, os.DirFS(dir))
	if !strings.Contains(files["search/search_index.json"], "docs/guide/dead-disk.html#replace-the-disk") {
		t.Error("the search does not cover the guide")
	}
	for name, text := range files {
		if path.Ext(name) == ".html" && name != "404.html" { // whose links depend on where the site is served
			checkLinks(t, files, name, text)
		}
	}
}

// readAll returns the contents of all files by their paths.
func readAll(t *testing.T, site fs.FS) map[string]string {
	files := map[string]string{}
	err := fs.WalkDir(site, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(site, name)
		files[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

var link = regexp.MustCompile(`<(\w+) [^>]*?\b(?:href|src)="([^"]+)"`)

// checkLinks checks that a page loads nothing from other sites, and that its links within the site lead somewhere.
// MkDocs checks neither anchors nor the theme's files.
func checkLinks(t *testing.T, files map[string]string, name, text string) {
	for _, found := range link.FindAllStringSubmatch(text, -1) {
		to, err := url.Parse(found[2])
		if err != nil || to.Host != "" && found[1] != "a" {
			t.Errorf("%s would not work offline: %s", name, found[0])
		}
		if err != nil || to.Scheme != "" {
			continue
		}
		file := name
		if to.Path != "" {
			file = path.Join(path.Dir(name), to.Path)
		}
		if file == "." { // the theme's link to the home page
			file = "index.html"
		}
		if target, ok := files[file]; !ok || to.Fragment != "" && !strings.Contains(target, `id="`+to.Fragment+`"`) {
			t.Errorf("%s has a dead link to %s", name, found[2])
		}
	}
}
