package rest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	connectTime = 5 * time.Second
	answerTime  = 30 * time.Second // a node answers 202 long before that
	mostAnswer  = 64 << 20         // bytes
)

// A Client talks to one node of a pool, and goes on to the next when that one fails. It may be used concurrently.
type Client struct {
	// Current makes a GET see all changes that were made before it, or fail. It must be set before the first request.
	Current bool

	servers []string // host:port
	token   Token
	http    *http.Client
	last    atomic.Int32 // the server that answered last
}

// NewClient makes a client for the pool that has made token. servers are hosts, with or without a port.
func NewClient(servers []string, token string) (*Client, error) {
	t, err := ParseToken(token)
	if err != nil {
		return nil, err
	}
	c := &Client{token: t, http: &http.Client{Timeout: answerTime, Transport: &http.Transport{
		DialContext:     (&net.Dialer{Timeout: connectTime}).DialContext,
		TLSClientConfig: t.TLS(), TLSHandshakeTimeout: connectTime, IdleConnTimeout: 20 * time.Second}}}
	for _, s := range servers {
		if _, _, err := net.SplitHostPort(s); err != nil {
			s = net.JoinHostPort(strings.Trim(s, "[]"), strconv.Itoa(Port))
		}
		c.servers = append(c.servers, s)
	}
	return c, nil
}

// Close closes the connections that are not in use.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// TLS is for connections that reach only nodes of the token's pool.
func (t Token) TLS() *tls.Config {
	// The machine does not know the pool's authority, so the usual check is replaced by one against the pin.
	return &tls.Config{ServerName: PoolName, MinVersion: tls.VersionTLS13, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			chain := s.PeerCertificates
			if len(chain) != 2 || Pin(chain[1]) != t.Pin {
				return errors.New("the token belongs to a different pool, or all logins have since been revoked")
			}
			roots := x509.NewCertPool()
			roots.AddCert(chain[1])
			_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: PoolName})
			return err
		}}
}

// Do sends in, waits for the outcome, and reads it into out; either may be nil. A request whose node fails is sent
// again to the next one, so it must be one that may be repeated. The error is an *mgmt.Error if the pool refused, has
// mgmt.ErrConnection in its chain if no node could serve, or is ctx's.
func (c *Client) Do(ctx context.Context, verb, path string, in, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	var failures []string
	first := int(c.last.Load())
	for i := range c.servers {
		at := (first + i) % len(c.servers)
		err := c.doAt(ctx, c.servers[at], verb, path, body, out)
		if err == nil || mgmt.ErrorCode(err) != 0 {
			c.last.Store(int32(at))
			return err
		}
		c.last.CompareAndSwap(int32(at), int32((at+1)%len(c.servers)))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		failures = append(failures, err.Error())
	}
	return fmt.Errorf("%w: %s", mgmt.ErrConnection, strings.Join(failures, "; "))
}

// doAt is Do at one server. Only an answer that another server would give too is an *mgmt.Error.
func (c *Client) doAt(ctx context.Context, server, verb, path string, body []byte, out any) error {
	status, answer, err := c.send(ctx, verb, server+path, body)
	for err == nil && status == http.StatusAccepted {
		var a Accepted
		if json.Unmarshal(answer, &a) != nil || !strings.HasPrefix(a.Location, "/") {
			return fmt.Errorf("%s did not return a location for the result", server)
		}
		status, answer, err = c.send(ctx, http.MethodGet, server+a.Location, nil)
	}
	switch {
	case err != nil:
		return err
	case status == http.StatusOK && out == nil:
		return nil
	case status == http.StatusOK:
		return json.Unmarshal(answer, out)
	}
	refusal := new(mgmt.Error)
	if json.Unmarshal(answer, refusal) != nil || status == http.StatusServiceUnavailable ||
		status == http.StatusTooManyRequests || status == http.StatusGone {
		return fmt.Errorf("%s: %s: %s", server, http.StatusText(status), refusal.Message)
	}
	return refusal
}

func (c *Client) send(ctx context.Context, verb, where string, body []byte) (status int, answer []byte, err error) {
	q, err := http.NewRequestWithContext(ctx, verb, "https://"+where, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	q.Header.Set("Authorization", "Bearer "+c.token.Text())
	q.Header.Set("Content-Type", "application/json")
	if c.Current {
		q.Header.Set("Prefer", "current")
	}
	r, err := c.http.Do(q)
	if err != nil {
		return 0, nil, err
	}
	defer r.Body.Close()
	answer, err = io.ReadAll(io.LimitReader(r.Body, mostAnswer))
	return r.StatusCode, answer, err
}
