package store

import (
	"errors"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A voter syncs its disk six times before it answers. On an SD card that takes longer than heartbeat, so the candidate
// would give up and begin another term, for ever. Therefore each term without a leader doubles the time for the next,
// and a candidate asks again for a vote that is late. A node that is cut off begins no term, since it loses the
// pre-vote, and so is as quick as ever when it returns.
const (
	longestElection = 16 * heartbeat
	voteAttempts    = int(longestElection / rpcTimeout)
)

// termKey is the variable in which Raft stores the current term.
const termKey = "CurrentTerm"

// pacedLog is the log as Raft sees it. It adjusts the election timeout to what Raft stores.
type pacedLog struct {
	*logStore
	shortest time.Duration

	mu   sync.Mutex
	raft *raft.Raft // guarded by mu; nil until it has started
}

// attach says whose timeout to adjust.
func (l *pacedLog) attach(r *raft.Raft) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.raft = r
}

// SetUint64 implements raft.StableStore.
func (l *pacedLog) SetUint64(key []byte, n uint64) error {
	if string(key) == termKey {
		l.scale(2)
	}
	return l.logStore.SetUint64(key, n)
}

// StoreLogs implements raft.LogStore. Every leader begins with an entry, so this is the end of an election.
func (l *pacedLog) StoreLogs(entries []*raft.Log) error {
	l.scale(0)
	return l.logStore.StoreLogs(entries)
}

// scale multiplies the election timeout, within its limits.
func (l *pacedLog) scale(by time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.raft != nil {
		c := l.raft.ReloadableConfig()
		c.ElectionTimeout = min(max(c.ElectionTimeout*by, l.shortest), longestElection)
		_ = l.raft.ReloadConfig(c) // it refuses only a timeout below heartbeat
	}
}

// RequestVote implements raft.Transport. A voter that has stored its vote meanwhile repeats it at once.
func (p *patient) RequestVote(id raft.ServerID, target raft.ServerAddress, q *raft.RequestVoteRequest,
	r *raft.RequestVoteResponse) (err error) {
	for range voteAttempts {
		if err = p.NetworkTransport.RequestVote(id, target, q, r); !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		select {
		case <-p.released:
			return err
		default:
		}
	}
	return err
}
