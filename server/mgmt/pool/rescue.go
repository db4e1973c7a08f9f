package pool

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"net"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// WholeState is State with what probation withholds. Nothing may be done at its paths.
func (p *Pool) WholeState() *store.State { return p.store.State() }

// OnProbation reports whether root here has yet to run gofs peer confirm.
func (p *Pool) OnProbation() bool { return p.probation.on.Load() }

// Answers reports whether the daemon of n, a node of another pool, still runs at one of its addresses.
func (p *Pool) Answers(ctx context.Context, n store.Node) bool {
	hosts := n.Hosts
	if host, _, err := net.SplitHostPort(n.Addr); err == nil && !slices.Contains(hosts, host) {
		hosts = append([]string{host}, hosts...)
	}
	return slices.ContainsFunc(hosts, func(host string) bool {
		c, err := p.dialCandidate(ctx, host, "")
		if err != nil {
			return false
		}
		c.client.Close()
		return c.peer.Name == n.UUID
	})
}

// nameTaken is the refusal of a candidate that would be taken, if another node did not have its name.
type nameTaken struct{ error }

func (e nameTaken) Unwrap() error { return e.error }

// probeInPlace answers mgmt.PeerReplace. The node that has had the name keeps its bricks and devices under its
// LostName, until an import finds them.
func (p *Pool) probeInPlace(ctx context.Context, q *mgmt.NameReq) (*mgmt.ProbeReply, error) {
	if err := p.State().CheckImportLevel(); err != nil {
		return nil, mgmt.Errorf("%v", err)
	}
	r, err := p.probe(ctx, q)
	old, found := p.State().NodeCalled(q.Name)
	if !found && err != nil { // it is known by another name of the same address
		old, found = p.Find(ctx, q.Name)
	}
	if !found || !errors.As(err, new(nameTaken)) && !Refused(err) {
		return r, err
	}
	if p.Answers(ctx, old) {
		return nil, mgmt.Errorf("node %s still answers at another of its addresses; see gofs peer rename", old.Name())
	}
	var renames []store.RenameHost
	for _, host := range p.State().HostsOf(old.UUID) {
		renames = append(renames, store.RenameHost{Node: old.UUID, Old: host, New: old.LostName()})
	}
	if _, err := p.Commit(ctx, &store.Command{RenameHosts: renames}); err != nil {
		return nil, err
	}
	old = p.State().Nodes[old.UUID]
	old.Addr = "" // Find would take it for the new node
	if _, err := p.Commit(ctx, &store.Command{SetNode: &old}); err != nil {
		return nil, err
	}
	return p.probe(ctx, q)
}

// RecentSecrets returns the secrets by which clients may know the pool, oldest first.
func (p *Pool) RecentSecrets() ([][]byte, error) {
	const most = 16 // so that a restore leaves room for the pool's own in a certificate
	secrets, err := p.secrets()
	return secrets[max(0, len(secrets)-most):], err
}

// LacksSecrets returns those of a backup's secrets that the pool has never had.
func (p *Pool) LacksSecrets(backup [][]byte) ([][]byte, error) {
	own, err := p.secrets()
	return slices.DeleteFunc(slices.Clone(backup), func(secret []byte) bool {
		return len(secret) != keySize || slices.ContainsFunc(own, func(o []byte) bool { return bytes.Equal(o, secret) })
	}), err
}

// InheritSecrets makes the secrets of a lost pool former ones of this pool. Its clients then recognize these servers,
// and learn the new secret's authority from them, while a lost system disk or the backup opens nothing.
func (p *Pool) InheritSecrets(ctx context.Context, lost [][]byte) error {
	own, err := p.secrets()
	if err != nil {
		return err
	}
	next := make([]byte, keySize)
	rand.Read(next) // never fails
	return p.Spread(ctx, &store.Command{Rekey: &store.Rekey{Later: slices.Concat(own[1:], lost, [][]byte{next}),
		Readers: slices.Collect(maps.Keys(p.store.Members()))}})
}
