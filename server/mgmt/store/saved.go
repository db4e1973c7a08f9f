package store

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/durable"
)

// savedState is state.json, written by one goroutine a little after each change: the newest state this node has seen.
// So the node serves as soon as it starts, also when it reaches no majority that would tell how far the log is
// committed. A node that is alone also makes a damaged log anew from it. A file that is missing or damaged means to
// start from the log.
type savedState struct {
	dir     string
	node    string
	newest  func() *view
	pending chan struct{} // there is something to write; has room for one
	writing sync.Mutex
	wg      sync.WaitGroup
}

// gathering is how long changes are gathered before the file is written. A large one is written less often.
const gathering = 100 * time.Millisecond

// run starts the goroutine; close ends it.
func (f *savedState) run(log *slog.Logger) {
	f.pending = make(chan struct{}, 1)
	f.wg.Go(func() {
		for range f.pending {
			if err := f.save(); err != nil {
				log.Warn("cannot save the state; it is still in the Raft log", "file", f.path(), "error", err)
			}
			time.Sleep(gathering + time.Duration(len(f.newest().state.Volumes))*time.Millisecond)
		}
	})
}

// saveSoon has the goroutine write the newest state.
func (f *savedState) saveSoon() {
	select {
	case f.pending <- struct{}{}:
	default:
	}
}

// close writes what still waits. saveSoon must not be called any more.
func (f *savedState) close() {
	close(f.pending)
	f.wg.Wait()
}

func (f *savedState) path() string { return filepath.Join(f.dir, "state.json") }

// savedFile is the content of state.json.
type savedFile struct {
	Node string `json:"node"` // the UUID of the node that wrote it
	snapshot
}

// read returns what the file holds. Its State is never nil without an error.
func (f *savedState) read() (*savedFile, error) {
	text, err := os.ReadFile(f.path())
	if err != nil {
		return nil, err
	}
	var v savedFile
	if err := json.Unmarshal(text, &v); err != nil {
		return nil, err
	}
	if v.State == nil {
		return nil, errors.New("it holds no state")
	}
	v.State = v.State.complete()
	return &v, nil
}

// load returns the saved state, an empty one if there is none that can be read.
func (f *savedState) load(log *slog.Logger) *view {
	v, err := f.read()
	if err == nil {
		return &view{v.Index, v.State}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the saved state; recovering it from the Raft log", "file", f.path(), "error", err)
	}
	return &view{state: newState()}
}

// Saved tells what state.json in dir says: the node that wrote it, "" if that is not known, and how many nodes the pool
// has. It is for a daemon that has lost another of its files.
func Saved(dir string) (node string, nodes int, err error) {
	v, err := (&savedState{dir: dir}).read()
	if err != nil {
		return "", 0, err
	}
	if ids := v.State.NodeIDs(); v.Node == "" && len(ids) == 1 {
		v.Node = ids[0]
	}
	return v.Node, len(v.State.Nodes), nil
}

// save writes the newest state.
func (f *savedState) save() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	v := f.newest()
	text, err := json.Marshal(&savedFile{f.node, snapshot{v.index, v.state}})
	if err != nil {
		return err
	}
	return durable.WriteFile(f.path(), text, 0o600)
}

// Save returns when the present state is durable in state.json, from which the node serves after a start.
func (s *Store) Save() error { return s.saved.save() }
