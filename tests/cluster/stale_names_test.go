package cluster

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
)

// staleNames are what a client does just after another has changed names that its kernel has cached. Each begins with
// the files f, g and d/f, which hold their names, and the symbolic link l to d. The outcome has to be that on one local
// filesystem.
var staleNames = map[string]struct{ theirs, ours string }{
	"overwrite":    {"mv f f.bak", "echo new >f"},
	"append":       {"mv f f.bak && echo theirs >f", "echo more >>f"},
	"read":         {"mv f f.bak", "! cat f"},
	"new name":     {"mv f f.bak", "echo more >>f.bak"},
	"both names":   {"mv f f.bak", "test -e f.bak && echo new >f"},
	"several":      {"mv f f.bak && mv g g.bak", "for n in f g; do read x <$n && echo read >>$n.seen; done; true"},
	"swap":         {"mv f f.bak && mv g f", "echo more >>f"},
	"second link":  {"ln f h && mv g f", "echo more >>f && echo other >>h"},
	"chmod":        {"mv f f.bak && echo theirs >f", "chmod 600 f"},
	"chmod open":   {"mv f f.bak && echo theirs >f", "exec 3<f.bak; chmod 600 f"},
	"chown":        {"mv f f.bak && echo theirs >f", "chown 7 f"},
	"truncate":     {"mv f f.bak && echo theirs >f", `perl -e 'truncate "f", 1 or die'`},
	"xattr":        {"mv f f.bak && echo theirs >f", "setfattr -n user.a -v b f"},
	"link":         {"mv f f.bak && echo theirs >f", "link f h"},
	"unlink":       {"mv f f.bak && echo theirs >f", "unlink f"},
	"rename":       {"mv f f.bak && echo theirs >f", `perl -e 'rename "f", "h" or die' && echo more >>h`},
	"same rename":  {"mv f d/h", `! perl -e 'rename "f", "d/h" or die'`},
	"same, over":   {"mv f g", `! perl -e 'rename "f", "g" or die'`},
	"same, dir":    {"mv d e", `! perl -e 'rename "d", "e" or die'`},
	"rename on":    {"mv f f.bak", `perl -e 'rename "f.bak", "h" or die'`},
	"symlink":      {"mkdir e && ln -s e m && mv -T m l", "echo new >l/f"},
	"parent write": {"mv d e && mkdir d", "echo new >d/f"},
	"parent make":  {"mv d e && mkdir d", "mkdir d/sub"},
	"parent read":  {"mv d e && mkdir d && echo new >d/new", "cat d/new"},
	"parent rm":    {"mv d e && mkdir d", "! unlink d/f"},
	"parent list":  {"mv d e && mkdir d", "ls d >listed"},
	"parent cd":    {"mv d e && mkdir d", "cd d && echo new >f"},
	"parent cp":    {"mv d e && mkdir d", "cp f d"},
}

// TestStaleNames: a mount does not act on a name that another client has just changed.
func TestStaleNames(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	a, b, unseen := c.mount(""), c.mount("entry-timeout=600"), c.mountInPIDNamespace()
	local := c.Dir + "/local"
	c.Sh("mkdir %s", local)
	outcome := func(dir, theirs, ours string, scene struct{ theirs, ours string }) string {
		out, err := gofsd.Shell(time.Minute, `mkdir %[1]s/%[3]s && cd %[1]s/%[3]s && mkdir d && ln -s d l &&
			echo f >f && echo g >g && echo d/f >d/f && sync . && sleep 2.5 &&
			cd %[2]s/%[3]s && cat f g d/f l/f >/dev/null && (cd %[1]s/%[3]s && %[4]s) && (%[5]s) 2>/dev/null
			echo $? && cd %[1]s/%[3]s && sleep 1.1 && find . -printf '%%p %%y %%m %%U %%l\n' | sort &&
			grep -r '' . | sort && getfattr -Rhd .`, theirs, ours, dir, scene.theirs, scene.ours)
		return fmt.Sprint(out, err)
	}
	var wg sync.WaitGroup
	for name, scene := range staleNames {
		dir := strings.NewReplacer(" ", "-", ",", "").Replace(name)
		want := sync.OnceValue(func() string { return outcome(dir, local, local, scene) })
		wg.Go(func() { want() })
		for _, m := range []*mounted{b, unseen} {
			wg.Go(func() {
				if got := outcome(fmt.Sprint(dir, len(m.opts)), a.dir, m.dir, scene); got != want() {
					t.Errorf("%s on %s:\n%s\nwant\n%s", name, m.dir, got, want())
				}
			})
		}
	}
	wg.Wait()
	t.Run("descriptors", func(t *testing.T) { checkDescriptorsFollow(t, a, b) })
	t.Run("claims", func(t *testing.T) { checkClaims(t, a, c.mount(""), unseen) })
}

// checkDescriptorsFollow: an open file and a working directory stay usable when another client renames them.
func checkDescriptorsFollow(t *testing.T, a, b *mounted) {
	b.c.Sh("mkdir %s/cwd && echo f >%[1]s/cwd/f", b.dir)
	f, err := os.OpenFile(b.path("cwd/f"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b.c.Sh("cd %s/cwd && mv %s/cwd %[2]s/moved && mv %[2]s/moved/f %[2]s/moved/g && "+
		"echo a >new && echo b >new && mkdir sub && mv new sub/new && ln g h && chmod 600 h && ls && rm -r sub h",
		b.dir, a.dir)
	fd := int(f.Fd())
	if err := errors.Join(f.Chmod(0o640), f.Chown(1, 1), f.Truncate(1), unix.Fsetxattr(fd, "user.a", nil, 0),
		unix.Fremovexattr(fd, "user.a")); err != nil {
		t.Error(err)
	}
}

// checkClaims has workers on several mounts claim jobs by the same rename. Exactly one gets each.
func checkClaims(t *testing.T, mounts ...*mounted) {
	const jobs, workers = 100, 2
	first := mounts[0]
	first.c.Sh("cd %s && mkdir new cur && cd new && touch $(seq %d) && sync .", first.dir, jobs)
	for _, m := range mounts {
		m.c.Sh("ls -l %s/new", m.dir)
	}
	for job := 1; job <= jobs; job++ {
		results := make(chan error)
		for _, m := range mounts {
			for range workers {
				go func() {
					results <- syscall.Rename(m.path(fmt.Sprint("new/", job)), m.path(fmt.Sprint("cur/", job)))
				}()
			}
		}
		claims := 0
		for range workers * len(mounts) {
			if err := <-results; err == nil {
				claims++
			} else if err != syscall.ENOENT {
				t.Errorf("job %d: %v", job, err)
			}
		}
		if claims != 1 {
			t.Errorf("job %d was claimed %d times", job, claims)
		}
	}
}
