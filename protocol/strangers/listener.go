package strangers

import (
	"net"
	"sync"
)

// Listen returns a listener that lets each address have Most connections at a time, and closes further ones. It is for
// servers that treat every connection as a stranger's.
func Listen(l net.Listener) net.Listener { return &listener{Listener: l} }

type listener struct {
	net.Listener
	limit Limit
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if visit, ok := l.limit.Enter(nc.RemoteAddr()); ok {
			return &counted{nc, sync.OnceFunc(visit.Leave)}, nil
		}
		nc.Close()
	}
}

type counted struct {
	net.Conn
	leave func()
}

func (c *counted) Close() error {
	c.leave()
	return c.Conn.Close()
}
