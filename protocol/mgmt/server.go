package mgmt

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// MaxCalls is how many requests of one connection are worked on at once; further ones
// wait in the socket.
const MaxCalls = 64

// maxSubsSize bounds the bytes in the names of the volfiles that a client outside the pool watches.
const maxSubsSize = 4 << 10

// strangerIdle is how long what has not proven itself may be silent. Mounts that wait for changes ask each second.
const strangerIdle = 2 * time.Minute

// writeTimeout bounds how long a peer that does not read holds a connection.
const writeTimeout = 30 * time.Second

// A Route answers one method; Method.Handle makes it.
type Route struct {
	For    Access
	answer func(ctx context.Context, body json.RawMessage) (any, error)
	typed  any // func(context.Context, *Q) (R, error), for Method.Here
}

// MapError returns r with every error that it would send to a caller replaced by f(error).
func (r Route) MapError(f func(error) error) Route {
	answer := r.answer
	r.answer = func(ctx context.Context, body json.RawMessage) (any, error) {
		reply, err := answer(ctx, body)
		if err != nil {
			return nil, f(err)
		}
		return reply, nil
	}
	return r
}

// Routes are the methods that a server knows, by name.
type Routes map[string]Route

// A Conn is one client as the server sees it.
type Conn struct {
	// Tell, if not nil, is told of each request before it is answered, with the answer or the error. Only the opened of
	// Serve may set it.
	Tell func(method string, request json.RawMessage, answer any, err error)
	// MayWatch, if not nil, may refuse a subscription. It is set as Tell is.
	MayWatch func(ctx context.Context, volfile string) error
	// Hurried, if not nil, makes the context of a request that was sent InAHurry. It is set as Tell is.
	Hurried func(context.Context) context.Context
	// Calls, if not nil, is shared with other connections, and limits their requests in progress to its capacity. A
	// request counts until its answer has been sent. It is set as Tell is.
	Calls chan struct{}

	as    Access // what the client is
	nc    net.Conn
	out   chan []byte   // notifications
	ended chan struct{} // closed when the connection has ended

	sending sync.Mutex // keeps frames apart

	mu       sync.Mutex
	subs     map[string]bool // guarded by mu; the volfiles whose changes it is told of
	subsSize int             // guarded by mu; bytes in their names
}

// subscribe makes Notify of this volfile reach the client.
func (c *Conn) subscribe(ctx context.Context, volfile *NameReq) (None, error) {
	if c.MayWatch != nil {
		if err := c.MayWatch(ctx, volfile.Name); err != nil {
			return None{}, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.subs[volfile.Name] {
		if c.as == Anyone && c.subsSize+len(volfile.Name) > maxSubsSize {
			return None{}, Errorf("this connection watches too many volfiles")
		}
		c.subs[volfile.Name] = true
		c.subsSize += len(volfile.Name)
	}
	return None{}, nil
}

// Notify tells the client that a volfile has changed, if it asked for that. It does not
// block: a client that does not read its news is disconnected, and learns what it
// missed when it comes back.
func (c *Conn) Notify(volume string) {
	c.mu.Lock()
	wants := c.subs[volume]
	c.mu.Unlock()
	if !wants {
		return
	}
	body, err := json.Marshal(NameReq{volume})
	if err != nil {
		return // a string always marshals
	}
	frame, err := encode(&message{Method: pushVolfile, Body: body})
	if err != nil {
		return // far below MaxFrame
	}
	select {
	case c.out <- frame:
	default:
		c.nc.Close()
	}
}

// Serve answers requests on nc, whose first five bytes have been read. It returns when the client goes, ctx ends or the
// stream is damaged. Only the last is an error. as says what the client is, and so which of the routes it may use.
// Serve closes nc and returns when every call has returned. opened, if not nil, is told of the Conn first.
func Serve(ctx context.Context, nc net.Conn, routes Routes, as Access, opened func(*Conn)) error {
	ctx, cancel := context.WithCancel(ctx)
	c := &Conn{as: as, nc: nc, out: make(chan []byte, MaxCalls), ended: make(chan struct{}), subs: map[string]bool{}}
	own := Routes{} // a subscription belongs to the connection
	Subscribe.Handle(own, c.subscribe)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	defer stop()
	defer nc.Close()
	defer close(c.ended)
	wg.Go(c.write)
	if opened != nil {
		opened(c)
	}
	slots := make(chan struct{}, MaxCalls)
	if c.Calls == nil {
		c.Calls = make(chan struct{}, MaxCalls)
	}
	r := bufio.NewReader(nc)
	most := uint32(MaxFrame)
	if as == Anyone {
		most = strangerFrame
	}
	for {
		if as == Anyone {
			nc.SetReadDeadline(time.Now().Add(strangerIdle))
		}
		m, err := readMessage(r, most)
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
				return nil
			}
			return fmt.Errorf("management connection from %s: %w", nc.RemoteAddr(), err)
		}
		slots <- struct{}{}
		select {
		case c.Calls <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		wg.Go(func() {
			defer func() { <-c.Calls; <-slots }()
			c.answer(ctx, m, own, routes)
		})
	}
}

// write sends notifications until the connection ends.
func (c *Conn) write() {
	for {
		select {
		case <-c.ended:
			return
		case frame := <-c.out:
			c.send(frame)
		}
	}
}

func (c *Conn) send(frame []byte) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.nc.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := c.nc.Write(frame); err != nil {
		c.nc.Close() // the reader sees it and ends the connection
	}
}

// answer works on one request and sends its answer.
func (c *Conn) answer(ctx context.Context, q *message, tables ...Routes) {
	r := &message{ID: q.ID}
	body, err := c.call(ctx, q, tables)
	if err == nil {
		r.Body, err = json.Marshal(body)
	}
	if err != nil {
		if !errors.As(err, &r.Error) {
			r.Error = &Error{Code: CodeInternal, Message: err.Error()}
		}
		r.Body = nil
	}
	frame, err := encode(r)
	if err != nil {
		frame, err = encode(&message{ID: q.ID, Error: &Error{Code: CodeInternal, Message: err.Error()}})
		if err != nil {
			return // cannot be: two short strings
		}
	}
	c.send(frame)
}

// call finds the method in tables and calls it, if the client may use it.
func (c *Conn) call(ctx context.Context, q *message, tables []Routes) (any, error) {
	if q.Hurry && c.Hurried != nil {
		ctx = c.Hurried(ctx)
	}
	for _, t := range tables {
		r, ok := t[q.Method]
		if !ok || q.ID == 0 {
			continue
		}
		var answer any
		err := r.For.refusal(c.as)
		if err == nil {
			answer, err = r.answer(ctx, q.Body)
		}
		if c.Tell != nil {
			c.Tell(q.Method, q.Body, answer, err)
		}
		return answer, err
	}
	return nil, &Error{Code: CodeBadRequest,
		Message: fmt.Sprintf("unknown request %.64q; the process that was asked may run an older release", q.Method)}
}
