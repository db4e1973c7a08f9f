package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestACLEverywhere: ACLs work without an option, also where the mount's process cannot see the programs. A user that
// an ACL shuts out stays out, also right after another user was let in.
func TestACLEverywhere(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	with, without := c.mount("acl"), c.mountInPIDNamespace()
	t.Run("copies", func(t *testing.T) { checkCopiesKeepACLs(t, c, c.mount("")) })
	c.Sh("chmod 755 %s && cd %[1]s && mkdir open shut && echo text >open/file && echo text >open/secret && mkdir "+
		"shut/sub && echo text >shut/sub/file && chmod -R 777 . &&"+
		"setfacl -m u:1234:--- open/secret shut && setfacl -m g:77:r-x open", with.dir)
	as := func(uid, gid uint32, line string) error {
		cmd := exec.Command("sh", "-c", line)
		cmd.Dir = without.dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: gid}}
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%v: %s", err, out)
		}
		return err
	}
	for _, line := range []string{"cat open/secret", "echo x >>open/secret", "truncate -s 1 open/secret", "ls shut",
		"cd shut", "cat shut/sub/file", "stat shut/sub",
		"touch shut/new", "mkdir shut/new", "mv shut/sub shut/sub2", "mv open/file " +
			"shut/", "rm -r shut/sub", "ln open/file shut/l"} {
		// others may, and the kernel knows the way now
		as(5678, 5678, "cat open/secret shut/sub/file; ls shut shut/sub")
		if err := as(1234, 1234, line); err == nil {
			t.Errorf("a user who is shut out can %s", line)
		}
	}
	for _, line := range []string{"cat open/file", "touch open/new", "cat shut/sub/file open/secret",
		"echo x >>open/secret"} {
		if err := as(5678, 5678, line); err != nil {
			t.Errorf("another user cannot %s: %v", line, err)
		}
	}
	if err := as(5678, 77, "touch open/newer"); err == nil {
		t.Error("a group that may only read can write")
	}
	if err := as(1234, 1234, "cat open/file"); err != nil {
		t.Errorf("the user is shut out of what is open to all: %v", err)
	}
}

// checkCopiesKeepACLs has programs copy a file whose mode shows the mask of its ACL. Without the ACL, its group could
// read the copy. They copy the modes of other files as ACLs too.
func checkCopiesKeepACLs(t *testing.T, c *cluster, m *mounted) {
	c.Sh("cd %s && mkdir -p local/d && echo a >local/d/f && echo a >local/d/plain && chmod 600 local/d/f && "+
		"chmod 2751 local/d/plain && setfacl -m u:1234:rw local/d/f && setfacl -dm g:77:rx local/d", c.Dir)
	want := c.Sh("cd %s/local/d && getfacl -n . f plain", c.Dir)
	for _, line := range []string{"cp -a %s/local/d .", "cp -a %s/local/d . && sed -i s/a/b/ d/f",
		"cp -a %s/local/d e && cp -a e d && rm -r e", "tar -C %s/local --acls -c d | tar --acls -x"} {
		_, err := gofsd.Shell(time.Minute, "cd %s && %s", m.dir, fmt.Sprintf(line, c.Dir))
		got, _ := gofsd.Shell(time.Minute, "cd %s/d && getfacl -n . f plain", m.dir)
		if err != nil || got != want {
			t.Errorf("%s: %v, and the ACLs are\n%swant\n%s", line, err, got, want)
		}
		if _, err := gofsd.Shell(time.Minute, "setpriv --reuid 1234 --regid 1234 --clear-groups cat %s/d/f",
			m.dir); err != nil {
			t.Errorf("%s: the user whom only the ACL lets in: %v", line, err)
		}
		c.Sh("rm -r %s/d", m.dir)
	}
}

// mountInPIDNamespace makes a mount whose process cannot see the programs that use it, as one in a container cannot.
func (c *cluster) mountInPIDNamespace() *mounted {
	m := &mounted{c: c, dir: c.Dir + "/contained"}
	c.Sh("mkdir %s", m.dir)
	cmd := exec.Command(gofs, "mount", "--foreground", "-o", c.mountDefaults+"log-file="+c.Dir+"/log/contained.log",
		c.Addr+":/"+c.vol, m.dir)
	cmd.SysProcAttr, cmd.Stderr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}, os.Stderr
	if err := cmd.Start(); err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() {
		syscall.Unmount(m.dir, syscall.MNT_FORCE|syscall.MNT_DETACH)
		cmd.Process.Kill()
		cmd.Wait()
	})
	c.WaitFor(time.Minute, func() error {
		_, err := gofsd.Shell(time.Minute, "mountpoint %s", m.dir)
		return err
	})
	return m
}
