package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

func withTrash(lay layout, options ...string) layout {
	lay.options = append(append(lay.options, "features.trash", "on"), options...)
	return lay
}

func (c *cluster) trash(words string) (string, error) {
	return c.Try(append([]string{"--mode=script", "volume", "trash", c.vol}, strings.Fields(words)...)...)
}

// trashSays runs volume trash, and checks its output and whether it succeeds.
func (c *cluster) trashSays(words string, succeeds bool, want string) {
	c.T.Helper()
	if out, err := c.trash(words); (err == nil) != succeeds || !strings.Contains(out, want) {
		c.T.Fatalf("volume trash %s: %v\n%s", words, err, out)
	}
}

// describeTree is a script that prints all that a restore has to bring back of the directory src.
const describeTree = `find src -type d -printf '%p %m %U:%G %T@\n' -o -printf '%p %y %m %U:%G %T@ %s %i %n %l\n' | sort
	find src -type f -print0 | sort -z | xargs -0 cksum
	find src -print0 | sort -z | xargs -0 getfattr -h -d -m -`

func TestTrashRestoresTree(t *testing.T) {
	t.Parallel()
	threeSets := arbiter
	threeSets.bricks = 9
	for name, lay := range map[string]layout{"three sets": threeSets, "sharded and dispersed": sharded(dispersed3)} {
		t.Run(name, func(t *testing.T) {
			if lay.redundancy > 0 {
				tier.All(t)
			}
			t.Parallel()
			lay.heals = true
			c := start(t, withTrash(lay))
			m := c.mount("acl,outage-timeout=120")
			c.Sh(`set -e; cd %s; cp -a "$(go env GOROOT)/src/go/doc" src; cd src
				head -c 9M /dev/urandom > large; ln large testdata/large; ln doc.go comment/doc.go2; ln reader.go ../outside
				ln -s doc.go symlink; mkfifo fifo; mkdir -m 2750 empty; chown -R 1000:1001 comment empty
				setfacl -m u:7:rx,d:u:7:rwx comment; setfattr -n user.a -v b . large; touch -d 2001-02-03 testdata`, m.dir)
			want := c.Sh("cd %s; %s", m.dir, describeTree)

			release := c.hold(0)
			c.Sh(`set -e; cd %s; rm -rf src; sync -f .; test "$(stat -c %%h outside)" = 1`, m.dir)
			release()
			c.trashSays("list /src/large", true, "/src/large")
			c.trashSays("restore /src since 1h", true, "success")
			c.WaitFor(time.Minute, func() error { // the kernel may remember for a second that there was no src
				if got, _ := gofsd.Shell(time.Minute, "cd %s; %s", m.dir, describeTree); got != want {
					lines := strings.Split(want, "\n")
					return fmt.Errorf("it differs in %q", slices.DeleteFunc(strings.Split(got, "\n"),
						func(line string) bool { return slices.Contains(lines, line) }))
				}
				return nil
			})
			c.trashSays("list", true, "Entries: 0")

			c.Sh("cd %s; rm -rf src; sync -f .", m.dir)
			c.trashSays("empty", true, "success")
			c.awaitNoShards()
			c.WaitFor(2*time.Minute, c.unclean)
		})
	}
}

