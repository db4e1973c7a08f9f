package mgmt

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"
)

// ErrConnection is in the chain of every error that is the connection's fault: the
// daemon was not reached, or went away before it answered.
var ErrConnection = errors.New("no connection to the daemon")

// A Client is a connection to a daemon (or to a brick's admin socket). All methods
// may be called concurrently.
type Client struct {
	conn net.Conn
	out  chan []byte   // frames for write
	lost chan struct{} // closed when the connection is gone
	done chan struct{} // closed when read and write have returned

	mu    sync.Mutex
	last  uint64                     // guarded by mu
	calls map[uint64]chan<- *message // guarded by mu; nil once the connection is gone
	subs  map[string][]chan struct{} // guarded by mu; by volume
	err   error                      // guarded by mu; why the connection is gone
}

// Dial connects to the daemon at addr: host:port, or the path of a unix socket.
// Errors are in the chain of ErrConnection. It does not encrypt: identity.Source.Dial is for other machines.
func Dial(ctx context.Context, addr string) (*Client, error) {
	network := "tcp"
	if strings.HasPrefix(addr, "/") {
		network = "unix"
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, network, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConnection, err)
	}
	return NewClient(conn)
}

// NewMember returns a Client on a stream that Greet has opened to another daemon of the pool.
func NewMember(conn net.Conn) *Client { return newClient(conn) }

// NewClient greets and returns a Client on conn, which it owns from then on.
func NewClient(conn net.Conn) (*Client, error) {
	if _, err := conn.Write([]byte(Magic + string(KindMgmt))); err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: %w", ErrConnection, err)
	}
	return newClient(conn), nil
}

func newClient(conn net.Conn) *Client {
	c := &Client{
		conn:  conn,
		out:   make(chan []byte),
		lost:  make(chan struct{}),
		done:  make(chan struct{}),
		calls: map[uint64]chan<- *message{},
		subs:  map[string][]chan struct{}{},
	}
	go c.read()
	return c
}

// Close ends the connection; calls that wait return ErrConnection.
func (c *Client) Close() error {
	err := c.conn.Close()
	<-c.done
	return err
}

// Done is closed when the connection is gone.
func (c *Client) Done() <-chan struct{} { return c.done }

// write sends frames until the connection ends. It has no caller's deadline: one that was cut off in the middle of a
// frame would end the connection for all others.
func (c *Client) write() {
	for {
		select {
		case <-c.lost:
			return
		case frame := <-c.out:
			c.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := c.conn.Write(frame); err != nil {
				c.conn.Close() // read sees it
				return
			}
		}
	}
}

// read delivers answers and news until the connection ends.
func (c *Client) read() {
	defer close(c.done)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer close(c.lost)
	writer.Go(c.write)
	r := bufio.NewReader(c.conn)
	for {
		m, err := readMessage(r, MaxFrame)
		if err != nil {
			c.fail(err)
			return
		}
		c.mu.Lock()
		if m.ID != 0 {
			if ch := c.calls[m.ID]; ch != nil {
				delete(c.calls, m.ID)
				ch <- m // has room for one
			}
		} else if m.Method == pushVolfile {
			var q NameReq
			if json.Unmarshal(m.Body, &q) == nil {
				wake(c.subs[q.Name])
			}
		}
		c.mu.Unlock()
	}
}

// wake puts a token into every channel that has none.
func wake(chans []chan struct{}) {
	for _, ch := range chans {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// fail ends everything that waits for this connection.
func (c *Client) fail(err error) {
	c.conn.Close()
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		err = errors.New("connection closed")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = fmt.Errorf("%w: %w", ErrConnection, err)
	for _, ch := range c.calls {
		close(ch)
	}
	c.calls = nil
	for _, chans := range c.subs {
		for _, ch := range chans {
			close(ch)
		}
	}
	c.subs = nil
}

// call sends one request and waits for its answer.
func (c *Client) call(ctx context.Context, method string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encoding %s: %w", method, err)
	}
	ch := make(chan *message, 1)
	id, err := c.register(ch)
	if err != nil {
		return err
	}
	if err := c.send(ctx, &message{ID: id, Method: method, Body: body, Hurry: inAHurry(ctx)}); err != nil {
		c.forget(id)
		return err
	}
	select {
	case m, ok := <-ch:
		if !ok {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.err
		}
		if m.Error != nil {
			return m.Error
		}
		if err := json.Unmarshal(m.Body, out); err != nil {
			return fmt.Errorf("cannot decode the reply to %s: %w", method, err)
		}
		return nil
	case <-ctx.Done():
		c.forget(id)
		return ctx.Err()
	}
}

func (c *Client) register(ch chan<- *message) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls == nil {
		return 0, c.err
	}
	c.last++
	c.calls[c.last] = ch
	return c.last, nil
}

func (c *Client) forget(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.calls, id)
}

func (c *Client) send(ctx context.Context, m *message) error {
	frame, err := encode(m)
	if err != nil {
		return err
	}
	select {
	case c.out <- frame:
		return nil
	case <-c.lost:
		return fmt.Errorf("%w: connection closed", ErrConnection)
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrConnection, ctx.Err())
	}
}

// Ask passes a question on to a process, with parameters and answer as they are on the wire. The method has one of the
// Ask... names.
func (c *Client) Ask(ctx context.Context, method string, args json.RawMessage) (answer json.RawMessage, err error) {
	if args == nil {
		args = json.RawMessage("{}")
	}
	err = c.call(ctx, method, args, &answer)
	return answer, err
}

// Volfile returns the client volfile of a volume (a leading slash is ignored), or a brick's by its volfile id.
func (c *Client) Volfile(ctx context.Context, volume string) (string, error) {
	r, err := Volfile.Call(ctx, c, &VolfileReq{Name: strings.TrimPrefix(volume, "/")})
	if err != nil {
		return "", err
	}
	return r.Text, nil
}

// Subscribe asks to be told when the volfile of a volume (or a brick's volfile id)
// changes. A token comes for one or more changes; the channel is closed with the connection.
func (c *Client) Subscribe(ctx context.Context, volume string) (<-chan struct{}, error) {
	volume = strings.TrimPrefix(volume, "/")
	ch := make(chan struct{}, 1)
	c.mu.Lock()
	if c.subs == nil {
		defer c.mu.Unlock()
		return nil, c.err
	}
	c.subs[volume] = append(c.subs[volume], ch)
	c.mu.Unlock()
	if _, err := Subscribe.Call(ctx, c, &NameReq{volume}); err != nil {
		return nil, err
	}
	return ch, nil
}
