package adopt

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
)

const (
	// agentPort is open between the servers of a GlusterFS pool, and has been unused since RDMA was dropped.
	agentPort  = "24008"
	daemonPort = "24007"
	// joinTime is how long an administrator has to start the agents by hand.
	joinTime      = 10 * time.Minute
	handshakeTime = 10 * time.Second
	tokenLength   = 26 // of rand.Text
)

var errToken = errors.New("it has another token; each run of 'gofs adopt' prints a new one")

// secure encrypts a connection, and makes sure that the other end knows the token, which serves as the secret of a pool
// that lasts for one command. shake is Encrypt or Answer of identity.Self. After an error nc is closed.
func secure[C net.Conn](ctx context.Context, nc net.Conn, token string,
	shake func(*identity.Self, context.Context, net.Conn) (C, *identity.Peer, error)) (_ net.Conn, err error) {

	defer func() {
		if err != nil {
			nc.Close()
		}
	}()
	if tcp, ok := nc.(*net.TCPConn); ok { // clients may be paused while we wait for a machine that has died
		const probe = 3 * time.Second
		tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: probe, Interval: probe, Count: 5})
	}
	credential, err := identity.Issue("adopt", []byte(token))
	if err != nil {
		return nil, err
	}
	self, err := credential.Self()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()
	conn, peer, err := shake(self, ctx, nc)
	if err == nil && !peer.Member {
		err = errToken
	}
	return conn, err
}

// Join runs this node's agent for the command that printed token, and returns when that command has ended.
func Join(ctx context.Context, cfg Config, token string) error {
	if len(token) != tokenLength {
		return errors.New("--join reads a token from standard input; 'gofs adopt' on another server prints the command")
	}
	a, err := newAgent(cfg)
	if err != nil {
		return err
	}
	defer a.close()
	l, err := net.Listen("tcp", ":"+agentPort)
	if err != nil {
		return err
	}
	conn, err := acceptOne(ctx, l, token, cfg.Progress)
	if err != nil {
		return err
	}
	return mgmt.Serve(ctx, conn, a.routes(), mgmt.Root, nil)
}

// acceptOne returns the first connection that knows the token, and closes l.
func acceptOne(ctx context.Context, l net.Listener, token string, progress io.Writer) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, joinTime, errors.New("no other server has connected with this token"))
	defer cancel()
	context.AfterFunc(ctx, func() { l.Close() })
	var wg sync.WaitGroup
	var first, complaint sync.Once
	var limit strangers.Limit
	for ctx.Err() == nil {
		nc, err := l.Accept()
		if err != nil {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		visit, ok := limit.Enter(nc.RemoteAddr())
		if !ok {
			nc.Close()
			continue
		}
		wg.Go(func() {
			defer visit.Leave()
			visit.AwaitTurn(ctx)
			if c, err := secure(ctx, nc, token, (*identity.Self).Answer); err == nil {
				first.Do(func() { conn = c; cancel() })
			} else {
				complaint.Do(func() { fmt.Fprintf(progress, "Refused %s: %.400v\n", nc.RemoteAddr(), err) })
			}
		})
	}
	if wg.Wait(); conn == nil {
		return nil, context.Cause(ctx)
	}
	return conn, nil
}

// A node is a server as the command sees it.
type node struct {
	uuid, name string
	ip         string // by which the other nodes reach it; "" if there are none
	agent      *mgmt.Client
	*facts
}

// A crew is the agents of all nodes, this one's first.
type crew struct {
	Config
	nodes []*node
	tasks sync.WaitGroup // the local agent and the remote shells
}

// withCrew connects to the agents, collects their facts and calls work. done says, given this node's facts, that there
// is no need to trouble the others.
func withCrew(ctx context.Context, cfg Config, done func(*facts) error, work func(*crew) error) error {
	a, err := newAgent(cfg)
	if err != nil {
		return err
	}
	defer a.close()
	own, err := a.facts(ctx, nil)
	if err == nil {
		err = done(own)
	}
	if err != nil {
		return err
	}
	near, far := net.Pipe()
	c := &crew{Config: cfg, nodes: []*node{{own.State.UUID, own.Hostname, "", mgmt.NewMember(near), own}}}
	c.tasks.Go(func() { mgmt.Serve(ctx, far, a.routes(), mgmt.Root, nil) })
	shells, cancel := context.WithCancel(ctx)
	defer func() {
		for _, n := range c.nodes {
			if n.agent != nil {
				n.agent.Close()
			}
		}
		defer time.AfterFunc(5*time.Second, cancel).Stop()
		c.tasks.Wait()
		cancel()
	}()
	if err := c.assemble(shells); err != nil {
		return fmt.Errorf("%w\nNothing has been changed. Every server has to take part; "+
			"see docs/manual/migrating.md for one that is lost", err)
	}
	return work(c)
}

