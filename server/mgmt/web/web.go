// Package web serves a node's REST API and its web page, over HTTPS only. docs/manual/monitoring.md is the manual.
//
// The API has no logic of its own: operations.go maps verbs and paths to the methods that the command line calls, and
// openapi.go describes that table. The page, in the directory page, is static files that use the API. Without a login
// these files are all there is to get. A login travels in a header and never in a cookie, so other sites cannot use it.
package web

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"embed"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
	"github.com/gofs/gofs/server/mgmt/store"
)

//go:embed page
var page embed.FS

// Config of a server. Its functions are called concurrently.
type Config struct {
	Routes  mgmt.Routes                 // what the daemon answers
	State   func() *store.State         // the pool's present configuration
	CatchUp func(context.Context) error // waits until State has all that the pool has decided
	// Hurried makes the context of a request that does not wait for silent nodes.
	Hurried func(context.Context) context.Context
	Node    string // this node's UUID
	Files   *Files // the operator's certificate; nil: none
	Version string
	Audit   func(mgmt.AuditEntry)
	Log     *slog.Logger
}

// What a client may take.
const (
	requestTime = 10 * time.Second // for the handshake, and to send a request
	answerTime  = 30 * time.Second // to read an answer
	idleTime    = 30 * time.Second
	mostHeader  = 16 << 10 // bytes
	mostBody    = 1 << 20  // bytes; only the body of a login is looked at
)

type server struct {
	Config
	changes *changes
	interim []byte // the key of certificates until the pool has one
}

// Serve serves on l until ctx ends. It closes l, and returns when the changes that it has begun have ended.
func Serve(ctx context.Context, l net.Listener, cfg Config) error {
	s := &server{Config: cfg, changes: newChanges(ctx), interim: NewKey()}
	defer s.changes.Close()
	var conns connections
	h := &http.Server{Handler: s.handler(), ReadTimeout: requestTime, WriteTimeout: answerTime, IdleTimeout: idleTime,
		MaxHeaderBytes: mostHeader, ConnContext: conns.enter, ConnState: conns.changed,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug)} // else strangers could fill the log
	defer context.AfterFunc(ctx, func() { h.Close() })()
	// HTTP/2 is not offered: so a connection is one request at a time, and counting connections bounds the work.
	err := h.Serve(tls.NewListener(l,
		&tls.Config{GetConfigForClient: awaitTurn, GetCertificate: s.certificate, MinVersion: tls.VersionTLS12}))
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

func (s *server) handler() http.Handler {
	api := s.api()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy",
			"default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			http.ServeFileFS(w, r, page, "page"+strings.TrimSuffix(r.URL.Path, "/"))
			return
		}
		login := s.login(r)
		if login == nil {
			w.Header().Set("WWW-Authenticate", "Bearer")
			w.Header().Set("Connection", "close")
			refuse(w, http.StatusUnauthorized, mgmt.CodeNotAllowed,
				"the token is missing, wrong or revoked; create one on a server with 'gofs login create NAME'")
			return
		}
		visitOf(r.Context()).Proven()
		api.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), loginKey{}, login)))
	})
}

type loginKey struct{}

// loginOf returns the login of a request to the API.
func loginOf(r *http.Request) *store.Login { return r.Context().Value(loginKey{}).(*store.Login) }

// login returns the login whose token r has; nil: none.
func (s *server) login(r *http.Request) *store.Login {
	scheme, text, given := strings.Cut(r.Header.Get("Authorization"), " ")
	if token, err := rest.ParseToken(text); err == nil && strings.EqualFold(scheme, "Bearer") {
		hash := token.Hash()
		for _, l := range s.State().Web.Logins {
			if subtle.ConstantTimeCompare(l.Hash, hash) == 1 {
				return &l
			}
		}
	}
	if given {
		s.Audit(mgmt.AuditEntry{Event: "login", From: hostOf(r.RemoteAddr), Refused: "wrong or revoked token"})
	}
	return nil
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// send answers with JSON.
func send(w http.ResponseWriter, status int, body any) {
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTime)) // the work took its own time
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body) // it fails only if the client has gone
}

func refuse(w http.ResponseWriter, status, code int, message string) {
	send(w, status, &mgmt.Error{Code: code, Message: message})
}
