package web

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
)

// How many connections may be open that have shown no login.
const (
	mostStrangers = 512
	mostFrom      = 128 // of one address
)

// connections bounds the connections of strangers. Refusing new ones would let a flood lock all users out. So the
// oldest one makes room: that of the same address if it has too many, else that of any.
type connections struct {
	mu        sync.Mutex
	strangers []stranger // guarded by mu; oldest first
}

type stranger struct {
	conn *tls.Conn
	from string
}

type trustKey struct{}

// enter counts a new connection, and returns the context of its requests.
func (c *connections) enter(ctx context.Context, nc net.Conn) context.Context {
	from := hostOf(nc.RemoteAddr().String())
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest, same := 0, 0
	for i, s := range slices.Backward(c.strangers) {
		if s.from == from {
			oldest, same = i, same+1
		}
	}
	if same < mostFrom {
		oldest = 0
	}
	if same >= mostFrom || len(c.strangers) >= mostStrangers {
		c.strangers[oldest].conn.NetConn().Close() // closing TLS would wait for the peer to read
		c.strangers = slices.Delete(c.strangers, oldest, oldest+1)
	}
	c.strangers = append(c.strangers, stranger{nc.(*tls.Conn), from})
	return context.WithValue(ctx, trustKey{}, sync.OnceFunc(func() { c.forget(nc) }))
}

// trust says that the connection of a request has shown a login.
func trust(ctx context.Context) {
	if forget, ok := ctx.Value(trustKey{}).(func()); ok {
		forget()
	}
}

func (c *connections) changed(nc net.Conn, state http.ConnState) {
	if state == http.StateClosed {
		c.forget(nc)
	}
}

func (c *connections) forget(nc net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.strangers = slices.DeleteFunc(c.strangers, func(s stranger) bool { return s.conn == nc })
}
