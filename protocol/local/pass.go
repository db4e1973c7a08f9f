package local

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

// PassConn passes a connection to the process that listens on a unix socket. The caller still has to close it.
func PassConn(c syscall.Conn, socket string) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	to, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return err
	}
	defer to.Close()
	closed := raw.Control(func(fd uintptr) { _, _, err = to.WriteMsgUnix([]byte{0}, syscall.UnixRights(int(fd)), nil) })
	return cmp.Or(closed, err)
}

// receiverPrefix begins the names of the sockets that Receive makes.
const receiverPrefix = "@gofs-receiver/"

// Receive gets a connection from another process of root's. ask has that process pass one to the socket.
func Receive(ctx context.Context, ask func(socket string) error) (net.Conn, error) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: receiverPrefix + rand.Text()})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	if err := ask(l.Addr().String()); err != nil {
		return nil, err
	}
	return PassedConns{&rootListener{l}}.Accept()
}

// IsReceiver reports whether socket has a name such as Receive gives.
func IsReceiver(socket string) bool { return strings.HasPrefix(socket, receiverPrefix) }

// PassedConns turns the listener of a unix socket into one for the connections that PassConn passes to it.
type PassedConns struct{ net.Listener }

// Accept implements net.Listener.
func (l PassedConns) Accept() (net.Conn, error) {
	for {
		nc, err := l.receive()
		if err != nil || nc.RemoteAddr() != nil {
			return nc, err
		}
		nc.Close() // it was reset on the way
	}
}

func (l PassedConns) receive() (net.Conn, error) {
	from, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	defer from.Close()
	from.SetReadDeadline(time.Now().Add(10 * time.Second))
	control := make([]byte, syscall.CmsgSpace(4))
	_, n, _, _, err := from.(*net.UnixConn).ReadMsgUnix(make([]byte, 1), control)
	var fds []int
	if messages, _ := syscall.ParseSocketControlMessage(control[:n]); len(messages) > 0 {
		fds, err = syscall.ParseUnixRights(&messages[0])
	}
	if len(fds) == 0 {
		return nil, fmt.Errorf("no connection was passed: %v", err)
	}
	f := os.NewFile(uintptr(fds[0]), "connection")
	defer f.Close()
	return net.FileConn(f)
}

// ProcessOf returns the process at the other end of a unix socket, or 0 if this one cannot see it.
func ProcessOf(nc net.Conn) (int, error) {
	c, ok := nc.(*net.UnixConn)
	if !ok {
		return 0, fmt.Errorf("%T is not a unix socket", nc)
	}
	who, err := peerOf(c)
	if err != nil {
		return 0, err
	}
	return int(who.Pid), nil
}
