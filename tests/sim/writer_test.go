package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/client/shard"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The sharded files that all writers use. Writers take turns on the image, and use the other two concurrently.
const (
	imageFile  = iota
	logFile    // gets appends of distinct records
	filledFile // gets the same bytes from everybody, so its size is the largest offset written
)

// shardModel is what the sharded files may contain. An operation that has failed may have taken effect on any of its
// bytes, and may still show up later.
type shardModel struct {
	gfids [3]fop.GFID

	turn  chan struct{} // held while the image is used; guards the next three fields
	bytes [2000][]byte  // the possible values at each offset
	sizes []int
	value byte // of the last write

	mu         sync.Mutex      // guards the fields below
	records    map[string]bool // whether each append has succeeded
	filled     fop.Spans       // by successful writes
	mostFilled int
}

// apply notes that the image's bytes from off to end get a value, and its size is changed by resize.
func (m *shardModel) apply(off, end int, value byte, resize func(int) int, certain bool) {
	for i := off; i < end; i++ {
		if certain {
			m.bytes[i] = m.bytes[i][:0]
		}
		m.bytes[i] = append(m.bytes[i], value)
	}
	for i, size := range m.sizes {
		if m.sizes[i] = resize(size); !certain {
			m.sizes = append(m.sizes, size)
		}
	}
	slices.Sort(m.sizes)
	m.sizes = slices.Compact(m.sizes)
}

// A writer is a program that uses the sharded files through one client.
type writer struct {
	s     *sim
	c     *client
	m     *shardModel
	files [3]xlator.File
}

// shardOver adds the shard translator to a client's graph.
func (s *sim) shardOver(c *client) {
	x, err := shard.New(xlator.Env{Log: s.logger(fmt.Sprint("client ", c.id))},
		xlator.Options{"shard": "on", "shard-block-size": fmt.Sprint(scenario.ShardSize)}, []xlator.Xlator{c.Xlator})
	if err != nil {
		s.t.Fatal(err)
	}
	c.Xlator, c.sharder = x, x
}

func createSharded(c *client, name string) (*xlator.CreateReply, error) {
	return c.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(), Mode: 0o644,
		Flags: syscall.O_RDWR})
}

// prepareWriters is prepare for a sharded volume.
func (s *sim) prepareWriters(clients int) {
	m := &shardModel{turn: make(chan struct{}, 1), sizes: []int{0}, records: map[string]bool{}}
	m.apply(0, len(m.bytes), 0, func(int) int { return 0 }, true)
	for id := range clients {
		s.clients = append(s.clients, s.connect(id))
		s.writers = append(s.writers, &writer{s: s, c: s.clients[id], m: m})
	}
	s.waitUntil(time.Second, "")
	for i, name := range []string{"image", "log", "filled"} {
		r, err := createSharded(s.clients[0], name)
		if err != nil {
			s.t.Fatal(err)
		}
		m.gfids[i] = r.Iatt.GFID
		r.File.Close()
	}
}

func (w *writer) closeAll() {
	for i, f := range w.files {
		if w.files[i] = nil; f != nil {
			f.Close()
		}
	}
}

func (w *writer) openAll() error {
	for i, flags := range [...]uint32{syscall.O_RDWR, syscall.O_RDWR | syscall.O_APPEND, syscall.O_RDWR} {
		if w.files[i] == nil {
			r, err := w.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: w.m.gfids[i], Flags: flags})
			if err != nil {
				return err
			}
			w.files[i] = r.File
		}
	}
	return nil
}

func (w *writer) perform(st scenario.Step) {
	if w.c.isDead() {
		return
	}
	err := w.openAll()
	if err == nil {
		err = w.do(st)
	}
	w.s.logf("%s %v: %v", st.Actor, untimed(st), err)
	if err != nil && (w.s.calm && !w.s.moverDied.Load() || !w.s.errors && !w.s.small && !fop.IsDown(err)) {
		w.s.fail("%s %v: no fault explains %v", st.Actor, untimed(st), err)
	}
}

// write writes with write-back. If there are faults, it waits to learn whether the bricks have got the data.
func (w *writer) write(file, off int, data []byte) error {
	var sent chan error
	q := reqLater(func(fop.GFID) func(error) {
		sent = make(chan error, 1)
		return func(err error) { sent <- err }
	})
	_, err := w.files[file].Writev(ctx, &fop.WritevReq{Req: q, Off: int64(off), Data: data})
	if err == nil && sent != nil && (!w.s.calm || w.s.conf.moves) {
		err = <-sent
	}
	return err
}

