// Package retention decides whether WORM protects a file, and until when (docs/manual/worm.md). It is pure, so that
// bricks and daemons agree, and so do replicas whose clocks do.
//
// A file gets its Terms when it is created. It then goes through these phases, and never back:
//
//	Writable ──► Retained ──► Expired
//	         │            └ when its retention ends
//	         └ it is sealed: by chmod a-w, or by not changing for the commit period
//
// Only a chmod stores anything. Otherwise the phase follows from the time of the last change, which no request can move
// once the file is sealed. For example, a file with a commit period of 3 minutes and a retention of a year is last
// written at noon. It is Retained from 12:03, and Expired a year later, even if nobody ever looks at it.
//
// GlusterFS seals a file when somebody next tries to change it, so its retention begins at an arbitrary moment, and at
// another on each replica.
//
// The xattrs are GlusterFS's, apart from TermsXattr (docs/design/disk-format.md).
package retention

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// The values of these xattrs are text, and end with a NUL.
const (
	// FileXattr is "1" on a file that was created under features.worm-file-level.
	FileXattr = "trusted.worm_file"
	// StartXattr is the Unix time before which a file does not count as unchanged.
	StartXattr = "trusted.start_time"
	// StateXattr is "FLAGS/RETENTION/COMMIT" on a file that a request has sealed. Its retention ends at its atime.
	StateXattr = "trusted.reten_state"
	// TermsXattr has the same form, from the file's creation on. Sealing adds "/UNTIL", since the atime reaches the
	// disk later. GlusterFS goes by its present options instead.
	TermsXattr = "trusted.worm_terms"
)

// The FLAGS.
const sealedFlag, retainedFlag, holdFlag, complianceFlag = 1, 2, 4, 8

// Xattrs returns the names of the xattrs that Policy.Of reads.
func Xattrs() []string { return []string{FileXattr, StartXattr, StateXattr, TermsXattr} }

// IsXattr reports whether name is among Xattrs.
func IsXattr(name string) bool { return slices.Contains(Xattrs(), name) }

// Forever is the end of a retention that has none.
const Forever = math.MaxInt64

// Longest bounds periods and times, in seconds, so that their sums do not overflow.
const Longest = 1 << 40

// Terms say how a file is protected. Periods are in seconds.
type Terms struct {
	Retention int64 `json:"retention"`
	Commit    int64 `json:"commit"`
	// Compliance says that nobody can shorten the retention. GlusterFS calls that enterprise mode.
	Compliance bool `json:"compliance,omitempty"`
}

// A Policy is a volume's options.
type Policy struct {
	Terms          // of new files, and of those that GlusterFS has left without any
	Volume    bool `json:"volume,omitempty"`    // all files are retained for ever
	NewFiles  bool `json:"newFiles,omitempty"`  // new files get Terms
	Deletable bool `json:"deletable,omitempty"` // Expired files can be deleted
}

// A Phase is how far a file is on the way in the package comment.
type Phase uint8

const (
	Free Phase = iota // WORM does not apply to it
	Writable
	Retained
	Expired
)

// A Now is the present in Unix seconds, as a span, since the clock may have jumped. Files are sealed by its end, and
// expire by its beginning.
type Now struct{ Earliest, Latest int64 }

// A State is a file's protection at some time. Times are Unix seconds.
type State struct {
	Phase
	Terms
	Own      bool  // it was created under features.worm-file-level
	Explicit bool  // a request has sealed it
	Changed  int64 // when it last changed
	Until    int64 // when its retention ends, or Forever. While it is Writable: if it does not change again
}

// Tolerance is by how many seconds a client's clock may differ from a brick's before the brick goes by its own.
func (t *Terms) Tolerance() int64 { return max(t.Commit/2, 1) }

