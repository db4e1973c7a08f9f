package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// mergeConflicts moves the bricks' lists of conflict files into one for the volume, without duplicates.
func mergeConflicts(v *mgmt.VolumeHealth) {
	all := &v.Conflicts
	for _, set := range v.Sets {
		for i := range set.Bricks {
			own := &set.Bricks[i].Conflicts
			all.Files, all.More = append(all.Files, own.Files...), all.More || own.More
			*own = mgmt.Conflicts{}
		}
	}
	slices.SortFunc(all.Files, func(a, b mgmt.Conflict) int { return strings.Compare(a.Path, b.Path) })
	all.Files = slices.Compact(all.Files)
	if len(all.Files) > mgmt.MaxConflicts {
		all.Files, all.More = all.Files[:mgmt.MaxConflicts], true
	}
}

// conflicts reports a volume's conflict files. Users choose their paths, so the commands for root have placeholders.
func (e *exam) conflicts(v *mgmt.VolumeHealth) {
	var files []string
	for _, c := range v.Conflicts.Files {
		original := `original: "` + c.Original + `"`
		if c.Original == "" {
			original = "the client's log names the original"
		}
		files = append(files, fmt.Sprintf(`"%s" (%s)`, c.Path, original))
	}
	if files == nil {
		return
	}
	number := mgmt.FormatCount(len(files), "conflict file", "conflict files")
	remedies := []mgmt.Remedy{
		remedy("On a mount, compare each with its original; it may hold only the parts that were written",
			"diff -r ORIGINAL CONFLICT-FILE"),
		remedy("To keep it, rename it", "mv -i CONFLICT-FILE NEW-NAME"),
		remedy("Otherwise delete it", "rm -r CONFLICT-FILE"),
	}
	if v.Conflicts.More {
		number = "more than " + number
		remedies = append(remedies, remedy("To list them all", "find MOUNT-POINT -name '*.gofs-conflict-*'"))
	}
	e.find(mgmt.Warning, "conflict-files", about{volume: v.Name},
		fmt.Sprintf("Volume %s has %s, with changes that collided with another client's during an outage: %s.",
			v.Name, number, strings.Join(files, ", ")), remedies...)
}
