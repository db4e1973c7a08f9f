package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

func withWORM(lay layout, options ...string) layout {
	lay.options = slices.Concat(lay.options, []string{"features.worm-file-level", "on",
		"features.default-retention-period", "1d"}, options)
	return lay
}

// unchangeable is a script that tries to change each file in the current directory, and says what it has found there.
const unchangeable = `for f in *; do
		for change in "echo x >> $f" ": > $f" "fallocate -p -l 1 $f" "chmod 666 $f" "chown 7 $f" "touch -m $f" \
			"touch -a $f" "setfattr -n user.a -v b $f" "ln $f new" "mv $f new" "rm -f $f"; do
			if LC_ALL=C bash -c "$change" 2>&1 | grep -qv 'Read-only' || bash -c "$change" 2>/dev/null; then
				echo "$change was not refused"; exit 1; fi
		done; cksum $f; getfattr --only-values -n glusterfs.retention $f | grep ^retained || exit
	done`

// Files are sealed while a brick is offline. They then outlast a heal, a migration, and every command.
func TestWORMOutlastsEverything(t *testing.T) {
	t.Parallel()
	twoDispersed := dispersed3
	twoDispersed.bricks = 6
	for name, lay := range map[string]layout{"arbiter": twoArbiters, "dispersed": twoDispersed} {
		t.Run(name, func(t *testing.T) {
			if lay.redundancy > 0 {
				tier.All(t)
			}
			t.Parallel()
			lay.heals = true
			c := start(t, withWORM(lay, "features.retention-mode", "enterprise", "features.auto-commit-period", "6"))
			m := c.mount("outage-timeout=120")
			release := c.hold(0, 3)
			c.Sh(`set -e; cd %s; for i in 1 2 3 4; do head -c 300k /dev/urandom > idle$i; echo $i > chmod$i; done
				chmod a-w chmod*; touch -a -d '2 days' chmod1; sync -f .; sleep 8`, m.dir)
			want := c.Sh("cd %s; %s", m.dir, unchangeable)
			same := func(after string) {
				t.Helper()
				c.WaitFor(2*time.Minute, c.unclean)
				if got := c.Sh("cd %s; %s", m.dir, unchangeable); got != want {
					t.Fatalf("after %s:\n%s\nbefore:\n%s", after, got, want)
				}
			}
			release()
			same("the heal")

			remove := slices.Concat([]string{"volume", "remove-brick", "v"}, c.brickNames()[:3])
			c.Refuses("WORM retains", append(remove, "force")...)
			c.Must(append(remove, "start", "--mode=script")...)
			c.Must("volume", "rebalance", "v", "watch")
			same("the migration")
			c.Must(append(remove, "commit", "--mode=script")...)

			c.Must("volume", "reset", "v") // which leaves these options
			c.Refuses("WORM retains", "volume", "reset", "v", "features.worm-file-level")
			c.Refuses("WORM retains", "volume", "set", "v", "features.retention-mode", "relax")
			if lay.redundancy == 0 {
				c.Refuses("needs a quorum", "volume", "set", "v", "cluster.quorum-type", "none")
				c.Refuses("overwrite a retained", "volume", "set", "v", "cluster.favorite-child-policy", "mtime")
			}
			c.Must("volume", "set", "v", "features.worm-file-level", "off")
			if got := c.Sh("cd %s; %s", m.dir, unchangeable); got != want {
				t.Fatalf("with the option off:\n%s\nbefore:\n%s", got, want)
			}
			c.Must("snapshot", "create", "s", "v", "no-timestamp")
			c.Must("--mode=script", "volume", "stop", "v")
			c.Refuses("WORM retains", "snapshot", "restore", "s")
			c.Must("--mode=script", "snapshot", "delete", "s")
			c.Refuses("WORM retains", "volume", "delete", "v")
		})
	}
}

// One brick has missed that files were sealed, and would allow any change. It makes a quorum with one that knows.
func TestWORMWithAStaleBrick(t *testing.T) {
	t.Parallel()
	for name, lay := range map[string]layout{"replica 3": replica3, "arbiter": arbiter, "dispersed": dispersed3} {
		t.Run(name, func(t *testing.T) {
			if name == "arbiter" {
				tier.All(t)
			}
			t.Parallel()
			c := start(t, withWORM(lay, "features.retention-mode", "enterprise"))
			m := c.mount("outage-timeout=2")
			// They run at once, so that the refusal of one fences the epoch of others on some bricks only.
			changes := append(slices.Repeat([]string{"rm -f $f", "mv $f $f.new", "mv -f $f.other $f", "ln $f $f.new"},
				6), "chown 7 $f", "setfattr -n user.a -v b $f", "echo x | dd of=$f conv=notrunc,fsync",
				`perl -e 'truncate($ARGV[0], 1) or die' $f`)
			c.Sh("cd %s; for i in $(seq %d); do mkdir $i; echo good >$i/f; echo bad >$i/f.other; done; sync -f .",
				m.dir, len(changes))
			release := c.hold(0)
			const describe = "cd %s; getfattr -d */f; stat -c '%%n %%h %%U %%a' */*; grep . */*"
			want := c.Sh("cd %s; chmod a-w */f; sync -f .; "+describe, m.dir, m.dir)
			release()
			c.waitOnline()
			release = c.hold(1)
			var script strings.Builder
			for i, change := range changes {
				fmt.Fprintf(&script, "(f=%d/f; if %s; then echo ACCEPTED: $f; fi) &\n", i+1, change)
			}
			if out := c.Sh("cd %s\n%s wait", m.dir, &script); strings.Contains(out, "ACCEPTED") {
				t.Error(out)
			}
			release()
			c.Must("volume", "heal", "v", "enable")
			c.WaitFor(2*time.Minute, c.unclean)
			if got := c.Sh(describe, c.mount("").dir); got != want {
				t.Errorf("after healing:\n%s\nbefore:\n%s", got, want)
			}
		})
	}
}

