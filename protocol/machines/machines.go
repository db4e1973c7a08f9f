// Package machines bounds what one client machine can make a server process hold. A limit per connection bounds
// nothing, because a client can open more connections. So all connections of a machine share one Account.
//
// Large requests and reads wait for memory, of which a part is rationed to one request per machine. Beyond its
// allowance for decoded lists and unsent replies, a brick process disconnects the machine that holds the most.
//
// Package strangers does the same for connections that have not been admitted yet.
package machines

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"sync"
	"sync/atomic"
)

// Limits are those of one machine in one process. The zero value of a field means its default.
type Limits struct {
	Connections int // default 2048
	Calls       int // requests in progress, apart from Waiters; default 4096
	Waiters     int // requests that wait for a lock; default 65536
	Handles     int // open files and directories; default 65536
	Locks       int // locked byte ranges; default 65536
}

// An Account is what one machine holds. It is safe for concurrent use.
type Account struct {
	// ID is unique within the Table, and not 0.
	ID uint64
	// Calls has an element for each request in progress. A server stops reading while it is full.
	Calls                    chan struct{}
	Waiters, Handles, Locks  Counter
	Requests, Replies, Ahead Ration

	connections Counter
}

// A Counter counts up to a limit. It is safe for concurrent use.
type Counter struct {
	most int64
	n    atomic.Int64
}

// Take counts one more, unless the limit has been reached.
func (c *Counter) Take() bool {
	if c.n.Add(1) > c.most {
		c.n.Add(-1)
		return false
	}
	return true
}

// Return undoes a successful Take.
func (c *Counter) Return() { c.n.Add(-1) }

// Add changes the count regardless of the limit. It is for amounts that are known only afterwards; see Full.
func (c *Counter) Add(n int) { c.n.Add(int64(n)) }

// Full reports whether the limit has been reached.
func (c *Counter) Full() bool { return c.n.Load() >= c.most }

// Name identifies a machine: by its key, if the caller knows that key to be an invited machine's, and otherwise by its
// address. Anyone can make up new keys.
func Name(invitedKey string, addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String())
	return cmp.Or(invitedKey, host)
}

// A Table has the accounts of a process. The zero value is ready, and safe for concurrent use.
type Table struct {
	mu       sync.Mutex // guards the fields below
	accounts map[string]*Account
	lastID   uint64
}

// ErrTooMany is the error of Connect.
var ErrTooMany = errors.New("this machine has too many connections")

// Connect counts a connection of a machine, and returns the account, whose Disconnect must follow. A new account gets
// these limits. The name "" gives the connection an account of its own, as suits a server of the pool: its healer must
// not be held up by its mounts.
func (t *Table) Connect(name string, limits Limits) (*Account, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.accounts[name]
	if a == nil {
		t.lastID++
		a = newAccount(t.lastID, limits)
	}
	if !a.connections.Take() {
		return nil, ErrTooMany
	}
	maps.DeleteFunc(t.accounts, func(_ string, a *Account) bool { return a.idle() })
	if t.accounts == nil {
		t.accounts = map[string]*Account{}
	}
	if name != "" {
		t.accounts[name] = a
	}
	return a, nil
}

func newAccount(id uint64, l Limits) *Account {
	a := &Account{ID: id, Calls: make(chan struct{}, cmp.Or(l.Calls, 4096)), Requests: make(Ration, 1),
		Replies: make(Ration, 1), Ahead: make(Ration, 1)}
	a.connections.most = int64(cmp.Or(l.Connections, 2048))
	a.Waiters.most = int64(cmp.Or(l.Waiters, 1<<16))
	a.Handles.most = int64(cmp.Or(l.Handles, 1<<16))
	a.Locks.most = int64(cmp.Or(l.Locks, 1<<16))
	return a
}

// Disconnect ends a connection. Handles that are kept for a grace period go on counting until they are returned.
func (a *Account) Disconnect() { a.connections.Return() }

func (a *Account) idle() bool { return a.connections.n.Load() == 0 && a.Handles.n.Load() == 0 }
