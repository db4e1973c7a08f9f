package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	library "github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/tests/gofsd"
)

// A librarySite is a volume with a mount, and a connection of the Go library.
type librarySite struct {
	*cluster
	m   *mounted
	v   *library.Volume
	url string
}

// TestLibrary has what the tests of client/gofs and client/fstool cannot show without processes and disks.
func TestLibrary(t *testing.T) {
	s := &librarySite{cluster: start(t, arbiter)}
	s.m, s.url = s.mount("acl,outage-timeout=60"), "gofs://"+s.Addr+"/v"
	var err error
	s.v, err = library.Dial(t.Context(), s.url, nil)
	s.want(nil, err)
	defer s.v.WithContext(t.Context()).Close()
	s.takeTurnsWithMount()
	s.copyAttributes()
	s.useAsGuest()
	s.killServer()
	s.fillUp()
}

func (s *librarySite) want(target error, errs ...error) {
	s.T.Helper()
	for i, err := range errs {
		if !errors.Is(err, target) {
			s.T.Fatalf("call %d: got %v, want %v", i+1, err, target)
		}
	}
}

// fails runs a line of shell, which must fail and print text.
func (s *librarySite) fails(text, format string, a ...any) {
	s.T.Helper()
	if out, err := gofsd.Shell(2*time.Minute, format, a...); err == nil || !strings.Contains(out, text) {
		s.T.Fatalf("want %q, got %v\n%s", text, err, out)
	}
}

func (s *librarySite) takeTurnsWithMount() {
	s.want(nil, s.v.WriteFile("counter", []byte{0}, 0o644))
	ours, err := s.v.OpenFile("counter", os.O_RDWR, 0)
	theirs, err2 := os.OpenFile(s.m.path("counter"), os.O_RDWR, 0)
	s.want(nil, err, err2)
	defer theirs.Close()
	count := byte(0)
	increment := func(read, write func([]byte, int64) (int, error)) error {
		got := make([]byte, 1)
		if _, err := read(got, 0); err != nil || got[0] != count {
			return fmt.Errorf("read %d, %v; want %d", got[0], err, count)
		}
		count++
		_, err := write([]byte{count}, 0)
		return err
	}
	for _, l := range []library.Lock{{}, {Flock: true}, {}} {
		lockMount := func(flock int, fcntl int16) error {
			if l.Flock {
				return unix.Flock(int(theirs.Fd()), flock|unix.LOCK_NB)
			}
			return unix.FcntlFlock(theirs.Fd(), unix.F_SETLK, &unix.Flock_t{Type: fcntl})
		}
		s.want(nil, ours.Lock(l), increment(ours.ReadAt, ours.WriteAt))
		s.want(syscall.EAGAIN, lockMount(unix.LOCK_EX, unix.F_WRLCK))
		s.want(nil, ours.Unlock(l), lockMount(unix.LOCK_EX, unix.F_WRLCK), increment(theirs.ReadAt, theirs.WriteAt))
		s.want(library.ErrLocked, ours.TryLock(l))
		s.want(nil, lockMount(unix.LOCK_UN, unix.F_UNLCK))
	}
	s.want(nil, ours.Close(), os.Remove(s.m.path("counter")))
	_, err = s.v.Stat("counter")
	s.want(os.ErrNotExist, err)
}

// copyAttributes copies what needs root or a real disk. The local files are on a brick's XFS.
func (s *librarySite) copyAttributes() {
	s.Sh(`set -e; mkdir -p %s/a/d; cd %[1]s/a; echo text >d/f; ln d/f hard; ln -s d link; mknod null c 1 3
		truncate -s 20M sparse; echo x >>sparse; truncate -s 40M sparse; chown -hR 7:8 .; chmod 6755 d/f
		setfattr -n user.a -v 1 d d/f; setfacl -m u:9:r d/f; setfacl -d -m u:9:r d; cd ..
		%s fs cp -r a %s/b; %[2]s fs cp %[3]s/b c -r
		show() { cd $1; find . -printf '%%p %%M %%n %%U:%%G %%T@ %%l\n' | sort; getfattr -d -m '^user|posix' d d/f; }
		diff <(show a) <(show %s); diff <(show a) <(show c); cmp {a,c}/sparse; test $(stat -c %%b c/sparse) -lt 8192`,
		s.disks[0], gofs, s.url, s.m.path("b"))
	var listed []struct{ Name, Mode string }
	s.want(nil, json.Unmarshal([]byte(s.Sh("%s fs ls --json %s/b", gofs, s.url)), &listed))
	if len(listed) != 5 || listed[1].Name != "hard" || listed[1].Mode != "6755" {
		s.T.Errorf("listed: %v", listed)
	}
}

