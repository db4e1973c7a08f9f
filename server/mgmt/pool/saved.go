package pool

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// saved is pool.json: what this node knows of its pool besides the log. That is the key by which members know each
// other, and where the others are. All methods may be called concurrently.
type saved struct {
	file string
	uuid string // this node's

	mu sync.Mutex
	f  savedFile // guarded by mu; written to file at each change
}

// savedFile is the content of pool.json.
type savedFile struct {
	// Pool is the pool's UUID, "" if this node has always been alone.
	Pool string `json:"pool"`
	Key  []byte `json:"key"`  // the pool's first secret
	Life int    `json:"life"` // see store.Node
	Boot uint32 `json:"boot"` // starts of this daemon in this life; see nextBoot
	// Later is store.Secrets.Later. The state goes back to older ones while the log is read again; this does not.
	Later [][]byte `json:"later,omitempty"`
	// Seeds are where other daemons listened, IP:port.
	Seeds []string `json:"seeds"`
	// Seen is the highest boot number that each other node has shown. A node that shows a lower one runs on an old copy
	// of its state. It has forgotten votes, and could make the pool lose changes.
	Seen map[string]uint64 `json:"seen"`
	// OldLog is store.Config.OldLog. It is written with the change of pools, and cleared when the log is set aside.
	OldLog bool `json:"oldLog,omitempty"`
	// Pairing is when the pairing window was last opened (see pairing.go). It is zero once the node has had a peer.
	Pairing time.Time `json:"pairing,omitzero"`
	// FirstHour says that the daemon's first start has opened it, rather than root.
	FirstHour bool `json:"firstHour,omitempty"`
	// Probation is nil unless the node is on probation (probation.go). Its grants are never modified.
	Probation *grants `json:"probation,omitempty"`
}

const keySize = 32

// secrets are the pool's, oldest first.
func (f *savedFile) secrets() [][]byte { return append([][]byte{f.Key}, f.Later...) }

func (f *savedFile) newest() []byte { return f.secrets()[len(f.Later)] }

// savedName is the name of the file.
const savedName = "pool.json"

// openSaved reads the file, which need not exist, and counts this start. A damaged file of a node without peers is made
// anew: no other node knows what was in it.
func openSaved(dir, uuid string, log *slog.Logger) (*saved, error) {
	p := &saved{file: filepath.Join(dir, savedName), uuid: uuid, f: savedFile{Seen: map[string]uint64{}}}
	if unused(dir) {
		return p, p.openPairing(true)
	}
	text, err := os.ReadFile(p.file)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &p.f)
	}
	if err == nil && p.f.Pool != "" && len(p.f.Key) != keySize {
		err = errors.New("it has no key")
	}
	if _, nodes, serr := store.Saved(dir); err != nil && serr == nil && nodes <= 1 {
		log.Warn("this node's pool file was damaged; recreating it, since this node has no peers",
			"file", p.file, "error", err)
		p.f, err = savedFile{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("this node's pool file, %s, cannot be read: %w. Move the file and raft.db aside, "+
			"start the daemon and probe this node from one of its peers", p.file, err)
	}
	if p.f.Seen == nil {
		p.f.Seen = map[string]uint64{}
	}
	p.f.Boot = nextBoot(p.f.Boot)
	return p, p.write()
}

// chanceBits is how many of the lowest bits of savedFile.Boot are random rather than part of the count.
const chanceBits = 12

// nextBoot is savedFile.Boot after one more start. A copy that was made while the daemon was stopped counts to the same
// number as the start that followed it. So random bits below the count tell the two starts apart.
func nextBoot(boot uint32) uint32 {
	var chance [4]byte
	rand.Read(chance[:]) // never fails
	return (boot>>chanceBits+1)<<chanceBits | binary.BigEndian.Uint32(chance[:])>>(32-chanceBits)
}

// sameCount reports whether two boot numbers count the same starts. A node that has just joined has no count yet.
func sameCount(a, b uint64) bool { return a>>chanceBits == b>>chanceBits && uint32(a)>>chanceBits > 0 }