func (w *writer) do(st scenario.Step) (err error) {
	m, numbers := w.m, [2]int{}
	for i, a := range st.Args {
		numbers[i] = a.Number()
	}
	off, n, end := numbers[0], numbers[1], numbers[0]+numbers[1]
	switch st.Verb {
	case "reopen":
		w.closeAll()
		return nil
	case "replace":
		return w.replace()
	case "purge":
		_, err = shard.Purge(ctx, w.c.sharder)
		w.s.logf("purge: %v", err) // a server would try again
		return nil
	case "fsync":
		_, err = w.files[imageFile].Fsync(ctx, &fop.FsyncReq{Req: req()})
		return err
	case "append":
		m.mu.Lock()
		record := fmt.Sprintf("<%04d>\n", len(m.records))
		m.records[record] = false
		m.mu.Unlock()
		err = w.write(logFile, 0, []byte(record))
		m.mu.Lock()
		defer m.mu.Unlock()
		m.records[record] = err == nil
		return err
	case "fill":
		err = w.write(filledFile, off, bytes.Repeat([]byte{1}, n))
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.mostFilled = max(m.mostFilled, end); err == nil {
			m.filled.Add(fop.Span{Off: int64(off), End: int64(end)})
		}
		return err
	}
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	switch st.Verb {
	case "write":
		m.value = m.value%255 + 1
		err = w.write(imageFile, off, bytes.Repeat([]byte{m.value}, n))
		m.apply(off, end, m.value, func(size int) int { return max(size, end) }, err == nil)
	case "punch":
		_, err = w.files[imageFile].Fallocate(ctx, &fop.FallocateReq{Req: req(), Off: int64(off), Len: int64(n),
			Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE})
		m.apply(off, end, 0, func(size int) int { return size }, err == nil)
	case "truncate":
		_, err = w.c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: m.gfids[imageFile], Size: uint64(off)})
		m.apply(off, len(m.bytes), 0, func(int) int { return off }, err == nil)
	case "read":
		err = w.checkImage()
	}
	return err
}

// replace renames a new file of three shards over the previous one.
func (w *writer) replace() error {
	name := fop.NewGFID().String()
	r, err := createSharded(w.c, name)
	if err != nil {
		return err
	}
	defer r.File.Close()
	if _, err = r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(name)}); err == nil {
		_, err = w.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: name,
			NewParent: fop.RootGFID, NewName: fmt.Sprint("replaced", w.c.id)})
	}
	return err
}

func readOpen(f xlator.File) ([]byte, error) {
	buf := make([]byte, 8<<10)
	r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return nil, err
	}
	return buf[:r.N], nil
}

func (w *writer) checkImage() error {
	r, err := w.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: w.m.gfids[imageFile]})
	if err != nil {
		return err
	}
	data, err := readOpen(w.files[imageFile])
	if err == nil && (!slices.Contains(w.m.sizes, len(data)) || !slices.Contains(w.m.sizes, int(r.Iatt.Size))) {
		w.s.fail("the image has size %d and %d bytes, want one of %v", r.Iatt.Size, len(data), w.m.sizes)
	}
	for i, b := range data {
		if !slices.Contains(w.m.bytes[i], b) {
			w.s.fail("the image has %d at offset %d, want one of %v", b, i, w.m.bytes[i])
			break
		}
	}
	return err
}

// finishWriters heals the volume, lets a server delete shards, and checks the files through a new client.
func (s *sim) finishWriters() {
	for set := 0; set < s.conf.sets && s.conf.replicas() > 1; set++ {
		if s.lostShards.Load() {
			o, err := s.healerOf(set, 951).Compare(ctx, fop.ShardDir)
			s.logf("a full heal of /.shard: %+v, %v", o, err)
		}
		s.healSet(set)
	}
	time.Sleep(10 * time.Second) // a brick that has just started takes every file for open
	w := &writer{s: s, c: s.connect(900), m: s.writers[0].m}
	defer w.c.Close()
	defer w.closeAll()
	_, err := shard.Purge(ctx, w.c.sharder)
	if err = cmp.Or(err, w.openAll()); err == nil {
		err = cmp.Or(w.checkImage(), w.checkLog(), w.checkFilled(), w.checkOrphans())
	}
	if err != nil {
		s.fail("at the end: %v", err)
	}
}

func (w *writer) checkLog() error {
	data, err := readOpen(w.files[logFile])
	for record := range strings.Lines(string(data)) {
		if _, ok := w.m.records[record]; !ok {
			return fmt.Errorf("the log has the torn or repeated record %q", record)
		}
		delete(w.m.records, record)
	}
	for _, succeeded := range w.m.records {
		if succeeded && err == nil {
			return fmt.Errorf("the log lacks records: %v", w.m.records)
		}
	}
	return err
}

func (w *writer) checkFilled() error {
	data, err := readOpen(w.files[filledFile])
	for _, s := range w.m.filled.All() {
		if err == nil && (len(data) < int(s.End) || len(data) > w.m.mostFilled || slices.Min(data[s.Off:s.End]) == 0) {
			return fmt.Errorf("the filled file is %v, want ones in %v and at most %d bytes", data, s, w.m.mostFilled)
		}
	}
	return err
}

// checkOrphans checks that every shard belongs to a file, unless a fault may have kept one from being queued.
func (w *writer) checkOrphans() error {
	for _, name := range shardNames(w.c) {
		g, _ := fop.ParseGFID(name[:36])
		if _, err := w.c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g}); err != nil && w.s.calm {
			return fmt.Errorf("the file of shard %s: %w", name, err)
		}
	}
	return nil
}

// shardNames lists the shards in /.shard.
func shardNames(c *client) []string {
	names, _ := listAll(&client{Xlator: c.volume}, fop.ShardDir, "", func() {})
	delete(names, fop.ShardQueueName)
	return sortedNames(names)
}
