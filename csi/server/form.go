package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// The pod of the pool's leader invites the servers that are missing, gives the driver a login, and applies the file.
// The others use their invitations. Before there is a pool, the first server takes the leader's part. It does not once
// the Secret has seen a pool, or it would begin a second one after it had lost its state.

// The keys of the pool's Secret. The chart writes the first four. The names are no arguments of the pods: an update
// replaces the old ones only once a new server's is ready, for which one of them has to invite it.
const (
	keyFile     = "file"
	keyNames    = "names"    // of the servers in the file, separated by commas
	keyNodes    = "nodes"    // their names in Kubernetes
	keyRevision = "revision" // changes with each helm upgrade
	keyApplied  = "applied"  // the last revision that was applied
	keyFailed   = "failed"   // the revision that keeps failing
	keyOutput   = "output"   // for a person
	keyServers  = "servers"  // how many the pool has
	// keyInvitation is followed by a node's name, and has the inviting server and the token.
	keyInvitation = "invitation."
	// keyToken is in the driver's Secret.
	keyToken = "token"
)

const (
	// renewTime is how often an invitation is replaced, since its daemon forgets it in a restart, and how often a file
	// is tried that keeps failing.
	renewTime = time.Minute
	// attempts and retryTime let a failure pass that is due to an election, or to a pod that is being replaced.
	attempts  = 4
	retryTime = 10 * time.Second
)

// A former is one pod's part in that.
type former struct {
	*Config
	program, socket string
	servers, nodes  []string             // as the Secret last had them
	invited         map[string]time.Time // by server
	revision        string               // that was last tried
	failures        int                  // of that revision
	tried           time.Time
}

func (f *former) name() string { return f.servers[slices.Index(f.nodes, f.Node)] }

func (f *former) step(ctx context.Context, c *mgmt.Client) error {
	peers, err := mgmt.PoolList.Call(ctx, c, nil)
	if err != nil || len(peers) > 1 && !peers[len(peers)-1].Leader {
		return err
	}
	secret, err := f.Secrets.Get(ctx, f.PoolSecret)
	if err != nil {
		return err
	}
	f.servers, f.nodes = parse.List(secret[keyNames]), parse.List(secret[keyNodes])
	if len(f.servers) != len(f.nodes) || !slices.Contains(f.nodes, f.Node) {
		return errors.New("this node is not in the pool's file")
	}
	logins, err := mgmt.LoginList.Call(ctx, c, nil)
	isNew := len(peers) == 1 && len(logins) == 0
	switch host, token, invited := strings.Cut(secret[keyInvitation+f.Node], " "); {
	case err != nil:
		return err
	case isNew && invited:
		return mgmt.PeerUseInvitation.Do(ctx, c, &mgmt.UseInvitationReq{Host: host, Token: token})
	case isNew && (f.name() != f.servers[0] || secret[keyServers] != "" && len(f.servers) > 1):
		return errors.New("this server has no invitation; if it has lost its state, see 'gofs pool import'")
	}
	return f.lead(ctx, c, secret, len(peers))
}

func (f *former) lead(ctx context.Context, c *mgmt.Client, secret map[string]string, servers int) error {
	isApplied := secret[keyApplied] == secret[keyRevision]
	if !isApplied {
		if err := f.invite(ctx, c); err != nil {
			return err
		}
	}
	if err := f.giveLogin(ctx, c); err != nil {
		return err
	}
	if count := strconv.Itoa(servers); secret[keyServers] != count {
		if err := f.Secrets.Set(ctx, f.PoolSecret, map[string]string{keyServers: count}); err != nil {
			return err
		}
	}
	if isApplied {
		return nil
	}
	return f.apply(ctx, secret[keyRevision], secret[keyFile])
}

// invite returns nil once all servers are in the pool.
func (f *former) invite(ctx context.Context, c *mgmt.Client) error {
	var missing []string
	changes := map[string]string{}
	for i, server := range f.servers {
		err := mgmt.PeerReadiness.Do(ctx, c, &mgmt.NameReq{Name: server})
		if err == nil || server == f.name() {
			continue
		} else if mgmt.ErrorCode(err) != mgmt.CodeBadRequest {
			return err
		}
		if missing = append(missing, server); time.Since(f.invited[server]) > renewTime {
			invitation, err := mgmt.PeerInvite.Call(ctx, c, nil)
			if err != nil {
				return err
			}
			changes[keyInvitation+f.nodes[i]], f.invited[server] = f.name()+" "+invitation.Token, time.Now()
		}
	}
	if missing == nil {
		return nil
	}
	waiting := fmt.Errorf("waiting for %s to join; check that the pod runs, and that the name resolves on the nodes",
		strings.Join(missing, ", "))
	if len(changes) == 0 {
		return waiting
	}
	changes[keyOutput] = waiting.Error()
	return errors.Join(waiting, f.Secrets.Set(ctx, f.PoolSecret, changes))
}

// giveLogin puts a token into the driver's Secret if that has none.
func (f *former) giveLogin(ctx context.Context, c *mgmt.Client) error {
	if secret, err := f.Secrets.Get(ctx, f.LoginSecret); err != nil || secret[keyToken] != "" {
		return err
	}
	logins, err := mgmt.LoginList.Call(ctx, c, nil)
	if slices.ContainsFunc(logins, func(l mgmt.Login) bool { return l.Name == f.Login }) { // of an earlier installation
		err = mgmt.LoginRevoke.Do(ctx, c, &mgmt.NameReq{Name: f.Login})
	}
	if err != nil {
		return err
	}
	login, err := mgmt.LoginCreate.Call(ctx, c, &mgmt.LoginReq{Name: f.Login})
	if err != nil {
		return err
	}
	return f.Secrets.Set(ctx, f.LoginSecret, map[string]string{keyToken: login.Token})
}

// apply runs gofs apply, and records how that has ended.
func (f *former) apply(ctx context.Context, revision, file string) error {
	if revision != f.revision {
		f.revision, f.failures = revision, 0
	} else if since := time.Since(f.tried); since < retryTime || f.failures >= attempts && since < renewTime {
		return nil
	}
	cmd := exec.CommandContext(ctx, f.program, "--gofsd-sock="+f.socket, "apply", "-", "--yes")
	cmd.Stdin = strings.NewReader(file)
	out, err := cmd.CombinedOutput()
	f.tried = time.Now()
	f.Log.Info("gofs apply has ended", "revision", revision, "output", string(out), "error", err)
	changes := map[string]string{keyOutput: string(out), keyFailed: ""}
	if err == nil {
		changes[keyApplied] = revision
	} else if f.failures++; f.failures >= attempts {
		changes[keyFailed] = revision
	}
	return f.Secrets.Set(ctx, f.PoolSecret, changes)
}

// AwaitApplied returns once the servers have applied the file in the pool's Secret, or have failed to. It copies their
// output to out.
func AwaitApplied(ctx context.Context, secrets Secrets, name string, out io.Writer) error {
	for said := ""; ; {
		secret, err := secrets.Get(ctx, name)
		if err != nil {
			secret = map[string]string{keyOutput: err.Error()}
		}
		if secret[keyOutput] != said {
			said = secret[keyOutput]
			fmt.Fprintln(out, strings.TrimSpace(said))
		}
		switch revision := secret[keyRevision]; {
		case err == nil && secret[keyApplied] == revision:
			return nil
		case err == nil && secret[keyFailed] == revision:
			return errors.New("the pool's file could not be applied; correct it, and run helm upgrade")
		case sleep.For(ctx, time.Second) != nil:
			return ctx.Err()
		}
	}
}
