package cluster

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// exported starts a volume that admits GlusterFS's clients, and returns a gofs mount and one of theirs.
func exported(t *testing.T, lay layout) (c *cluster, ours, theirs string) {
	tier.Needs(t, "mount.glusterfs")
	t.Parallel()
	lay.options = append(lay.options, "gluster-clients", "on", "auth.allow", "127.0.0.0/8")
	c = start(t, lay)
	theirs, err := c.mountGluster("")
	if err != nil {
		t.Fatal(err)
	}
	return c, c.mount("acl,outage-timeout=120").dir, theirs
}

// mountGluster mounts a directory of the volume with GlusterFS's client, and with no caching in its kernel.
func (c *cluster) mountGluster(subdir string) (string, error) {
	dir, err := os.MkdirTemp(c.Dir, "gluster")
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { exec.Command("umount", "-flc", dir).Run() })
	// A client that is refused unmounts itself, and its mount helper does not always notice.
	out, err := gofsd.Shell(2*time.Minute,
		"mount -t glusterfs -o acl,attribute-timeout=0,entry-timeout=0,log-file=%s.log "+
			"%s:/v%s %[1]s && test $(stat -c %%i %[1]s) = 1", dir, c.Addr, subdir)
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return dir, err
}

// soon waits until a line of shell succeeds.
func (c *cluster) soon(format string, args ...any) {
	c.T.Helper()
	c.WaitFor(2*time.Minute, func() error { _, err := gofsd.Shell(time.Minute, format, args...); return err })
}

func TestGlusterClient(t *testing.T) { testGlusterClient(t, twoArbiters) }

func TestGlusterClientOnShardedFragments(t *testing.T) {
	tier.All(t)
	testGlusterClient(t, sharded(layout{words: "disperse 3 redundancy 1", bricks: 3, set: 3, redundancy: 1}))
}

func testGlusterClient(t *testing.T, lay layout) {
	c, ours, theirs := exported(t, lay)
	run := func(script string) {
		t.Helper()
		c.Sh("cd %s && ours=%s theirs=%s nobody='setpriv --reuid 9 --regid 9 --clear-groups' && %s",
			c.Dir, ours, theirs, script)
	}
	run(`mkdir -p src/d && cd src && head -c 9000001 /dev/urandom >f && ln f d/link && ln -s f s && mknod c c 5 300 &&
		truncate -s 20M sparse && setfattr -n user.a -v b f && setfattr -n user.empty f && setfacl -m u:9:- f &&
		chown 3:4 d && cp -a . $theirs/new && mv $theirs/new $theirs/t &&
		test -z "$(rsync -nicaHAX --delete ./ $ours/t 2>&1; rsync -nicaHAX --delete ./ $theirs/t 2>&1)"`)
	run(`mkdir $ours/many && cd $ours/many && seq -f %0200g 700 | xargs touch &&
		test $(ls -a $theirs/many | wc -l) = 702`)
	run(`echo old >$theirs/f && cat $ours/f && echo newer >$ours/f && grep -x newer $theirs/f`)
	run(`for m in $ours $theirs; do for i in $(seq 50); do echo $m $i >>$m/log; done & done; wait &&
		test $(sort -u $theirs/log | wc -l) = 100`)
	run(`rm $theirs/log`)
	checkAppends(t, []string{ours, theirs})
	run(`exec 3<$theirs/t/s && ! $nobody cat $theirs/t/f && ! $nobody mkdir $theirs/x &&
		rm -r $theirs/t && cmp src/f - <&3`)
	run(`mkdir -m 777 $theirs/tmp && $nobody touch $theirs/tmp/f && test $(stat -c %u $ours/tmp/f) = 9`)

	// Locks exclude gofs's mounts in both directions, a signal ends the wait, and nothing stays locked.
	run(`! flock $theirs/f flock -n $ours/f true && { flock $ours/f timeout 1 flock $theirs/f true; test $? = 124; } &&
		flock $theirs/f true && flock $ours/f true`)

	if conn, err := net.Dial("tcp", c.Addr+":24007"); err == nil {
		conn.Write([]byte("\x80\xff\xff\xff oversized"))
		io.Copy(io.Discard, conn)
		conn.Close()
	}
	c.KillDaemon()
	run(`echo again >$theirs/f`)
}

func TestThreadsOfLibgfapi(t *testing.T) {
	tier.Needs(t, "python3")
	c, ours, _ := exported(t, arbiter)
	c.Sh("python3 testdata/gfapi_threads.py %s %s", c.Addr, ours)
}

func TestGlusterClientAccess(t *testing.T) {
	c, _, whole := exported(t, layout{bricks: 2, set: 1})
	c.Sh("mkdir -p %s/home/d && echo secret >%[1]s/outside", whole)
	c.Must("volume", "set", "v", "auth.allow", "/home(127.*)")
	c.soon("! cat %s/outside", whole)
	if _, err := c.mountGluster(""); err == nil {
		t.Error("a confined client has mounted the whole volume")
	}
	home, err := c.mountGluster("/home")
	if err != nil {
		t.Fatal(err)
	}
	c.Sh("cd %s && test $(ls) = d && echo text >d/f && mv d/f f", home)
	c.Must("volume", "set", "v", "server.root-squash", "on")
	c.soon("! touch %s/f && cat %[1]s/f", home)
	c.Must("volume", "set", "v", "auth.allow", "none")
	c.soon("! cat %s/f", home)
	if _, err := c.mountGluster("/home"); err == nil {
		t.Error("a closed volume was mounted")
	}
}

