package quota

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// maxCached bounds each map of scopes. A full one is emptied.
const maxCached = 1 << 17

// A scope is the set of limits that cover an inode.
type scope struct {
	limits       []fop.GFID // the directories that have them, in ascending order; never modified
	perChild     fop.Space  // the default that the inode gives to each directory in it
	cacheVersion uint64     // of the cache in which this is valid, or 0 if the bricks do not have the inode
}

// isTrash reports whether the inode is in the trash. It then counts towards none of the limits, which are those of the
// directory that it was deleted from.
func (s scope) isTrash() bool { return slices.Contains(s.limits, fop.TrashCan) }

// hasDefault reports whether each directory in the inode has a limit, and so another scope.
func (s scope) hasDefault() bool { return s.perChild != fop.Space{} }

// scopes caches the scopes of inodes. Everything in it belongs to one fop.QuotaReply.ScopeVersion.
type scopes struct {
	bricks       xlator.Quotas
	cacheVersion atomic.Uint64 // rises when the cache is reset; written with mu held

	mu           sync.Mutex // guards the fields below
	scopeVersion uint64
	known        map[fop.GFID]scope
	like         map[fop.GFID]fop.GFID // for a file, a directory with the same scope
}

func newScopes(bricks xlator.Quotas) *scopes {
	s := &scopes{bricks: bricks}
	s.reset()
	return s
}

// of returns the scope of an inode.
func (s *scopes) of(ctx context.Context, g fop.GFID) (scope, error) {
	s.mu.Lock()
	known, cached := s.known[g]
	dir, cacheVersion := s.like[g], s.cacheVersion.Load()
	s.mu.Unlock()
	if cached {
		return known, nil
	}
	if !dir.IsZero() {
		if same, err := s.of(ctx, dir); err != nil || same.cacheVersion == cacheVersion {
			return same, err
		}
	}
	r, err := s.bricks.Quota(ctx, &fop.QuotaReq{Req: fop.OwnRequest(), Of: g})
	if err != nil || !r.Found { // the fop will fail as well
		return scope{}, err
	}
	s.observe(r.ScopeVersion)
	found := scope{r.Scope, r.Default, cacheVersion}
	s.inherit(g, found)
	return found, nil
}

// inherit records an inode's scope, unless that is out of date.
func (s *scopes) inherit(g fop.GFID, from scope) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if from.cacheVersion == s.cacheVersion.Load() {
		remember(s.known, g, from)
	}
}

// foundIn records that a file had its only name in dir in the given version of the cache.
func (s *scopes) foundIn(file, dir fop.GFID, cacheVersion uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cacheVersion == s.cacheVersion.Load() {
		remember(s.like, file, dir)
	}
}

func remember[V any](m map[fop.GFID]V, g fop.GFID, value V) {
	if len(m) >= maxCached {
		clear(m)
	}
	m[g] = value
}

func (s *scopes) forget(gs []fop.GFID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range gs {
		delete(s.known, g)
		delete(s.like, g)
	}
}

// observe resets the cache if a reply has another ScopeVersion.
func (s *scopes) observe(scopeVersion uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if scopeVersion != s.scopeVersion {
		s.scopeVersion = scopeVersion
		s.resetLocked()
	}
}

func (s *scopes) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resetLocked()
}

func (s *scopes) resetLocked() {
	s.cacheVersion.Add(1)
	s.known, s.like = map[fop.GFID]scope{}, map[fop.GFID]fop.GFID{}
}
