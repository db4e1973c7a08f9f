package tuning

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxPieces is how many buffers one sendmsg(2) takes (IOV_MAX).
const maxPieces = 1024

// Small files are messages of some hundred bytes, and waking threads for them was most of what they cost. Two things
// wake threads in package net, and are left out here:
//
//   - The Go runtime is told of each system call, which wakes its monitor thread if the process was at rest before.
//     These calls never block, as the sockets are asked not to, so the runtime need not know.
//   - The runtime asks of each socket to be told when there is room to write. A Unix socket tells that each time the
//     other end has read something, and so woke a thread of the sender for each message. See unixConn.

// Conn takes c over and returns a connection to use in its place, with a method WriteBuffers (see stream). Connections
// other than TCP's and Unix's are returned as they are.
func Conn(c net.Conn) (net.Conn, error) {
	if !Sockets.On() {
		return c, nil
	}
	switch c := c.(type) {
	case *net.TCPConn:
		raw, err := c.SyscallConn()
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		t := &tcpConn{TCPConn: c}
		t.in, t.out, t.recv, t.send = raw.Read, raw.Write, t.receive, t.transmit
		return t, nil
	case *net.UnixConn:
		return adoptUnix(c)
	}
	return c, nil
}

// tcpConn waits as the runtime does: TCP tells that there is room only if a write ran out of it.
type tcpConn struct {
	*net.TCPConn
	stream
}

func (c *tcpConn) Read(p []byte) (int, error)  { return c.stream.Read(p) }
func (c *tcpConn) Write(p []byte) (int, error) { return c.stream.Write(p) }

// turns calls f until it returns true, and waits before each further time until the socket may be ready. It returns an
// error if the connection was closed or a deadline has passed. It is Read or Write of a syscall.RawConn, whose
// descriptor f gets.
type turns func(f func(fd uintptr) bool) error

// stream is the part of a connection that moves bytes. One goroutine reads and one writes at a time; others wait.
type stream struct {
	in, out    turns
	recv, send func(uintptr) bool // what in and out call: receive and transmit

	reading sync.Mutex // guards what a read is about
	buf     []byte
	n       int
	errno   syscall.Errno

	writing sync.Mutex // guards what a write is about
	iov     []syscall.Iovec
	rest    []syscall.Iovec // of iov, not written yet
	sent    int64
	failed  syscall.Errno
}

// Read is net.Conn's.
func (s *stream) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	s.reading.Lock()
	defer s.reading.Unlock()
	s.buf, s.n, s.errno = p, 0, 0
	err := s.in(s.recv)
	s.buf = nil
	switch {
	case err != nil:
		return 0, err
	case s.errno != 0:
		return 0, os.NewSyscallError("recv", s.errno)
	case s.n == 0:
		return 0, io.EOF
	}
	return s.n, nil
}

// receive tries once to fill buf.
func (s *stream) receive(fd uintptr) bool {
	for {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&s.buf[0])),
			uintptr(len(s.buf)), syscall.MSG_DONTWAIT, 0, 0)
		switch errno {
		case 0:
			s.n = int(n)
			return true
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			s.errno = errno
			return true
		}
	}
}

// Write is net.Conn's.
func (s *stream) Write(p []byte) (int, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.iov = appendPiece(s.iov[:0], p)
	n, err := s.write()
	return int(n), err
}

// WriteBuffers writes all of b in as few system calls as there can be, and leaves b as it is.
func (s *stream) WriteBuffers(b net.Buffers) (int64, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.iov = s.iov[:0]
	for _, p := range b {
		s.iov = appendPiece(s.iov, p)
	}
	return s.write()
}

func appendPiece(iov []syscall.Iovec, p []byte) []syscall.Iovec {
	if len(p) == 0 {
		return iov
	}
	v := syscall.Iovec{Base: &p[0]}
	v.SetLen(len(p))
	return append(iov, v)
}

// write writes iov. It is called with writing held.
func (s *stream) write() (int64, error) {
	if len(s.iov) == 0 {
		return 0, nil
	}
	s.rest, s.sent, s.failed = s.iov, 0, 0
	err := s.out(s.send)
	s.rest = nil
	clear(s.iov) // the memory is its owner's again
	if err != nil {
		return s.sent, err
	}
	if s.failed != 0 {
		return s.sent, os.NewSyscallError("send", s.failed)
	}
	return s.sent, nil
}

// transmit writes what is left until the socket is full.
func (s *stream) transmit(fd uintptr) bool {
	for len(s.rest) > 0 {
		m := syscall.Msghdr{Iov: &s.rest[0]}
		setLen(&m.Iovlen, min(len(s.rest), maxPieces))
		n, _, errno := syscall.RawSyscall(syscall.SYS_SENDMSG, fd, uintptr(unsafe.Pointer(&m)),
			syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL)
		switch errno {
		case 0:
			s.sent += int64(n)
			s.advance(int(n))
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			s.failed = errno
			return true
		}
	}
	return true
}

// advance takes n bytes off rest.
func (s *stream) advance(n int) {
	for n > 0 {
		v := &s.rest[0]
		if n < int(v.Len) {
			v.Base = (*byte)(unsafe.Add(unsafe.Pointer(v.Base), n))
			v.SetLen(int(v.Len) - n)
			return
		}
		n -= int(v.Len)
		s.rest = s.rest[1:]
	}
}

// setLen sets a length in a structure of the kernel's, whose type is another one on processors of 32 bits.
func setLen[T uint32 | uint64](to *T, n int) { *to = T(n) }
