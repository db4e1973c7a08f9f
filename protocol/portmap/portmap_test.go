package portmap

import (
	"bytes"
	"net/netip"
	"syscall"
	"testing"

	"github.com/gofs/gofs/protocol/oncrpc"
)

var (
	nfs     = Program{100003, 3}
	testMap = Map{TCP: []Program{nfs}, Port: 2049}
	local   = netip.MustParseAddr("10.0.0.1")
)

func call(version, number uint32, args ...any) []byte {
	return oncrpc.NewCall(1, procedure(version, number), nil, args...).Datagram()
}

func TestAnswers(t *testing.T) {
	for i, c := range []struct {
		call []byte
		want any
	}{
		{call(2, getAddress, mapping{nfs, syscall.IPPROTO_TCP, 0}), uint32(2049)},
		{call(2, getAddress, mapping{nfs, syscall.IPPROTO_UDP, 0}), uint32(0)},
		{call(2, getAddress, mapping{Program{100021, 4}, syscall.IPPROTO_TCP, 0}), uint32(0)},
		{call(4, getAddress, rpcb{Program: nfs, Network: "tcp"}), "10.0.0.1.8.1"},
		{call(3, getAddress, rpcb{Program: nfs, Network: "udp"}), ""},
		{call(3, getAddress, rpcb{Program: nfs}), "10.0.0.1.8.1"},
		{call(2, dump), []any{true, mapping{nfs, syscall.IPPROTO_TCP, 2049}, false}},
	} {
		parsed, _, err := oncrpc.ParseCall(c.call)
		got := testMap.answer(parsed, syscall.IPPROTO_TCP, local)
		if want := (&oncrpc.Call{XID: 1}).Reply(c.want); err != nil || !bytes.Equal(got.Datagram(), want.Datagram()) {
			t.Errorf("call %d: got %x, %v; want %x", i, got, err, want)
		}
	}
}

// This also covers the header of a call, with its credential.
func FuzzAnswer(f *testing.F) {
	f.Add(call(4, getAddress, rpcb{Program: nfs, Network: "tcp"}))
	f.Add(call(2, set, mapping{}))
	f.Add(oncrpc.NewCall(1, oncrpc.Procedure{}, &oncrpc.User{Machine: "m", Groups: []uint32{1}}).Datagram())
	f.Fuzz(func(t *testing.T, record []byte) {
		c, reply, err := oncrpc.ParseCall(record)
		if c != nil {
			reply = testMap.answer(c, syscall.IPPROTO_TCP, local)
		}
		if (reply == nil) == (err == nil) {
			t.Errorf("reply %x, error %v", reply, err)
		}
	})
}
