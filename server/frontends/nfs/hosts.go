package nfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/portmap"
)

// NLM's locks outlive connections, so each side has to hear when the other has restarted. That is the work of the
// status monitor, NSM (X/Open XNFS, chapter 11), which runs as rpc.statd on a client.
//
//  1. Before a machine gets its first lock, the pool lists it as a host of the virtual server.
//  2. A new tenure notifies the listed hosts, and they reclaim their locks. The bricks have kept these meanwhile, and
//     judge each reclaim as they do those of mounts.
//  3. A host that has restarted notifies us, and we release its locks.
//  4. A host that has had no lock for a while is taken off the list. One that cannot be notified may have locks for all
//     we know, so it stays until the administrator rejects it.
//
// A client never tells its programs that a lock is lost. So to keep promise 3, we give no lock to a machine that we
// could not notify, and hold a host's reads and writes back until it has reclaimed. If a reclaim fails, so do they
// (locks.go). NLM does not say when a host has finished reclaiming, so that rests on a pause; see docs/manual/nfs.md.

const (
	statusProgram, statusVersion = 100024, 1
	// The procedures of NSM that concern other machines.
	askState, notify = 1, 6

	// callbackTime is how long a client's rpcbind, statd or lockd may take.
	callbackTime = 2 * time.Second
	// reclaimPause is after how long without a reclaim a notified host is taken to have finished. Linux may take 3 s
	// to reconnect. briefPause does instead after a prompt move, through which the bricks keep the locks anyway.
	reclaimPause, briefPause = 5 * time.Second, 250 * time.Millisecond
	// longestGrace bounds how long other machines' new locks wait for reclaims.
	longestGrace = 15 * time.Second
	// longestHold is how long a host that calls us, but cannot be notified, is held back before its calls fail.
	longestHold = 90 * time.Second
	// longestPursuit is after how long one that does not call either is notified only when it does.
	longestPursuit = 24 * time.Hour
	// hostIdleTime is how long a host without locks stays on the list.
	hostIdleTime = time.Minute
)

func newState() int32 { return rand.Int32() | 1 }

// A host is a machine that locks files through a virtual server. One goroutine looks after it (watch).
//
// Lock order: listing, lockedFile.changing, Server.mu.
type host struct {
	*virtualServer
	id        mgmt.LockHost
	recovered chan struct{} // closed when its locks from the last tenure are reclaimed or lost
	called    chan struct{} // has a token after a call that waits for that

	untold chan struct{} // closed when it has been held back for longestHold
	// losses counts its lost locks, and forgiven is what that was when it last had none.
	losses, forgiven atomic.Uint64

	listing mutex // guards the next two
	listed  bool  // the pool has it among the hosts of our tenure
	boot    int32 // its statd's state when we last asked, or 0 if we have not

	// These are guarded by Server.mu.
	files       map[fileID]*lockedFile
	waiters     int // its LOCK calls that are in progress or blocked
	users       int
	used        time.Time
	reclaims    int // in progress
	lastReclaim time.Time
	doubted     bool // somebody has said that it has restarted
}

// newHost adds a host. Server.mu is held.
func (vs *virtualServer) newHost(id mgmt.LockHost) *host {
	h := &host{virtualServer: vs, id: id, recovered: make(chan struct{}), called: make(chan struct{}, 1),
		untold: make(chan struct{}), listing: newMutex(), files: map[fileID]*lockedFile{}, used: time.Now()}
	vs.hosts[id] = h
	return h
}

// beginGrace starts the recovery of the hosts that the last tenure has left. Server.mu is held.
func (vs *virtualServer) beginGrace() {
	var chances []chan struct{}
	for _, id := range vs.tenure.Hosts {
		h, hadChance := vs.newHost(id), make(chan struct{})
		h.listed, chances = true, append(chances, hadChance)
		vs.work.Go(func() {
			h.recover(sync.OnceFunc(func() { close(hadChance) }))
			h.watch()
		})
	}
	vs.work.Go(func() {
		defer close(vs.graceOver)
		ctx, cancel := context.WithTimeout(vs.life, longestGrace)
		defer cancel()
		for _, hadChance := range chances {
			_ = await(ctx, hadChance)
		}
	})
}

