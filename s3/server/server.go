// Package server is a node's S3 server (docs/manual/s3.md). It only translates: versitygw's package s3api parses and
// authenticates the requests, and package bucket does what they ask.
//
// To s3api every key is an administrator's. Its policies and ACLs decide nothing, except that a public bucket shows a
// policy which lets a GetObject without a key come this far. What a key may do is decided in one place, backend.open.
//
// The strings in a request share its buffer, so whatever outlasts the request is copied.
package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/versity/versitygw/s3api"
	"github.com/versity/versitygw/s3api/controllers"
	"github.com/versity/versitygw/s3api/middlewares"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

const (
	// region is the one that the server names. It accepts signatures for any.
	region = "us-east-1"
	// Beyond mostRequests at a time, a client is told to slow down. Each may hold a piece of an object in memory.
	mostRequests, mostConnections = 2048, 16384
)

// Config is what a Server needs of its process.
type Config struct {
	// Host is the address to listen on, apart from the floating ones; "" means all.
	Host string
	// Dial connects to a whole volume, as root and without its snapshots.
	Dial func(ctx context.Context, volume string) (*gofs.Volume, error)
	Log  *slog.Logger
}

// A Server serves the buckets that Apply has told it of. Its methods may be called concurrently.
type Server struct {
	log      *slog.Logger
	pool     atomic.Pointer[pool]
	revision atomic.Uint64 // of the configuration that has been applied
	sockets  *sockets
	volumes  *volumes
	memory   *bucket.Memory
	counters *counters
	api      *s3api.S3ApiServer

	life    context.Context // of the calls to volumes. It outlasts the requests that Close waits for
	end     context.CancelFunc
	running sync.WaitGroup
}

// New starts a Server, which listens nowhere yet.
func New(cfg Config) (*Server, error) {
	s := &Server{log: cfg.Log, memory: bucket.NewMemory(), counters: newCounters()}
	s.life, s.end = context.WithCancel(context.Background())
	s.pool.Store(&pool{})
	s.sockets, s.volumes = newSockets(cfg.Host, s.certificate), &volumes{dial: cfg.Dial, log: cfg.Log}
	b, keys := &backend{s: s}, accounts{s: s}
	nobody := middlewares.RootUserConfig{Access: rand.Text(), Secret: rand.Text()} // s3api insists on a root
	ready := make(chan error, 2)
	var err error
	s.api, err = s3api.New(b, nobody, region, keys, nil, nil, nil, tally{s}, append(b.lifecycleRoutes(nobody, keys),
		s3api.WithQuiet(), s3api.WithKeepAlive(), s3api.WithAllowAnyRegion(),
		s3api.WithConcurrencyLimiter(mostConnections, mostRequests),
		s3api.WithMiddleware("/", hurry),
		s3api.WithMiddleware("/", controllers.WrapMiddleware(s.refuseUnsupported, nil, tally{s})),
		// s3api can only listen on fixed addresses. It gets a private one, whose listener is exchanged for ours.
		s3api.WithWrapListener(func(private net.Listener) net.Listener {
			private.Close()
			return s.sockets
		}),
		s3api.WithOnListen(func() { ready <- nil }))...)
	if err != nil {
		return nil, err
	}
	s.running.Go(func() { ready <- s.api.ServeMultiPort([]string{"@gofs-s3-" + rand.Text()}) })
	if err := <-ready; err != nil {
		return nil, fmt.Errorf("cannot serve: %w", err)
	}
	s.running.Go(func() { s.every(2*time.Second, s.sockets.retry) })
	s.running.Go(func() { s.every(5*time.Second, s.checkBuckets) })
	s.running.Go(func() { s.every(10*time.Minute, s.sweepBuckets) })
	return s, nil
}

// every calls do after each pause, until the Server is closed.
func (s *Server) every(pause time.Duration, do func()) {
	for {
		select {
		case <-s.life.Done():
			return
		case <-time.After(pause):
			do()
		}
	}
}

// Apply makes a configuration hold for all requests that begin from now on.
func (s *Server) Apply(cfg *mgmt.S3Config) {
	p, err := newPool(cfg)
	if err != nil {
		s.log.Error("cannot use a certificate", "error", err)
	}
	s.pool.Store(p)
	s.sockets.listen(cfg)
	s.revision.Store(cfg.Revision)
	s.volumes.keepOnly(p.hasVolume, &s.running)
}

// Status describes the Server for the daemon.
func (s *Server) Status() *mgmt.S3Status {
	st := &mgmt.S3Status{Revision: s.revision.Load(), Problem: s.sockets.problem()}
	st.Buckets, st.Unreachable = s.counters.read(s.pool.Load())
	return st
}

// Close gives the requests that are under way 10 s to finish, and stops the Server.
func (s *Server) Close() error {
	err := s.api.ShutDown()
	s.end()
	s.volumes.keepOnly(func(string) bool { return false }, &s.running)
	s.running.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
