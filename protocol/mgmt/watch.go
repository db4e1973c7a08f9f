package mgmt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/sleep"
)

// A Dialer connects to the daemon at addr, an address:port of server, which is host:port.
type Dialer func(ctx context.Context, server, addr string) (*Client, error)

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
