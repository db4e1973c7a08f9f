package cluster

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestAccessTimes: the mount table tells the truth about access times, and what it tells can be chosen.
func TestAccessTimes(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	old := time.Unix(1_000_000_000, 0)
	for _, o := range []struct {
		option, table string
		first, second bool // whether the first read moves the time, and one after it
	}{{"", "noatime", false, false}, {"relatime", "relatime", true, false}, {"strictatime", "", true,
		true}, {"relatime,noatime", "noatime", false, false}} {
		m := c.mount(o.option)
		table, _ := os.ReadFile("/proc/mounts")
		for line := range strings.Lines(string(table)) {
			if f := strings.Fields(line); f[1] == m.dir && (o.table != "" && !strings.Contains(f[3], ","+o.table+",") ||
				o.table == "" && strings.Contains(f[3], "atime")) {
				t.Errorf("%q: the mount table has %s, want %q", o.option, f[3], o.table)
			}
		}
		name := m.path("f" + o.table)
		c.Sh("echo text >%s && ln -sf x %[1]s.link && mkdir -p %[1]s.dir", name)
		atime := func(name string) time.Time {
			var st unix.Stat_t
			if err := unix.Lstat(name, &st); err != nil {
				t.Fatal(err)
			}
			return time.Unix(st.Atim.Unix())
		}
		for _, what := range []string{"", ".link", ".dir"} {
			what := name + what
			c.Sh("touch -h -a -d @%d %s", old.Unix(), what)
			read := func() {
				c.Sh("if [ -L %s ]; then readlink %[1]s; elif [ -d %[1]s ]; then ls %[1]s; else cat %[1]s; fi", what)
			}
			read()
			if o.first {
				c.WaitFor(5*time.Second, func() error {
					if !atime(what).After(old) {
						return os.ErrNotExist
					}
					return nil
				})
			}
			before := atime(what)
			if !o.first && !before.Equal(old) {
				t.Errorf("%q: reading %s moved its time", o.option, what)
			}
			read()
			if o.second {
				c.WaitFor(5*time.Second, func() error {
					if !atime(what).After(before) {
						return os.ErrNotExist
					}
					return nil
				})
			}
		}
		m.umount()
	}
}
