package fstool

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/client/gofs"
)

// A pattern chooses files as one of rsync's does.
type pattern struct {
	names    []string // for path.Match; they match the end of a path
	anchored bool     // they match all of it
	dirOnly  bool
}

// excludes say what Sync neither copies nor deletes.
type excludes []pattern

// parseExcludes returns the patterns, and one for the trash, which takes no files, and whose deletions are final.
func parseExcludes(texts []string) (all excludes, _ error) {
	for _, text := range slices.Concat(texts, []string{".trashcan/", ".trashcan~*/"}) {
		p := pattern{anchored: strings.HasPrefix(text, "/") || strings.HasPrefix(text, "./"),
			dirOnly: strings.HasSuffix(text, "/")}
		p.names = strings.Split(strings.TrimPrefix(path.Clean(strings.ReplaceAll(text, "[!", "[^")), "/"), "/")
		for _, name := range p.names {
			// A pattern that silently matched less than it was meant to would let --delete remove the rest.
			_, err := path.Match(name, "")
			if err != nil || name == "" || name == "." || name == ".." || strings.Contains(name, "**") ||
				strings.Contains(name, "[:") {
				return nil, fmt.Errorf("cannot exclude %q: write a name or a path below the source, with *, ? and "+
					"[a-z] as wildcards, such as '*.tmp' or '/build/'", text)
			}
		}
		all = append(all, p)
	}
	return all, nil
}

// cover reports whether a file is excluded, given its path below the top. The top is not. A listed .snaps is,
// even without patterns: it would add a copy of the volume for each snapshot, and cannot be deleted.
func (all excludes) cover(rel string, info fs.FileInfo) bool {
	if rel == "." {
		return false
	} else if listed := isListedSnapDir(info); listed || len(all) == 0 {
		return listed
	}
	names := strings.Split(rel, "/")
	return gofs.IsTrash(info) ||
		slices.ContainsFunc(all, func(p pattern) bool { return p.matches(names, info.IsDir()) })
}

func (p pattern) matches(names []string, isDir bool) bool {
	skipped := len(names) - len(p.names)
	if skipped < 0 || p.anchored && skipped > 0 || p.dirOnly && !isDir {
		return false
	}
	return slices.EqualFunc(p.names, names[skipped:], func(pattern, name string) bool {
		ok, _ := path.Match(pattern, name) // parseExcludes has checked it
		return ok
	})
}
