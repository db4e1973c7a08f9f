package mgmt

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"
)

// ListenAdmin makes the socket by which the daemon asks a brick, a mount or a heal daemon;
// only this user and root may connect. What is there is removed: the caller knows that
// its process is dead.
func ListenAdmin(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil { // whatever the umask is
		l.Close()
		return nil, err
	}
	return l, nil
}

// adminGreeting is how long a connection may take to say what it is.
const adminGreeting = 5 * time.Second

// ServeAdmin answers the connections of l with routes until ctx ends. All are Root's: nobody else may open the socket.
// Then it closes l, which removes the socket, and returns when all connections have ended.
func ServeAdmin(ctx context.Context, l net.Listener, routes Routes, log *slog.Logger) {
	ServeBrickAdmin(ctx, l, routes, func(nc net.Conn) { nc.Close() }, log)
}

// ServeBrickAdmin is ServeAdmin, and gives the streams of KindMove to move, which owns them from then on.
func ServeBrickAdmin(ctx context.Context, l net.Listener, routes Routes, move func(net.Conn), log *slog.Logger) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		nc, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				log.Error("the admin socket failed", "error", err)
			}
			return
		}
		wg.Go(func() {
			nc.SetReadDeadline(time.Now().Add(adminGreeting))
			kind, _ := ReadKind(nc)
			switch nc.SetReadDeadline(time.Time{}); kind {
			case KindMgmt:
				if err := Serve(ctx, nc, routes, Root, nil); err != nil {
					log.Warn("admin connection", "error", err)
				}
			case KindMove:
				move(nc)
			default:
				nc.Close()
			}
		})
	}
}
