package web

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"github.com/gofs/gofs/protocol/strangers"
)

// connections bounds the connections that have shown no login. After enter, a Visit is used only by the goroutine that
// serves its connection.
type connections struct {
	limit  strangers.Limit
	visits sync.Map // by net.Conn: its *strangers.Visit
}

type visitKey struct{}

// enter counts a new connection or closes it, and returns the context of its handshake and requests.
func (c *connections) enter(ctx context.Context, nc net.Conn) context.Context {
	visit, ok := c.limit.Enter(nc.RemoteAddr())
	if !ok {
		nc.Close()
		return ctx
	}
	c.visits.Store(nc, visit)
	return context.WithValue(ctx, visitKey{}, visit)
}

func (c *connections) changed(nc net.Conn, state http.ConnState) {
	if state != http.StateClosed {
		return
	}
	if visit, ok := c.visits.LoadAndDelete(nc); ok {
		visit.(*strangers.Visit).Leave()
	}
}

// visitOf returns the Visit of a handshake or request.
func visitOf(ctx context.Context) *strangers.Visit {
	if visit, ok := ctx.Value(visitKey{}).(*strangers.Visit); ok {
		return visit
	}
	return &strangers.Visit{}
}

// awaitTurn delays a handshake before its costly part.
func awaitTurn(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	visitOf(hello.Context()).AwaitTurn(hello.Context())
	return nil, nil
}
