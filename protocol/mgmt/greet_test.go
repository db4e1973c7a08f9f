package mgmt

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// meeting runs both ends of a greeting and returns what each makes of it.
func meeting(t *testing.T, greet func(net.Conn) error, meet func(net.Conn) error) (caller, answerer error) {
	t.Helper()
	here, there := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer there.Close()
		kind, err := ReadKind(there)
		if err != nil || kind != KindRaft {
			answerer = errors.Join(err, errors.New("wrong kind"))
			return
		}
		answerer = meet(there)
	}()
	caller = greet(here)
	here.Close()
	<-done
	return caller, answerer
}

// greetBoth lets a caller, a with boot number 3, and an answerer, b with 4, meet.
func greetBoth(t *testing.T, admitAnswerer, admitCaller Admit) (caller, answerer error) {
	t.Helper()
	return meeting(t,
		func(c net.Conn) error { return Greet(t.Context(), c, KindRaft, Standing{Boot: 3}, "b", admitAnswerer) },
		func(c net.Conn) error { return Meet(t.Context(), c, Standing{Boot: 4}, "a", admitCaller) })
}

func TestGreet(t *testing.T) {
	all := func(string, uint64) error { return nil }
	none := func(err error) Admit { return func(string, uint64) error { return err } }
	only := func(who string, number uint64) Admit {
		return func(id string, boot uint64) error {
			if id != who || boot != number {
				t.Errorf("%s with %d is seen as %s with %d", who, number, id, boot)
			}
			return nil
		}
	}
	if err, err2 := greetBoth(t, only("b", 4), only("a", 3)); err != nil || err2 != nil {
		t.Errorf("greeting: %v, %v", err, err2)
	}
	if err, err2 := greetBoth(t, all, none(ErrOutdated)); !errors.Is(err, ErrOutdated) || err2 == nil {
		t.Errorf("an outdated caller is told %v, the answerer returns %v", err, err2)
	}
	if err, err2 := greetBoth(t, all, none(ErrNotMember)); !errors.Is(err, ErrNotMember) || err2 == nil {
		t.Errorf("a detached caller is told %v, the answerer returns %v", err, err2)
	}
	if err, err2 := greetBoth(t, none(ErrOutdated), all); !errors.Is(err, ErrOutdated) ||
		!errors.Is(err2, ErrOutdated) {
		t.Errorf("an outdated answerer: %v, %v", err, err2)
	}
}

func TestGreetSilence(t *testing.T) {
	here, there := net.Pipe()
	defer there.Close()
	go ReadKind(there)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := Greet(ctx, here, KindPeer, Standing{}, "b", func(string, uint64) error { return nil }); err == nil {
		t.Error("a daemon that says nothing was greeted")
	}
	here.Close()
}

func TestOtherProtocolIsRefused(t *testing.T) {
	old, ours := net.Pipe()
	defer old.Close()
	met := make(chan error)
	go func() { met <- Meet(t.Context(), ours, Standing{}, "old", func(string, uint64) error { return nil }) }()
	frame, _ := encode(&message{Body: []byte(`{"boot":1}`)})
	old.Write(frame)
	_, told := hear(old)
	for _, err := range []error{told, <-met} {
		if err == nil || !strings.Contains(err.Error(), "install the same gofs") {
			t.Errorf("got %v, want a refusal with advice", err)
		}
	}
}

// Both daemons learn that one of them cannot work at the pool's level, whichever knows that level, and whichever calls.
func TestGreetLevels(t *testing.T) {
	all := func(string, uint64) error { return nil }
	at := func(level, oldest, newest feature.Level) Standing {
		return Standing{Level: level, Levels: feature.Range{Oldest: oldest, Newest: newest}}
	}
	for name, c := range map[string]struct {
		a, b Standing
		want string
	}{
		"during an upgrade":          {at(0, 0, 0), at(0, 0, 1), ""},
		"has not heard of the raise": {at(0, 0, 1), at(1, 0, 1), ""},
		"downgraded while offline":   {at(0, 0, 0), at(1, 0, 1), "too old"},
		"two releases ahead":         {at(0, 0, 0), at(1, 1, 2), "too old"},
	} {
		for _, ends := range [][2]Standing{{c.a, c.b}, {c.b, c.a}} {
			caller, answerer := meeting(t,
				func(nc net.Conn) error { return Greet(t.Context(), nc, KindRaft, ends[0], "b", all) },
				func(nc net.Conn) error { return Meet(t.Context(), nc, ends[1], "a", all) })
			for _, err := range []error{caller, answerer} {
				if c.want == "" && err != nil ||
					c.want != "" && (!errors.Is(err, ErrLevel) || !strings.Contains(err.Error(), c.want)) {
					t.Errorf("%s: got %v, want %q", name, err, c.want)
				}
			}
		}
	}
}
