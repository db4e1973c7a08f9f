package exchange

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

const (
	shortOutage = 8 * time.Second
	patience    = 2 * time.Minute // for what is bound to happen
	lateData    = "written while the link was down"

	// Outcomes, in the words of the table.
	returns = "Returns"
	waits   = "Waits"
	// notBuffered means that the change which an experiment starts with was not acknowledged during the outage.
	notBuffered = "Cannot happen"
)

// TestDurabilityTable cuts the links of real GlusterFS and gofs clients, and compares what their calls do with every
// cell of the table in docs/reference/durability.md.
//
// For each column, durability.sh sets up one client per row and runs this test again inside its namespaces. That
// process must not start others: a child would close the inherited files, and so wait for the links.
func TestDurabilityTable(t *testing.T) {
	tier.All(t)
	t.Parallel()
	table := readTable(t)
	var systems sync.WaitGroup // they are mostly idle, and t.Parallel would run only one per processor
	for system, column := range map[string]string{"write-back": "gofs, write-back", "close-waits": "gofs, close waits",
		"no-full-sync": "gofs, close waits, no full sync", "gluster": "GlusterFS 10.3"} {
		systems.Go(func() { t.Run(system, func(t *testing.T) { checkColumn(t, system, table[column]) }) })
	}
	systems.Wait()
}

// checkColumn runs all experiments on one system. cells has the documented outcomes by row.
func checkColumn(t *testing.T, system string, cells map[string]string) {
	rows, work := experiments(), os.Getenv("GOFS_CLIENTS_IN")
	if len(cells) != len(rows) {
		t.Fatalf("the column has %d rows, but there are %d experiments", len(cells), len(rows))
	}
	if work == "" {
		self, err := os.Executable()
		check(t, err)
		runScript(t, "observed", "durability.sh", system, strconv.Itoa(len(rows)), self, "-test.run="+t.Name())
		return
	}
	var clients sync.WaitGroup
	for i, e := range rows {
		clients.Go(func() {
			t.Run(e.row, func(t *testing.T) { e.expect(&client{t: t, work: work, number: i}, cells[e.row]) })
		})
	}
	clients.Wait()
}

// readTable returns the cells of the table by column and row.
func readTable(t *testing.T) map[string]map[string]string {
	text, err := os.ReadFile("../../docs/reference/durability.md")
	check(t, err)
	_, section, _ := strings.Cut(string(text), "\n## When a call returns\n")
	section, _, _ = strings.Cut(section, "\n#")
	var header []string
	table := map[string]map[string]string{}
	for line := range strings.Lines(section) {
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		switch {
		case !strings.HasPrefix(line, "| "):
		case header == nil:
			header = cells
			for _, column := range header {
				table[column] = map[string]string{}
			}
		case len(cells) != len(header):
			t.Fatalf("this row does not have %d cells: %s", len(header), line)
		default:
			for i, column := range header {
				table[column][cells[0]] = cells[i]
			}
		}
	}
	return table
}

// An experiment is a row of the table. Its steps run right after the client's link has been cut.
type experiment struct {
	row     string
	buffer  func(*client) error // a change that has to be acknowledged first, or nil
	observe func(*client) string
}

func experiments() []experiment {
	short := func(call func(*client) error) func(*client) string {
		return func(c *client) string { return c.inShortOutage(call) }
	}
	write, mkdir := (*client).write, func(c *client) error { return unix.Mkdir(c.path("new"), 0o755) }
	syncfs := func(c *client) error { return unix.Syncfs(c.file) }
	return []experiment{
		{"`write`", nil, short(write)},
		{"`close` after a `write`", write, short((*client).close)},
		{"`create`", nil, short(func(c *client) error { return c.create("new") })},
		{"`mkdir`", nil, short(mkdir)},
		{"`unlink`", nil, short(func(c *client) error { return unix.Unlink(c.path("closed")) })},
		{"`chmod`", nil, short(func(c *client) error { return unix.Chmod(c.path("closed"), 0o600) })},
		{"`rename`", nil, short(func(c *client) error { return unix.Rename(c.path("closed"), c.path("new")) })},
		{"`fsync`", write, short((*client).fsync)},
		{"`sync -f`, with changes from before the outage", nil, short(syncfs)},
		{"`sync -f`, with a buffered `write` to an open file", write, short(syncfs)},
		{"`umount`, with nothing buffered", nil, (*client).unmountIdle},
		{"`umount`, with a buffered `write` to a closed file",
			func(c *client) error { return cmp.Or(c.write(), c.close()) }, short((*client).unmount)},
		{"Outage of 8 s: an acknowledged `write`", write, func(c *client) string {
			time.Sleep(shortOutage)
			return c.fateOfWrite()
		}},
		{"Outage beyond 42 s: a waiting call", write,
			func(c *client) string { return c.inLongOutage((*client).fsync) }},
		{"Outage beyond 42 s: an acknowledged `write`, if the file stays open", write, func(c *client) string {
			c.inLongOutage(func(c *client) error { return unix.Access(c.mount()+"/unknown", unix.F_OK) })
			return c.fateOfWrite()
		}},
		{"Outage beyond 42 s: an acknowledged `write`, if `fsync` has failed", write, func(c *client) string {
			c.inLongOutage((*client).fsync)
			return c.fateOfWrite()
		}},
	}
}

