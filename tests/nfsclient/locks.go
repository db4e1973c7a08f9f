package nfsclient

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/oncrpc"
)

// The procedures and results of NLM.
const (
	lock, unlock, grantedCall                 = 2, 4, 5
	granted, denied, noLocks, blocked, graced = 0, 1, 2, 3, 4
)

// pollTime is after how long a blocked lock is asked for again, as on Linux.
const pollTime = 30 * time.Second

// A Lock is a POSIX lock. A File has at most one.
type Lock struct {
	Shared, Wait   bool
	Offset, Length uint64 // a length of 0 means all that follows
}

func (f *File) netLock(l Lock) []any {
	return []any{"client", f.handle, fmt.Sprint(f.pid, "@client"), f.pid, l.Offset, l.Length}
}

// askLockd returns the status of a call, which it makes again during a grace period.
func (c *Client) askLockd(procedure uint32, args ...any) (s uint32, err error) {
	for {
		results, err := c.call(lockd, 4, procedure, "cookie", args)
		if err == nil {
			err = results.Decode(new(string), &s)
		}
		if err != nil || s != graced {
			return s, err
		}
		_ = sleep.For(c.life, time.Second)
	}
}

// Lock takes a lock. The error is EAGAIN if another owner is in the way, and ENOLCK for any other refusal.
func (f *File) Lock(l Lock) error {
	c := f.c
	defer f.setWaiting(false)
	for {
		before := f.setWaiting(l.Wait)
		s, err := c.askLockd(lock, l.Wait, !l.Shared, f.netLock(l), false, c.state())
		if err == nil && s == blocked {
			select {
			case <-f.granted:
				s = granted
			case <-time.After(pollTime):
			case <-c.life.Done():
			}
		}
		switch {
		case err != nil:
			return err
		case s == denied:
			return syscall.EAGAIN
		case s != granted && s != blocked:
			return syscall.ENOLCK
		case s == granted && f.note(&l, before):
			return nil
		}
	}
}

// setWaiting returns the server's state.
func (f *File) setWaiting(waiting bool) int32 {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	select {
	case <-f.granted: // it was for an earlier call
	default:
	}
	f.waiting = waiting
	return f.c.serverState
}

// note records a granted lock, unless the server has restarted since it had the state before.
func (f *File) note(l *Lock, before int32) bool {
	f.c.reclaiming.RLock()
	defer f.c.reclaiming.RUnlock()
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	if f.c.serverState == before {
		f.held, f.refused = l, false
	}
	return f.c.serverState == before
}

// Unlock syncs the file, and releases its lock if it has one.
func (f *File) Unlock() error {
	err := f.Sync()
	f.c.reclaiming.RLock()
	f.c.mu.Lock()
	held := f.held
	f.held = nil
	f.c.mu.Unlock()
	if f.c.reclaiming.RUnlock(); held == nil {
		return err
	}
	s, failed := f.c.askLockd(unlock, f.netLock(*held))
	if failed == nil && s != granted {
		failed = syscall.ENOLCK
	}
	return cmp.Or(err, failed)
}

// Reclaims returns how often the client has finished reclaiming.
func (c *Client) Reclaims() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reclaimed
}

// reclaim tells no program of a refusal. Those that are waiting ask again.
func (c *Client) reclaim(state int32) {
	c.reclaiming.Lock()
	defer c.reclaiming.Unlock()
	c.mu.Lock()
	c.serverState = state
	c.mu.Unlock()
	for _, f := range c.openFiles() {
		c.mu.Lock()
		l, refused, waiting := f.held, f.refused, f.waiting
		c.mu.Unlock()
		if l != nil && !refused {
			s, _ := c.askLockd(lock, false, !l.Shared, f.netLock(*l), true, int32(0))
			c.mu.Lock()
			f.refused = s != granted
			c.mu.Unlock()
		} else if waiting {
			f.wake() // note refuses that grant
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reclaimed++
}

func (f *File) wake() {
	select {
	case f.granted <- struct{}{}:
	default:
	}
}

// answer is the machine's statd and lockd, for one call.
func (c *Client) answer(conn net.Conn) {
	const askState, notify = 1, 6
	defer conn.Close()
	defer context.AfterFunc(c.life, func() { conn.Close() })()
	mark, _ := oncrpc.ReadMark(conn)
	record, _ := oncrpc.ReadRecord(conn, mark, make([]byte, 4096))
	call, _, _ := oncrpc.ParseCall(record)
	var state, pid int32
	switch {
	case call == nil, call.Program == statd && c.Deaf.Load():
	case call.Program == statd && call.Number == askState:
		call.Reply(uint32(0), c.state()).WriteTo(conn)
	case call.Program == statd && call.Number == notify && call.Decode(new(string), &state) == nil:
		call.Reply().WriteTo(conn)
		c.reclaim(state)
	case call.Program == lockd && call.Number == grantedCall &&
		call.Decode(new(string), new(bool), new([3]string), &pid) == nil:
		call.Reply("", c.grant(pid)).WriteTo(conn)
	default:
		select {
		case c.Messages <- call:
		default:
		}
	}
}

func (c *Client) grant(pid int32) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for f := range c.files {
		if f.pid == pid && f.waiting {
			f.wake()
			return granted
		}
	}
	return denied
}
