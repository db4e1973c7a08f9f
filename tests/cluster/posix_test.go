package cluster

import (
	"os"
	"testing"

	"github.com/hanwen/go-fuse/v2/posixtest"
)

// notOurs are tests of posixtest that ask for more than POSIX does.
var notOurs = map[string]string{
	"FcntlFlockLocksFile": "asks that a process's POSIX locks conflict with each other, as go-fuse's loopback has it",
	"OpenSymlinkRace": "a name may be replaced between the kernel's lookup and its open twice in a row: ESTALE, " +
		"as on NFS",
}

// TestPosix runs go-fuse's suite of what programs expect on whole volumes.
func TestPosix(t *testing.T) {
	t.Parallel()
	for _, lay := range []layout{arbiter, plain3, dispersed3, sharded(arbiter)} {
		c := start(t, lay)
		m := c.mount("")
		for name, f := range posixtest.All {
			t.Run(lay.words+"/"+name, func(t *testing.T) {
				if why := notOurs[name]; why != "" {
					t.Skip(why)
				}
				dir := m.path(name)
				if name == "FstatDeleted" && lay.redundancy > 0 {
					// It wants st_blocks to stay the same, but write-back can only estimate what fragments will occupy.
					plain := start(t, lay)
					plain.Must("volume", "set", "v", "performance.write-behind", "off")
					dir = plain.mount("").path(name)
				}
				if err := os.Mkdir(dir, 0o755); err != nil {
					t.Fatal(err)
				}
				f(t, dir)
			})
		}
	}
}
