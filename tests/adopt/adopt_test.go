package adopt

import (
	"bufio"
	"cmp"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

func (r *rig) same(what, before, after string) {
	r.Helper()
	if before != after {
		r.Fatalf("%s has changed from\n%s\nto\n%s", what, before, after)
	}
}

// info returns volume info with the options in order, and without those that docs/manual/migrating.md says are added.
func (r *rig) info(program string, volumes []string) (all string) {
	added := regexp.MustCompile(`^(auth.allow: \*|client.ssl: on|server.gluster-clients: on|.*write-back: never|)$`)
	for _, v := range volumes {
		lines := strings.Split(r.on("s2", program+" volume info "+v), "\n")
		if program == "gofs" {
			lines = slices.DeleteFunc(lines, added.MatchString)
		}
		slices.Sort(lines)
		all += strings.TrimSpace(strings.Join(lines, "\n")) + "\n"
	}
	return all
}

// fill creates a tree on every mounted volume.
func (r *rig) fill(name string) {
	r.on("c1", `for v in /mnt/*; do mkdir -p $v/tree/`+name+`; cd $_; head -c 9000001 /dev/urandom >large
		for i in 1 2 3 4 5; do echo $i >new$i; mv new$i $i; done; ln 1 link; ln -s 2 symlink; chown 7:8 3; done`)
}

func (r *rig) content() string {
	return r.on("c1", `find /mnt/*/tree -printf '%p %M %U:%G %l\n' | sort
		find /mnt/*/tree -type f -printf '%p %s %n %T@\n' | sort; find /mnt/*/tree -type f | sort | xargs cksum`)
}

// TestThereAndBack follows docs/manual/migrating.md with every kind of volume, while programs write to all of them.
func TestThereAndBack(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 2 arbiter 1", "s1")
	r.volume("spread", "", "s2")
	r.volume("dispersed", "disperse 3", "s3")
	r.volume("sharded", "replica 3", "s1", "group virt", "shard-block-size 4MB") // with server quorum
	volumes := []string{"vol", "spread", "dispersed", "sharded"}
	r.fill("old")
	r.on("c1", "printf datastray >/mnt/sharded/stray; sync /mnt/sharded/stray")
	for _, s := range []string{"s1", "s2", "s3"} { // as a client leaves it that dies before its commit
		r.on(s, "setfattr -n trusted.glusterfs.shard.file-size -v 0x$(printf %016x 4 0 8 0) /srv/sharded/stray")
	}
	// GlusterFS keeps the time of a write to a later shard only in the client's memory.
	r.on("c1", "umount /mnt/sharded; mount -t glusterfs s1:/sharded /mnt/sharded")
	r.on("s1", "gluster volume quota vol enable")
	r.await("s1", "gluster volume quota vol limit-usage /tree 50MB 70")
	var writers []*writer
	for _, v := range volumes {
		writers = append(writers, r.startWriter("/mnt/"+v+"/writer"))
	}
	info, content := r.info("gluster", volumes), r.content()
	check := func(program string) {
		for _, w := range writers {
			t.Logf("on the way to %s, %s paused for %v", program, w.dir, w.check())
		}
		r.same("volume info", info, r.info(program, volumes))
		r.same("the content", content, r.content())
	}

	t.Log(r.follow("s1", "Check"))
	r.follow("s1", "Adopt")
	check("gofs")
	r.refuses("s2", adopt, "adopted already")
	r.on("s2", "test /var/lib/gofs/hooks/adopted/1 -ef /var/lib/glusterd/hooks/1")
	r.await("s1", "gofs volume quota vol list | grep '^/tree .*50.0MB .*70%'")
	r.await("c1", "truncate -s 0 /mnt/vol/tree/huge; truncate -s 60M /mnt/vol/tree/huge 2>&1 | grep 'quota exceeded'")
	r.fill("new")
	content = r.content()

	r.on("s2", "mkdir /mnt/vol; mount -t glusterfs localhost:/vol /mnt/vol")
	r.follow("s2", "Move the clients")
	r.refuses("s1", undo, `own mounts.* s2-\d+\n`)
	r.on("s2", "umount /mnt/vol")
	r.await("s1", undo+" --check")

	r.follow("s3", "Go back")
	check("gluster")
	r.on("c1", `truncate -s 9 /mnt/sharded/stray; printf 'data\0\0\0\0\0' | cmp - /mnt/sharded/stray`)
	r.await("s1", "gluster volume quota vol list | grep '^/tree .*50.0MB .*70%.* 17.[0-9]MB'")
	for _, w := range writers {
		w.stop()
	}
	for _, v := range []string{"vol", "dispersed", "sharded"} {
		r.await("s1", "gluster volume heal "+v+" info | grep -c 'entries: 0' | grep 3")
	}
}

// TestSubtrees gives adopted volumes of several sets sole directories and another set, and then gives them back.
func TestSubtrees(t *testing.T) {
	r := newRig(t)
	r.volume("spread", "", "s2")
	r.on("s1", "gluster --mode=script volume create vol replica 2 arbiter 1 s{1,2,3}:/srv/vol s{2,3,1}:/srv/vol2; "+
		"gluster volume start vol")
	r.await("s1", "gluster volume status vol | grep -c '^Brick.* Y ' | grep 6")
	r.on("c1", "mkdir /mnt/vol; mount -t glusterfs s1:/vol /mnt/vol")
	r.fill("old")
	// onBricks returns a sorted line for each directory below tree on each brick of a volume.
	onBricks := func(volume string) []string {
		return slices.Sorted(strings.Lines(r.on("s1", `for s in s1 s2 s3; do
			ssh $s 'for b in /srv/`+volume+`*; do [ ! -e $b/tree ] || find $b/tree -type d -printf "/%P\n"; done'
			done`)))
	}
	wantCopies := func(volume string, want int, dirs ...string) {
		t.Helper()
		copies := map[string]int{}
		for _, line := range onBricks(volume) {
			copies[strings.TrimSpace(line)]++
		}
		for _, dir := range dirs {
			if copies[dir] != want {
				t.Errorf("%s of volume %s is on %d bricks, want %d", dir, volume, copies[dir], want)
			}
		}
	}
	remount := func() {
		r.on("c1", "for v in spread vol; do umount /mnt/$v; mount -t glusterfs s1:/$v /mnt/$v; done")
	}

	r.on("s1", adopt)
	r.on("s1", fmt.Sprintf("gofs pool level | grep 'Feature level: %v'", feature.Newest))
	r.on("c1", `for v in /mnt/*; do cd $v/tree; for t in $(seq 12); do mkdir -p $t/a/{b/c,empty}; chown 7:8 $t/a/b
		seq $t 99999 >$t/a/b/large; echo $t >$t/a/b/c/f; ln -s f $t/a/b/c/symlink; done; done`)
	wantCopies("spread", 1, "/1/a/b", "/2/a/b/c", "/3/a/empty")
	wantCopies("vol", 3, "/1/a/b", "/2/a/b/c", "/3/a/empty")
	r.on("c1", `for v in /mnt/*; do cd $v/tree; mv old/{4,5} 1/a/b; mv 2/a/b/c old; mv 3/a/b/large 4/a/b/c; done`)
	content := r.content()

	r.on("s1", `g="gofs --mode=script volume"; $g add-brick spread s1:/srv/spread2 force
		$g add-brick vol s{3,1,2}:/srv/vol3 force
		for v in spread vol; do $g rebalance $v start; $g rebalance $v watch | grep completed:; done`)
	r.on("s1", "for b in spread2 vol3; do find /srv/$b/tree -path '*/a/b/large' -size +1 | grep .; done")
	r.same("the content", content, r.content())
	r.on("c1", "for v in /mnt/*; do mkdir -p $v/tree/late/a/{b,empty}; echo late >$v/tree/late/a/b/f; done")
	wantCopies("spread", 1, "/late/a/b", "/late/a/empty")
	wantCopies("vol", 3, "/late/a/b", "/late/a/empty")
	content = r.content()
	dirs := strings.Fields(r.on("c1", `find /mnt/vol/tree -type d -printf '/%P\n'`))

	r.await("s1", undo+" --check")
	r.on("s1", undo)
	wantCopies("spread", 4, dirs...) // before a lookup of GlusterFS makes up for any
	wantCopies("vol", 9, dirs...)
	r.same("the content", content, r.content())
	remount()
	r.same("the content of new mounts", content, r.content())

	for _, v := range []string{"spread", "vol"} {
		r.on("s1", "gluster volume rebalance "+v+" start force")
		r.await("s1", "gluster volume status "+v+" tasks | grep 'Status *: completed'")
	}
	remount()
	r.same("the content after GlusterFS's rebalance", content, r.content())
}

// TestBusyClients has fio write through a mount and through libgfapi during an adoption, and verify afterwards.
func TestBusyClients(t *testing.T) {
	r := newRig(t)
	tier.Needs(t, "fio")
	r.volume("vol", "disperse 3", "s1")
	r.on("c1", `cd /run; options="--rw=randwrite --bs=64k --size=40M --rate=,1m --verify=crc32c --fallocate=none"
		fio $options --name=fuse --directory=/mnt/vol --numjobs=3 & mount=$!
		fio $options --name=api --ioengine=gfapi --brick=s2 --volume=vol --create_on_open=1 & api=$!
		until ssh s1 test -s /srv/vol/api.0.0; do kill -0 $api; sleep 0.2; done
		ssh s1 `+adopt+`; wait $mount; wait $api
		ssh s2 grep 'has.connected.*gfapi' /var/log/gofs/gofs.gateway.log`)
}

// TestChanges adopts a pool with pending heals and unusual brick IDs, and gives it back with another configuration.
//
// On an overloaded machine, GlusterFS's own add-brick can fail while the test sets up its pool.
func TestChanges(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1", "auth.allow 10.97.0.4")
	r.on("s1", `g="gluster --mode=script volume"; $g create unused s1:/srv/unused
		$g remove-brick vol replica 2 s1:/srv/vol force; $g add-brick vol replica 3 s1:/srv/late`)
	r.await("s1", "gluster volume heal vol info | grep -c 'entries: 0' | grep 3")
	r.on("c1", "echo stale >/mnt/vol/file")
	r.on("s2", "kill -KILL $(pids '^[^ ]*glusterfsd')")
	r.on("c1", "echo fresh >/mnt/vol/file")
	r.on("s3", "mount -t glusterfs localhost:/vol /mnt") // which auth.allow does not list

	r.refuses("s1", adopt, "vol has pending heals")
	r.on("s1", adopt+" --force")
	r.on("s3", "grep fresh /mnt/file")
	r.await("s2", "grep fresh /srv/vol/file")
	r.on("c1", "mkdir -p /mnt/vol/before/child")
	r.on("s1", `g="gofs --mode=script volume"; $g delete unused; $g set vol auth.reject 192.0.2.1
		$g quota vol enable; $g quota vol limit-objects /before 77; $g quota vol default-objects /before 55
		$g replace-brick vol s3:/srv/vol s3:/srv/replaced commit force
		$g create new disperse 3 s{1,2,3}:/srv/new; $g start new; gofs mount s1:/new /mnt; echo text >/mnt/file; umount /mnt
		gofs snapshot create snap new no-timestamp`)
	r.on("c1", "mv /mnt/vol/before /mnt/vol/after")
	r.refuses("s1", undo, "snapshots of volume new")
	r.on("s1", "gofs --mode=script snapshot delete volume new")
	r.await("s1", undo+" --check")

	// The glusterd of s3 starts after the others have met, and have stored the new volume in their own way.
	late := "#!/bin/bash\n[ $(hostname) != s3 ] || sleep 8\nexec -a glusterd /usr/sbin/glusterd \"$@\"\n"
	r.must(os.WriteFile(r.dir+"/bin/glusterd", []byte(late), 0o755))
	r.on("s1", undo)
	for _, host := range []string{"s1", "s2", "s3"} {
		r.await(host, "gluster peer status | grep -c 'in Cluster (Connected)' | grep 2")
	}
	r.same("the list", "new\nvol\n", r.on("s2", "gluster volume list"))
	r.on("s3", `gluster volume status vol | grep 'replaced.* Y '; grep fresh /srv/replaced/file; grep fresh /mnt/file
		grep reject.192.0.2.1 /var/lib/glusterd/vols/vol/*replaced.vol; mkdir /run/m; mount -t glusterfs s3:/new /run/m
		grep text /run/m/file`)
	r.await("s1", "gluster volume quota vol list-objects | grep '^/after  *77 '")
	r.await("s1", "gluster volume quota vol list-objects | grep '^/after/child  *55 '")
	r.refuses("c1", "mkdir /mnt/new; mount -t glusterfs s1:/new /mnt/new", "failed") // it stays closed

	r.on("s2", adopt)
	r.on("s3", "grep text /run/m/file; grep fresh /mnt/file")
}

// runUntil starts a command on s1, and returns the match when it has printed a line with this pattern.
func (r *rig) runUntil(script, pattern string) (match string, wait func() error) {
	r.Helper()
	cmd := r.command("on", "s1", script+" 2>&1")
	out, err := cmd.StdoutPipe()
	r.must(cmp.Or(err, cmd.Start()))
	var all string
	for lines := bufio.NewScanner(out); match == ""; all += lines.Text() + "\n" {
		if !lines.Scan() {
			r.Fatalf("%s did not print %q:\n%s", script, pattern, all)
		}
		match = regexp.MustCompile(pattern).FindString(lines.Text())
	}
	return match, cmd.Wait
}

func TestRefusals(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	r.refuses("c1", adopt, "not a GlusterFS server")
	r.refuses("s1", undo, "nothing to undo")
	r.refuses("s1", "echo n | gofs adopt --via ssh", "nothing has been changed")

	join, wait := r.runUntil("gofs adopt --check", "echo .* --join")
	r.refuses("s1", adopt, "another 'gofs adopt' is running")
	r.on("s2", "ssh s3 '"+join+"' & "+join+"; wait $!")
	r.must(wait())

	for _, c := range []struct{ file, edit, want string }{
		{"info", "s/nfs.disable=on/nfs.disable=off/", `s1 and s2 disagree about volume vol \(nfs.disable\)`},
		{"info", "$d", "s2: /var/lib/glusterd/vols/vol/info is damaged"},
		{"node_state.info", "s/^status=0/status=1/", "rebalance of volume vol is under way"},
	} {
		file := "/var/lib/glusterd/vols/vol/" + c.file
		r.on("s2", fmt.Sprintf("sed -i.good '%s' %s", c.edit, file))
		r.refuses("s1", adopt+" --force", c.want)
		r.on("s2", fmt.Sprintf("mv %s.good %[1]s", file))
	}
	r.refuses("c1", "exec 3>/mnt/vol/gone; rm /mnt/vol/gone; flock /mnt/vol/locked ssh s1 "+adopt,
		`locked "/locked" through the client process \d+ on c1`, "deleted files open")

	r.on("c1", "touch /mnt/vol/split")
	gfid := r.on("c1", "getfattr --only-values --absolute-names -n glusterfs.gfid.string /mnt/vol/split | tr -d '\\0'")
	r.on("s1", "gluster volume heal vol disable")
	for _, host := range []string{"s1", "s2", "s3"} {
		r.on(host, `cd /srv/vol; for i in 1 2 3; do [ s$i = $(hostname) ] ||
			setfattr -n trusted.afr.vol-client-$((i-1)) -v 0x000000010000000000000000 split; done
			touch .glusterfs/indices/xattrop/`+gfid)
	}
	r.refuses("s1", adopt, "has files in split-brain")

	r.do("crash", "s3")
	r.refuses("s1", adopt, "s3: .*s3 is off")
	r.refuses("s1", adopt+" --without s3", "only finishes")
	r.on("s1", "gluster volume info vol; test ! -e /var/lib/gofs")
}

// TestFrozenClient checks that a client which might still have buffered writes makes the adoption roll back.
func TestFrozenClient(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	w := r.startWriter("/mnt/vol/writer")
	r.on("s1", "gluster volume create solo s2:/srv/solo; gluster volume start solo")
	r.await("s3", "mkdir -p /mnt/solo; mount -t glusterfs s3:/solo /mnt/solo") // which statedumps do not show
	r.on("s3", "mkdir /mnt/vol; mount -t glusterfs s3:/vol /mnt/vol; kill -STOP $(pids '^[^ ]*glusterfs .* /mnt/')")
	r.refuses("s1", adopt, `not come to a gateway.*process \d+ on s3 \(volume vol`, `10.97.0.3 \(volume solo`,
		"has been rolled back")
	w.stop()
}

// interrupt kills a command as soon as it has printed something.
func (r *rig) interrupt(script, at string) {
	r.Helper()
	r.on("s1", script+" 2>&1 | { grep -q \""+at+"\"; kill -KILL $(</run/gofs/adopt.pid); }")
	for _, host := range []string{"s2", "s3"} {
		r.await(host, "! pids '^gofs adopt'")
	}
}

// reboot starts both daemons after a crash, of which glusterd has to fail although the port is free.
func (r *rig) reboot(host string) {
	r.Helper()
	r.do("boot", host)
	r.on(host, "! glusterd")
	r.on(host, "setsid gofs daemon &>/dev/null </dev/null &")
	r.await(host, "gofs pool list")
}

// unusedGateway returns a server other than s1 whose gateway the client c1 does not use.
func (r *rig) unusedGateway() string {
	r.Helper()
	if r.on("c1", "ss -Ht state established dst 10.97.0.3:24007") != "" {
		return "s2"
	}
	return "s3"
}

func TestInterrupted(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	w := r.startWriter("/mnt/vol/writer")

	r.interrupt(adopt, "Replacing glusterd")
	r.on("s2", undo)
	w.check()

	r.interrupt(adopt, "Waiting for the clients")
	r.refuses("s2", "gofs volume start vol force", "being moved")
	r.refuses("s2", "gofs doctor", "gofs adopt --undo")
	r.interrupt(adopt, "Clients are paused")
	host := r.unusedGateway()
	r.do("crash", host)
	r.reboot(host)
	r.await(host, "gofs volume status vol --json | grep \"until 'gofs adopt' has finished\"")
	r.do("crash", host)
	r.on("s1", adopt+" --without "+host)
	w.check()
	r.reboot(host)
	r.await("s1", undo+" --check")

	r.interrupt(undo, "Clients are paused")
	r.on("s2", adopt)
	w.check()
	r.interrupt(undo, "Stopping gofs")
	r.refuses("s2", adopt, "on its way back")
	r.interrupt(undo, "Sending the clients back")
	r.on("s2", undo)
	w.stop()
}

// TestWithoutSilentServer has a server die without closing its connections. GlusterFS's client then keeps its locks
// on the other bricks until its ping has timed out, and the adoption has to wait for that.
func TestWithoutSilentServer(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	w := r.startWriter("/mnt/vol/writer")
	r.interrupt(adopt, "Waiting for the clients")
	r.await("c1", "grep 'vol-gateways' /var/log/glusterfs/*.log")
	host := r.unusedGateway()
	r.on(host, "ip link set eth0 down")
	r.do("crash", host)
	r.on("s1", adopt+" --without "+host)
	w.stop()
}

// TestLeftOut has an administrator wrongly claim that a server is powered off.
func TestLeftOut(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	r.interrupt(adopt, "Clients are paused")
	r.on("s1", adopt+" --without s3")
	r.await("s3", "gofs volume status vol --json | grep 'still serving it'")
	r.on("s3", "kill $(pids '^[^ ]*glusterfsd')")
	r.await("s3", "gofs volume status vol | grep -c '^Brick.* Y ' | grep 3")
}

// TestPause logs how long a writer waits on a volume with few files, and on one with $GOFS_ADOPT_FILES.
func TestPause(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	w := r.startWriter("/mnt/vol/writer")
	for _, files := range []string{"1000", cmp.Or(os.Getenv("GOFS_ADOPT_FILES"), "20000")} {
		exe, err := os.Executable()
		r.must(err)
		for _, host := range []string{"s1", "s2", "s3"} {
			r.on(host, exe+" populate "+files)
		}
		w.check()
		r.on("s1", adopt)
		there := w.check()
		r.on("c1", "ls -l /mnt/vol/"+files+"-0 | grep -c ^- | grep -x 999")
		r.await("s1", undo+" --check")
		r.on("s1", undo)
		t.Logf("with %s files, the pause is %v on the way to gofs and %v on the way back", files, there, w.check())
	}
	w.stop()
}

// populate puts directories of empty files directly on a brick, with GFIDs and handles. GlusterFS would take an hour
// for half a million.
func populate(brick, count string) error {
	n, err := strconv.Atoi(count)
	for i := 0; i < n && err == nil; i++ {
		dir := fmt.Sprint(count, "-", i/1000)
		gfid := fop.GFID(md5.Sum(fmt.Append(nil, dir, "/", i)))
		path, handle := filepath.Join(brick, dir), fop.HandlePath(brick, gfid)
		if err = os.MkdirAll(filepath.Dir(handle), 0o700); i%1000 == 0 {
			err = cmp.Or(err, os.Mkdir(path, 0o755), os.Symlink("../../00/00/"+fop.RootGFID.String()+"/"+dir, handle))
		} else {
			path = fmt.Sprint(path, "/", i)
			err = cmp.Or(err, syscall.Mknod(path, 0o644, 0), os.Link(path, handle))
		}
		err = cmp.Or(err, syscall.Setxattr(path, fop.GFIDXattr, gfid[:], 0))
	}
	return err
}

// What GlusterFS has put into its trash can be restored, and what it retains stays so, there and back.
func TestTrashAndWORM(t *testing.T) {
	r := newRig(t)
	r.volume("bin", "", "s1", "features.trash on")
	r.volume("archive", "replica 3", "s1", "features.worm-file-level on", "features.default-retention-period 86400",
		"features.auto-commit-period 2")
	r.on("c1", `cd /mnt/bin; mkdir -p d/e; for i in 1 2 3 4 5 6; do echo $i >d/e/$i; done; rm -r d
		cd /mnt/archive; echo a >chmod; chmod a-w chmod; echo b >idle; sleep 4`)
	const retained = `cd /mnt/archive; for f in *; do ! rm -f $f || exit 1 # GlusterFS may refuse a write only later
		! echo x | dd of=$f conv=notrunc,fsync || exit 1; done; grep a chmod; grep b idle`

	r.on("s1", adopt)
	r.on("c1", retained)
	r.on("c1", "cd /mnt/archive; echo c >new; chmod a-w new; cd /mnt/bin; echo later >f; rm f")
	r.await("s1", "gofs volume trash bin list | grep 'Entries: 7'")
	r.on("s1", "gofs volume trash bin restore /d to /; gofs volume trash bin restore /f")
	r.await("c1", "cd /mnt/bin; grep later f; cat d/e/* | xargs | grep '1 2 3 4 5 6'")

	r.await("s1", undo+" --check")
	r.on("s1", undo)
	r.on("c1", retained)
	r.on("c1", "cd /mnt/bin; rm f; grep later .trashcan/f_*")
}

// A volume with a thin arbiter is adopted as it is, outlasts the loss of a brick, and can go back.
func TestThinArbiter(t *testing.T) {
	r := newRig(t)
	const g = "gluster --mode=script volume "
	r.on("s1", g+"create vol replica 2 thin-arbiter 1 s{1,2}:/srv/vol s{1,2}:/srv/vol2 c1:/srv/thin force; "+
		g+"start vol")
	r.on("c1", "mkdir -p /srv/thin/.glusterfs/indices; "+
		"sed s,/mnt/thin-arbiter,/srv/thin, /etc/glusterfs/thin-arbiter.vol >/srv/thin.vol; "+
		"glusterfsd --volfile-id ta -f /srv/thin.vol -l /var/log/glusterfs/thin.log --brick-port 24007 "+
		"--xlator-option ta-server.transport.socket.listen-port=24007")
	r.await("c1", "mkdir -p /mnt/vol; mount -t glusterfs s1:/vol /mnt/vol")
	r.fill("old")
	content := r.content()
	r.await("s1", adopt+" --check")
	r.on("s1", adopt)
	r.same("the content", content, r.content())

	r.await("s1", "gofs peer maintenance s2 check")
	r.on("s2", "mv /srv/vol /srv/away; kill -9 $(cat /run/gofs/vols/vol/*-srv-vol.pid)")
	r.fill("new")
	content = r.content()
	r.on("s2", "mv /srv/away /srv/vol; gofs volume start vol force")

	r.await("s1", undo+" --check")
	r.on("s1", undo)
	r.on("s1", "gluster volume info vol | grep 'Thin-arbiter-path: c1:/srv/thin'")
	r.same("the content", content, r.content())
}