// write makes the file what f is. mu is held, or p is not shared yet.
func (p *saved) write() error {
	text, err := json.MarshalIndent(&p.f, "", " ")
	if err != nil {
		return err
	}
	return durable.WriteFile(p.file, text, 0o600)
}

// joined tells whether this node is or was in a pool with others.
func (p *saved) joined() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.f.Pool != ""
}

// openPairing opens the pairing window.
func (p *saved) openPairing(firstHour bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.f.Pairing = time.Now().Round(0) // by the wall clock, which also runs while the machine is suspended
	p.f.FirstHour = firstHour
	return p.write()
}

// setGrants begins or continues probation, and with nil ends it.
func (p *saved) setGrants(g *grants) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.f.Probation = g
	return p.write()
}

// now returns a copy of the file.
func (p *saved) now() savedFile {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.f
	f.Seeds = slices.Clone(f.Seeds)
	f.Seen = nil
	return f
}

// me returns this node's credentials as a member of the pool.
func (p *saved) me() mgmt.Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return mgmt.Member{UUID: p.uuid, Boot: bootNumber(p.f.Life, p.f.Boot), Key: p.f.newest()}
}

// bootNumber combines a node's life and its count of starts into a mgmt.Member.Boot.
func bootNumber(life int, boot uint32) uint64 { return uint64(life)<<32 | uint64(boot) }

// found makes this node the first of a pool.
func (p *saved) found() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.f.Pool != "" {
		return nil
	}
	p.makeKey()
	p.f.Pool, p.f.Boot = fop.NewGFID().String(), 1
	return p.write()
}

// makeKey makes the secret of a pool of this node, if it has none. mu is held.
func (p *saved) makeKey() {
	if len(p.f.Key) == 0 {
		p.f.Key = make([]byte, keySize)
		rand.Read(p.f.Key) // never fails
	}
}

// secrets returns the pool's secrets, oldest first. A node that is alone makes one, which its pool has later.
func (p *saved) secrets() ([][]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.f.Key) > 0 {
		return p.f.secrets(), nil
	}
	p.makeKey()
	return p.f.secrets(), p.write()
}

// setLater notes the pool's later secrets, if there are more of them.
func (p *saved) setLater(later [][]byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(later) <= len(p.f.Later) {
		return nil
	}
	p.f.Later = later
	return p.write()
}

// enter makes this node one of the pool of q.
func (p *saved) enter(q *mgmt.JoinReq) error {
	if len(q.Key) != keySize || q.Pool == "" {
		return mgmt.Errorf("the join request does not specify a pool")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.f = savedFile{Pool: q.Pool, Key: q.Key, Later: q.Later, Life: q.Life, Boot: 1, Seeds: q.Seeds,
		Seen: map[string]uint64{}, OldLog: true, Probation: p.f.Probation}
	return p.write()
}

// leave makes this node alone.
func (p *saved) leave() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.f = savedFile{Seen: map[string]uint64{}, OldLog: true, Probation: p.f.Probation}
	return p.write()
}

// logSetAside notes that the log of the pool before is gone.
func (p *saved) logSetAside() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.f.OldLog {
		return nil
	}
	p.f.OldLog = false
	err := p.write()
	p.f.OldLog = err != nil
	return err
}

// meet notes the boot number that a node has shown. ErrOutdated: it has shown a higher one before, or another one
// with the same count.
func (p *saved) meet(uuid string, boot uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch seen := p.f.Seen[uuid]; {
	case boot == seen:
		return nil
	case boot < seen, sameCount(boot, seen):
		return mgmt.ErrOutdated
	}
	p.f.Seen[uuid], p.f.Pairing = boot, time.Time{}
	return p.write()
}

// setSeeds remembers where other daemons listen.
func (p *saved) setSeeds(addrs []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Equal(addrs, p.f.Seeds) {
		return nil
	}
	p.f.Seeds = addrs
	return p.write()
}
