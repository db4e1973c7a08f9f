package volume

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A keyFile is the content of a client's credential file: its key, and how it recognizes each pool that has invited it.
// A mount trusts only one of these pools, which it chooses by the names of its servers. Otherwise any of them could
// pose as another.
type keyFile struct {
	// Credential has the key, and an empty Trust. A plain Credential, such as a server's, can serve as a keyFile too:
	// loadKeyFile makes its Trust the only pool.
	identity.Credential
	Pools []knownPool `json:"pools,omitempty"` // oldest first
}

type knownPool struct {
	mgmt.Trust
	// Names are those under which this machine has reached the pool. No two pools share one.
	Names []string `json:"names,omitempty"`
}

func loadKeyFile(file string) (*keyFile, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	k := &keyFile{}
	if err := json.Unmarshal(text, k); err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", file, err)
	}
	if len(k.Pools) == 0 && k.Authority != nil {
		k.Pools = []knownPool{{Trust: k.Trust}}
	}
	k.Trust = mgmt.Trust{}
	return k, nil
}

// choose returns the pool for a mount of these servers, or nil. Among several, only the names under which this machine
// has reached them count, since a pool can claim any name for its servers.
func (k *keyFile) choose(servers []string) *knownPool {
	isNamed := func(name string) bool {
		return slices.ContainsFunc(servers, func(s string) bool { return strings.EqualFold(s, name) })
	}
	for i := range k.Pools {
		if len(k.Pools) == 1 || slices.ContainsFunc(k.Pools[i].Names, isNamed) {
			return &k.Pools[i]
		}
	}
	return nil
}

// credentialFor returns the key together with the pool for a mount of these servers. If it is not known which pool that
// is, the credential demands a proof that no daemon can give.
func (k *keyFile) credentialFor(servers []string) *identity.Credential {
	c := k.Credential
	if p := k.choose(servers); p != nil {
		c.Trust = p.Trust
	} else if len(k.Pools) > 0 {
		c.Trust = mgmt.Trust{Servers: servers}
	}
	return &c
}

// admittedBy records a pool that has admitted this machine in a mount of these servers. A known pool is recognized only
// by its authority, since any other could claim to be it. One that has a new authority therefore gets a second entry,
// which takes all these names: one that stayed with the first entry would have the mount choose that.
func (k *keyFile) admittedBy(trust mgmt.Trust, servers ...string) {
	i := slices.IndexFunc(k.Pools, func(p knownPool) bool { return bytes.Equal(p.Authority, trust.Authority) })
	if i < 0 {
		i, k.Pools = len(k.Pools), append(k.Pools, knownPool{})
	}
	for _, host := range servers {
		k.update(&k.Pools[i], trust, host)
	}
}

// update replaces the trust of p with what its server at host has said, and reports whether that changed anything.
func (k *keyFile) update(p *knownPool, trust mgmt.Trust, host string) (changed bool) {
	servers := slices.Concat(trust.Servers, p.Servers, []string{host})
	trust.Servers = slices.Compact(slices.Sorted(slices.Values(servers)))
	isHost := func(name string) bool { return strings.EqualFold(name, host) }
	if reflect.DeepEqual(trust, p.Trust) && slices.ContainsFunc(p.Names, isHost) {
		return false
	}
	for i := range k.Pools {
		k.Pools[i].Names = slices.DeleteFunc(k.Pools[i].Names, isHost)
	}
	p.Trust, p.Names = trust, append(p.Names, host)
	return true
}

// changeKeyFile changes a credential file, which is created if there is none. Mounts take turns: two new keys at once
// would leave one mount with a key that its pool does not know.
func changeKeyFile(file string, change func(*keyFile) error) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	turn, err := os.OpenFile(file+".lock", os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return err
	}
	defer turn.Close()
	if err := syscall.Flock(int(turn.Fd()), syscall.LOCK_EX); err != nil {
		return err
	}
	k, err := loadKeyFile(file)
	if err != nil { // a damaged file has nothing to keep
		c, err := identity.NewGuest()
		if err != nil {
			return err
		}
		k = &keyFile{Credential: *c}
	}
	if err := change(k); err != nil {
		return err
	}
	text, err := json.Marshal(k)
	if err != nil {
		return err
	}
	return durable.WriteFile(file, text, 0o600)
}