// A client says itself which user it acts for, so an address admits only root's programs.
func TestAddressAdmitsOnlyRoot(t *testing.T) {
	tier.Needs(t, "python3")
	c, _, theirs := exported(t, layout{bricks: 1, set: 1})
	c.Sh("echo public >%s/f && cp %s %s/gofs && install -d -o 9 %[3]s/home", theirs, gofs, c.Dir)
	user := fmt.Sprintf("setpriv --reuid 9 --regid 9 --clear-groups env HOME=%s/home XDG_CONFIG_HOME= ", c.Dir)
	library := fmt.Sprintf("%s/gofs fs cat gofs://%s/v/f", c.Dir, c.Addr)
	gfapi := fmt.Sprintf(`python3 -c 'import ctypes as c; g = c.CDLL("libgfapi.so.0"); g.glfs_new.restype = c.c_void_p
v = c.c_void_p(g.glfs_new(b"v")); g.glfs_set_volfile_server(v, b"tcp", b"%s", 24007)
g.glfs_set_logging(v, b"/dev/null", 0); import os; os._exit(g.glfs_init(v) or g.glfs_access(v, b"f", 4))'`, c.Addr)
	c.Sh("%s", gfapi)
	if out, err := gofsd.Shell(time.Minute, "%s 2>&1", user+library); err == nil || !strings.Contains(out,
		"privileged") {
		t.Errorf("an ordinary user of the library: %v: %s", err, out)
	}
	if _, err := gofsd.Shell(time.Minute, "%s", user+gfapi); err == nil {
		t.Error("an ordinary user of libgfapi was admitted")
	}
	c.Must("volume", "set", "v", "server.allow-insecure", "on")
	c.soon("%s && %s", user+library, user+gfapi)
}

// Changes that GlusterFS's client makes during an outage of 8 s wait for its end, and take effect once.
func TestGatewayOutlastsOutage(t *testing.T) {
	c, ours, theirs := exported(t, arbiter)
	c.Sh("cd %s && mkdir a b c d && echo 1 | tee log b/old c/gone && sync log b/old c/gone a b c d .", theirs)
	log, err := os.OpenFile(theirs+"/log", os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	release := c.hold(0, 1, 2)
	var changes errgroup.Group
	changes.Go(func() error { return os.WriteFile(theirs+"/a/new", []byte("2\n"), 0o644) })
	changes.Go(func() error { return os.Rename(theirs+"/b/old", theirs+"/b/new") })
	changes.Go(func() error { return os.Remove(theirs + "/c/gone") })
	changes.Go(func() error { return os.Mkdir(theirs+"/d/new", 0o755) })
	changes.Go(func() error { _, err := log.WriteString("3\n"); return err })
	time.Sleep(8 * time.Second)
	release()
	if err := changes.Wait(); err != nil {
		t.Fatal(err)
	}
	const want = "a/new b/new d/new 2 1 1 3"
	if got := strings.TrimSpace(c.Sh("cd %s && echo */* $(cat a/new b/new log)", ours)); got != want {
		t.Errorf("the volume has %q, want %q", got, want)
	}
}

// A program that has a file open must not go on writing to it once a restore has taken its earlier writes away.
func TestGlusterClientAcrossRestore(t *testing.T) {
	c, _, theirs := exported(t, arbiter)
	c.Sh("echo old >%s/file && sync %[1]s/file", theirs)
	c.WaitFor(time.Minute, c.unclean)
	c.Must("snapshot", "create", "s", "v", "no-timestamp")
	c.Must("snapshot", "activate", "s")
	c.soon("mkdir -p %s/s && mount -t glusterfs -o log-file=%[1]s/s.log %s:/snaps/s/v %[1]s/s && mountpoint %[1]s/s",
		c.Dir, c.Addr)
	c.Sh("cd %s && grep -x old s/file && ! touch s/new; ok=$?; umount s; exit $ok", c.Dir)
	file, err := os.OpenFile(theirs+"/file", os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	c.Must("volume", "stop", "v")
	c.Must("snapshot", "restore", "s")
	c.Must("volume", "start", "v")
	c.soon("grep -r 'restored to a snapshot or created anew' %s/log", c.Dir)
	if _, err := file.WriteString("new\n"); err == nil {
		t.Error("a client from before the restore can write")
	}
	again, err := c.mountGluster("")
	if err != nil {
		t.Fatal(err)
	}
	c.Must("volume", "stop", "v") // a client that came afterwards may reconnect
	c.Must("volume", "start", "v")
	c.soon(`test "$(cat %s/file)" = old`, again)
}

func TestGatewayDies(t *testing.T) {
	c, ours, theirs := exported(t, arbiter)
	var files []*os.File
	for _, name := range []string{"/plain", "/locked"} {
		f, err := os.Create(theirs + name)
		if err == nil {
			defer f.Close()
			_, err = f.WriteString("first")
		}
		if files = append(files, f); err != nil {
			t.Fatal(err)
		}
	}
	plain, locked := files[0], files[1]
	lock := &syscall.Flock_t{Type: syscall.F_WRLCK, Len: 5}
	if err := syscall.FcntlFlock(locked.Fd(), syscall.F_SETLK, lock); err != nil {
		t.Fatal(err)
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(c.Sh("cat %s/run/vols/gofs.gateway/*.pid", c.Dir)))
	gofsd.Kill(pid)
	c.WaitFor(2*time.Minute, func() error { _, err := plain.WriteAt([]byte("second"), 5); return err })
	if _, err := locked.WriteString("unprotected"); err == nil {
		t.Error("a write succeeded after its lock was lost")
	}
	c.Sh("cd %s && grep -x firstsecond plain && grep -x first locked", ours)
}
