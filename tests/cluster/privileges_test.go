package cluster

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// TestSetUserID: a file loses its set-user-id and set-group-id bits when another user than root changes its data, in
// whatever way.
func TestSetUserID(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	os.Chmod(m.dir, 0o777)
	for _, change := range [][]string{
		{"pwrite 0 100"}, {"-d", "pwrite 0 4096"}, {"-a", "pwrite 0 100"}, {"truncate 50"},
		{"falloc 0 10000"}, {"falloc -k 0 10000"}, {"fpunch 0 4096"}, {"fzero 0 100"}, {"fzero -k 0 100"},
		{"copy_range -s 0 -d 0 -l 100 source"},
	} {
		for _, mode := range []os.FileMode{0o777 | os.ModeSetuid | os.ModeSetgid, 0o767 | os.ModeSetgid} {
			c.Sh("cd %s && rm -f f && dd if=/dev/zero of=f bs=4096 count=2 2>&1 && cp f source", m.dir)
			if err := os.Chmod(m.path("f"), mode); err != nil {
				t.Fatal(err)
			}
			args := []string{}
			for _, w := range change {
				if w[0] == '-' {
					args = append(args, w)
				} else {
					args = append(args, "-c", w)
				}
			}
			cmd := exec.Command("xfs_io", append(args, "f")...)
			cmd.Dir = m.dir
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 1234, Gid: 1234}}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("xfs_io %q: %v %s", change, err, out)
			}
			st, err := os.Stat(m.path("f"))
			if err != nil {
				t.Fatal(err)
			}
			if want := mode.Perm(); st.Mode() != want {
				t.Errorf("%v after %q by another user: %v, want %v", mode, change, st.Mode(), want)
			}
		}
	}
}

// TestCapabilities: a program that is changed loses its capabilities on all bricks, however it was opened.
func TestCapabilities(t *testing.T) {
	t.Parallel()
	const capability = "security.capability"
	netRaw := []byte{0: 1, 3: 2, 5: 0x20, 19: 0} // cap_net_raw=ep
	c := start(t, arbiter)
	m := c.mount("")
	for name, flags := range map[string]int{"new": os.O_WRONLY, "log": os.O_WRONLY | os.O_APPEND, "both": os.O_RDWR} {
		f, err := os.OpenFile(m.path(name), flags|os.O_CREATE, 0o755)
		if err != nil {
			t.Fatal(err)
		}
		set := syscall.Setxattr(m.path(name), capability, netRaw, 0)
		_, err = f.WriteString("changed")
		if err := errors.Join(set, err, f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
		for _, dir := range append([]string{m.dir}, c.bricks...) {
			if _, err := syscall.Getxattr(dir+"/"+name, capability, nil); err != syscall.ENODATA {
				t.Errorf("capabilities of %s/%s after a write: %v, want ENODATA", dir, name, err)
			}
		}
	}
}

// TestSetIDAsOnXFS: after a change by an ordinary user, a file has the same mode as it would have on XFS, immediately.
func TestSetIDAsOnXFS(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	script := `mkdir -m 777 %s/d && cd %[1]s/d && for mode in 2666 2755 6777; do for groups in 1234 55; do
		for change in 'echo x >>f' 'echo x 1<>f' 'truncate -s 1 f' 'fallocate -l 9999 f' 'setfacl -m u:7:r f'; do
			rm -f f; echo text >f; chown 1234:55 f; chmod $mode f
			setpriv --reuid 1234 --regid 1234 --groups $groups sh -c "$change" || exit
			echo "$mode, in group $groups, $change: $(stat -c %%a f)"
		done; done; done >%s/%s`
	c.Sh(script, c.disks[0], c.Dir, "xfs")
	c.Sh(script, c.mount("acl").dir, c.Dir, "gofs")
	c.Sh("cd %s && diff xfs gofs", c.Dir)
}