// expect runs the experiment and checks its outcome. A client is never obliged to buffer, and on a busy machine its
// caches may expire before the link is cut. So an unexpected wait gets further tries, but no other outcome does.
func (e experiment) expect(c *client, want string) {
	end := time.Now().Add(patience)
	got := e.try(c)
	for time.Now().Before(end) && got != want && (got == waits || got == notBuffered) && !c.unmounted {
		c.t.Logf("observed %q; trying again", got)
		got = e.try(c)
	}
	if got != want {
		c.t.Errorf("observed %q, but docs/reference/durability.md says %q", got, want)
	}
}

func (e experiment) try(c *client) string {
	c.prepare()
	defer c.close()
	c.setLink(false)
	defer c.setLink(true)
	if e.buffer != nil {
		if got := c.inShortOutage(e.buffer); got == waits {
			return notBuffered
		} else if got != returns {
			return got
		}
	}
	return e.observe(c)
}

// A client is one of the machines that durability.sh has set up. It uses plain system calls, because package os adds
// others that might wait for the link.
type client struct {
	t         *testing.T
	work      string // contains the mount points and the bricks
	number    int
	round     int // each try has a directory of its own
	file      int // the descriptor of the file "open", or -1
	unmounted bool
}

func (c *client) mount() string           { return fmt.Sprintf("%s/client%d", c.work, c.number) }
func (c *client) dir() string             { return fmt.Sprintf("/%d/%d/", c.number, c.round) }
func (c *client) path(name string) string { return c.mount() + c.dir() + name }
func (c *client) fsync() error            { return unix.Fsync(c.file) }

func (c *client) write() error {
	_, err := unix.Write(c.file, []byte(lateData))
	return err
}

func (c *client) close() error {
	fd := c.file
	c.file = -1
	return unix.Close(fd)
}

func (c *client) create(name string) error {
	fd, err := unix.Creat(c.path(name), 0o644)
	if err == nil {
		c.t.Cleanup(func() { unix.Close(fd) })
	}
	return err
}

func (c *client) unmount() error {
	c.unmounted = true
	return unix.Unmount(c.mount(), 0)
}

// unmountIdle lets the client send everything, cuts the link again, and unmounts.
func (c *client) unmountIdle() string {
	c.setLink(true)
	check(c.t, cmp.Or(unix.Syncfs(c.file), c.close()))
	c.setLink(false)
	return c.inShortOutage((*client).unmount)
}

// prepare works in a new directory for long enough to be granted delegations, and leaves the files "closed" and "open".
func (c *client) prepare() {
	if c.round++; c.round > 1 {
		time.Sleep(20 * time.Second) // nothing is buffered for 12 s after the bricks have revoked a delegation
	}
	check(c.t, gofsd.Eventually(patience, func() error { return os.MkdirAll(c.path(""), 0o755) }))
	for i := range 30 {
		time.Sleep(100 * time.Millisecond)
		check(c.t, os.WriteFile(c.path(strconv.Itoa(i)), []byte("early"), 0o644))
	}
	check(c.t, os.Mkdir(c.path("subdirectory"), 0o755)) // the first mkdir is never buffered
	check(c.t, os.WriteFile(c.path("closed"), []byte("early"), 0o644))
	var err error
	c.file, err = unix.Creat(c.path("open"), 0o644)
	check(c.t, err)
	_, err = unix.Write(c.file, []byte("early"))
	check(c.t, err)
}

// setLink switches the client's port on or off.
func (c *client) setLink(up bool) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	check(c.t, err)
	defer unix.Close(socket)
	port, err := unix.NewIfreq(fmt.Sprint("port", c.number))
	check(c.t, err)
	if up {
		port.SetUint16(unix.IFF_UP)
	}
	check(c.t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, port))
}

func (c *client) inShortOutage(call func(*client) error) string { return c.inOutage(shortOutage, call) }

// inLongOutage makes a call, and keeps the link down until that has timed out.
func (c *client) inLongOutage(call func(*client) error) string {
	began := time.Now()
	got := c.inOutage(patience, call)
	if took := time.Since(began); took < 40*time.Second { // load can only make it longer
		c.t.Errorf("the call gave up after only %v: %s", took, got)
	}
	return got
}

// inOutage makes a call, and restores the link if the call is still waiting after the given time.
func (c *client) inOutage(length time.Duration, call func(*client) error) string {
	done := make(chan error)
	go func() { done <- call(c) }()
	var err error
	outcome := returns
	select {
	case err = <-done:
	case <-time.After(length):
		c.setLink(true)
		outcome, err = waits, <-done
	}
	if errno, failed := err.(unix.Errno); failed {
		return "Fails with " + unix.ErrnoName(errno)
	}
	return outcome
}

// fateOfWrite restores the link, closes and syncs the file, and looks for the write on the bricks.
func (c *client) fateOfWrite() string {
	c.setLink(true)
	check(c.t, gofsd.Eventually(patience, func() error { return os.WriteFile(c.path("reconnected"), nil, 0o644) }))
	reported := ""
	if c.close() != nil {
		reported = "; `close` fails"
	}
	check(c.t, gofsd.Eventually(patience, func() (err error) {
		c.file, err = unix.Open(c.path("open"), unix.O_WRONLY, 0)
		return cmp.Or(err, c.fsync(), c.close())
	}))
	copies := 0
	for _, brick := range []string{"/b1/v", "/b2/v", "/b3/v"} {
		if data, _ := os.ReadFile(c.work + brick + c.dir() + "open"); string(data) == "early"+lateData {
			copies++
		}
	}
	if copies < 2 {
		return "Lost" + reported
	}
	return "Kept" + reported
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
