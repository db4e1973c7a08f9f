package tuning

import (
	"syscall"
	"testing"
	"time"
)

// On a busy machine nearly all waits are left out. On a quiet one they come back.
func TestBackoff(t *testing.T) {
	var b backoff
	waits := func(came func(i int) bool) (n int) {
		for i := range 1000 {
			if !b.skips() {
				n++
				b.note(came(i))
			}
		}
		return n
	}
	if n := waits(func(int) bool { return false }); n > 25 {
		t.Errorf("%d of 1,000 waits were made, all in vain", n)
	}
	if n := waits(func(i int) bool { return i%100 != 99 }); n < 900 {
		t.Errorf("%d of 1,000 waits were made, though few were in vain", n)
	}
}

// An EagerReader reads what is there, but not for ever: the runtime's poller gets its turn.
func TestEagerReader(t *testing.T) {
	t.Setenv("GOFS_PLAIN", "")
	from, to := newPipe(t)
	eager, got := NewEagerReader(rawOf(t, from)), make([]byte, 1)
	if n, err := eager.Read(got); err != syscall.EAGAIN {
		t.Fatalf("from an empty pipe: %d bytes, %v", n, err)
	}
	if _, err := to.WriteString("ab"); err != nil {
		t.Fatal(err)
	}
	for tries := 0; got[0] != 'a'; tries++ { // on a slow machine the poller's turn may come first
		if _, err := eager.Read(got); tries == 1000 {
			t.Fatalf("read %q, %v", got, err)
		}
	}
	time.Sleep(pollerEvery)
	if _, err := eager.Read(got); err != syscall.EAGAIN {
		t.Fatalf("at the poller's turn: %q, %v", got, err)
	}
	if _, err := readerOf(t, from).Read(got); err != nil || got[0] != 'b' {
		t.Errorf("the Reader got %q, %v", got, err)
	}
}