// await waits until done is closed, or returns errLater.
func await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return errLater
	}
}

// useHost returns a machine's host, which stays until done is called. The result is nil if the tenure has ended.
func (vs *virtualServer) useHost(id mgmt.LockHost) (h *host, done func()) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.life.Err() != nil {
		return nil, nil
	} else if h = vs.hosts[id]; h == nil {
		h = vs.newHost(id)
		close(h.recovered)
		vs.work.Go(h.watch)
	}
	h.users++
	return h, func() {
		vs.mu.Lock()
		defer vs.mu.Unlock()
		h.users, h.used = h.users-1, time.Now()
	}
}

// recover notifies the host, and waits for its reclaims. It calls hadChance then, or after the first failure.
func (h *host) recover(hadChance func()) {
	defer hadChance()
	defer close(h.recovered)
	began := time.Now()
	var firstCall time.Time
	refuse := sync.OnceFunc(func() {
		h.log.Error("a client cannot be told to reclaim its locks, so its reads, writes and changes fail; start its "+
			"rpc.statd, and open its firewall to the servers", "client", h.id.Client)
		close(h.untold)
	})
	report := sync.OnceFunc(func() {
		h.log.Warn("a client that may have locks does not answer; if it is gone, put it in nfs.rpc-auth-reject for a "+
			"minute", "client", h.id.Client)
	})
	for backoff := sleep.Doubling(briefPause, 10*time.Second); h.life.Err() == nil; {
		switch err := h.notify(); {
		case err == nil && h.tenure.Prompt && time.Since(began) < reclaimPause:
			h.awaitReclaims(briefPause)
			return
		case err == nil:
			h.awaitReclaims(reclaimPause)
			return
		case errors.Is(err, syscall.EADDRNOTAVAIL) && time.Since(began) < callbackTime: // the address is about to come
			_ = sleep.For(h.life, briefPause/10)
			continue
		case !firstCall.IsZero() && time.Since(firstCall) > cmp.Or(h.cfg.LongestHold, longestHold):
			refuse()
		}
		if time.Since(began) > longestHold {
			report()
		}
		hadChance()
		_ = sleep.For(h.life, briefPause)
		var again <-chan time.Time
		if time.Since(began) < longestPursuit {
			again = time.After(backoff.NextBackOff())
		}
		if called, rejected := h.awaitRetry(again); rejected {
			h.forget()
			return
		} else if called && firstCall.IsZero() {
			h.log.Warn("holding back a client's reads and writes until its rpc.statd answers", "client", h.id.Client)
			firstCall = time.Now()
		}
	}
}

// awaitRetry waits until again fires, the tenure ends, or the host calls or is rejected.
func (h *host) awaitRetry(again <-chan time.Time) (called, rejected bool) {
	for judged := (*exports)(nil); ; { // judging may ask DNS
		if now := h.exports.Load(); now != judged {
			if judged = now; now.reject(h.id.Client) {
				return false, true
			}
		}
		select {
		case <-h.life.Done():
			return false, false
		case <-again:
			return false, false
		case <-h.called:
			return true, false
		case <-time.After(time.Second):
		}
	}
}

// reject reports whether one export rejects a machine expressly, and none admits it. That it is not admitted would not
// be enough, since a failure of DNS can cause that.
func (all exports) reject(client netip.Addr) bool {
	list := slices.Collect(maps.Values(all))
	rejects := func(e *Export) bool { return e.Rules.Rejects(client, net.DefaultResolver.LookupNetIP) }
	return slices.ContainsFunc(list, rejects) &&
		!slices.ContainsFunc(list, func(e *Export) bool { return e.admits(client) })
}

