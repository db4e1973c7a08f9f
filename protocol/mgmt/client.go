package mgmt

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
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

// A Dialer connects to the daemon at addr, an address:port of server, which is host:port.
type Dialer func(ctx context.Context, server, addr string) (*Client, error)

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

// Endpoints lists what host:port may mean: one address:port for each address of the host. If host is an address
// already, or a name without one, that is addr itself. Dial tries a name's next address only if it cannot connect. A
// caller that asks the endpoints one by one also finds a daemon that answers behind one that is frozen.
func Endpoints(ctx context.Context, addr string) []string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return []string{addr}
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{addr}
	}
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil || len(found) == 0 {
		return []string{addr}
	}
	out := make([]string, len(found))
	for i, a := range found {
		out[i] = net.JoinHostPort(a.Unmap().String(), port)
	}
	return out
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

// Watch calls f with the volfile of a volume: first with the present one, and then whenever the text differs. It
// returns ctx's error when ctx ends. It tries the addresses in turn, for ever, so that it outlives daemons; of a name
// with several addresses it tries each. dial connects to them; nil: Dial does. down, if not nil, is told of every
// failure. A daemon that lags behind is left for the next one (see watched.fetch).
func Watch(ctx context.Context, dial Dialer, addrs []string, volume string, f func(string), down func(error)) error {
	if len(addrs) == 0 {
		return errors.New("no daemon to watch")
	}
	if dial == nil {
		dial = func(ctx context.Context, _, addr string) (*Client, error) { return Dial(ctx, addr) }
	}
	w, last := &watched{volume: strings.TrimPrefix(volume, "/")}, ""
	const least, most = 250 * time.Millisecond, 5 * time.Second
	backoff := sleep.Doubling(least, most)
	for i := 0; ctx.Err() == nil; i++ {
		addr := addrs[i%len(addrs)]
		for _, at := range endpointsSoon(ctx, addr) {
			dial := func(ctx context.Context) (*Client, error) { return dial(ctx, addr, at) }
			err := watchOne(ctx, dial, w, func(text string) {
				if text != last {
					last = text
					f(text)
					backoff.Reset()
				}
			})
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if down != nil {
				down(err)
			}
		}
		sleep.For(ctx, backoff.NextBackOff())
	}
	return ctx.Err()
}

// watched is a volfile that Watch follows.
type watched struct {
	volume string
	newest VolfileReply
}

// fetch returns the volfile that c's daemon has. A daemon that was cut off, or has just started, would take changes
// back: a mount would write to a brick that was removed. So another text from earlier in the log counts only if it is
// the leader's. Example: after cluster recover the log may be shorter.
func (w *watched) fetch(ctx context.Context, c *Client) (string, error) {
	r, err := c.volfileSoon(ctx, &VolfileReq{Name: w.volume})
	if err != nil {
		return "", err
	}
	if r.Index < w.newest.Index {
		if r.Text == w.newest.Text {
			return r.Text, nil
		}
		if r, err = c.volfileSoon(ctx, &VolfileReq{Name: w.volume, Current: true}); err != nil {
			return "", fmt.Errorf("the daemon has an older volfile than the one in use: %w", err)
		}
	}
	w.newest = *r
	return r.Text, nil
}

// watchOne watches through one connection until it breaks.
func watchOne(ctx context.Context, dial func(context.Context) (*Client, error), w *watched, f func(text string)) error {
	c, changed, err := subscribed(ctx, dial, w.volume)
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		text, err := w.fetch(ctx, c)
		if err != nil {
			return err
		}
		f(text)
		if err := awaitNews(ctx, c, changed); err != nil {
			return err
		}
	}
}

// watchDial is how long a daemon may take to accept a watcher, and to hand out a volfile.
const watchDial = 1500 * time.Millisecond

// subscribed returns a connection that tells of changes of a volume's volfile.
func subscribed(ctx context.Context, dial func(context.Context) (*Client, error), volume string) (*Client,
	<-chan struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, watchDial)
	defer cancel()
	c, err := dial(ctx)
	if err != nil {
		return nil, nil, err
	}
	changed, err := c.Subscribe(ctx, volume)
	if err != nil {
		return nil, nil, errors.Join(err, c.Close())
	}
	return c, changed, nil
}

// endpointsSoon is Endpoints with a limit.
func endpointsSoon(ctx context.Context, addr string) []string {
	ctx, cancel := context.WithTimeout(ctx, watchDial)
	defer cancel()
	return Endpoints(ctx, addr)
}

// volfileSoon is Volfile with a limit.
func (c *Client) volfileSoon(ctx context.Context, q *VolfileReq) (*VolfileReply, error) {
	if c.isLocal() { // there is no other daemon to turn to, and a busy one would be asked for ever
		return Volfile.Call(ctx, c, q)
	}
	ctx, cancel := context.WithTimeout(ctx, watchDial)
	defer cancel()
	return Volfile.Call(ctx, c, q)
}

// isLocal tells whether c is connected to a socket in the run directory, as a node's own processes are.
func (c *Client) isLocal() bool { return strings.HasPrefix(c.conn.RemoteAddr().String(), "/") }

// watchPing is how often a daemon that has no news is asked whether it is there, and how
// long it may take to say so.
const watchPing = time.Second

// awaitNews waits for a token in changed, as long as the daemon is there.
func awaitNews(ctx context.Context, c *Client, changed <-chan struct{}) error {
	ping := time.NewTicker(watchPing)
	defer ping.Stop()
	if c.isLocal() {
		ping.Stop() // the kernel tells of its end, and a thousand bricks would keep it busy
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case _, ok := <-changed:
			if !ok {
				return fmt.Errorf("%w: connection closed", ErrConnection)
			}
			return nil
		case <-ping.C:
			if err := c.answers(ctx, watchPing); err != nil {
				return fmt.Errorf("%w: the daemon is not responding: %w", ErrConnection, err)
			}
		}
	}
}

// answers tells whether the daemon answers within limit.
func (c *Client) answers(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := NodeInfo.Call(ctx, c, nil)
	return err
}
