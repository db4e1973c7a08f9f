package recovery

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The next process finds what the last one did not bring to the bricks, in its order, however often the ring was
// filled.
func TestUnsentChanges(t *testing.T) {
	f, err := NewMemory()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	m, err := OpenMemory(f)
	if err != nil {
		t.Fatal(err)
	}
	type entry struct {
		at   int
		text string
	}
	rng := rand.New(rand.NewPCG(1, 0))
	var unsent []entry
	data := bytes.Repeat([]byte("data of a write "), 1<<16)
	sum, refused := 0, 0
	for i := range 3000 {
		n := rng.IntN(len(data))
		c := &unsentChange{Kind: unsentWrite, GFID: fop.GFID{15: byte(i)}, Off: int64(i)}
		if at, ok := m.noteUnsent(c, data[:n]); ok {
			unsent, sum = append(unsent, entry{at, fmt.Sprint(i, " ", n)}), sum+n
		} else {
			refused++
		}
		for len(unsent) > 0 && (rng.IntN(3) == 0 || refused > 100) { // mostly in their order
			k := rng.IntN(min(len(unsent), 3))
			m.noteSent(unsent[k].at)
			unsent = slices.Delete(unsent, k, k+1)
			refused = 0
		}
	}
	if sum < 4*ringSize {
		t.Errorf("%d bytes went through a ring of %d", sum, ringSize)
	}
	m.Close()

	next, err := OpenMemory(f)
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	var found []string
	read := func() {
		found = nil
		next.unsent(func(c *unsentChange, got []byte, at int) {
			next.noteSent(at)
			found = append(found, fmt.Sprint(c.Off, " ", len(got)))
			if c.GFID != (fop.GFID{15: byte(c.Off)}) || !bytes.Equal(got, data[:len(got)]) {
				t.Errorf("change %d is not what it was", c.Off)
			}
		})
	}
	read()
	var want []string
	for _, e := range unsent {
		want = append(want, e.text)
	}
	if !slices.Equal(found, want) {
		t.Errorf("the next process finds %d changes\n%v, want %d\n%v", len(found), found, len(want), want)
	}
	if read(); len(found) != 0 {
		t.Errorf("%d changes are found twice", len(found))
	}
}

// FuzzUnsent reads a ring that a process left half written, or of another version.
func FuzzUnsent(f *testing.F) {
	file, err := NewMemory()
	if err != nil {
		f.Fatal(err)
	}
	defer file.Close()
	m, err := OpenMemory(file)
	if err != nil {
		f.Fatal(err)
	}
	defer m.Close()
	m.noteUnsent(&unsentChange{Kind: unsentWrite}, []byte("data"))
	f.Add(bytes.Clone(m.data[unsentAt : unsentAt+1024]))
	f.Fuzz(func(t *testing.T, b []byte) {
		clear(m.data[unsentAt : unsentAt+4096])
		copy(m.data[unsentAt:unsentAt+4096], b)
		m.unsent(func(c *unsentChange, data []byte, _ int) {
			if len(data) != int(c.Length) {
				t.Errorf("%d bytes of %d", len(data), c.Length)
			}
		})
	})
}

// In a distributed volume the last process may have left a file that it renamed with both names.
func TestUnsentRenameInterrupted(t *testing.T) {
	s := newSite(t)
	file, q := s.file(s.a, "old"), fop.Req{Caller: &fop.Caller{}}
	_, err := s.top.Link(background, &fop.LinkReq{Req: q, GFID: file.gfid, Parent: s.z.gfid, Name: "new"})
	if err != nil {
		t.Fatal(err)
	}
	c := &unsentChange{Kind: unsentRename, GFID: file.gfid, Parent: s.a.gfid, NewParent: s.z.gfid}
	s.leave(*c, file.gfid, "old/new")
	s.c.sendUnsent()
	r, err := s.top.Lookup(background, &fop.LookupReq{Req: q, Parent: s.z.gfid, Name: "new"})
	if err != nil || r.Iatt.Nlink != 1 {
		t.Errorf("the new name is not the only one: %+v, %v", r, err)
	}
}

// decisions notes the directories whose names are to be decided.
type decisions struct {
	xlator.Xlator
	dirs []fop.GFID
}

func (d *decisions) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	if q.What == fop.DecideNames {
		d.dirs = append(d.dirs, q.GFID)
	}
	return d.Xlator.Decide(ctx, q)
}

// A rename that looks done may have come to most replicas only. They are asked to agree on both directories, once.
func TestUnsentRenameIsDecided(t *testing.T) {
	s := newSite(t)
	file, top := s.file(s.z, "new"), &decisions{Xlator: s.c.top}
	s.c.top = top
	c := &unsentChange{Kind: unsentRename, GFID: file.gfid, Parent: s.a.gfid, NewParent: s.z.gfid}
	s.c.memory.noteUnsent(c, []byte("oldest/old"))
	s.c.memory.noteUnsent(c, []byte("old/new"))
	s.c.inheritReplayLog()
	s.c.awaitPass()
	if want := []fop.GFID{s.a.gfid, s.z.gfid}; !slices.Equal(top.dirs, want) {
		t.Errorf("names were decided in %v, want %v", top.dirs, want)
	}
}

// The next process reads a change with package binary, whichever of its fields are set.
func TestUnsentLayout(t *testing.T) {
	want := make([]byte, binary.Size(unsentChange{}))
	for i := range want {
		want[i] = byte(i + 1)
	}
	var c unsentChange
	if _, err := binary.Decode(want, binary.NativeEndian, &c); err != nil {
		t.Fatal(err)
	}
	if got := c.appendTo(nil); !bytes.Equal(got, want) {
		t.Errorf("a change is written as\n%v, want\n%v", got, want)
	}
}

// The replay log is bounded.
func TestReplayLogIsBounded(t *testing.T) {
	c, data := newSite(t).c, make([]byte, 1<<20)
	write := func() func(error) { return c.later(nil, &unsentChange{Kind: unsentWrite}, data)(fop.NewGFID()) }
	var dones []func(error)
	for done := write(); done != nil; done = write() {
		if dones = append(dones, done); len(dones)*len(data) > ringSize {
			t.Fatalf("%d MiB are on their way", len(dones))
		}
	}
	if len(dones) < 60 {
		t.Fatalf("only %d MiB may be on their way", len(dones))
	}
	if dones[0](nil); write() == nil {
		t.Error("what the bricks have got still counts")
	}
}