// Until a file is sealed, all that programs do to it works. That includes what distribution does to its linkto files.
func TestWORMLeavesNewFilesAlone(t *testing.T) {
	t.Parallel()
	c := start(t, withWORM(plain3, "features.retention-mode", "enterprise"))
	m := c.mount("")
	c.Sh(`set -e; cd %s; for i in $(seq 30); do echo $i > a$i; mv a$i b$i; mv b$i c$i; ln c$i d$i; chown 7 d$i
			echo x > e$i; mv c$i e$i; rm d$i; done; sync -f .; test "$(cat e7)" = 7
		mkdir %[2]s/src; cd %[2]s/src; head -c 3M /dev/zero > large; echo > small; touch -d 2001-02-03 *; chmod a-w *`,
		m.dir, c.Dir)
	c.Refuses("WORM retains", "volume", "reset", "v", "features.worm-file-level")
	c.Sh(`set -e; %s fs cp -r %s/src gofs://%s/v/copy; cd %s/copy
		test "$(stat -c '%%a %%Y' * | uniq)" = "$(stat -c '%%a %%Y' %[2]s/src/small)"`, gofs, c.Dir, c.Addr, m.dir)
}

// Programs give a copy of a read-only file its mode before they have finished with it, which must not seal it.
func TestWORMAndReadOnlyCopies(t *testing.T) {
	t.Parallel()
	twoSets := layout{bricks: 2, set: 1}
	c := start(t, withWORM(twoSets, "features.retention-mode", "enterprise"))
	m := c.mount("")
	run := func(script string) { t.Helper(); c.Sh("set -ex; cd %s; src=%s/src; %s", m.dir, c.Dir, script) }
	run(`mkdir $src; cd $src; for mode in 400 440 444 555; do echo $mode >$mode; chmod $mode $mode; done; ln 444 link`)
	run(`rsync -aH $src/ rsync; rsync -r $src/ plain; cp -a $src cp; mkdir tar install; tar cC $src . | tar xpC tar
		install -m 444 $src/* install; for dir in rsync plain cp tar install; do diff -r $src $dir; done
		python3 -c 'import os, tempfile; fd, name = tempfile.mkstemp(dir=".")
os.fchmod(fd, 0o444); os.write(fd, b"text"); os.close(fd); os.rename(name, "atomic")'; grep text atomic`)
	run(`echo a >f; sync f; touch -d 2001-02-03 f; chmod a-w f; chmod a-w cp/444
		for f in f cp/444; do getfattr -n glusterfs.retention $f | grep retained; done`)
	c.Must("volume", "set", c.vol, "features.worm", "on")
	m = c.mount("")
	run(`rsync -a $src/ whole; diff -r $src whole; if mv whole/444 whole/other; then false; fi`)
}

// Root's tools that copy xattrs do not meet WORM's own.
func TestWORMAndCopies(t *testing.T) {
	t.Parallel()
	c := start(t, withWORM(plain3))
	m := c.mount("")
	c.Sh(`set -e; mkdir %[2]s/src; echo a >%[2]s/src/f; setfattr -n user.a -v b %[2]s/src/f; cd %[1]s
		rsync -aX --inplace %[2]s/src .; chmod a-w src/f; cp -r --preserve=xattr src cp
		%[3]s fs cp -r gofs://%[4]s/v/src gofs://%[4]s/v/copy; getfattr -n user.a cp/f copy/f`, m.dir, c.Dir, gofs, c.Addr)
}

// What a program has written into a mapping arrives before its chmod. What it writes afterwards is never read.
func TestWORMAndMappings(t *testing.T) {
	t.Parallel()
	c := start(t, withWORM(arbiter))
	m, other := c.mount(""), c.mount("")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Create(m.path("f"))
	must(err)
	defer f.Close()
	_, err = f.Write(make([]byte, 8192))
	must(err)
	pages, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(err)
	copy(pages, "good")
	must(f.Chmod(0o444))
	c.Sh("grep -qa good %s && grep -qa good %s", other.path("f"), m.path("f"))
	copy(pages, "evil")
	if unix.Msync(pages, unix.MS_SYNC) == nil {
		t.Error("a sealed file was changed through a mapping")
	}
	must(unix.Munmap(pages))
	c.Sh("grep -qa good %s && grep -qa good %s", other.path("f"), m.path("f"))
}

// A write that a mount has buffered when its file is sealed arrives first, or is reported.
func TestWORMAndBufferedWrites(t *testing.T) {
	t.Parallel()
	c := start(t, withWORM(arbiter, "features.auto-commit-period", "1d"))
	m, other := c.mount("write-back=always"), c.mount("write-back=always")
	c.Sh(`set -ex; cd %s; for sealer in . %s; do f=f${#sealer}
			exec 3> $f; echo one >&3; chmod a-w $sealer/$f; if echo two >&3 && sync $f; then exit 1; fi; exec 3>&-
			test "$(cat %[2]s/$f)" = one
			touch -a -d "2 seconds" $f; done; sleep 3; rm f*`, m.dir, other.dir) // relax mode
	c.WaitFor(time.Minute, c.unclean)
}
