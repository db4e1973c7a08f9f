package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/difftree"
)

// amount is how much the programs of a workload have to do.
type amount struct {
	files   int    // of the tree
	image   string // size of the file that fio writes
	scale   int    // of pgbench's tables
	seconds int    // that pgbench runs for at once

	programs []string
	waits    bool // nothing else happens before they have made their files
}

var (
	small = amount{files: 500, image: "24m", scale: 1, seconds: 2,
		programs: []string{"tree", "locks", "sqlite", "fio"}, waits: true}
	large = amount{files: 70000, image: "1g", scale: 1, seconds: 15,
		programs: []string{"tree", "locks", "sqlite", "fio", "git", "postgresql"}}
)

// A workload is programs that work on two mounts of a volume until it is stopped. Each checks its data all the time. An
// error that one of them sees fails the test.
type workload struct {
	t      *testing.T
	amount amount
	seed   uint64
	mounts [2]string
	local  string // a directory outside of the volume
	quit   chan struct{}
	wg     sync.WaitGroup
}

// A program makes its files, works with them round after round, and looks at all of them in the end.
type program struct {
	name               string
	make, round, check func() error
}

// scripts are programs in shell. They run in $OUT, a directory of their own on the first mount. $LOCAL is outside of
// the volume.
var scripts = []struct{ name, make, round, check string }{
	{"git", `git clone -q --no-local "$(git -C "$SRC" rev-parse --show-toplevel)" . && git checkout -q -b work
		git config user.name t; git config user.email t@example.org`,
		`for i in 1 2 3 4 5; do date +%N >>f$i; git add .; git commit -qm "change $i"; done
		git checkout -q HEAD~20; git checkout -q work; git gc -q --prune=now; git fsck --full
		test -z "$(git status --porcelain)"`,
		`git fsck --full --strict; git status --porcelain`},
	{"sqlite", `echo 'create table a(k integer primary key, v int); create table log(t text);
		with recursive n(k) as (select 0 union all select k+1 from n where k<99) insert into a select k, 0 from n;' |
		sqlite3 -bail db`,
		`move() { for i in $(seq 20); do echo "begin immediate; update a set v=v-1 where k=$((RANDOM%100));
			update a set v=v+1 where k=$((RANDOM%100)); insert into log values(hex(randomblob(500))); commit;"; done |
			sqlite3 -bail -cmd '.timeout 300000' db; }
		move & other=$!; move; wait $other; echo 20 20 >>"$LOCAL/sqlite"
		test "$(sqlite3 -cmd '.timeout 300000' db 'select sum(v) from a; pragma integrity_check;')" = $'0\nok'`,
		`test "$(sqlite3 db 'select count(*) from log')" = $((40 * $(wc -l <"$LOCAL/sqlite")))`},
	{"postgresql", `chown postgres .; chmod 700 .; cd /; export PGHOST="$OUT"
		as initdb -k -N -D "$OUT/data" >/dev/null
		as pg_ctl -s -w -t 300 -D "$OUT/data" -o "-k '$OUT' -c listen_addresses=" -l "$OUT/log" start
		as pgbench -q -i -s $SCALE postgres`,
		`cd /; export PGHOST="$OUT"; as pgbench -n -c 2 -T $SECONDS_AT_ONCE postgres`,
		`cd /; export PGHOST="$OUT"
		test "$(as psql -Atc 'select (select sum(abalance) from pgbench_accounts) = (select sum(delta) from pgbench_history)
			and (select sum(bbalance) from pgbench_branches) = (select sum(delta) from pgbench_history)' postgres)" = t
		as pg_amcheck --install-missing --heapallindexed postgres
		as pg_ctl -s -w -t 300 -m fast -D "$OUT/data" stop; as pg_checksums --check -D "$OUT/data"
		! grep -E 'PANIC|could not|invalid page' "$OUT/log"`},
	{"fio", `image --randseed=1 --do_verify=1; echo 1 >"$LOCAL/fio"`,
		`last=$(cat "$LOCAL/fio"); image --randseed=$last --verify_only; image --randseed=$((last+1)) --do_verify=1
		echo $((last+1)) >"$LOCAL/fio"`,
		`image --randseed=$(cat "$LOCAL/fio") --verify_only`},
}

// prelude is before each script.
const prelude = `set -eo pipefail; cd "$OUT"
as() { su postgres -c "PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):\$PATH; $(printf '%q ' "$@")"; }
image() { fio --name=image --filename="$OUT/image" --rw=randwrite --bs=64k --size=$IMAGE --verify=crc32c \
	--verify_fatal=1 --ioengine=libaio --iodepth=16 --direct=1 --rate=40m "$@"; }
`

// startWorkload starts the programs. If the amount says so they have made their files when it returns.
func startWorkload(c *cluster, a amount, seed uint64) *workload {
	c.T.Helper()
	w := &workload{t: c.T, amount: a, seed: seed, mounts: [2]string{c.mount("").dir, c.mount("").dir},
		local: c.Dir + "/local", quit: make(chan struct{})}
	if err := os.Mkdir(w.local, 0o755); err != nil {
		w.t.Fatal(err)
	}
	all := []program{w.tree(), w.lockedFile()}
	for _, s := range scripts {
		if err := os.Mkdir(filepath.Join(w.mounts[0], s.name), 0o755); err != nil {
			w.t.Fatal(err)
		}
		all = append(all, program{s.name, w.script(s.name, s.make), w.script(s.name, s.round),
			w.script(s.name, s.check)})
	}
	w.t.Cleanup(func() { // if it failed
		w.script("postgresql", `test ! -e data/postmaster.pid || as pg_ctl -s -m immediate -D "$OUT/data" stop`)()
	})
	w.t.Cleanup(w.stop)
	var making sync.WaitGroup
	for _, p := range all {
		if !slices.Contains(a.programs, p.name) {
			continue
		}
		making.Add(1)
		w.wg.Go(func() { w.run(p, making.Done) })
	}
	if a.waits {
		making.Wait()
	}
	if w.t.Failed() {
		w.t.FailNow()
	}
	return w
}