// Of returns the state of an inode with these attributes and Xattrs. inCreation says that its creator still has it
// open, which keeps it from being sealed by time. A damaged xattr retains the file for ever.
func (p *Policy) Of(a *fop.Iatt, xs []fop.Xattr, inCreation bool, now Now) State {
	s := State{Terms: p.Terms}
	_, s.Own = fop.XattrOf(xs, FileXattr)
	if a.IsDir() || !s.Own && !p.Volume {
		return State{}
	}
	start, okStart := numbers(xs, StartXattr, 1)
	terms, okTerms := numbers(xs, TermsXattr, 3)
	state, okState := numbers(xs, StateXattr, 3)
	if start != nil {
		s.Changed = start[0]
	}
	if !a.Ctime.Before(a.Mtime) { // or else a program has set it into the future
		s.Changed = max(s.Changed, min(a.Mtime.Sec, Longest))
	}
	for _, recorded := range [][]int64{terms, state} {
		if recorded != nil {
			s.Terms = Terms{recorded[1], recorded[2], recorded[0]&complianceFlag != 0}
		}
	}
	s.Explicit, s.Until = state != nil || len(terms) > 3, s.Changed+s.Commit+1+s.Retention
	if s.Explicit {
		s.Until = explicitEnd(a, terms, state)
	}
	damaged := !okStart || !okTerms || !okState
	if p.Volume || damaged {
		s.Until, s.Compliance = Forever, s.Compliance || p.Compliance
	}
	// A change that lies ahead means that the clock has been set back.
	isRecent := now.Latest <= s.Changed+s.Commit && s.Changed <= now.Latest+2*s.Tolerance()
	switch {
	case !s.Explicit && !damaged && (isRecent || inCreation):
		s.Phase = Writable
	case now.Earliest < s.Until:
		s.Phase = Retained
	default:
		s.Phase = Expired
	}
	return s
}

func explicitEnd(a *fop.Iatt, terms, state []int64) (until int64) {
	switch {
	case state != nil && state[0]&holdFlag != 0:
		return Forever
	case state != nil && state[0]&retainedFlag == 0: // GlusterFS has found it expired
		return 0
	case len(terms) > 3:
		return max(terms[3], a.Atime.Sec)
	}
	return a.Atime.Sec
}

// numbers parses an xattr of at least so many numbers with slashes between them. They are nil if there is none, or if
// it is not ok.
func numbers(xs []fop.Xattr, name string, least int) (all []int64, ok bool) {
	value, has := fop.XattrOf(xs, name)
	if !has {
		return nil, true
	}
	for part := range strings.SplitSeq(strings.TrimRight(string(value), "\x00"), "/") {
		n, err := strconv.ParseUint(part, 10, 64)
		if err != nil || len(all) > least {
			return nil, false
		}
		all = append(all, int64(min(n, Longest)))
	}
	if len(all) < least {
		return nil, false
	}
	return all, true
}

func xattr(name, format string, args ...any) fop.Xattr {
	return fop.Xattr{Name: name, Value: fmt.Appendf(nil, format+"\x00", args...)}
}

func (t *Terms) text() string {
	flags := sealedFlag | retainedFlag
	if t.Compliance {
		flags |= complianceFlag
	}
	return fmt.Sprintf("%d/%d/%d", flags, t.Retention, t.Commit)
}

// Started returns the xattr of a file that has changed at a time which its mtime does not show.
func Started(at int64) fop.Xattr { return xattr(StartXattr, "%d", at) }

// OfNewFile returns the xattrs of a regular file that is created at some time.
func (p *Policy) OfNewFile(at int64) (xs []fop.Xattr) {
	if p.NewFiles {
		xs = append(xs, xattr(FileXattr, "1"), xattr(TermsXattr, "%s", p.text()))
	}
	if p.NewFiles || p.Volume {
		xs = append(xs, Started(at))
	}
	return xs
}

// Sealed returns the xattrs that seal a file until some time. The first does so by itself.
func (t *Terms) Sealed(until int64) []fop.Xattr {
	return []fop.Xattr{xattr(TermsXattr, "%s/%d", t.text(), until), xattr(StateXattr, "%s", t.text())}
}

// IsWeakerThan reports whether some file that was protected in compliance mode under old could be less so under p. That
// concerns the files without Terms of their own.
func (p *Policy) IsWeakerThan(old *Policy) bool {
	return old.Compliance && (!p.Compliance || old.Volume && !p.Volume || p.Retention < old.Retention ||
		p.Commit != old.Commit)
}
