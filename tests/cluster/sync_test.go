package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// A mount and a URL show one directory on different devices.
func TestSyncFindsAnOverlapOfMountAndURL(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	c.Sh("cd %s; mkdir -p a/b; touch top a/f a/b/g; sync -f .", m.dir)
	url := fmt.Sprintf("gofs://%s/%s", c.Addr, c.vol)
	for operands, want := range map[string]string{
		url + "/a " + m.dir:         "contains the source",
		m.path("a") + " " + url:     "contains the source",
		m.dir + " " + url + "/a/b":  "into itself",
		url + "/a " + m.path("a/b"): "into itself",
	} {
		out, err := gofsd.Shell(time.Minute, "%s fs sync --delete %s 2>&1", gofs, operands)
		if err == nil || !strings.Contains(fmt.Sprint(out, err), want) {
			t.Errorf("%s: %v: %s", operands, err, out)
		}
	}
	c.Sh(`cd %s; test "$(find a top | sort | xargs)" = "a a/b a/b/g a/f top"`, m.dir)
}

// withSnapshots starts a volume with .snaps, and returns it with the beginning of a script. That runs in the mount, and
// has $url for the volume and $local for an empty directory.
func withSnapshots(t *testing.T, options ...string) (_ *history, script string) {
	t.Parallel()
	h := startHistory(t, layout{bricks: 1, set: 1, options: options})
	return h, fmt.Sprintf(`set -ex; cd %s; url=gofs://%s/v local=%s; fs() { %s fs "$@"; }
		fails() { want=$1; shift; if out=$("$@" 2>&1); then false; fi; echo "$out" >&2; grep "$want" <<<"$out"; }
		`, h.m.dir, h.Addr, t.TempDir(), gofs)
}

func TestCopyOfRealSnapsDirectory(t *testing.T) {
	h, script := withSnapshots(t)
	h.Sh(`%s mkdir -p $local/{.snaps/x,d,e/.snaps}; touch $local/{d/.snaps,{.,d,e}/f{1..40}}; n=0
		for top in $url .; do for command in 'cp -r' 'sync --delete'; do
			n=$((n + 1)); fails 'e/.snaps: .*features.snapshot-directory' fs $command $local $top/$n
			grep '3 of the files' <<<"$out"; [ $(fs ls $url/$n $url/$n/d $url/$n/e | grep -c '^f[0-9]') = 120 ]
		done; done
		fails '3 of the files' fs sync --dry-run --delete $local $url/2
		fs sync --delete --exclude .snaps $local $url/2`, script)
}

func TestListedSnapsDirectoryIsLeftAlone(t *testing.T) {
	h, script := withSnapshots(t, "features.show-snapshot-directory", "on")
	h.Sh(`%s for top in $url .; do touch $local/f; fails 'source is empty' fs sync --delete $top $local; done`, script)
	h.both("echo old >f")
	h.take()
	h.Sh(`%s ls -A | grep -x .snaps
		for top in $url .; do
			rm -rf $local/*; fs cp -r $top/. $local/a; fs sync $top $local/b; fs cp -r $top/.snaps $local/c
			[ "$(cd $local; find . -type f | sort | xargs)" = "./a/f ./b/f ./c/s0/f" ]
			fs sync --delete $local/a $top
			mkdir -p $local/b/.snaps/mine; fs sync --delete $top $local/b; [ "$(ls $local/b/.snaps)" = mine ]
		done`, script)
}

func TestSyncRollsBackFromSnapshot(t *testing.T) {
	h, script := withSnapshots(t)
	h.both("mkdir -p d/e; echo old >d/f; echo old >d/e/g; ln d/f d/hard")
	h.take()
	script += "old=" + h.mountOther("snaps/s0/v").dir + "\n"
	h.Sh(`%s for operands in '.snaps/s0/d d' "$url/.snaps/s0/d $url/d" ".snaps/s0/d $url/d" \
			"$old/d d" "$old ." "$old/d $url/d"; do
			echo changed >d/f; rm d/e/g; touch d/new; sync -f .
			fs sync --delete $operands; fs sync --delete $url/d $local; diff -r $old/d $local
			timeout 30 sh -c "until diff -r $old/d d; do sleep 0.1; done"
		done
		for operands in 'd/.snaps d' '.snaps .' 'd/.snaps/s0 d' 'd/e/.snaps/s0 d'; do
			fails 'contains the source' fs sync --delete $operands
		done
		fails 'contains the source' fs sync --delete d/e $url/d
		fails 'contains the source' fs sync --dry-run $old/d $old/..
		fails 'into itself' fs sync --delete $old/d $old/d/e`, script)
}
