package sessions

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A worker is a process that performs one task. The daemon relays its stream, and so keeps the keys to itself.
type worker struct {
	end
	geo.Task
	snapshot *store.Snapshot // what it reads; nil for the live volume
	answers  mgmt.Routes     // beyond those that every worker needs
	parts    int             // among how many the bandwidth limit is divided

	sent     atomic.Uint64 // bytes
	progress atomic.Pointer[geo.Progress]
	silent   atomic.Bool // the other site has stopped answering
}

func (w *worker) report() *geo.Progress { return cmp.Or(w.progress.Load(), &geo.Progress{}) }

// send runs a worker of the primary. first is as for dial.
func (w *worker) send(ctx context.Context, first int) error {
	nc, at, err := w.dial(ctx, first)
	if err != nil {
		return err
	}
	defer nc.NetConn().Close()
	head, _ := binary.Append([]byte(mgmt.Magic+string(mgmt.KindData)), binary.BigEndian, w.Ticket) // its size is fixed
	if _, err = nc.Write(head); err == nil {
		err = w.run(ctx, nc)
	}
	if err != nil && w.silent.Load() {
		return lostConnection(w.hosts()[at])
	}
	return err
}

// prepare completes the task. The graph ends below the caches, quotas and the read-only translator.
func (w *worker) prepare() mgmt.Routes {
	source, top := w.v.Name, w.v.Name+"-dht"
	if w.snapshot != nil {
		source = mgmt.SnapshotVolfile(w.snapshot.Name, w.v.Name)
	}
	if w.v.Sharded {
		top = w.v.Name + "-shard"
	}
	t := w.Task
	t.Session = w.ID
	runDir, _ := filepath.Abs(w.cfg.RunDir) // the worker would take an empty one for the default
	t.Local = geo.LocalVolume{Server: cmp.Or(w.cfg.Address, "localhost"), Port: w.cfg.Port, RunDir: runDir,
		Volume: source, Top: top, Epoch: max(w.Epoch, 1)}
	routes := mgmt.Routes(maps.Collect(maps.All(w.answers)))
	geo.GetTask.Answer(routes, func(context.Context, *mgmt.None) (geo.Task, error) { return t, nil })
	geo.Report.Answer(routes, mgmt.Done(func(_ context.Context, p *geo.Progress) error {
		w.progress.Store(p)
		return nil
	}))
	return routes
}

// connectTo gives a command one more socket, and returns our end of it.
func connectTo(cmd *exec.Cmd) (*net.UnixConn, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ours := os.NewFile(uintptr(fds[0]), "worker")
	defer ours.Close()
	cmd.ExtraFiles = append(cmd.ExtraFiles, os.NewFile(uintptr(fds[1]), "daemon"))
	nc, err := net.FileConn(ours)
	conn, _ := nc.(*net.UnixConn)
	return conn, err
}

// linger is how long a worker may take to stop, and the other site to read its last words.
const linger = 5 * time.Second

// run starts the process and waits for it.
func (w *worker) run(ctx context.Context, nc *tls.Conn) error {
	var complaint strings.Builder
	c := child.Config{Role: child.Georep, Volume: w.v.Name, Daemon: filepath.Join(w.cfg.RunDir, mgmt.SocketName),
		LogFile: filepath.Join(w.cfg.LogDir, w.v.Name+"-geo.log")}
	cmd := c.Command(ctx, w.cfg.Exe)
	cmd.Stderr, cmd.WaitDelay = &complaint, linger
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	var sockets [2]*net.UnixConn
	var err error
	for i := 0; i < len(sockets) && err == nil; i++ {
		if sockets[i], err = connectTo(cmd); err == nil {
			defer sockets[i].Close()
		}
	}
	if err == nil {
		err = cmd.Start()
	}
	for _, f := range cmd.ExtraFiles {
		f.Close()
	}
	if err != nil {
		return err
	}
	relaying, hangUp := context.WithCancel(ctx)
	defer hangUp()
	context.AfterFunc(relaying, func() { nc.NetConn().Close() })
	var others, upload sync.WaitGroup
	others.Go(func() { mgmt.Serve(ctx, sockets[0], w.prepare(), mgmt.Root, nil) })
	others.Go(func() { w.download(sockets[1], nc) })
	upload.Go(func() { w.upload(relaying, nc, sockets[1]) })
	err = cmd.Wait()
	defer time.AfterFunc(linger, hangUp).Stop()
	upload.Wait()
	nc.CloseWrite() // only now, so that a snapshot does not find the receiver's locks and dirty marks
	if others.Wait(); err != nil {
		return mgmt.Errorf("%s", printable(cmp.Or(w.report().Error, strings.TrimSpace(complaint.String()),
			"the worker has died: "+err.Error())))
	}
	return nil
}

// download reads to the end even if the worker is gone. Closing with unread data would reset the connection, and the
// other site might never learn why.
func (w *worker) download(to *net.UnixConn, from net.Conn) {
	defer to.CloseWrite()
	for buf := make([]byte, 64<<10); ; {
		if w.Mode != geo.Receive {
			from.SetReadDeadline(time.Now().Add(geo.Silence))
		}
		n, err := from.Read(buf)
		if to.Write(buf[:n]); err != nil {
			w.silent.Store(errors.Is(err, os.ErrDeadlineExceeded))
			return
		}
	}
}

// upload applies the bandwidth limit, which may change at any time.
func (w *worker) upload(ctx context.Context, to io.Writer, from io.Reader) {
	defer io.Copy(io.Discard, from)
	buf := make([]byte, 64<<10)
	for limiter := rate.NewLimiter(rate.Inf, len(buf)); ; {
		limit := rate.Inf
		if now, _ := w.latest(); w.Mode != geo.Receive && now.Options["bandwidth_limit"] != "" {
			limit = cmp.Or(rate.Limit(number(now.Session, "bandwidth_limit"))/rate.Limit(max(w.parts, 1)), limit)
		}
		limiter.SetLimit(limit)
		n, err := from.Read(buf[:int(min(limit+1, rate.Limit(len(buf))))]) // at most a second's worth
		if err != nil || limiter.WaitN(ctx, n) != nil {
			return
		} else if _, err := to.Write(buf[:n]); err != nil {
			return
		}
		w.sent.Add(uint64(n))
	}
}
