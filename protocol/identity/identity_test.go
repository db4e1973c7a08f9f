package identity

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// process is a Self with the fingerprint of its key.
type process struct {
	*Self
	key string
}

func newProcess(t *testing.T, name string, secrets ...[]byte) process {
	t.Helper()
	key, err := Open(filepath.Join(t.TempDir(), "key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	s, err := key.Self(name, secrets...)
	if err != nil {
		t.Fatal(err)
	}
	return process{s, key.Fingerprint()}
}

// issued is a process that a member trusts.
func issued(t *testing.T, name string, secrets ...[]byte) process {
	t.Helper()
	c, err := Issue(name, secrets...)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.Self()
	if err != nil {
		t.Fatal(err)
	}
	key, err := parseKey(c.Key)
	if err != nil {
		t.Fatal(err)
	}
	return process{s, (&Key{key}).Fingerprint()}
}

// meet has two processes begin an encrypted stream, and returns what each finds out of the other.
func meet(t *testing.T, caller, answerer process) (seen, seenBack *Peer) {
	t.Helper()
	here, there := net.Pipe()
	defer here.Close()
	defer there.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		nc, p, err := answerer.Answer(ctx, there)
		if seenBack = p; err == nil {
			_, err = nc.Write([]byte("text"))
		}
		done <- err
	}()
	nc, seen, err := caller.Encrypt(ctx, here)
	if err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 4)
	if _, err := nc.Read(buf); err != nil || string(buf) != "text" {
		t.Errorf("read %q, %v", buf, err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	return seen, seenBack
}

// A daemon that knows the pool's secret is a member. One of another pool is not; one that is alone has its own.
func TestMembers(t *testing.T) {
	secret, other := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	a := newProcess(t, "a", secret)
	for name, c := range map[string]struct {
		b      process
		member bool
	}{
		"the same pool": {newProcess(t, "b", secret), true},
		"another pool":  {newProcess(t, "b", other), false},
		"a mount":       {issued(t, "b", secret), true},
		"a stranger's":  {issued(t, "b", other), false},
	} {
		seen, back := meet(t, a, c.b)
		if seen.Member != c.member || seen.Name != "b" || seen.Key != c.b.key {
			t.Errorf("%s: the caller sees %+v", name, seen)
		}
		if back.Member != c.member || back.Name != "a" || back.Key != a.key {
			t.Errorf("%s: the answerer sees %+v", name, back)
		}
	}
}

// The key stays, only root can read it, and a file that is none is not replaced: others know the daemon by it.
func TestKeyFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key.pem")
	first, err := Open(file)
	if err != nil {
		t.Fatal(err)
	}
	again, err := Open(file)
	if err != nil || again.Fingerprint() != first.Fingerprint() {
		t.Errorf("the second start has another key: %v", err)
	}
	if s, err := os.Stat(file); err != nil || s.Mode() != 0o600 {
		t.Errorf("the file's mode is %v, %v", s.Mode(), err)
	}
	if err := os.WriteFile(file, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(file); err == nil {
		t.Error("a damaged file was taken for a key")
	}
}

// After a new secret the old one proves nothing. A process that has missed the change still recognizes the servers.
func TestNewSecret(t *testing.T) {
	old, next := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	behind, back := meet(t, newProcess(t, "a", old, next), issued(t, "b", old))
	if behind.Member || !behind.Former || !back.Member {
		t.Errorf("with the old secret: %+v; with both: %+v", behind, back)
	}
	forked, _ := meet(t, newProcess(t, "a", old, next), newProcess(t, "b", old, make([]byte, 32)))
	if forked.Member || !forked.Former {
		t.Errorf("with another later secret: %+v", forked)
	}
}

// Each server shows its certificate to all. It is of no use behind another key's.
func TestBorrowedCertificate(t *testing.T) {
	a, thief := newProcess(t, "a", bytes.Repeat([]byte{1}, 32)), newProcess(t, "a", make([]byte, 32))
	thief.certificate.Certificate = append(thief.certificate.Certificate, a.certificate.Certificate...)
	if seen, _ := meet(t, a, thief); seen.Member || seen.Former {
		t.Errorf("the thief is %+v", seen)
	}
}

// A certificate that is made today holds on a machine whose clock says 2000, as synctest's does.
func TestClocksApart(t *testing.T) {
	secret := bytes.Repeat([]byte{1}, 32)
	today := newProcess(t, "a", secret)
	synctest.Test(t, func(t *testing.T) {
		if seen, back := meet(t, today, newProcess(t, "b", secret)); !seen.Member || !back.Member {
			t.Errorf("%+v, %+v", seen, back)
		}
	})
}
