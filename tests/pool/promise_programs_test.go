package pool

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// The programs of the promise test. Each client runs them all, in processes that are part of the client's machine: they
// are frozen with it, and die with it. They are slow on purpose, since the faults take time and processors are scarce.
// A program checks the result of every call, and records what it was told. It judges only the bytes that it reads.

// programsVariable makes the test binary run the programs. Its value is their settings, as JSON.
const programsVariable = "GOFS_PROMISE_PROGRAMS"

// groupVariable names a group of programs that has a process of its own, because a lost lock evicts the whole process
// that has held it.
const groupVariable = "GOFS_PROMISE_GROUP"

// programs are the settings of one client's programs.
type programs struct {
	Client     int
	Boot       int              // how often the client has crashed before
	Mount      string           // the mount point
	Dir        string           // a local directory for the history, and for the files "trouble" and "stop"
	FullSync   bool             // syncfs reaches the mount
	BlockSize  int              // see plan.blockSize
	Library    *librarySettings // nil unless this is the libraryHost
	NFS        bool             // this is the nfsHost, and the plan has NFS
	S3         *s3Settings      // nil unless this is the s3Host, and the plan has S3
	Gluster    string           // the mount point on the glusterHost, if the plan has one
	Protection string           // see plan.protection
	Idle       bool             // the plan has idle-writers
	Streams    bool             // the plan has streams
	Widening   bool             // the plan has that feature
	Naps       bool             // likewise
	Everyday   bool             // likewise
	Alone      bool             // and no other programs run

	history *os.File
	files   files
}

// An event is one line of the history: a step that a program has finished, or something that the nemesis has done.
type event struct {
	Began, Ended time.Time
	Client       int
	Step         string
	Path         string `json:",omitempty"` // from the top of the volume
	N            int
	Err          string  `json:",omitempty"` // of the first call that failed
	Wrong        bool    `json:",omitempty"` // Err describes wrong bytes that a successful read returned
	Access       *access `json:",omitempty"` // of an S3 client to a register
}

func (e event) String() string {
	who, outcome := fmt.Sprint("client ", e.Client), ""
	if e.Client < 0 {
		return e.Ended.Format("15:04:05.000 ") + e.Step
	}
	if e.Access != nil {
		outcome = fmt.Sprintf(": %+v", *e.Access)
	}
	if e.Err != "" {
		outcome += ": " + e.Err
	}
	return fmt.Sprintf("%s %s: %s %s %d, since %s%s", e.Ended.Format("15:04:05.000"), who, e.Step, e.Path, e.N,
		e.Began.Format("15:04:05.000"), outcome)
}

// wrongBytes is the error of a read that has succeeded with bytes that cannot be right.
type wrongBytes struct{ error }

// runPrograms is the main function of a client's programs. It returns the exit status.
func runPrograms(settings string) int {
	p := &programs{files: mountFiles{}}
	err := json.Unmarshal([]byte(settings), p)
	if err == nil {
		p.history, err = os.OpenFile(p.Dir+"/history", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	}
	if err != nil {
		fmt.Println(err)
		return 1
	}
	var all sync.WaitGroup
	defer all.Wait()
	switch group := os.Getenv(groupVariable); {
	case group == "counters":
		for _, c := range counters() {
			all.Go(func() { p.count(c) })
		}
		return 0
	case group == "everyday" || p.Alone:
		p.runEveryday()
		return 0
	}
	for _, program := range []func(){p.writeSynced, p.writeImage, p.writeUnsynced, p.appendToLog, p.moveDirectories,
		p.writeChain, p.readArchive} {
		all.Go(program)
	}
	all.Go(func() { runGroup("counters") })
	if p.Everyday {
		all.Go(func() { runGroup("everyday") })
	}
	for i := 0; p.Idle && i < idleWriters; i++ {
		all.Go(func() { p.writeAndIdle(i) })
	}
	if p.Streams {
		all.Go(p.writeStream)
		all.Go(p.readStream)
	}
	if p.Library != nil {
		all.Go(p.useLibrary)
	}
	if p.Library != nil && p.Naps {
		all.Go(p.nap)
	}
	if p.Widening {
		all.Go(p.fillAndMove)
	}
	if p.Protection != "" {
		all.Go(p.keepAndDestroy)
	}
	if p.NFS {
		all.Go(p.useNFS)
	}
	for server := 0; p.S3 != nil && server < len(p.S3.Servers); server++ {
		all.Go(func() { p.useS3(server) })
	}
	if p.Gluster != "" && p.Client == glusterHost {
		all.Go(p.useGluster)
	}
	return 0
}

// runGroup runs a group of programs in a child process.
func runGroup(name string) {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), groupVariable+"="+name), os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		panic(err)
	}
}