// stop has the programs end their rounds and check everything, and waits for that.
func (w *workload) stop() {
	select {
	case <-w.quit:
	default:
		close(w.quit)
	}
	w.wg.Wait()
}

// run runs a program until the workload is stopped. made is called when it has its files.
func (w *workload) run(p program, made func()) {
	from := time.Now()
	err := p.make()
	w.t.Logf("%s: begins after %v", p.name, time.Since(from).Round(time.Millisecond))
	made()
	rounds := 0
	for going := true; going && err == nil; rounds++ {
		if err = p.round(); err != nil {
			err = fmt.Errorf("round %d: %w", rounds, err)
		}
		select {
		case <-w.quit:
			going = false
		default:
			going = !w.t.Failed()
		}
	}
	if err == nil && !w.t.Failed() {
		err = p.check()
	}
	if err != nil {
		w.t.Errorf("%s, at %s: %v", p.name, time.Now().Format(time.TimeOnly), err)
	}
	w.t.Logf("%s: %d rounds", p.name, rounds)
}

// script runs a script with all its processes. After half an hour something hangs.
func (w *workload) script(name, text string) func() error {
	return func() error {
		src, err := os.Getwd()
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "bash", "-c", prelude+text)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
		cmd.WaitDelay = time.Second
		cmd.Env = append(os.Environ(), "OUT="+filepath.Join(w.mounts[0], name), "LOCAL="+w.local, "SRC="+src,
			"IMAGE="+w.amount.image, fmt.Sprint("SCALE=", w.amount.scale),
			fmt.Sprint("SECONDS_AT_ONCE=", w.amount.seconds))
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out[max(0, len(out)-3000):])
		}
		return nil
	}
}

// tree is a tree of small files. A local directory gets the same changes.
func (w *workload) tree() program {
	tested, local := filepath.Join(w.mounts[0], "tree"), filepath.Join(w.local, "tree")
	trees := difftree.New(w.seed, tested, local)
	return program{"tree", func() error {
		return errors.Join(os.Mkdir(tested, 0o755), os.Mkdir(local, 0o755), trees.Fill(w.amount.files))
	}, func() error {
		time.Sleep(time.Second) // else it would fill the disks
		return trees.Change(20)
	}, trees.Compare}
}

// lockedFile hands a file to and fro between two mounts. Each writes under a POSIX lock of all of it, and must see what
// the other one wrote last. A second file is locked all the time.
func (w *workload) lockedFile() program {
	var fds [2]int
	var held *os.File
	var last atomic.Pointer[string]
	turn := func(i, n int) error {
		lock := func(typ int16) error {
			return unix.FcntlFlock(uintptr(fds[i]), unix.F_SETLKW, &unix.Flock_t{Type: typ})
		}
		if err := lock(unix.F_WRLCK); err != nil {
			return fmt.Errorf("lock: %w", err)
		}
		want, got := *last.Load(), make([]byte, 100)
		size, err := unix.Pread(fds[i], got, 0)
		if err == nil && string(got[:size]) != want {
			err = fmt.Errorf("mount %d reads %q, last written was %q", i, got[:size], want)
		}
		text := fmt.Sprintf("mount %d, turn %d%s", i, n, bytes.Repeat([]byte{'.'}, n%10))
		if err == nil {
			_, err = unix.Pwrite(fds[i], []byte(text), 0)
		}
		if err == nil {
			err = unix.Ftruncate(fds[i], int64(len(text)))
		}
		last.Store(&text)
		return errors.Join(err, lock(unix.F_UNLCK))
	}
	return program{"locks", func() (err error) {
		last.Store(new(string))
		for i, m := range w.mounts {
			if fds[i], err = unix.Open(filepath.Join(m, "locked"), unix.O_RDWR|unix.O_CREAT, 0o644); err != nil {
				return err
			}
		}
		if held, err = os.Create(filepath.Join(w.mounts[0], "held")); err != nil {
			return err
		}
		return unix.Flock(int(held.Fd()), unix.LOCK_EX)
	}, func() error {
		f, err := os.Open(filepath.Join(w.mounts[1], "held"))
		if err != nil {
			return err
		}
		defer f.Close()
		if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); err != unix.EWOULDBLOCK {
			return fmt.Errorf("another machine asks for a lock that is held: %v", err)
		}
		var errs [2]error
		var turns sync.WaitGroup
		for i := range fds {
			turns.Go(func() {
				for n := 0; n < 50 && errs[i] == nil; n++ {
					errs[i] = turn(i, n)
				}
			})
		}
		turns.Wait()
		return errors.Join(errs[:]...)
	}, func() error {
		text, err := os.ReadFile(filepath.Join(w.mounts[0], "locked"))
		if err == nil && string(text) != *last.Load() {
			err = fmt.Errorf("the file has %q, last written was %q", text, *last.Load())
		}
		return errors.Join(err, held.Close(), unix.Close(fds[0]), unix.Close(fds[1]))
	}}
}
