package nfs

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// A call has room for 16 groups. With nfs.server-aux-gids we therefore look a user's groups up ourselves, as
// rpc.mountd does with --manage-gids.

const (
	// groupsLife is how long a user's groups are cached. It is the default of GlusterFS's server.gid-timeout.
	groupsLife = 5 * time.Minute
	// keptUsers is how many users' groups are cached.
	keptUsers = 4096
	// lookupTime is how long the name service may take, and lookupsOfUsers how many questions it is asked at a time.
	lookupTime, lookupsOfUsers = 10 * time.Second, 16
)

// SystemGroups is the usual Config.Groups. It runs id(1), since a static binary cannot load the modules for LDAP or
// sssd.
func SystemGroups(ctx context.Context, uid uint32) (groups []uint32, err error) {
	out, err := exec.CommandContext(ctx, "id", "-G", fmt.Sprint(uid)).Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == 1 { // it knows no such user
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for word := range strings.FieldsSeq(string(out)) {
		gid, err := strconv.ParseUint(word, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("id has printed %.100q", out)
		}
		groups = append(groups, uint32(gid))
	}
	return groups, nil
}

// A groupCache is safe for concurrent use.
type groupCache struct {
	lookUp func(context.Context, uint32) ([]uint32, error)
	room   chan struct{} // has an element for each lookup in progress

	mu   sync.Mutex
	kept *simplelru.LRU[uint32, keptGroups] // guarded by mu
}

type keptGroups struct {
	groups []uint32
	at     time.Time
}

func newGroupCache(lookUp func(context.Context, uint32) ([]uint32, error)) *groupCache {
	kept, _ := simplelru.NewLRU[uint32, keptGroups](keptUsers, nil) // it fails only for a size below 1
	return &groupCache{lookUp: lookUp, room: make(chan struct{}, lookupsOfUsers), kept: kept}
}

// of returns a user's groups, which the caller must not change, or nil if this machine does not know the user. A lookup
// is made under one, so that a connection cannot take all the room.
func (c *groupCache) of(ctx context.Context, uid uint32, one mutex) ([]uint32, error) {
	if groups, ok := c.cached(uid); ok {
		return groups, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	for _, place := range []mutex{one, c.room} {
		if err := place.lock(ctx); err != nil {
			return nil, ctx.Err()
		}
		defer place.unlock()
	}
	if groups, ok := c.cached(uid); ok {
		return groups, nil
	}
	groups, err := c.lookUp(ctx, uid)
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.kept.Add(uid, keptGroups{groups, time.Now()})
	}
	return groups, err
}

func (c *groupCache) cached(uid uint32) ([]uint32, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept, ok := c.kept.Get(uid)
	return kept.groups, ok && time.Since(kept.at) < groupsLife
}
