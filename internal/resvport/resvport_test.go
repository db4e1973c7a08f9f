package resvport

import (
	"net"
	"os"
	"testing"
)

func TestDial(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	// Each of two servers gets more than half of the ports, so they have to share some.
	for range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		for range 200 {
			nc, err := Dial(t.Context(), nil, l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			if at := nc.LocalAddr().(*net.TCPAddr); !IsPrivileged(at.AddrPort().Port()) {
				t.Fatalf("connected from %v", at)
			}
		}
	}
}
