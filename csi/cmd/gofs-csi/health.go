package main

import (
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// serveHealth answers the kubelet's liveness probes at a TCP address, until stop is called. A probe succeeds if the
// driver responds on its socket.
func serveHealth(address, socket string) (stop func(), err error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	routes := http.NewServeMux()
	routes.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) {
		conn, err := grpc.NewClient("unix:"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err == nil {
			defer conn.Close()
			_, err = csi.NewIdentityClient(conn).Probe(r.Context(), &csi.ProbeRequest{})
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Handler: routes, ReadTimeout: 10 * time.Second, MaxHeaderBytes: 4096}
	var wg sync.WaitGroup
	wg.Go(func() { server.Serve(l) })
	return func() { server.Close(); wg.Wait() }, nil
}