func (c *crew) assemble(ctx context.Context) error {
	self, token := c.nodes[0], strings.ToLower(rand.Text())
	for _, id := range slices.Sorted(maps.Keys(self.State.Peers)) {
		if hosts := self.State.Peers[id].Hosts; !slices.Contains(hosts, c.Without) {
			c.nodes = append(c.nodes, &node{uuid: id, name: hosts[0]})
		}
	}
	others := c.nodes[1:]
	if c.Without != "" && len(others) == len(self.State.Peers) {
		return fmt.Errorf("%s is not one of this server's peers", c.Without)
	}
	slices.SortFunc(others, func(a, b *node) int { return strings.Compare(a.name, b.name) })
	if c.Via == "" && len(others) > 0 {
		var names []string
		for _, n := range others {
			names = append(names, n.name)
		}
		c.say("Waiting for the other servers. Run this as root on %s:\n\n    echo %s | gofs adopt --join\n",
			strings.Join(names, ", "), token)
	}
	return inParallel(others, func(i int, n *node) (err error) {
		conn, err := c.reach(ctx, n, token)
		if err != nil {
			return err
		}
		n.agent, n.ip = mgmt.NewMember(conn), conn.RemoteAddr().(*net.TCPAddr).IP.String()
		if i == 0 {
			self.ip = conn.LocalAddr().(*net.TCPAddr).IP.String()
		}
		switch n.facts, err = askFacts.Call(ctx, n.agent, nil); {
		case err != nil:
			return err
		case n.Version != self.Version:
			return fmt.Errorf("it has gofs %s, and this server has %s; install the same", n.Version, self.Version)
		case n.State.UUID != n.uuid:
			return fmt.Errorf("its glusterd has the UUID %s, but this server knows it as %s", n.State.UUID, n.uuid)
		}
		return nil
	})
}

// reach connects to a node's agent, after starting it if there is a remote shell.
func (c *crew) reach(ctx context.Context, n *node, token string) (conn net.Conn, err error) {
	waiting, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	limit := joinTime
	if c.Via != "" {
		limit = time.Minute
		words := append(strings.Fields(c.Via), n.name, "gofs", "adopt", "--join")
		shell := exec.CommandContext(ctx, words[0], words[1:]...)
		shell.Stdin, shell.WaitDelay = strings.NewReader(token+"\n"), time.Second
		c.tasks.Go(func() {
			out, err := shell.CombinedOutput()
			giveUp(fmt.Errorf("'%s' has ended (%v): %s", strings.Join(words, " "), err, strings.TrimSpace(string(out))))
		})
	}
	var complaint sync.Once
	err = until(waiting, limit, func() error {
		nc, err := (&net.Dialer{Timeout: handshakeTime}).DialContext(waiting, "tcp",
			net.JoinHostPort(n.name, agentPort))
		if err == nil {
			conn, err = secure(waiting, nc, token, (*identity.Self).Encrypt)
		} else if !errors.Is(err, syscall.ECONNREFUSED) {
			err = fmt.Errorf("it is offline, or a firewall blocks port %s (%w)", agentPort, err)
		}
		if err != nil && waiting.Err() == nil && !errors.Is(err, syscall.ECONNREFUSED) {
			complaint.Do(func() { c.say("Still waiting for %s: %v", n.name, err) })
		}
		return err
	})
	return conn, err
}

func (c *crew) say(format string, a ...any) { fmt.Fprintf(c.Progress, format+"\n", a...) }

// any reports whether the record of some node satisfies test.
func (c *crew) any(test func(*record) bool) bool {
	return slices.ContainsFunc(c.nodes, func(n *node) bool { return n.Record != nil && test(n.Record) })
}

func inParallel(nodes []*node, do func(int, *node) error) error {
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if err := do(i, n); err != nil {
				errs[i] = fmt.Errorf("%s: %w", n.name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// stepTime bounds a call to an agent, whose machine may have died.
const stepTime = 2 * time.Minute

// ask calls all agents at once, and returns their answers in the order of the nodes.
func ask[Q, R any](ctx context.Context, c *crew, m mgmt.Method[Q, R], q *Q) ([]R, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	answers := make([]R, len(c.nodes))
	return answers, inParallel(c.nodes, func(i int, n *node) (err error) {
		answers[i], err = m.Call(ctx, n.agent, q)
		return err
	})
}

// do takes all nodes through the steps, one after the other.
func (c *crew) do(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if _, err := ask(ctx, c, s, nil); err != nil {
			return fmt.Errorf("cannot %s: %w", s.Name, err)
		}
	}
	return nil
}

// until repeats check until it succeeds. It returns the last error once limit has passed or an agent has been lost.
func until(ctx context.Context, limit time.Duration, check func() error) error {
	for began := time.Now(); ; {
		err := check()
		if err == nil || time.Since(began) > limit || errors.Is(err, mgmt.ErrConnection) {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(min(50*time.Millisecond+time.Since(began)/4, time.Second)):
		}
	}
}
