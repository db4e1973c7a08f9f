package store

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/gofs/gofs/internal/durable"
)

// logStore keeps Raft's log and its few variables in one bbolt file. Every write is
// durable when it returns.
type logStore struct {
	db   *bolt.DB
	file *os.File // db owns it

	mu      sync.Mutex
	commits int           // guarded by mu
	fastest time.Duration // guarded by mu; of those
}

var (
	_ raft.LogStore    = (*logStore)(nil)
	_ raft.StableStore = (*logStore)(nil)

	logBucket  = []byte("log")  // index, big endian -> JSON of raft.Log
	varsBucket = []byte("vars") // names that Raft chooses
)

// errDamaged says that the log cannot be read.
var errDamaged = errors.New("the configuration log cannot be used")

// damaged says why a log cannot be read, and what to do. A member that kept pool.json would vote with an empty log.
// Without that file it is alone, and a probe gives it a new life.
func damaged(path string, why error) error {
	return fmt.Errorf("%w: %s: %w. If this node has peers, move the file, pool.json and snapshots aside, start the "+
		"daemon and probe this node from one of them", errDamaged, path, why)
}

// openLog opens or creates the file. Another process that has it open is an error after a
// second: two daemons on one workdir would be one too many.
//
// A damaged file is an error that says what to do.
func openLog(path string) (l *logStore, err error) {
	// The file is mapped: reading beyond its end is a fault, here a panic.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		// bbolt panics when it follows a page number to nowhere.
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
		switch {
		case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT): // the file itself is intact
			err = fmt.Errorf("%w; free some space on that disk", err)
		case err != nil && !errors.Is(err, bolterrors.ErrTimeout):
			err = damaged(path, err)
		}
	}()
	var file *os.File
	open := func(path string, flags int, mode os.FileMode) (_ *os.File, err error) {
		file, err = os.OpenFile(path, flags, mode)
		return file, err
	}
	db, err := bolt.Open(path, 0o600,
		&bolt.Options{Timeout: time.Second, FreelistType: bolt.FreelistMapType, OpenFile: open})
	if err != nil {
		if errors.Is(err, bolterrors.ErrTimeout) {
			return nil, fmt.Errorf("another daemon is using %s: %w", path, err)
		}
		return nil, err
	}
	if err := whole(db, path); err != nil {
		db.Close()
		return nil, err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		if _, err := tx.CreateBucketIfNotExists(logBucket); err != nil {
			return err
		}
		_, err := tx.CreateBucketIfNotExists(varsBucket)
		return err
	})
	if err != nil {
		db.Close()
		return nil, err
	}
	return &logStore{db: db, file: file}, nil
}

// update runs a transaction, and checks bbolt's sync of it.
func (l *logStore) update(change func(*bolt.Tx) error) error {
	began := time.Now()
	if err := l.db.Update(change); err != nil {
		return err
	}
	l.noteCommit(time.Since(began))
	if err := durable.CheckJournal(int(l.file.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", l.file.Name(), err)
	}
	return nil
}

func (l *logStore) noteCommit(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.commits++; l.commits == 1 || took < l.fastest {
		l.fastest = took
	}
}

// fastestCommit is Store.CommitTime.
func (l *logStore) fastestCommit() time.Duration {
	const enough = 8
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.commits < enough {
		return 0
	}
	return l.fastest
}

// whole reads everything once, so that damage shows now and not in the middle of a vote.
func whole(db *bolt.DB, path string) error {
	return db.View(func(tx *bolt.Tx) error {
		st, err := os.Stat(path)
		if err == nil && st.Size() < tx.Size() {
			err = fmt.Errorf("it has %d bytes of %d", st.Size(), tx.Size())
		}
		if err != nil {
			return err
		}
		return tx.ForEach(func(_ []byte, b *bolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
}

func (l *logStore) Close() error { return l.db.Close() }

func indexKey(i uint64) []byte { return binary.BigEndian.AppendUint64(nil, i) }

// FirstIndex returns the index of the oldest entry, 0 if there is none.
func (l *logStore) FirstIndex() (uint64, error) {
	return l.end(func(c *bolt.Cursor) ([]byte, []byte) { return c.First() })
}

// LastIndex returns the index of the newest entry, 0 if there is none.
func (l *logStore) LastIndex() (uint64, error) {
	return l.end(func(c *bolt.Cursor) ([]byte, []byte) { return c.Last() })
}

func (l *logStore) end(seek func(*bolt.Cursor) ([]byte, []byte)) (i uint64, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		if k, _ := seek(tx.Bucket(logBucket).Cursor()); k != nil {
			i = binary.BigEndian.Uint64(k)
		}
		return nil
	})
	return i, err
}

// GetLog reads entry i into out; raft.ErrLogNotFound if there is none.
func (l *logStore) GetLog(i uint64, out *raft.Log) error {
	return l.db.View(func(tx *bolt.Tx) error {
		v := tx.Bucket(logBucket).Get(indexKey(i))
		if v == nil {
			return raft.ErrLogNotFound
		}
		return json.Unmarshal(v, out)
	})
}

// StoreLog writes one entry.
func (l *logStore) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs writes entries in one transaction.
func (l *logStore) StoreLogs(entries []*raft.Log) error {
	return l.update(func(tx *bolt.Tx) error {
		for _, e := range entries {
			v, err := json.Marshal(e)
			if err != nil {
				return err
			}
			if err := tx.Bucket(logBucket).Put(indexKey(e.Index), v); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange removes the entries first to last, inclusive.
func (l *logStore) DeleteRange(first, last uint64) error {
	return l.update(func(tx *bolt.Tx) error {
		c := tx.Bucket(logBucket).Cursor()
		for k, _ := c.Seek(indexKey(first)); k != nil && binary.BigEndian.Uint64(k) <= last; k, _ = c.Next() {
			if err := c.Delete(); err != nil {
				return err
			}
		}
		return nil
	})
}

// Set stores a variable.
func (l *logStore) Set(key, value []byte) error {
	return l.update(func(tx *bolt.Tx) error { return tx.Bucket(varsBucket).Put(key, value) })
}

// Get returns a variable, empty if it was never set.
func (l *logStore) Get(key []byte) (value []byte, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		value = append([]byte{}, tx.Bucket(varsBucket).Get(key)...)
		return nil
	})
	return value, err
}

// SetUint64 stores a number.
func (l *logStore) SetUint64(key []byte, n uint64) error { return l.Set(key, indexKey(n)) }

// GetUint64 returns a number, 0 if it was never set.
func (l *logStore) GetUint64(key []byte) (uint64, error) {
	v, err := l.Get(key)
	if err != nil || len(v) == 0 {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("variable %s has %d bytes instead of 8", key, len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}