func (p *programs) isSet(flag string) bool {
	_, err := os.Stat(filepath.Join(p.Dir, flag))
	return err == nil
}

// numbers yields a new number after each pause, until the test ends. A client uses no number twice, even after a crash.
func (p *programs) numbers(pause time.Duration) func(func(int) bool) {
	return func(yield func(int) bool) {
		for n := p.Boot*100000 + 1; !p.isSet("stop") && yield(n); n++ {
			time.Sleep(pause)
		}
	}
}

// step calls do with the path on the mount, records the outcome, and reports whether it succeeded.
func (p *programs) step(name, path string, n *int, do func(path string) error) bool {
	e := event{Began: time.Now(), Client: p.Client, Step: name, Path: path}
	err := do(p.Mount + path)
	e.N = *n
	return p.record(e, err)
}

// record enters a step that has just ended into the history, and reports whether it succeeded.
func (p *programs) record(e event, err error) bool {
	if e.Ended = time.Now(); err != nil {
		e.Err, e.Wrong = strings.ReplaceAll(err.Error(), p.Mount, ""), errors.As(err, &wrongBytes{})
	}
	line, _ := json.Marshal(e)
	p.history.Write(append(line, '\n'))
	if err != nil {
		time.Sleep(500 * time.Millisecond)
	}
	return err == nil
}

// inOrder calls the functions until one fails.
func inOrder(calls ...func() error) error {
	for _, call := range calls {
		if err := call(); err != nil {
			return err
		}
	}
	return nil
}

// withFile opens a file, calls do and closes it.
func withFile(path string, flags int, do func(*os.File) error) error {
	f, err := os.OpenFile(path, flags, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(do(f), f.Close())
}

// withFile is the function of that name, for any client.
func (p *programs) withFile(path string, flags int, do func(file) error) error {
	f, err := p.files.open(path, flags)
	if err != nil {
		return err
	}
	return errors.Join(do(f), f.Close())
}

// A keptFile stays open from one step to the next, until a step fails.
type keptFile struct{ f file }

func (k *keptFile) use(from files, path string, do func(file) error) (err error) {
	if k.f == nil {
		f, err := from.open(path, os.O_RDWR)
		if err != nil {
			return err
		}
		k.f = f
	}
	if err = do(k.f); err != nil {
		k.f.Close()
		k.f = nil
	}
	return err
}

func writeAt(f file, data []byte, off int) error {
	_, err := f.WriteAt(data, int64(off))
	return err
}

// content returns the bytes that belong into the file at path.
func content(path string, size int) []byte {
	var seed [32]byte
	copy(seed[:], path)
	data := make([]byte, size)
	rand.NewChaCha8(seed).Read(data)
	return data
}

const syncedSize, syncedPiece = 120 << 10, 1 << 10

func syncedTime(n int) time.Time { return time.Unix(1e9+int64(n), 0) }

// writeSynced is "dd conv=fsync" and "cp -p; sync" in turn. A file takes seconds, so a fault finds it half written.
func (p *programs) writeSynced() {
	for n := range p.numbers(0) {
		name, whole := fmt.Sprintf("/synced/%d/%d", p.Client, n), p.FullSync && n%2 == 0
		p.step("sync", name, &n, func(path string) error {
			err := p.withFile(path, os.O_CREATE|os.O_WRONLY, func(f file) error {
				for data, off := content(name, syncedSize), 0; off < syncedSize; off += syncedPiece {
					if err := writeAt(f, data[off:off+syncedPiece], off); err != nil {
						return err
					}
					time.Sleep(25 * time.Millisecond)
				}
				if err := p.files.Chtimes(path, syncedTime(n), syncedTime(n)); err != nil || whole {
					return err
				}
				return f.Sync()
			})
			if err != nil {
				return err
			}
			return p.withFile(filepath.Dir(path), os.O_RDONLY, func(dir file) error {
				if whole {
					return p.files.syncFS(dir)
				}
				return dir.Sync()
			})
		})
	}
}

// Each mount has several idle writers, so that some of their files are on whichever brick fails.
const idleWriters, idleSize, idlePiece = 4, 64 << 10, 4 << 10

// writeAndIdle is "dd conv=fsync" with an input that stalls during each episode. It makes no call that the faults could
// fail, so only the later ones can tell it that its earlier writes are lost.
func (p *programs) writeAndIdle(writer int) {
	for n := range p.numbers(0) {
		name := fmt.Sprintf("/synced/%d/idle%d-%d", p.Client, writer, n)
		p.step("idle", name, &n, func(path string) error {
			err := withFile(path, os.O_CREATE|os.O_WRONLY, func(f *os.File) error {
				for piece := range slices.Chunk(content(name, idleSize), idlePiece) {
					if _, err := f.Write(piece); err != nil {
						return err
					}
					for stalled := true; stalled; stalled = p.isSet("trouble") {
						time.Sleep(250 * time.Millisecond)
					}
				}
				return f.Sync()
			})
			if err != nil {
				return err
			}
			return withFile(filepath.Dir(path), os.O_RDONLY, (*os.File).Sync)
		})
	}
}

// An image is a sparse file of several shards, with a few blocks that are overwritten again and again. Each sector
// names its block and the step that wrote it.
const imageBlocks, imageStride, sector = 48, 200 << 10, 512

// imageClients have an image each.
var imageClients = []int{0, 1, glusterClient}

// blocksOfStep returns the blocks that step n writes.
func blocksOfStep(n int) []int { return rand.New(rand.NewPCG(uint64(n), 1)).Perm(imageBlocks)[:3] }

func imageSector(block, n int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(block)<<32|uint64(n)), sector/8)
}