// useAsGuest runs "gofs fs" without root, with an invitation to one directory.
func (s *librarySite) useAsGuest() {
	home, dir := s.Dir+"/home", s.url+"/guest"
	s.Sh("install -d -o 1234 %s && head -c 4M /dev/zero >%[1]s/f && chmod 644 %[1]s/f", home)
	s.want(nil, s.v.Mkdir("guest", 0o755), s.v.Chown("guest", 1234, -1), s.v.WriteFile("guest/secret", nil, 0o600))
	// The binary's directory may be closed to the user.
	guest := fmt.Sprintf("9<%s env -i HOME=%s setpriv --reuid 1234 --regid 1234 --clear-groups /proc/self/fd/9 fs",
		gofs, home)
	s.fails("invit", "%s ls %s", guest, dir)
	token := regexp.MustCompile(`invite=(\S+)`).FindStringSubmatch(s.Must("client", "invite", "guest", "v:/guest"))[1]
	s.Sh("%s ls --invite %s %s && %[1]s ls --invite %[2]s %[3]s", guest, token, dir)
	s.Sh("%s cp %s/f %s && test $(stat -c %%u %s) = 1234", guest, home, dir, s.m.path("guest/f"))
	s.fails("permission denied", "%s cat %s/secret", guest, dir)
	s.fails("dial", "%s ls %s/b", guest, s.url)

	// The reader is slow, so the revocation finds it at work however long that takes to arrive.
	s.Sh("truncate -s 1T %s", s.m.path("guest/f"))
	s.fails("revoked", `set -o pipefail; %s cat %s/f | { head -c 1; %s --glusterd-sock=%s client revoke guest
		while test $(head -c 1M | wc -c) != 0; do sleep 0.2; done; }`, guest, dir, gofs, s.Socket())
	s.fails("invit", "%s ls %s", guest, dir)
}

func (s *librarySite) killServer() {
	f, err := s.v.OpenFile("log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	s.want(nil, err, f.Lock(library.Lock{}))
	brick, want := s.pid(0), ""
	for i := range 100 {
		if i == 50 {
			s.KillDaemon()
			s.want(nil, syscall.Kill(brick, syscall.SIGKILL))
		}
		want += fmt.Sprintln(i)
		_, err := fmt.Fprintln(f, i)
		s.want(nil, err)
	}
	s.want(nil, f.Sync(), f.Close())
	if got, err := os.ReadFile(s.m.path("log")); string(got) != want {
		s.T.Errorf("the log has %q, %v", got, err)
	}
	s.Start()
	s.waitOnline()
}

// fillUp fills the disks. Clients give their grants of space back by and by, so a few more files may fit.
func (s *librarySite) fillUp() {
	files := 0
	for _, write := range []func(name string) error{
		func(name string) error { return s.v.WriteFile("b/"+name, make([]byte, 4<<20), 0o644) },
		func(name string) error {
			_, err := gofsd.Shell(time.Minute, "%s fs cp %s/home/f %s/guest/%s", gofs, s.Dir, s.url, name)
			return err
		},
	} {
		s.WaitFor(2*time.Minute, func() error {
			files++
			for _, disk := range s.disks[:2] {
				s.Sh("fallocate -l $(($(df -k --output=avail %s | tail -1) - 2048))K %[1]s/filler%d; true", disk, files)
			}
			if err := write(fmt.Sprint(files)); err == nil || !strings.Contains(err.Error(), "no space left") {
				return fmt.Errorf("writing to a full volume: %v", err)
			}
			return nil
		})
	}
}
