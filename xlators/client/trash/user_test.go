package trash

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const ann, bob, eve, team = 1000, 1001, 1002, 50

// as returns the trash of a user in the directory top, and the selection of rel there. All but eve are in the team.
func (r *rig) as(uid uint32, top, rel string) (*Trash, Selection) {
	t, caller := r.admin(), fop.Caller{UID: uid, GID: uid, Groups: []uint32{team}}
	if uid == eve {
		caller.Groups = nil
	}
	user, at, err := NewUser(r.Context(), r.below, nil, caller, r.stat(top).GFID, rel)
	t.User = must(user, err)
	return t, Selection{Path: at}
}

func (r *rig) finds(uid uint32, top, want string) {
	r.Helper()
	t, s := r.as(uid, top, ".")
	entries, _, err := t.List(r.Context(), s, 100)
	var paths []string
	for _, e := range entries {
		paths = append(paths, t.User.Relative(e.Path))
	}
	if slices.Sort(paths); err != nil || r.problems != nil || strings.Join(paths, " ") != want {
		r.Errorf("user %d finds %q, want %q; %v %v", uid, paths, want, err, r.problems)
	}
}

// restoresAs returns the problems of a user's restore.
func (r *rig) restoresAs(uid uint32, top, rel string) string {
	t, s := r.as(uid, top, rel)
	err := t.Restore(r.Context(), s, "")
	return fmt.Sprint(err, r.problems)
}

// make creates a file, or a directory if the path ends with a slash, for a user in the team.
func (r *rig) make(p string, uid, mode uint32) {
	if dir, isDir := strings.CutSuffix(p, "/"); isDir {
		r.mkdir(dir, mode)
	} else {
		r.write(p, p)
	}
	must(r.top.Setattr(r.Context(), &fop.SetattrReq{Req: r.req(), GFID: r.stat(p).GFID, UID: uid, GID: team, Mode: mode,
		Valid: fop.SetUID | fop.SetGID | fop.SetMode}))
}

func newTeam(t *testing.T) *rig {
	r := newRig(t, xlator.Options{"deleters": "on"})
	r.make("/team/", 0, 0o770)
	r.make("/team/src/", ann, 0o770)
	r.make("/team/src/anns", ann, 0o600)
	r.make("/team/src/bobs/", bob, 0o750)
	r.make("/team/src/bobs/shared", bob, 0o640)
	return r
}

func TestUserRestoresWhatAColleagueHasDeleted(t *testing.T) {
	for _, deleter := range []uint32{ann, bob, 0} {
		r := newTeam(t)
		r.link("/team/src/anns", "/team/src/bobs/link")
		want := r.describe("/team/src", true)
		r.uid = deleter
		r.remove("/team/src")
		r.finds(eve, "/", "")
		if got := r.restoresAs(eve, "/", "team/src"); !strings.Contains(got, ErrNothing.Error()) {
			t.Errorf("eve's restore: %s", got)
		}
		r.finds(ann, "/team", "src src/anns src/bobs src/bobs/link src/bobs/shared")
		if got := r.restoresAs(ann, "/team", "src"); got != "<nil> []" || r.describe("/team/src", true) != want {
			t.Errorf("deleted by %d: %s\n%swant\n%s", deleter, got, r.describe("/team/src", true), want)
		}
	}
}

func TestUserFindsNothingThatWasPrivate(t *testing.T) {
	r := newTeam(t)
	r.make("/team/src/secret", bob, 0o600)
	r.make("/team/src/setuid", 0, 0o4755)
	r.make("/team/src/private/", bob, 0o700)
	r.make("/team/src/private/open", bob, 0o644)
	r.make("/team/src/private/anns", ann, 0o644)
	r.make("/team/src/earlier", bob, 0o644)
	r.uid = bob
	r.remove("/team/src/earlier")
	r.uid, r.now = 0, r.now.Add(time.Hour)
	r.remove("/team/src")
	r.finds(ann, "/team", "src src/anns src/bobs src/bobs/shared")
	if got := r.restoresAs(ann, "/team", "src"); got != "<nil> []" {
		t.Error(got)
	}
	if got := strings.Join(r.names("/team/src"), " "); got != "anns bobs" {
		t.Errorf("ann has restored %s", got)
	}
}

// Ann's directory has the path of one that she could not enter.
func TestUserCannotPoseAsADirectory(t *testing.T) {
	r := newTeam(t)
	r.make("/team/hr/", bob, 0o700)
	r.make("/team/hr/salaries", bob, 0o644)
	r.uid = bob
	r.remove("/team/hr/salaries")
	must(0, r.rename("/team/hr", "/team/old"))
	r.uid = ann
	r.make("/team/hr/", ann, 0o777)
	r.finds(ann, "/team", "")
	r.remove("/team/hr")
	r.finds(ann, "/team", "hr")
}

func TestUserRestoresOnlyWhereTheyMayWrite(t *testing.T) {
	r := newTeam(t)
	r.make("/team/etc/", 0, 0o755)
	r.make("/team/etc/anns", ann, 0o644)
	r.make("/team/etc/dir/", ann, 0o755)
	r.remove("/team/etc/anns", "/team/etc/dir", "/team/src/anns")
	for _, name := range []string{"etc/anns", "etc/dir"} {
		if got := r.restoresAs(ann, "/team", name); !strings.Contains(got, errDenied.Error()) {
			t.Errorf("%s: %s", name, got)
		}
	}
	if got := r.restoresAs(ann, "/team/src/bobs", "../anns"); !strings.Contains(got, ErrNothing.Error()) {
		t.Errorf("outside the mount: %s", got)
	}
	r.has("/team/etc/anns /team/etc/dir /team/src/anns")
}

func TestWhoHasDeleted(t *testing.T) {
	r := newTeam(t)
	r.top.(*translator).host = "here"
	r.remove("/team/src/anns")
	r.uid = ann
	r.remove("/team/src/bobs")
	deleters := func() (all []string) {
		for _, e := range r.entries(Selection{}) {
			all = append(all, fmt.Sprint(e.Path, e.By))
		}
		return all
	}
	if got := deleters(); !slices.Equal(got,
		[]string{"/team/src/bobs&{1000 here}", "/team/src/bobs/shared&{1000 here}", "/team/src/anns&{0 here}"}) {
		t.Error(got)
	}

	r.restore(Selection{Path: "/team/src", Since: time.Unix(1, 0)}, "")
	r.remount(nil) // the marks of the first deletions are still there
	r.remove("/team/src/anns", "/team/src/bobs/shared")
	if got := deleters(); !slices.Equal(got, []string{"/team/src/bobs/shared&{1000 }", "/team/src/anns<nil>"}) {
		t.Error(got)
	}
}

func FuzzDeleter(f *testing.F) {
	f.Add([]byte("7 1000 host"))
	f.Fuzz(func(t *testing.T, value []byte) {
		if by := parseDeleter(value, time.UnixMicro(7)); by != nil && len(by.Host) > longestHost {
			t.Errorf("%+v", by)
		}
	})
}