// checkBlock reads a block of an image. Each sector must be from step synced or a later one.
func checkBlock(path string, block, size, synced int) error {
	return withFile(path, os.O_RDONLY|unix.O_DIRECT, func(f *os.File) error {
		data := make([]byte, size)
		if _, err := f.ReadAt(data, int64(block)*imageStride); err != nil {
			return err
		}
		return checkSectors(data, block, synced)
	})
}

// checkSectors is checkBlock for data that has been read.
func checkSectors(data []byte, block, synced int) error {
	for ; len(data) > 0; data = data[sector:] {
		n, want := int(binary.BigEndian.Uint32(data[4:])), make([]byte, sector)
		if n > 0 {
			want = imageSector(block, n)
		}
		if n < synced || !bytes.Equal(data[:sector], want) {
			return wrongBytes{fmt.Errorf("block %d was synced in step %d, but has %x…", block, synced, data[:8])}
		}
	}
	return nil
}

// writeImage is a virtual machine: it overwrites blocks, syncs them, and reads others.
func (p *programs) writeImage() {
	var image keptFile
	var synced [imageBlocks]int
	name := fmt.Sprint("/image", p.Client)
	for n := range p.numbers(200 * time.Millisecond) {
		if p.step("overwrite", name, &n, func(path string) error {
			return image.use(p.files, path, func(f file) error {
				for _, block := range blocksOfStep(n) {
					data := bytes.Repeat(imageSector(block, n), p.BlockSize/sector)
					if err := writeAt(f, data, block*imageStride); err != nil {
						return err
					}
					time.Sleep(300 * time.Millisecond)
				}
				return f.Sync()
			})
		}) {
			for _, block := range blocksOfStep(n) {
				synced[block] = n
			}
		}
		block := n % imageBlocks
		p.step("read", name, &block, func(path string) error {
			return checkBlock(path, block, p.BlockSize, synced[block])
		})
	}
}

const unsyncedSize = 3000

// writeUnsynced saves small files, in turn as an editor and as git does, but never syncs.
func (p *programs) writeUnsynced() {
	for n := range p.numbers(700 * time.Millisecond) {
		name := fmt.Sprintf("/unsynced/%d/%d", p.Client, n)
		p.step("save", name, &n, func(path string) error {
			write := func() error { return p.files.WriteFile(path+".tmp", content(name, unsyncedSize), 0o644) }
			if n%2 == 0 {
				return inOrder(write, func() error { return p.files.Rename(path+".tmp", path) })
			}
			return inOrder(write, func() error { return p.files.Link(path+".tmp", path) },
				func() error { return p.files.Remove(path + ".tmp") })
		})
	}
}

