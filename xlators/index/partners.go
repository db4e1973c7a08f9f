package index

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/xlators/fop"
)

// A rename may come to this brick only. Both of its names could be lost if different bricks decided its two directories
// (afr/heal/partners.go). So these are recorded as partners before the rename is made.
//
// The record goes when the names of one of them are no longer dirty, or it is purged. Until then further renames from
// the one to the other cost no system call.

// mostMoves bounds the memory, and the length of an answer. Renames between further directories leave no record.
const mostMoves = 1 << 16

// A move stands for the renames from one directory to another.
type move struct{ from, to fop.GFID }

// String returns the name of the move's link.
func (m move) String() string { return m.from.String() + "." + m.to.String() }

// parseMove is the inverse of move.String.
func parseMove(name string) (m move, ok bool) {
	first, second, _ := strings.Cut(name, ".")
	from, errFrom := fop.ParseGFID(first)
	to, errTo := fop.ParseGFID(second)
	m = move{from, to}
	return m, errFrom == nil && errTo == nil && m.String() == name
}

// moveSet is the directory gofs-renames.
type moveSet struct {
	renames atomic.Uint64 // counts the renames that were recorded

	mu    sync.Mutex // guards all below, and the directory's content
	dir   lazyDir
	last  map[move]uint64            // the value of renames after the move's last rename
	byDir map[fop.GFID]map[move]bool // each move under both of its directories
}

// newMoveSet reads the moves that there are. A crash, or GlusterFS, may have left some whose directories are not dirty
// any more: these are removed.
func newMoveSet(root, uuid string, dirty *linkSet) (*moveSet, error) {
	s := &moveSet{dir: lazyDir{path: root + "/gofs-renames", uuid: uuid}, last: map[move]uint64{},
		byDir: map[fop.GFID]map[move]bool{}}
	err := s.dir.read(func(name string) {
		if m, ok := parseMove(name); ok && dirty.mayHaveBoth(m) {
			s.remember(m)
		} else if ok {
			_ = s.dir.remove(name) // the next start tries again
		}
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (s *moveSet) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dir.close()
}

// remember enters a move into the maps. mu is held.
func (s *moveSet) remember(m move) {
	s.last[m] = s.renames.Add(1)
	for _, g := range [...]fop.GFID{m.from, m.to} {
		if s.byDir[g] == nil {
			s.byDir[g] = map[move]bool{}
		}
		s.byDir[g][m] = true
	}
}

// add records a rename. After an error the move is in memory only, and lasts as long as the process.
func (s *moveSet) add(m move) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.last[m]
	if !known && len(s.last) >= mostMoves {
		return nil
	}
	if s.remember(m); known {
		return nil
	}
	return s.dir.add(m.String())
}

// drop removes the moves of a directory that was seen not to be dirty. Another client may have marked it and renamed
// since. So a move stays that was used after s.renames had the value before.
func (s *moveSet) drop(dir fop.GFID, before uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for m := range s.byDir[dir] {
		if s.last[m] > before {
			continue
		}
		_ = s.dir.remove(m.String()) // the next start tries again
		delete(s.last, m)
		for _, g := range [...]fop.GFID{m.from, m.to} {
			if delete(s.byDir[g], m); len(s.byDir[g]) == 0 {
				delete(s.byDir, g)
			}
		}
	}
}

// partnersOf answers xlator.Brick.Partners.
func (s *moveSet) partnersOf(dir fop.GFID, into bool) (links []fop.Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for m := range s.byDir[dir] {
		if !into && m.from == dir {
			links = append(links, fop.Link{Parent: m.to})
		} else if into && m.to == dir {
			links = append(links, fop.Link{Parent: m.from})
		}
	}
	slices.SortFunc(links, fop.Link.Compare)
	return links
}

// mayHaveBoth reports whether both directories of a move may have a link.
func (s *linkSet) mayHaveBoth(m move) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mayHave(m.from) && s.mayHave(m.to)
}

// recordRename records the directories of a client's rename as partners. A full disk must not make the rename fail, so
// an error is only logged.
func (x *Index) recordRename(q *fop.RenameReq) {
	m := move{q.OldParent, q.NewParent}
	if m.from == m.to || q.ByHealer() || !x.sets[Dirty].mayHaveBoth(m) {
		return
	}
	err := x.moves.add(m)
	if q.Flags == fop.RenameExchange {
		err = errors.Join(err, x.moves.add(move{m.to, m.from}))
	}
	if err != nil {
		x.log.Warn("cannot write a rename record to disk", "from", m.from, "to", m.to, "error", err)
	}
}

// areNamesClean reports whether the dirty mark is among values, and counts no change of names.
func (x *Index) areNamesClean(values []fop.Xattr) bool {
	v, _ := fop.XattrOf(values, x.sets[Dirty].prefix)
	return len(v) == counterSize && zero(v[entryCounter:])
}
