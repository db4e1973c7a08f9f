package wire

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/xlator"
)

// Several senders mix frames of all sizes. Each one's arrive whole and in order, whether they are read or skipped.
func TestSlices(t *testing.T) {
	const senders, rounds = 4, 3
	sizes := []int{0, 3*SliceSize + 1, 100, SliceSize, MaxInterjected, 2 * SliceSize, MaxInterjected + 1, SliceSize + 1}
	payload := func(h Header) []byte { return bytes.Repeat([]byte{byte(h.ID*senders + h.Handle)}, int(h.Payload)) }
	var pool xlator.Pool
	here, there := net.Pipe()
	w, r := NewWriter(here), NewReader(iotest.HalfReader(there), &pool)
	w.Sliced = true
	var sending sync.WaitGroup
	for sender := range uint64(senders) {
		sending.Go(func() {
			for id, size := range slices.Repeat(sizes, rounds) {
				h := Header{Kind: KindRequest, ID: uint64(id), Handle: sender, Payload: uint32(size)}
				w.SendTogether(h, pool.Get(HeaderSize), payload(h))
			}
		})
	}
	var next [senders]uint64
	frames, interjected := 0, 0
	receive := func(h Header, _ *xlator.Buf) error {
		if frames++; h.ID != next[h.Handle] {
			t.Errorf("sender %d: frame %d, want %d", h.Handle, h.ID, next[h.Handle])
		}
		if next[h.Handle]++; h.ID%3 == 2 {
			return r.Discard()
		}
		got := make([]byte, h.Payload)
		err := r.Payload(got)
		if !bytes.Equal(got, payload(h)) {
			t.Errorf("the payload of %+v differs", h)
		}
		return err
	}
	r.Interjected = func(h Header, m *xlator.Buf) error { interjected++; return receive(h, m) }
	for frames < senders*rounds*len(sizes) {
		h, m, err := r.Next()
		if err == nil {
			err = receive(h, m)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	sending.Wait()
	w.Close()
	t.Logf("%d of %d frames came between two slices", interjected, frames)
}

func bare(h Header) []byte {
	b := make([]byte, HeaderSize)
	h.put(b)
	return b
}

func TestBetweenSlices(t *testing.T) {
	first := append(bare(Header{Kind: KindReply, Payload: SliceSize + 1}), make([]byte, SliceSize)...)
	rest := append(bare(Header{Kind: KindSlice}), 7)
	for name, c := range map[string]struct {
		then  []byte
		pings int
		want  error
	}{
		"nothing":        {rest, 0, nil},
		"pings":          {slices.Concat(bare(Header{Kind: KindPing}), bare(Header{Kind: KindPing}), rest), 2, nil},
		"the end":        {nil, 0, io.ErrUnexpectedEOF},
		"a long message": {bare(Header{Kind: KindReply, Message: MaxInterjected + 1}), 0, ErrMalformed},
		"another bulk":   {first, 0, ErrMalformed},
	} {
		r, pings := NewReader(bytes.NewReader(slices.Concat(first, c.then)), &xlator.Pool{}), 0
		r.Interjected = func(Header, *xlator.Buf) error { pings++; return nil }
		got := make([]byte, SliceSize+1)
		_, _, err := r.Next()
		if err == nil {
			err = r.Payload(got)
		}
		if !errors.Is(err, c.want) || pings != c.pings || err == nil && got[SliceSize] != 7 {
			t.Errorf("%s: %d frames and %v, want %d and %v", name, pings, err, c.pings, c.want)
		}
	}
}

// A client must not be able to hold the memory of a payload by sending only pings.
func TestMissingSliceIsStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		r := NewReader(there, &xlator.Pool{})
		r.Interjected = func(Header, *xlator.Buf) error { return nil }
		go func() {
			r.Next()
			r.Discard()
		}()
		here.Write(append(bare(Header{Kind: KindRequest, Payload: 2 * SliceSize}), make([]byte, SliceSize)...))
		for range 60 {
			time.Sleep(time.Second)
			here.Write(bare(Header{Kind: KindPing}))
		}
		if synctest.Wait(); r.Stuck(time.Now()) != time.Minute {
			t.Errorf("stuck for %v", r.Stuck(time.Now()))
		}
		here.Close()
	})
}
