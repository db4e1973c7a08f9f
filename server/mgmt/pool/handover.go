package pool

import (
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A Founding describes a pool that is set up on all its nodes before any daemon runs, so nobody can probe them first.
type Founding struct {
	Pool    string // a new UUID
	Secret  [keySize]byte
	Founder string // the node that leads at first
	State   *store.State
}

// NewIdentity gives a daemon's empty directory a node's UUID and a key, whose fingerprint it returns.
func NewIdentity(dir, uuid string) (string, error) {
	key, err := identity.Open(filepath.Join(dir, keyName))
	if err != nil {
		return "", err
	}
	return key.Fingerprint(), writeIdentity(filepath.Join(dir, infoName), uuid)
}

// Write makes the directory, which NewIdentity has prepared, that of a member of the pool.
func (f *Founding) Write(dir string, log *slog.Logger) error {
	p := &saved{file: filepath.Join(dir, savedName), f: savedFile{Pool: f.Pool, Key: f.Secret[:]}}
	if len(f.State.Nodes) == 1 {
		p.f.Pool = ""
	}
	if err := p.write(); err != nil {
		return err
	}
	return store.Seed(dir, f.Founder, f.State, log)
}

// configuration answers mgmt.PoolConfiguration.
func (p *Pool) configuration(ctx context.Context, _ *mgmt.None) (json.RawMessage, error) {
	if err := p.CatchUp(ctx); err != nil {
		return nil, err
	}
	return json.Marshal(p.State())
}
