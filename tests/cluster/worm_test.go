package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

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

func (c *cluster) refuses(why string, words ...string) {
	c.t.Helper()
	if out, err := c.try(append([]string{"--mode=script"}, words...)...); err == nil || !strings.Contains(out, why) {
		c.t.Fatalf("%s: %v\n%s", words, err, out)
	}
}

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
			c.sh(`set -e; cd %s; for i in 1 2 3 4; do head -c 300k /dev/urandom > idle$i; echo $i > chmod$i; done
				chmod a-w chmod*; touch -a -d '2 days' chmod1; sync -f .; sleep 8`, m.dir)
			want := c.sh("cd %s; %s", m.dir, unchangeable)
			same := func(after string) {
				t.Helper()
				c.waitFor(2*time.Minute, c.unclean)
				if got := c.sh("cd %s; %s", m.dir, unchangeable); got != want {
					t.Fatalf("after %s:\n%s\nbefore:\n%s", after, got, want)
				}
			}
			release()
			same("the heal")

			remove := slices.Concat([]string{"volume", "remove-brick", "v"}, c.brickNames()[:3])
			c.refuses("WORM retains", append(remove, "force")...)
			c.must(append(remove, "start", "--mode=script")...)
			c.must("volume", "rebalance", "v", "watch")
			same("the migration")
			c.must(append(remove, "commit", "--mode=script")...)

			c.must("volume", "reset", "v") // which leaves these options
			c.refuses("WORM retains", "volume", "reset", "v", "features.worm-file-level")
			c.refuses("WORM retains", "volume", "set", "v", "features.retention-mode", "relax")
			c.must("volume", "set", "v", "features.worm-file-level", "off")
			if got := c.sh("cd %s; %s", m.dir, unchangeable); got != want {
				t.Fatalf("with the option off:\n%s\nbefore:\n%s", got, want)
			}
			c.must("snapshot", "create", "s", "v", "no-timestamp")
			c.must("--mode=script", "volume", "stop", "v")
			c.refuses("WORM retains", "snapshot", "restore", "s")
			c.must("--mode=script", "snapshot", "delete", "s")
			c.refuses("WORM retains", "volume", "delete", "v")
		})
	}
}

// Until a file is sealed, all that programs do to it works. That includes what distribution does to its linkto files.
func TestWORMLeavesNewFilesAlone(t *testing.T) {
	t.Parallel()
	c := start(t, withWORM(plain3, "features.retention-mode", "enterprise"))
	m := c.mount("")
	c.sh(`set -e; cd %s; for i in $(seq 30); do echo $i > a$i; mv a$i b$i; mv b$i c$i; ln c$i d$i; chown 7 d$i
			echo x > e$i; mv c$i e$i; rm d$i; done; sync -f .; test "$(cat e7)" = 7
		mkdir %[2]s/src; cd %[2]s/src; head -c 3M /dev/zero > large; echo > small; touch -d 2001-02-03 *; chmod a-w *`,
		m.dir, c.dir)
	c.refuses("WORM retains", "volume", "reset", "v", "features.worm-file-level")
	c.sh(`set -e; %s fs cp -r %s/src gofs://%s/v/copy; cd %s/copy
		test "$(stat -c '%%a %%Y' * | uniq)" = "$(stat -c '%%a %%Y' %[2]s/src/small)"`, gofs, c.dir, c.addr, m.dir)
}

// A write that a mount has buffered when its file is sealed arrives first, or is reported.
func TestWORMAndBufferedWrites(t *testing.T) {
	t.Parallel()
	c := start(t, withWORM(arbiter, "features.auto-commit-period", "1d"))
	m, other := c.mount("write-back=always"), c.mount("write-back=always")
	c.sh(`set -ex; cd %s; for sealer in . %s; do f=f${#sealer}
			exec 3> $f; echo one >&3; chmod a-w $sealer/$f; if echo two >&3 && sync $f; then exit 1; fi; exec 3>&-
			test "$(cat %[2]s/$f)" = one
			touch -a -d "2 seconds" $f; done; sleep 3; rm f*`, m.dir, other.dir) // relax mode
	c.waitFor(time.Minute, c.unclean)
}
