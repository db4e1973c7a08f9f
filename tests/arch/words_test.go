package arch

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// standardTerms pairs phrases that a newcomer would not understand with the usual term. It leaves out words such as
// "room" and "promise", which are often ordinary English.
var standardTerms = []struct{ avoid, use string }{
	{`early answers?|answer(s|ed|ing)? early`, "buffered change, or write-back"},
	{`keepers?`, "holder of a read delegation"},
	{`call(s|ed)? back`, "recall"},
	{`cut short`, "interrupted, or truncated"},
	{`changes? of names`, "namespace operation"},
	{`(brick|node|subvolume|daemon)s? (that )?(is|are|was|were) away`, "offline"},
	{`mend(s|ed)?`, "fix"},
	{`nameless`, "unlinked but open"},
	{`even(s|ed)? out`, "reconcile, or balance"},
	{`after the deed`, "after taking effect"},
	{`earlier inodes?`, "previous generation"},
	{`audit trails?`, "audit log"},
	{`hand-overs?|take-overs?`, "migration, live upgrade, cutover, or a term of the glossary"},
	{`seal(s|ed|ing)? (an? |the |its )?epochs?|epochs? (is|are|was|were) sealed`, "fence"},
}

// TestStandardTerms keeps those phrases out of comments and documents, also where a line break divides them.
func TestStandardTerms(t *testing.T) {
	names, text := files(t, ".go", ".md")
	for _, name := range names {
		said := text[name]
		if strings.HasSuffix(name, ".go") {
			said = strings.ReplaceAll(strings.Join(comment.FindAllString(said, -1), " "), "//", "")
		}
		text[name] = " " + strings.Join(strings.Fields(strings.ToLower(said)), " ")
	}
	for _, term := range standardTerms {
		avoid := regexp.MustCompile(` (` + term.avoid + `)\b`)
		for _, name := range names {
			if found := avoid.FindStringSubmatch(text[name]); found != nil {
				t.Errorf("%s says %q; the standard term is: %s", name, found[1], term.use)
			}
		}
	}
}

// TestStandardTermsInNames does the same for the names of tests and of saved scenarios. A name abbreviates a phrase, so
// some words are refused even by themselves.
func TestStandardTermsInNames(t *testing.T) {
	terms := append([]struct{ avoid, use string }{
		{`early`, "buffered"},
		{`cut (rename|exchange|removal|rmdir|unlink|link|linkto|name|xattr)s?|was cut`, "interrupted"},
		{`(brick|node|subvolume|daemon)s? away`, "offline"},
	}, standardTerms...)
	test, capital := regexp.MustCompile(`\nfunc (Test\w+)`), regexp.MustCompile(`[A-Z]`)
	words := map[string]string{} // by name
	paths, text := files(t, "_test.go", ".txt")
	for _, path := range paths {
		if filepath.Dir(path) == "tests/sim/testdata/scenarios" {
			words[path] = " " + strings.ReplaceAll(filepath.Base(path), "-", " ")
		}
		for _, found := range test.FindAllStringSubmatch(text[path], -1) {
			words[path+": "+found[1]] = strings.ToLower(capital.ReplaceAllString(found[1], " $0"))
		}
	}
	for _, term := range terms {
		avoid := regexp.MustCompile(` (` + term.avoid + `)\b`)
		for name, said := range words {
			if found := avoid.FindStringSubmatch(said); found != nil {
				t.Errorf("%s says %q; the standard term is: %s", name, found[1], term.use)
			}
		}
	}
}
