package cluster

import (
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"
)

// TestOpenFileReplacedElsewhere: a file stays usable through an open descriptor when another client renames over it or
// removes it, as on a local filesystem.
func TestOpenFileReplacedElsewhere(t *testing.T) {
	for name, lay := range map[string]layout{"one set": arbiter, "two sets": twoArbiters} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, lay)
			a, b := c.mount("write-back=auto"), c.mount("attribute-timeout=0")
			for i := range 16 {
				name := fmt.Sprint("f", i)
				c.Sh("cd %s && printf old >%s && printf newer >new", a.dir, name)
				f, err := os.OpenFile(b.path(name), []int{os.O_RDONLY, os.O_RDWR}[i%2], 0)
				if err != nil {
					t.Fatal(err)
				}
				if i%4 < 2 {
					err = syscall.Rename(a.path("new"), a.path(name))
				} else {
					err = syscall.Unlink(a.path(name))
				}
				if err != nil {
					t.Fatal(err)
				}
				if st, err := f.Stat(); err != nil || st.Size() != 3 {
					t.Errorf("fstat of %s: %v, %v", name, st, err)
				}
				if got, err := io.ReadAll(f); err != nil || string(got) != "old" {
					t.Errorf("read of %s: %q, %v", name, got, err)
				}
				f.Close()
			}
		})
	}
}