func logRecord(client, n int) string { return fmt.Sprintf("%d %13d\n", client, n) }

// appendToLog appends to a log that all clients share.
func (p *programs) appendToLog() {
	for n := range p.numbers(700 * time.Millisecond) {
		p.step("append", "/log", &n, func(path string) error {
			return p.withFile(path, os.O_WRONLY|os.O_APPEND, func(f file) error {
				_, err := f.WriteString(logRecord(p.Client, n))
				return err
			})
		})
	}
}

// A counter is a file with a number, which programs increment under a lock. Its owner does that all the time, and so is
// likely to hold the lock, and whatever a lone user is granted, when a fault comes. The other client joins in then.
type counter struct {
	kind  string // "flock" and "fcntl" are held for long, and synced. "quick" is a database with synchronous=off
	owner int
}

func (c counter) path() string { return fmt.Sprint("/counter-", c.kind, c.owner) }

// isUsedBy reports whether a client ever draws from the counter. The rival of the library, and of GlusterFS's
// mount, is the other machine's mount.
//
// NFS version 3 never takes a lock from a machine that is cut off, so the rival of nfsClient is on the same one.
func (c counter) isUsedBy(client int) bool {
	if c.owner == nfsClient || client == nfsClient {
		return client == c.owner || c.owner == nfsClient && client == nfsHost
	}
	return client == c.owner || client < libraryClient && client != machineOf(c.owner)
}

func counters() (all []counter) {
	for owner := range hitsClient.count() {
		all = append(all, counter{"flock", owner}, counter{"fcntl", owner}, counter{"quick", owner})
	}
	return append(all, counter{"flock", libraryClient}, counter{"quick", libraryClient}, counter{"fcntl", nfsClient},
		counter{"flock", glusterClient}, counter{"fcntl", glusterClient})
}

// lock waits for the counter's lock, or releases it.
func (c counter) lock(f *os.File, take bool) (err error) {
	how, l := unix.LOCK_UN, &unix.Flock_t{Type: unix.F_UNLCK}
	if take {
		how, l.Type = unix.LOCK_EX, unix.F_WRLCK
	}
	for err = unix.EINTR; err == unix.EINTR; {
		if c.kind == "flock" {
			err = unix.Flock(int(f.Fd()), how)
		} else {
			err = unix.FcntlFlock(f.Fd(), unix.F_SETLKW, l)
		}
	}
	return os.NewSyscallError(fmt.Sprint(c.kind, " lock=", take), err)
}

const numberSize = 16

func numberText(n int) []byte { return fmt.Appendf(nil, "%15d\n", n) }

func readNumber(f file) (int, error) {
	text := make([]byte, numberSize)
	if _, err := f.ReadAt(text, 0); err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(string(bytes.TrimSpace(text)))
	if err != nil {
		return 0, wrongBytes{err}
	}
	return n, nil
}

// count draws numbers from a counter.
func (p *programs) count(c counter) {
	if !c.isUsedBy(p.Client) || c.owner == nfsClient && !p.NFS || c.owner == glusterClient && p.Gluster == "" {
		return
	}
	var kept keptFile
	for range p.numbers(50 * time.Millisecond) {
		if c.owner != p.Client {
			if time.Sleep(time.Second); !p.isSet("trouble") {
				continue
			}
		}
		if p.Client == libraryClient { // to spare the processors
			time.Sleep(200 * time.Millisecond)
		}
		var n int
		p.step("draw", c.path(), &n, func(path string) error {
			return kept.use(p.files, path, func(f file) error {
				return inOrder(func() error { return p.files.lock(c, f, true) },
					func() (err error) { n, err = readNumber(f); return err },
					func() error {
						if c.kind == "quick" {
							return writeAt(f, numberText(n+1), 0)
						}
						if c.owner == p.Client {
							time.Sleep(1500 * time.Millisecond)
						}
						return inOrder(func() error { return writeAt(f, numberText(n+1), 0) }, f.Sync)
					},
					func() error { return p.files.lock(c, f, false) })
			})
		})
	}
}