// forget gives up a host that has not been notified. If it returns, it counts as a machine without locks.
func (h *host) forget() {
	if h.listing.lock(h.life) == nil {
		defer h.listing.unlock()
		h.log.Warn("forgetting a rejected client that could not be told to reclaim its locks", "client", h.id.Client)
		_ = h.setListed(h.life, false) // at worst the next tenure has to do this again
	}
}

// awaitRecovery delays a call until the host has recovered, or returns errLater or errUntold.
func (h *host) awaitRecovery(ctx context.Context) error {
	select {
	case h.called <- struct{}{}:
	default:
	}
	select {
	case <-h.recovered:
	case <-h.untold:
	case <-ctx.Done():
		return errLater
	}
	select {
	case <-h.recovered:
		return nil
	default:
		return errUntold
	}
}

// reclaiming is called at the beginning of a reclaim, and done at its end.
func (h *host) reclaiming() (done func()) {
	count := func(n int) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.reclaims, h.lastReclaim = h.reclaims+n, time.Now()
	}
	count(1)
	return func() { count(-1) }
}

// awaitReclaims returns when the host has made no reclaim for pause.
func (h *host) awaitReclaims(pause time.Duration) {
	h.reclaiming()()
	for busy := true; busy && sleep.For(h.life, briefPause/10) == nil; {
		h.mu.Lock()
		busy = h.reclaims > 0 || time.Since(h.lastReclaim) < pause
		h.mu.Unlock()
	}
}

// callStatd makes a call to the host's status monitor.
func (h *host) callStatd(procedure uint32, args any, results ...any) error {
	ctx, cancel := context.WithTimeout(h.life, callbackTime)
	defer cancel()
	statd, err := portmap.Dial(ctx, h.id.Server, h.id.Client, h.cfg.MapperPort, portmap.Program{Number: statusProgram,
		Version: statusVersion})
	if err != nil {
		return err
	}
	defer statd.Close()
	return oncrpc.Ask(statd, oncrpc.Procedure{Program: statusProgram, Version: statusVersion, Number: procedure}, args,
		results...)
}

// askBoot returns the state of the host's status monitor, which changes whenever the machine starts.
func (h *host) askBoot() (state int32, err error) {
	err = h.callStatd(askState, "localhost", new(uint32), &state)
	return state, err
}

// notify tells the host that its server has restarted. Its statd knows that server by name or by address, and resolves
// either.
func (h *host) notify() error {
	if err := h.listing.lock(h.life); err != nil {
		return err
	}
	err := h.checkBoot()
	if h.listing.unlock(); err != nil {
		return err
	}
	return h.callStatd(notify, []any{h.id.Server.WithZone("").String(), h.state})
}

// checkBoot releases the host's locks if it has restarted since we last asked. listing is held.
func (h *host) checkBoot() error {
	boot, err := h.askBoot()
	if err != nil {
		return err
	} else if h.boot != 0 && boot != h.boot {
		h.restarted()
	}
	h.boot = boot
	return nil
}

// restarted releases the host's locks. listing is held.
func (h *host) restarted() {
	h.log.Info("a client has restarted; releasing its locks", "client", h.id.Client)
	for _, f := range h.lockedFiles() {
		f.releaseAll(true)
	}
	h.boot = 0
}

// errNoStatd is why a machine gets no lock.
type errNoStatd struct{ error }

// monitor prepares the host for a new lock, or a reclaim. state is that of the call. The error is an errNoStatd, or
// errLater.
func (h *host) monitor(ctx context.Context, state int32, reclaim bool) error {
	if err := h.listing.lock(ctx); err != nil {
		return err
	}
	defer h.listing.unlock()
	if !reclaim { // Linux sends no state with those
		if err := h.checkStatd(state); err != nil {
			return errNoStatd{err}
		}
	}
	if h.listed {
		return nil
	}
	if err := h.setListed(ctx, true); err != nil {
		h.log.Warn("a client has to wait for its first lock, since the pool cannot record that", "client", h.id.Client,
			"reason", err)
		return errLater
	}
	return nil
}

