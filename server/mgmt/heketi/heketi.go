// Package heketi answers heketi's REST API, for heketi-cli and for provisioners that speak it
// (docs/manual/provisioning.md).
//
// It has no database. A pool is one cluster, ids are the pool's UUIDs without dashes, and each answer is computed from
// the pool's state. Changes are the management methods that the command line uses too.
package heketi

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/mgmt/audit"
	"github.com/gofs/gofs/server/mgmt/pool"
)

// Server is the API of one daemon. The exported fields are set before Serve.
type Server struct {
	Config *Config
	Pool   *pool.Pool
	Routes mgmt.Routes
	Audit  func(mgmt.AuditEntry)
	Log    *slog.Logger

	queue queue
}

// Listen listens on the port of c, with TLS if c says so. host is "" for all addresses.
func (c *Config) Listen(host string) (net.Listener, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, c.Port))
	if err != nil {
		return nil, err
	}
	if l = strangers.Listen(l); !c.TLS {
		return l, nil
	}
	cert, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
	if err != nil {
		l.Close()
		return nil, err
	}
	return tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{cert}}), nil
}

// Serve answers on l until ctx ends, and returns when the changes under way have ended.
func (s *Server) Serve(ctx context.Context, l net.Listener) {
	s.queue.ctx, s.queue.jobs = ctx, map[string]*job{}
	defer s.queue.close()
	server := &http.Server{Handler: http.NewCrossOriginProtection().Handler(s.guard(s.mux())),
		ReadTimeout: 30 * time.Second, WriteTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug)}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	s.Log.Info("serving the heketi API", "address", l.Addr().String(), "authentication", !s.Config.open)
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		s.Log.Error("stopped serving the heketi API", "error", err)
	}
}

// A handler returns what is sent as JSON, a change to be queued, or nil for an empty answer.
type handler func(*http.Request) (any, error)

func (s *Server) mux() *http.ServeMux {
	mux := http.NewServeMux()
	for pattern, h := range map[string]handler{
		"POST /clusters":            s.createCluster,
		"GET /clusters":             s.listClusters,
		"GET /clusters/{id}":        of(s, s.cluster, s.clusterInfo),
		"POST /clusters/{id}/flags": of(s, s.cluster, s.setFlags),
		"DELETE /clusters/{id}":     of(s, s.cluster, s.deleteCluster),

		"POST /nodes":            s.addNode,
		"GET /nodes/{id}":        of(s, s.node, s.nodeInfo),
		"POST /nodes/{id}/state": of(s, s.node, s.setNodeState),
		"POST /nodes/{id}/tags":  of(s, s.node, s.setNodeTags),
		"DELETE /nodes/{id}":     of(s, s.node, s.deleteNode),

		"POST /devices":            s.addDevice,
		"GET /devices/{id}":        of(s, s.device, s.deviceInfo),
		"POST /devices/{id}/state": of(s, s.device, s.setDeviceState),
		"POST /devices/{id}/tags":  of(s, s.device, s.setDeviceTags),
		"GET /devices/{id}/resync": of(s, s.device, resync),
		"DELETE /devices/{id}":     of(s, s.device, s.deleteDevice),

		"POST /volumes":             s.createVolume,
		"GET /volumes":              s.listVolumes,
		"GET /volumes/{id}":         of(s, s.volume, s.volumeInfo),
		"POST /volumes/{id}/expand": of(s, s.volume, s.expandVolume),
		"POST /volumes/{id}/clone":  of(s, s.volume, s.cloneVolume),
		"DELETE /volumes/{id}":      of(s, s.volume, s.deleteVolume),

		"GET /operations":    s.queue.count,
		"GET /blockvolumes":  always(map[string][]string{"blockvolumes": {}}, nil),
		"POST /blockvolumes": always(nil, noBlockVolumes()),
		"/db/":               always(nil, refuse(http.StatusNotImplemented, "gofs has no separate heketi database")),
		"/":                  always(nil, refuse(http.StatusNotFound, "Invalid path or request")),
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { s.answer(w, r, h) })
	}
	mux.HandleFunc("GET /queue/{id}", s.queue.poll)
	mux.HandleFunc("GET /hello", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "Hello from Heketi") })
	return mux
}

