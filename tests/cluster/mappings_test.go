package cluster

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

func TestMappingsOnTwoMounts(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	a, b := c.mount(""), c.mount("")
	t.Run("unlock", func(t *testing.T) { checkUnlockDeliversPages(t, a, b, false) })
	t.Run("unlock after growth", func(t *testing.T) { checkUnlockDeliversPages(t, a, b, true) })
	t.Run("WAL", func(t *testing.T) { checkWAL(t, a, b) })
}

// checkUnlockDeliversPages changes a mapped record under a lock, while another range is locked on the same machine.
func checkUnlockDeliversPages(t *testing.T, a, b *mounted, grows bool) {
	name := fmt.Sprint("records-", grows)
	a.c.Sh("truncate -s 8k %s", a.path(name))
	open := func(m *mounted) int {
		fd, err := unix.Open(m.path(name), unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(fd) })
		return fd
	}
	lock := func(fd int, typ int16, start int64) {
		if err := unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLKW,
			&unix.Flock_t{Type: typ, Start: start, Len: 1}); err != nil {
			t.Fatal(err)
		}
	}
	writer, bystander, reader := open(a), open(a), open(b)
	if grows {
		unix.Ftruncate(reader, 12<<10)
	}
	lock(bystander, unix.F_WRLCK, 4096)
	lock(writer, unix.F_WRLCK, 0)
	page, err := unix.Mmap(writer, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(page)
	page[0] = 1
	lock(writer, unix.F_UNLCK, 0)
	lock(reader, unix.F_WRLCK, 0)
	got := make([]byte, 1)
	if _, err := unix.Pread(reader, got, 0); err != nil || got[0] != 1 {
		t.Errorf("the next holder reads %v, %v", got, err)
	}
}

// A sqlite is a running sqlite3.
type sqlite struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startSqlite(t *testing.T, database string) *sqlite {
	r, w, _ := os.Pipe()
	defer w.Close()
	r.SetDeadline(time.Now().Add(2 * time.Minute))
	s := &sqlite{cmd: exec.Command("sqlite3", database), out: bufio.NewReader(r)}
	s.in, _ = s.cmd.StdinPipe()
	s.cmd.Stdout, s.cmd.Stderr = w, w
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.end(); r.Close() })
	return s
}

// do returns what the statements print, including errors.
func (s *sqlite) do(statements string) string {
	fmt.Fprintf(s.in, "%s\n.print @\n", statements)
	text, _ := s.out.ReadString('@')
	return strings.TrimSpace(strings.TrimSuffix(text, "@"))
}

func (s *sqlite) end() {
	s.in.Close()
	s.cmd.Wait()
}

// checkWAL: any number of programs on one machine can use a database in WAL mode. Another machine gets an error until
// they have ended, and then sees all their commits.
func checkWAL(t *testing.T, a, b *mounted) {
	tier.Needs(t, "sqlite3")
	const insert = "insert into t values(1); select count(*) from t;"
	want := func(s *sqlite, statements, text string) {
		t.Helper()
		if got := s.do(statements); !strings.Contains(got, text) {
			t.Fatalf("%s: %q, want %q", statements, got, text)
		}
	}
	first, second, other := startSqlite(t, a.path("db")), startSqlite(t, a.path("db")), startSqlite(t, b.path("db"))
	want(first, "pragma journal_mode=wal; create table t(a); "+insert, "1")
	want(second, insert, "2")
	want(other, insert, "lock")
	want(first, insert, "3")
	first.end()
	want(second, insert+" pragma wal_checkpoint;", "4")
	want(second, insert, "5")
	second.end()
	want(other, insert, "6")
	other.end()
	want(startSqlite(t, a.path("db")), "select count(*) from t; pragma integrity_check;", "6\nok")
}
