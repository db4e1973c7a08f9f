package strangers

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"
)

// Serve calls serve in a new goroutine for each connection of listener that is within the limit, and ends its Visit
// afterwards. serve has to close the connection. When ctx ends, Serve closes listener and waits for these calls.
func (l *Limit) Serve(ctx context.Context, listener net.Listener, log *slog.Logger, serve func(net.Conn, *Visit)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	for {
		nc, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			log.Warn("cannot accept a connection", "error", err)
			time.Sleep(100 * time.Millisecond)
		} else if visit, ok := l.Enter(nc.RemoteAddr()); ok {
			wg.Go(func() { defer visit.Leave(); serve(nc, visit) })
		} else {
			nc.Close()
		}
	}
}
