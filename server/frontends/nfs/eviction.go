package nfs

import (
	"context"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"syscall"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
)

// A lock usually protects other files than its own, and NFS does not say which program a call is from. So a machine
// that has lost a lock can change nothing until the program unlocks (TestLostLockFailsIO). The graph sees to that for
// the locks that it has held (client/recovery/eviction.go), and admitChange for those that it never got back.

// errUntold is the EIO of a machine that may believe in locks from before a restart.
var errUntold = fmt.Errorf("the client may have lost locks, and its rpc.statd cannot be told so: %w", syscall.EIO)

// machineOf returns fop.Caller.Machine for the requests that are made for a client.
func machineOf(client netip.Addr) uint64 {
	address := client.As16()
	return uint64(crc32.ChecksumIEEE(address[:]))
}

// lineageOf is recovery.Options.Lineage: each machine is one program.
func lineageOf(c fop.Caller) []recovery.Program {
	return []recovery.Program{recovery.Program(c.Machine)}
}

// asHost returns a copy of a lock request, in the name of the host.
func (h *host) asHost(lock *fop.LkReq) *fop.LkReq {
	q := asServer()
	q.Caller.Machine = machineOf(h.id.Client)
	return fop.With(lock, q)
}

// admitChange waits until the request's machine has reclaimed its locks, and fails with EIO if it has lost one.
func (q *request) admitChange(ctx context.Context) error {
	vs := q.conn.virtualServer
	vs.mu.Lock()
	h := vs.hosts[q.conn.ends]
	vs.mu.Unlock()
	if h == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ioPatience)
	defer cancel()
	if err := h.awaitRecovery(ctx); err != nil {
		return err
	}
	losses := h.losses.Load()
	if losses == h.forgiven.Load() {
		return nil
	} else if slices.ContainsFunc(h.lockedFiles(), (*lockedFile).hasLostLock) {
		return errLockLost
	}
	h.forgiven.Store(losses)
	return nil
}
