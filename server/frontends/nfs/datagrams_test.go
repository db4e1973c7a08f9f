package nfs

import (
	"bytes"
	"encoding/binary"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/oncrpc"
)

// askOverUDP makes one call from a new port of 127.0.0.2.
func (s *testServer) askOverUDP(p oncrpc.Procedure, args ...any) (oncrpc.Values, error) {
	socket, err := net.DialUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 2)}, s.datagrams.LocalAddr().(*net.UDPAddr))
	check(s.t, err)
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(time.Minute))
	socket.Write(oncrpc.NewCall(uint32(time.Now().UnixNano()), p, &oncrpc.User{}, args...).Datagram())
	record := make([]byte, 1000)
	n, err := socket.Read(record[4:])
	check(s.t, err)
	binary.BigEndian.PutUint32(record, 1<<31|uint32(n))
	return oncrpc.ReadReply(bytes.NewReader(record), len(record))
}

// A BSD mounts and locks over UDP, and asks for the exports in version 1.
func TestDatagrams(t *testing.T) {
	c := newContest(t)
	ask := func(program, version, number uint32, args []any, results ...any) {
		t.Helper()
		values, err := c.askOverUDP(oncrpc.Procedure{Program: program, Version: version, Number: number}, args...)
		check(t, err)
		check(t, values.Decode(results...))
	}
	var s status
	var top []byte
	var path string
	if ask(mountProgram, 1, listExports, nil, new(bool), &path); !strings.HasSuffix(path, "/v") {
		t.Errorf("the first export is %q", path)
	}
	if ask(mountProgram, 1, mount, []any{"/v"}, &s); s != status(syscall.EINVAL) {
		t.Errorf("a mount for version 2 of NFS: %v", s)
	}
	ask(mountProgram, version, mount, []any{"/v"}, &s, &top)
	lock := netLock{Caller: "bsd", Owner: []byte("o")}
	c.dialFrom(2).do(lookup, top, "f")(&lock.Handle)

	var outcome lockStatus
	ask(lockProgram, lockVersion, nlmLock, []any{cookie{}, false, true, lock, false, int32(1)}, new(cookie), &outcome)
	if c.wantFree(false, "while it is held"); outcome != granted {
		t.Errorf("LOCK: %v", outcome)
	}
	ask(lockProgram, lockVersion, nlmUnlock, []any{cookie{}, lock}, new(cookie), &outcome)
	c.wantFree(true, "after UNLOCK")

	if _, err := c.askOverUDP(oncrpc.Procedure{Program: nfsProgram, Version: version}); err == nil {
		t.Error("NFS is served over UDP")
	}
}

// Senders can be forged, so there is a limit to them, and reaching it takes nothing from connections.
func TestUDPPeersAreLimited(t *testing.T) {
	t.Parallel()
	s, began := newServer(t), time.Now()
	null := oncrpc.NewCall(1, oncrpc.Procedure{Program: lockProgram, Version: lockVersion}, &oncrpc.User{}).Datagram()
	ask := func(n int, patience time.Duration) error {
		from := &net.UDPAddr{IP: net.IPv4(127, 0, 0, byte(1+n%200))}
		socket, err := net.DialUDP("udp", from, s.datagrams.LocalAddr().(*net.UDPAddr))
		check(t, err)
		t.Cleanup(func() { socket.Close() })
		socket.SetDeadline(time.Now().Add(patience))
		socket.Write(null)
		_, err = socket.Read(make([]byte, 100))
		return err
	}
	for n := range mostPeers {
		check(t, ask(n, time.Minute))
	}
	if ask(mostPeers, time.Second) == nil && time.Since(began) < peerIdleTime {
		t.Error("one sender too many has got an answer")
	}
	s.mounted()
}