// movePeriod is the time between two rounds of moveDirectories. Rounds are numbered by the clients' common clock.
const movePeriod = 3 * time.Second

// moveDirectories has the clients move two directories into each other at the same instant. That can succeed in only
// one direction, and the files in both directories must stay reachable.
func (p *programs) moveDirectories() {
	for range p.numbers(0) {
		at := time.Now().Truncate(movePeriod).Add(movePeriod)
		round := int(at.Unix() / int64(movePeriod.Seconds()))
		name := fmt.Sprint("/moves/", round)
		if p.Client == 0 {
			p.step("prepare", name, &round, func(dir string) error {
				return inOrder(func() error { return os.MkdirAll(dir+"/a/c", 0o755) },
					func() error { return os.MkdirAll(dir+"/b/d/e", 0o755) },
					func() error { return os.WriteFile(dir+"/a/x", nil, 0o644) },
					func() error { return os.WriteFile(dir+"/b/d/y", nil, 0o644) })
			})
		}
		time.Sleep(time.Until(at) - 300*time.Millisecond)
		var err error
		for _, path := range []string{"/b/d/y", "/b/d/e", "/a/c"} { // so that neither has to look anything up first
			if err == nil {
				_, err = p.files.Stat(p.Mount + name + path)
			}
		}
		if time.Sleep(time.Until(at)); err == nil {
			move := [][2]string{{"/a", "/b/d/e/a"}, {"/b/d", "/a/c/d"}, {"/b", "/a/c/b"}}[p.Client]
			p.step("move", name, &round, func(dir string) error { return p.files.Rename(dir+move[0], dir+move[1]) })
		}
	}
}

const chainLinks = 4

func chainLink(i int) string { return fmt.Sprint("/chain/", i) }

// writeChain has one client write a number into several files, in order, and then the next number. So at any one moment
// no file has a higher number than the one before it.
func (p *programs) writeChain() {
	if p.Client != 0 {
		return
	}
	for n := range p.numbers(0) {
		for i := range chainLinks {
			if !p.step("chain", chainLink(i), &n, func(path string) error {
				return withFile(path, os.O_WRONLY, func(f *os.File) error {
					return inOrder(func() error { return writeAt(f, numberText(n), 0) }, f.Sync)
				})
			}) {
				break
			}
			time.Sleep(300 * time.Millisecond)
		}
	}
}

// The archive is written once, before the faults. Rot hits these files.
const archiveFiles, archiveSize = 6, 96 << 10

func archiveFile(i int) string { return fmt.Sprint("/archive/", i) }

const page = 4096

// wrong says in which pages a file is not as it should be.
func wrong(has, want []byte) string {
	var pages []string
	for off := 0; off < max(len(want), len(has)); off += page {
		part := func(b []byte) []byte { return b[min(off, len(b)):min(off+page, len(b))] }
		switch h := part(has); {
		case bytes.Equal(h, part(want)):
		case len(bytes.Trim(h, "\x00")) == 0:
			pages = append(pages, fmt.Sprintf("%d: %d zeros", off, len(h)))
		default:
			pages = append(pages, fmt.Sprintf("%d: other bytes", off))
		}
	}
	if len(pages) > 6 {
		pages = append(pages[:6], fmt.Sprintf("and %d pages more", len(pages)-6))
	}
	return fmt.Sprintf("%d bytes of %d, wrong %q", len(has), len(want), pages)
}

// checkContent reads a whole file from the bricks, and compares it with content.
func checkContent(mount, name string, size int) error {
	return withFile(mount+name, os.O_RDONLY|unix.O_DIRECT, func(f *os.File) error {
		var got bytes.Buffer
		got.Grow(size + page)
		if _, err := got.ReadFrom(f); err != nil {
			return err
		}
		if want := content(name, size); !bytes.Equal(got.Bytes(), want) {
			return wrongBytes{fmt.Errorf("%s has %s", name, wrong(got.Bytes(), want))}
		}
		return nil
	})
}

func (p *programs) readArchive() {
	for n := range p.numbers(time.Second) {
		name := archiveFile(n % archiveFiles)
		p.step("read", name, &n, func(string) error { return checkContent(p.Mount, name, archiveSize) })
	}
}
