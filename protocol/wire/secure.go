package wire

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
)

// ReadPreamble reads one of the expected preambles, and not more. Errors wrap ErrMalformed.
func ReadPreamble(r io.Reader, expected ...string) (string, error) {
	var b [len(Preamble)]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return "", fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if !slices.Contains(expected, string(b[:])) {
		return "", fmt.Errorf("%w: the connection begins with %q", ErrMalformed, b)
	}
	return string(b[:]), nil
}

const (
	// record is the most that one record of TLS holds.
	record = 16 << 10
	// recordsAtOnce is how many bytes of records one system call takes.
	recordsAtOnce = 256 << 10
)

// Records is the stream below TLS. Package tls would make a system call for each record, and wake the other end each
// time. That costs more than encrypting it.
type Records struct {
	net.Conn
	in *bufio.Reader // of Read; nil until much comes at once

	mu   sync.Mutex // the reader writes, too: alerts, and answers to new keys
	held bool       // guarded by mu; what is written is gathered in out
	out  []byte     // guarded by mu
}

func (r *Records) Read(p []byte) (int, error) {
	if r.in != nil {
		return r.in.Read(p)
	}
	n, err := r.Conn.Read(p)
	if n >= record {
		r.in = bufio.NewReaderSize(r.Conn, recordsAtOnce)
	}
	return n, err
}

func (r *Records) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.held {
		return r.Conn.Write(p)
	}
	if r.out = append(r.out, p...); len(r.out) < recordsAtOnce {
		return len(p), nil
	}
	return len(p), r.flush()
}

// hold begins to gather records, or ends that and writes them.
func (r *Records) hold(held bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held = held
	return r.flush()
}

// flush writes what was gathered. mu is held.
func (r *Records) flush() (err error) {
	if len(r.out) > 0 {
		_, err = r.Conn.Write(r.out)
	}
	r.out = r.out[:0]
	return err
}

// Secure is an encrypted stream for a Writer. Its Conn runs over Records.
type Secure struct {
	*tls.Conn
	buf []byte // of WriteBuffers
}

// Close does not say goodbye in TLS, which would wait for an end that reads no more. Frames show if they were cut off.
func (s *Secure) Close() error { return s.NetConn().Close() }

// WriteBuffers writes all of b, and leaves b as it is. Small pieces share records. One goroutine at a time may call it.
func (s *Secure) WriteBuffers(b net.Buffers) (n int64, err error) {
	below := s.NetConn().(*Records)
	err = below.hold(true)
	write := func(p []byte) {
		if len(p) > 0 && err == nil {
			_, err = s.Write(p)
		}
	}
	s.buf = s.buf[:0]
	for _, piece := range b {
		n += int64(len(piece))
		if len(s.buf)+len(piece) > record {
			write(s.buf)
			s.buf = s.buf[:0]
		}
		if len(piece) > record {
			write(piece)
		} else {
			s.buf = append(s.buf, piece...)
		}
	}
	write(s.buf)
	return n, cmp.Or(err, below.hold(false))
}