// checkStatd makes sure that the statd at the host's address is that of the machine which has sent a state. Another
// state may also mean a restart whose notice is lost, or on its way. listing is held.
func (h *host) checkStatd(state int32) error {
	differs := func() bool { return state != 0 && state != h.boot }
	if h.boot != 0 && h.listed && !differs() {
		return nil
	} else if err := h.checkBoot(); err != nil {
		return fmt.Errorf("its rpc.statd cannot be reached (%w), so it could not be told to reclaim; start that, and "+
			"open its firewall to the servers, or mount with nolock", err)
	} else if differs() {
		return errors.New("the rpc.statd at its address is another machine's, as behind NAT, so it could not be told " +
			"to reclaim; give it an address of its own, or mount with nolock. Without NAT, restart its rpc.statd")
	}
	return nil
}

// setListed changes the pool's list. If that fails, the host counts as missing from it. listing is held.
func (h *host) setListed(ctx context.Context, on bool) error {
	err := h.cfg.Monitor(ctx, &mgmt.MonitorReq{ID: h.tenure.ID, Incarnation: h.tenure.Incarnation, Host: h.id, On: on})
	h.listed = on && err == nil
	return err
}

// doubt is called when a machine is said to have restarted. Anybody can say that, so watch asks it.
func (s *Server) doubt(client netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, vs := range s.virtual {
		for id, h := range vs.hosts {
			h.doubted = h.doubted || id.Client == client
		}
	}
}

// watch looks after the host once a second, until it is idle or the tenure ends.
func (h *host) watch() {
	for sleep.For(h.life, time.Second) == nil {
		for _, f := range h.lockedFiles() {
			f.tidy() // which may wait for a volume, and must not keep the host from locking on others
		}
		if h.listing.lock(h.life) != nil {
			break
		}
		h.clearDoubt()
		retired := h.retire()
		if h.listing.unlock(); retired {
			return
		}
	}
	for _, f := range h.lockedFiles() {
		f.abandon()
	}
}

// clearDoubt finds out whether a doubted host has restarted, or keeps the doubt. listing is held.
func (h *host) clearDoubt() {
	h.mu.Lock()
	doubted := h.doubted
	h.doubted = false
	h.mu.Unlock()
	if !doubted {
		return
	}
	switch err := h.checkBoot(); {
	case errors.Is(err, portmap.ErrNotRunning): // as after a reboot until its first mount, or if only statd has died
		for _, f := range h.lockedFiles() {
			f.releaseAll(false)
		}
		fallthrough
	case err != nil:
		h.doubt(h.id.Client)
	}
}

// retire takes an idle host off the pool's list, and then off ours. It reports whether it has. listing is held.
func (h *host) retire() bool {
	isIdle := func() bool { return h.users == 0 && len(h.files) == 0 && time.Since(h.used) > hostIdleTime }
	h.mu.Lock()
	idle := isIdle()
	h.mu.Unlock()
	if !idle {
		return false
	} else if h.listed {
		_ = h.setListed(h.life, false) // at worst the next tenure notifies it in vain
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if idle = isIdle(); idle {
		delete(h.hosts, h.id)
	}
	return idle
}

func (h *host) lockedFiles() []*lockedFile {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.files))
}

// answerStatus answers a call of NSM from a machine.
func (s *Server) answerStatus(call *oncrpc.Call, from netip.Addr) oncrpc.Record {
	switch {
	case call.Program != statusProgram:
		return call.NoProgram()
	case call.Version != statusVersion:
		return call.NoVersion(statusVersion, statusVersion)
	case call.Number == notify:
		s.doubt(from)
		fallthrough
	case call.Number == null:
		return call.Reply()
	}
	return call.NoProcedure()
}

// A mutex is handed on in order, and one can stop waiting for it.
type mutex chan struct{}

func newMutex() mutex { return make(mutex, 1) }

// lock returns errLater if ctx ends first.
func (m mutex) lock(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errLater
	}
}

func (m mutex) unlock() { <-m }
