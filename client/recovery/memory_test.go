package recovery

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// TestMemory: what one process records, the next one reads, whatever was freed and used again in between.
func TestMemory(t *testing.T) {
	f, err := NewMemory()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	open := func() *Memory {
		m, err := OpenMemory(f)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	m := open()
	m.SetHandshake([]byte("hello"))
	gfids := []fop.GFID{fop.NewGFID(), fop.NewGFID()}
	for i := range uint64(200) {
		m.NoteOpened(Opened{Flags: uint32(i), Number: i, GFID: gfids[i%2]})
	}
	for i := range uint64(200) {
		if i%3 != 0 {
			m.NoteClosed(i)
		}
	}
	m.NoteOpened(Opened{IsDir: true, Number: 1000, GFID: gfids[0]})
	lock := fop.LkReq{Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 7, PID: 8, Start: 9, End: 10, Flock: true}
	var held fop.LockTable
	for _, handle := range []uint64{3, 6} { // the second takes the first one's place
		m.ChangeLocks(gfids[0], func() fop.LockChange { return held.Record(gfids[0], handle, &lock) })
	}
	first, name, made := m.NextGraph(), m.Name(), m.gfid(4711)
	second := m.NextGraph()
	m.Close()

	m = open()
	defer m.Close()
	if got := m.Handshake(); string(got) != "hello" {
		t.Errorf("the kernel's first request is %q", got)
	}
	if m.Name() != name || m.gfid(4711) != made || m.gfid(4713) == made {
		t.Error("the next process makes other GFIDs of the same requests")
	}
	if got := m.NextGraph(); got != second || first == second {
		t.Errorf("the next process begins with graph %d after %d and %d", got, first, second)
	}
	left, locks := m.Left()
	var numbers []uint64
	for _, r := range left {
		numbers = append(numbers, r.Number)
		if !r.IsDir && (r.Number%3 != 0 || r.Flags != uint32(r.Number) || r.GFID != gfids[r.Number%2]) {
			t.Errorf("left open: %+v", r)
		}
	}
	if len(left) != 68 || !slices.Contains(numbers, 1000) {
		t.Errorf("%d files and directories are left open, want 68", len(left))
	}
	if l := locks[gfids[0]]; len(locks) != 1 || len(l) != 1 || l[0].Handle != 6 || l[0].Owner != 7 || l[0].End != 10 ||
		!l[0].Flock {
		t.Errorf("locks %+v", locks)
	}
}

// The next process gets each saved request once.
func TestSavedRequests(t *testing.T) {
	m := &Memory{data: make([]byte, savedAt+40)}
	if !m.SaveRequest([]byte("one")) || !m.SaveRequest([]byte("second")) || m.SaveRequest([]byte("x")) {
		t.Error("want room for exactly two requests")
	}
	for _, want := range []string{"[one second]", "[]"} {
		if got := fmt.Sprintf("%s", m.TakeRequests()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func FuzzTakeRequests(f *testing.F) {
	m := &Memory{data: make([]byte, savedAt+64)}
	f.Add([]byte("\x0b\x00\x00\x00\x00\x00\x00\x00\xff\x00\x00\x00\x00\x00\x00\x00one"))
	f.Fuzz(func(_ *testing.T, area []byte) {
		copy(m.data[savedAt:], area)
		m.SaveRequest([]byte("more"))
		m.TakeRequests()
	})
}