func always(answer any, err error) handler {
	return func(*http.Request) (any, error) { return answer, err }
}

// of makes a handler for what the id in the path names.
//
// Clients take "Id not found" for a delete that is done, and would leave the volume behind. So only a state that lacks
// nothing of the leader's gives that answer.
func of[T any](s *Server, find func(id string) *T, h func(*http.Request, *T) (any, error)) handler {
	return func(r *http.Request) (any, error) {
		id := strings.ToLower(r.PathValue("id"))
		found := find(id)
		if found == nil {
			if err := s.Pool.CatchUp(r.Context()); err != nil {
				return nil, err
			}
			found = find(id)
		}
		if found != nil {
			return h(r, found)
		}
		return nil, refuse(http.StatusNotFound, "Id not found")
	}
}

// callerKey is the context's key of the address that a request comes from.
type callerKey struct{}

// guard authenticates requests and cleans their paths. A redirect from //volumes would turn a DELETE into a GET.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		from, clean := host+" (heketi)", path.Clean("/"+r.URL.Path)
		if err := s.Config.authenticate(r, clean); err != nil {
			s.Audit(mgmt.AuditEntry{Event: "heketi request", From: from, Refused: err.Error()})
			fail(w, err)
			return
		}
		r = r.Clone(context.WithValue(r.Context(), callerKey{}, from))
		r.URL.Path, r.URL.RawPath = clean, ""
		next.ServeHTTP(w, r)
	})
}

func (s *Server) answer(w http.ResponseWriter, r *http.Request, h handler) {
	result, err := h(r)
	if c, ok := result.(change); ok && err == nil {
		s.queue.start(w, r, c)
	} else if err != nil {
		fail(w, err)
	} else if result != nil {
		w.Header().Set("Content-Type", "application/json; charset=UTF-8")
		if r.Pattern == "POST /clusters" {
			w.WriteHeader(http.StatusCreated)
		}
		json.NewEncoder(w).Encode(result)
	}
}

// do carries out a management method, and notes it in the audit log.
func do[Q, R any](ctx context.Context, s *Server, m mgmt.Method[Q, R], q *Q) error {
	_, err := m.Here(ctx, s.Routes, q)
	request, _ := json.Marshal(q)
	e := mgmt.AuditEntry{Event: m.Name, From: fmt.Sprint(ctx.Value(callerKey{}))}
	if e.About, _ = audit.About(m.Name, request); err != nil {
		e.Refused = err.Error()
	}
	s.Audit(e)
	return err
}

// A refusal is an error with its HTTP status.
type refusal struct {
	status int
	error
}

func refuse(status int, format string, a ...any) error {
	return refusal{status, fmt.Errorf(format, a...)}
}

func invalid(why string) error { return refuse(http.StatusBadRequest, "validation failed: %s", why) }

func fail(w http.ResponseWriter, err error) {
	r := refusal{status: http.StatusInternalServerError}
	if !errors.As(err, &r) && mgmt.ErrorCode(err) == mgmt.CodeBadRequest {
		r.status = http.StatusBadRequest
	}
	http.Error(w, err.Error(), r.status)
}

// read reads the body of a request.
func read(r *http.Request, into any) error {
	if json.NewDecoder(io.LimitReader(r.Body, 64<<10)).Decode(into) != nil {
		return refuse(http.StatusUnprocessableEntity, "request unable to be parsed")
	}
	return nil
}

// idOf is a UUID as heketi writes it.
func idOf(uuid string) string { return strings.ReplaceAll(uuid, "-", "") }

// uuidOf is the inverse of idOf; "" for what is no id.
func uuidOf(id string) string {
	if len(id) != 32 {
		return ""
	}
	return strings.Join([]string{id[:8], id[8:12], id[12:16], id[16:20], id[20:]}, "-")
}
