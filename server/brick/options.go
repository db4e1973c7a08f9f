package brick

import (
	"context"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// options are the part of the volfile that a running brick takes over when it changes. The options of the translators
// hold from the brick's next start. To rebuild the graph would cut off all clients at once, on every brick of the
// volume.
type options struct {
	access   admission.Rules // a connected client that it shuts out is disconnected
	level    feature.Level   // the pool's, or that of the disk if it is higher
	logLevel string
	limit    int64  // bytes that the brick may store; 0: no limit
	graph    uint64 // a client with an older graph lacks bricks, and is refused
	paired   bool   // its set has the pool as its witness
	copies   bool   // the volume is replicated; read at the start only

	ping, leaseIdle time.Duration // the clients' timeouts.Ping and timeouts.LeaseIdle
	frame           time.Duration // the volume's timeouts.Frame

	lossAccepted bool // mgmt.LoseChanges names a brick of its set

	checksums bool
	worm      *retention.Policy // nil if there is none
	posix     xlator.Options    // those about quotas apply at once
	snapshots snapshotOptions
	peers     peerOptions
}

func (b *process) setOptions(opts options) {
	opts.level = b.recordLevel(opts.level)
	b.watchSoleMarks(opts.level)
	if b.stack.Upcall != nil {
		b.stack.Upcall.SetPingTimeout(opts.ping)
	}
	b.stack.Witness.SetPaired(opts.paired)
	if b.stack.WORM != nil {
		b.stack.WORM.SetPolicy(opts.worm)
	}
	posix.SetLeaseIdle(b.stack.Posix, opts.leaseIdle)
	posix.SetLimit(b.stack.Posix, opts.limit)
	if err := posix.SetChecksums(b.stack.Posix, opts.checksums); err != nil {
		b.cfg.Log.Error("cannot turn checksums on or off", "error", err)
	}
	if err := posix.SetQuota(b.stack.Posix, opts.posix); err != nil {
		b.cfg.Log.Error("cannot apply the new quotas", "error", err)
	}
	b.snapshots.setOptions(opts.snapshots)
	b.mu.Lock()
	changed, newPeers := b.opts.access != opts.access || b.opts.level != opts.level, b.opts.peers != opts.peers
	b.opts, b.fencingToken = opts, max(b.fencingToken, opts.snapshots.fencingToken)
	b.mu.Unlock()
	if newPeers {
		b.setPeers(opts.peers)
	}
	if changed && b.srv != nil {
		b.srv.Recheck(b.judge)
	}
	b.mu.Lock()
	b.enforced = opts.level
	b.mu.Unlock()
	if opts.snapshots.fencingToken != 0 && b.srv != nil {
		b.srv.Fence(opts.snapshots.fencingToken)
	}
	if b.cfg.Level != nil {
		level, _ := logfile.Level(strings.ToUpper(opts.logLevel))
		b.cfg.Level.Set(level)
	}
}

// watch follows the volfile for as long as the brick runs. It calls end if the pool's feature level has risen beyond
// this process.
func (b *process) watch(ctx context.Context, end func(error)) {
	err := b.cfg.Follow(ctx, b.cfg.VolfileID, func(text string) error {
		_, opts, err := split(text)
		if err == nil {
			b.setOptions(opts)
			b.identity.Self(ctx) // to have it when a client comes while the daemon is down
		}
		return err
	})
	if err != nil {
		end(err)
	}
}

// admit refuses clients that the volume does not admit, and those with an older graph: they lack a brick of the volume.
// A brick in quarantine admits only healers that confirm it.
func (b *process) admit(from server.Origin, hello *wire.Hello) (permit.Rights, error) {
	b.mu.Lock()
	opts, enforced := b.opts, b.enforced
	b.mu.Unlock()
	rights, err := b.judge(from, hello)
	if err == nil && hello.Level > enforced {
		return rights, fmt.Errorf("the brick has not heard yet that the pool is at feature level %v: %w", hello.Level,
			syscall.EAGAIN)
	}
	if hello.Peer && rights.Server { // it has no graph, and cannot reach the files
		return rights, err
	}
	if err == nil && hello.Graph < opts.graph && hello.Snapshot == 0 {
		return rights, fmt.Errorf("the client does not know all bricks of the volume yet: %w", syscall.EAGAIN)
	}
	if err == nil && hello.Timeline < b.timeline && hello.Snapshot == 0 && hello.Mount != 0 {
		return rights, fmt.Errorf("the volume was restored to a snapshot; mount it again: %w", syscall.EACCES)
	}
	if err == nil && hello.Timeline != b.timeline && hello.Snapshot == 0 {
		return rights, fmt.Errorf("the volume was restored to a snapshot, and the client or this brick has not "+
			"followed yet: %w", syscall.EAGAIN)
	}
	if why := b.whyQuarantined(); err == nil && why != "" && !(hello.Confirms && rights.Server) {
		return rights, fmt.Errorf("%s: %w", why, syscall.EAGAIN)
	}
	if err == nil && hello.FencingToken != 0 && hello.Snapshot == 0 && !b.srv.Fence(hello.FencingToken) {
		return rights, fmt.Errorf("an earlier worker of geo-replication is still at work: %w", syscall.EAGAIN)
	}
	if hello.Mount != 0 && hello.FencingToken == 0 || !rights.Server { // healers and workers come all the time
		b.visits.add(b.cfg.Volume, from.Addr, opts.access.Invitation(from.Peer.Key), err)
	}
	return rights, err
}

// invited reports whether the machine with this key has an invitation for the volume.
func (b *process) invited(key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opts.access.Invitation(key) != nil
}

// judge returns what the volume lets a client do, or why it does not admit it.
func (b *process) judge(from server.Origin, hello *wire.Hello) (permit.Rights, error) {
	b.mu.Lock()
	rules, level, lookup := b.opts.access, b.opts.level, admission.Lookup(b.hosts.lookup)
	b.mu.Unlock()
	if b.cfg.Daemon == "" {
		lookup = net.DefaultResolver.LookupNetIP
	}
	rights, err := rules.Judge(admission.Client(from), lookup)
	if err == nil {
		err = checkClientLevel(level, hello)
	}
	if err != nil || hello.FencingToken == 0 {
		return rights, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !rights.Server || hello.IsFencedBy(b.fencingToken) {
		return rights, fmt.Errorf("this is not the current worker of geo-replication: %w", syscall.EACCES)
	} else if hello.Snapshot == 0 {
		b.fencingToken = hello.FencingToken // the volfile may not have it yet
	}
	return permit.Rights{Server: true}, nil
}