func TestTrashAndUsers(t *testing.T) {
	t.Parallel()
	c := start(t, withTrash(arbiter))
	m := c.mount("outage-timeout=120")
	run := func(script string) {
		t.Helper()
		c.Sh(`set -ex; cd %s; as() { u=$1; shift; setpriv --reuid=$u --regid=$u --groups=50 "$@"; }
			not() { ! "$@"; }; %s`, m.dir, script)
	}
	run(`install -d -g 50 -m 770 team; install -d -o 1000 ann`)
	c.quota("enable")
	c.quota("limit-usage /ann 1MB")
	run(`as 1000 sh -c 'echo secret > team/f; rm team/f; head -c 1M /dev/zero > ann/1; rm ann/1
			head -c 1M /dev/zero > ann/2'; sync -f .
		test "$(as 1000 sh -c 'cat .trashcan/user-1000/team/f_*')" = secret
		not as 1001 ls .trashcan/user-1000; not as 1000 touch .trashcan/user-1000/x; not as 1000 mkdir .trashcan/x
		as 1000 sh -c 'mv .trashcan/user-1000/team/f_* team/g'; grep secret team/g`)
	c.trashSays("restore /ann/1", false, "quota exceeded")
	run(`rm ann/2; sync -f .`)
	run(`not as 1000 sh -c 'head -c 8M /dev/zero >> $(echo .trashcan/user-1000/ann/2_*)'
		not as 1000 sh -c 'exec 3>ann/open; rm ann/open; sync -f .; sleep 1; head -c 8M /dev/zero >&3'
		as 1000 sh -c 'exec 3>ann/temporary; rm ann/temporary; sync -f .; head -c 100K /dev/zero >&3'; sync -f .
		test -z "$(find .trashcan -size +2048k)"`) // one reservation may be in use
	c.trashSays("restore /ann/1", true, "restored: 1")

	run(`git init -q repo; cd repo; echo a >f; git add f; git -c user.name=a -c user.email=a@b commit -qm a
		touch .git/index.lock; rm .git/index.lock; find . | sort >../names; cd ..
		python3 -c 'import shutil, threading, os; t = threading.Thread(target=os.remove, args=["repo/f"])
t.start(); t.join(); shutil.rmtree("repo")'; sync -f .`)
	c.trashSays("restore /repo", true, "stay in the trash")
	c.soon("cd %s/repo && find . | sort | diff - ../names", m.dir)

	c.Must("volume", "reset", c.vol)
	c.Must("volume", "reset", c.vol, "features.trash")
	c.trashSays("list", true, "The trash is off")
	c.Sh("! setpriv --reuid=1000 --regid=1000 --clear-groups mkdir %s/.trashcan/x", c.mount("").dir)
	c.Must("volume", "set", c.vol, "features.trash", "on")
	m = c.mount("outage-timeout=120")
	run(`echo new > team/n; mv team/n team/g; sync -f .`)
	c.trashSays("restore /team/g", false, "another file has this name")

	c.Refuses("1d for days", "volume", "set", c.vol, "features.trash-max-age", "1")
	c.Must("volume", "set", c.vol, "features.trash-max-age", "1s")
	c.WaitFor(2*time.Minute, func() error {
		if out, err := c.trash("list"); !strings.Contains(out, "Entries: 0") {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}

// TestTrashMakesRoom fills a volume a little beyond its reserve. The oldest file has to go, and the newest has to stay.
func TestTrashMakesRoom(t *testing.T) {
	tier.All(t)
	t.Parallel()
	for name, volume := range map[string]func(*testing.T) *cluster{
		"on a disk": func(t *testing.T) *cluster { return start(t, layout{bricks: 1, set: 1, size: "400M"}) },
		"dispersed": func(t *testing.T) *cluster {
			lay := dispersed3
			lay.size = "300M"
			return start(t, lay)
		},
		"with a large reserve": func(t *testing.T) *cluster {
			return start(t, layout{bricks: 1, set: 1, size: "400M", options: []string{"storage.reserve", "20"}})
		},
		"in a size limit": func(t *testing.T) *cluster { // whose disk has plenty of space
			c := start(t, layout{bricks: 1, set: 1})
			c.addDisk(1, "2G")
			c.Must("device", "add", c.Addr+":"+c.disks[1])
			c.vol = "limited"
			c.Must("volume", "create", c.vol, "size", "340M", "none")
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := volume(t)
			c.Must("volume", "set", c.vol, "features.trash", "on")
			c.WaitFor(time.Minute, func() error { // the next purge is then due only for the shortage
				if jobs, _ := c.Try("job", "list"); !strings.Contains(jobs, "completed") {
					return errors.New(jobs)
				}
				return nil
			})
			c.Sh(`set -e; cd %s; for i in 1 2 3 4 5 6; do fallocate -l 20M $i; rm $i; sync -f .; done
				fallocate -l $(df -k --output=size,avail . | awk 'NR == 2 { print int($2 - $1 * 0.08) }')K live`,
				c.mount("").dir)
			c.WaitFor(2*time.Minute, func() error {
				if events, _ := c.Try("events"); !strings.Contains(events, "its trash") {
					return errors.New(events)
				}
				return nil
			})
			if out, _ := c.trash("list"); strings.Contains(out, " /1\n") || !strings.Contains(out, " /6\n") {
				t.Errorf("after the purge, the trash has:\n%s", out)
			}
		})
	}
}
