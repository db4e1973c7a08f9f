package bricks

import (
	"os"
	"testing"
)

func TestUnmountedAbove(t *testing.T) {
	const fstab = `# /dev/sdz /gofs-old xfs defaults 0 0
UUID=1 / ext4 defaults 0 1
/dev/sdb /gofs-a/ xfs nofail 0 0
/dev/sdc /gofs-b xfs defaults 0 0
/gofs-b/vol/ /gofs-b/vol none bind,nosuid 0 0
/dev/sdd /gofs\040c xfs defaults 0 0
`
	const mounts = "/dev/sdc /gofs-b xfs rw 0 0\n/dev/sde /gofs-a/other xfs rw 0 0\n"
	for path, want := range map[string]string{
		"/gofs-a/vol": "/gofs-a", "/gofs-a": "/gofs-a", "/gofs c/x/vol": "/gofs c",
		"/gofs-b/vol": "", "/gofs-a/other/vol": "", "/gofs-ab/vol": "", "/gofs-old/vol": "",
	} {
		if got := unmountedAbove(path, fstab, mounts); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}

func TestUnmountedBehindSymlink(t *testing.T) {
	disk, link := resolve(t.TempDir()), t.TempDir()+"/link"
	if err := os.Symlink(disk, link); err != nil {
		t.Fatal(err)
	}
	if got := unmountedAbove(link+"/vol", "/dev/sdb "+disk+" xfs", ""); got != disk {
		t.Errorf("got %q, want %q", got, disk)
	}
	if got := unmountedAbove(disk+"/vol", "/dev/sdb "+link+" xfs", ""); got != disk {
		t.Errorf("with the link in fstab: got %q, want %q", got, disk)
	}
}
