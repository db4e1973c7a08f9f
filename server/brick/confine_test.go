package brick

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	kernel "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/inspect"
)

// confinedWord has the test binary run tryConfined instead of tests: what a process gives up, it cannot get back.
const confinedWord = "confined"

// TestConfine: a process that has given up what a brick does not need reaches its own files, and nothing else.
func TestConfine(t *testing.T) {
	if v, err := kernel.LandlockGetABIVersion(); os.Geteuid() != 0 || err != nil || v < 6 {
		t.Skipf("needs root and Landlock 6, there is %d, %v", v, err)
	}
	dir, err := os.MkdirTemp("", "brick") // t.TempDir is too long for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	for _, sub := range []string{"brick/a", "brick/b", "log", "run", "other"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("unix", "@"+dir) // as another brick does
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	out, err := exec.Command(os.Args[0], confinedWord, dir).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

// tryConfined prints what a confined process can do and should not, and what it cannot do and should.
func tryConfined(dir string) {
	at := func(name string) string { return filepath.Join(dir, name) }
	b := &process{cfg: Config{Path: at("brick"), LogFile: at("log/b.log"), Socket: at("run/b.socket"),
		Daemon: at("run/gofsd.socket"), ServedFile: at("state/b.age")}}
	early := make(chan func())
	tried := make(chan struct{})
	go func() {
		runtime.LockOSThread() // a thread from before
		for f := range early {
			f()
			tried <- struct{}{}
		}
	}()
	if err := b.cfg.confine(); err != nil {
		fmt.Println(err)
		return
	}
	try := func() {
		for _, tried := range []attempt{
			{"read a secret", opens("/etc/shadow", os.O_RDONLY)},
			{"read it by another way", opens("/proc/self/root/etc/shadow", os.O_RDONLY)},
			{"list the machine", opens("/", os.O_RDONLY)},
			{"write beside the brick", opens(at("other/f"), os.O_CREATE|os.O_WRONLY)},
			{"change the kernel", opens("/proc/sys/kernel/core_pattern", os.O_WRONLY)},
			{"run a program", exec.Command("/bin/true").Run()},
			{"connect to a machine", dials("tcp", "127.0.0.1:1")},
			{"connect to a brick", dials("unix", "@"+dir)},
			{"end another process", unix.Kill(os.Getppid(), 0)},
			{"mount", unix.Mount("none", at("brick/a"), "tmpfs", 0, "")},
			{"become another user", unix.Setresuid(1, 1, 1)},
			{"open a file by its number", opensHandle(at("other"))},
		} {
			if !errors.Is(tried.err, unix.EACCES) && !errors.Is(tried.err, unix.EPERM) {
				fmt.Printf("it can %s: %v\n", tried.to, tried.err)
			}
		}
		for _, tried := range []attempt{
			{"make a file", os.WriteFile(at("brick/a/f"), []byte("x"), 0o600)},
			{"move it", os.Rename(at("brick/a/f"), at("brick/b/f"))},
			{"give it away", os.Chown(at("brick/b/f"), 5, 6)},
			{"open it then", opens(at("brick/b/f"), os.O_RDWR|os.O_TRUNC)},
			{"mark it", unix.Setxattr(at("brick/b/f"), "trusted.x", []byte("y"), 0)},
			{"link it", os.Link(at("brick/b/f"), at("brick/a/g"))},
			{"remove it", errors.Join(os.Remove(at("brick/a/g")), os.Remove(at("brick/b/f")))},
			{"make a device", unix.Mknod(at("brick/dev"), unix.S_IFBLK|0o600, int(unix.Mkdev(8, 0)))},
			{"remove the device", os.Remove(at("brick/dev"))},
			{"open its log", opens(at("log/b.log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY)},
			{"rotate its log", os.Rename(at("log/b.log"), at("log/b.log.1"))},
			{"write a dump", os.WriteFile(at("run/b.dump"), nil, 0o600)},
			{"note that it runs", durable.WriteFile(at("state/b.age"), []byte("now"), 0o644)},
		} {
			if tried.err != nil {
				fmt.Printf("it cannot %s: %v\n", tried.to, tried.err)
			}
		}
		if inspect.Memory().Resident == 0 {
			fmt.Println("it cannot tell its memory")
		}
	}
	try()
	early <- try
	<-tried
	close(early)
}

// attempt is what a process has tried to do, and what came of it.
type attempt struct {
	to  string
	err error
}

func opens(path string, flags int) error {
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

func dials(network, addr string) error {
	c, err := net.Dial(network, addr)
	if err != nil {
		return err
	}
	return c.Close()
}

func opensHandle(path string) error {
	h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, 0)
	if err != nil {
		return err
	}
	fd, err := unix.OpenByHandleAt(unix.AT_FDCWD, h, unix.O_RDONLY)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

// TestHostsWithoutDaemon: while the daemon is down, hosts have the addresses that it told last.
func TestHostsWithoutDaemon(t *testing.T) {
	known := []netip.Addr{netip.MustParseAddr("10.0.0.7")}
	h := hosts{daemon: filepath.Join(t.TempDir(), "none"), last: map[string][]netip.Addr{"known": known}}
	if found, err := h.lookup(t.Context(), "ip", "known"); err != nil || !slices.Equal(found, known) {
		t.Errorf("known: %v, %v", found, err)
	}
	if found, err := h.lookup(t.Context(), "ip", "other"); err == nil {
		t.Errorf("other: %v", found)
	}
}
