package replicas

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// An I/O error does not tell a program, or its administrator, what is wrong. So the client's log does: which file it is
// about, what the bricks said, and what to do. It does so once for each file and reason in a while, since programs try
// again.
type ioErrors struct {
	mu     sync.Mutex
	logged map[ioError]time.Time // guarded by mu
}

type ioError struct {
	gfid   fop.GFID
	name   string // in directory gfid; none: gfid itself
	reason string
}

const (
	// logAgainAfter is how long the log does not repeat a reason.
	logAgainAfter = 10 * time.Minute
	// mostIOErrors bounds how many are logged, and remembered, in that time.
	mostIOErrors = 1000
	// lookFor is how long bricks are asked for what the log is to tell.
	lookFor = 10 * time.Second
)

// isNew reports whether e is to be logged, and notes that it is.
func (l *ioErrors) isNew(e ioError) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if at, was := l.logged[e]; was && now.Sub(at) < logAgainAfter {
		return false
	}
	if len(l.logged) >= mostIOErrors {
		for old, at := range l.logged {
			if now.Sub(at) >= logAgainAfter {
				delete(l.logged, old)
			}
		}
		if len(l.logged) >= mostIOErrors {
			return false
		}
	}
	if l.logged == nil {
		l.logged = map[ioError]time.Time{}
	}
	l.logged[e] = now
	return true
}

// LogSplit has the log tell that a program gets an I/O error because no copy of an inode is right for class, and which
// brick blames which. The bricks are asked in the background.
func (g *Group) LogSplit(gfid fop.GFID, class changelog.Class) {
	g.logIOError(ioError{gfid: gfid, reason: class.String()}, "split-brain: every copy has missed changes", func(
		ctx context.Context) []any {
		m := g.Matrix()
		for i, a := range Ask(g.View().Up, func(i int) (*fop.LookupReply, error) {
			return g.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: Internal}, GFID: gfid, Want: g.Marks})
		}).Each {
			if a.Err == nil {
				g.EnterMarks(&m, i, a.Reply.Xattrs)
			}
		}
		return []any{"class", class, "bricks", g.blames(&m, class), "see", g.splitBrainCommand()}
	})
}

// blames tells which child blames which.
func (g *Group) blames(m *changelog.Matrix, class changelog.Class) string {
	var out []string
	for i := range m.Replied.Each {
		var blamed []string
		for j := range g.All().Each {
			if m.Pending[i][j][class] != 0 {
				blamed = append(blamed, g.Names[j])
			}
		}
		switch {
		case m.Unread.Has(i):
			out = append(out, g.Names[i]+" has unreadable pending counters")
		case blamed != nil:
			out = append(out, g.Names[i]+" blames "+strings.Join(blamed, " and "))
		}
	}
	return strings.Join(out, ", ")
}

// Disagreement is the EIO of a name that leads to different inodes.
type Disagreement struct {
	Dir     fop.GFID
	Name    string
	Holders map[fop.GFID]Set // the children that have the name, by the inode that it leads to there
}

func (d *Disagreement) Error() string {
	return fmt.Sprintf("%q is a different file on each brick", d.Name)
}
func (d *Disagreement) Unwrap() error { return syscall.EIO }

// Disagreed returns the error for a name that leads to different inodes. Healing the directory helps, mostly.
//
// With a brick away, EIO would tell of a split-brain that may be none: that brick may make a majority for one of the
// inodes. So the error is ENOTCONN then.
func (g *Group) Disagreed(dir fop.GFID, name string, holders map[fop.GFID]Set) error {
	if g.View().Up != g.All() {
		return &Unhealed{GFID: dir, Whole: true, Why: ErrDown}
	}
	return &Unhealed{GFID: dir, Whole: true, Why: &Disagreement{dir, name, holders}}
}

// LogDisagreement has the log tell that a program gets an I/O error because a name leads to different inodes.
func (g *Group) LogDisagreement(d *Disagreement) {
	g.logIOError(ioError{d.Dir, d.Name, "name"}, "split-brain: bricks have different files under the same name", func(
		context.Context) []any {
		var out []string
		for i := range g.All().Each {
			for inode, s := range d.Holders {
				if s.Has(i) {
					out = append(out, g.Names[i]+" has "+inode.String())
				}
			}
		}
		return []any{"bricks", strings.Join(out, ", "), "see", g.splitBrainCommand()}
	})
}

// Explained returns err, the verdict on a request about an inode, or a name in directory gfid. If a program gets an I/O
// error by it, the log tells what each child said: errs, by child.
func (g *Group) Explained(err error, gfid fop.GFID, name string, errs []error) error {
	if fop.Errno(err) != syscall.EIO {
		return err
	}
	var out []string
	for i, e := range errs {
		if e != nil {
			out = append(out, fmt.Sprintf("%s says: %v", g.Names[i], e))
		}
	}
	said := strings.Join(out, ", ")
	g.logIOError(ioError{gfid, name, said}, "the operation succeeded on too few bricks", func(context.Context) []any {
		return []any{"bricks", said, "see", "the kernel logs of their servers"}
	})
	return err
}

// logIOError logs why programs get an I/O error, if that is new; details is called in the background.
func (g *Group) logIOError(e ioError, why string, details func(ctx context.Context) []any) {
	if !g.ioErrors.isNew(e) {
		return
	}
	g.Tasks.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), lookFor)
		defer cancel()
		path := strings.TrimSuffix(g.pathOf(ctx, e.gfid), "/")
		if e.name != "" {
			path += "/" + e.name
		}
		g.Log.Error("returning an I/O error to applications: "+
			why, append([]any{"path", path, "gfid", e.gfid}, details(ctx)...)...)
	})
}

// pathOf returns a path of an inode in the volume, or its GFID if no child tells one.
func (g *Group) pathOf(ctx context.Context, gfid fop.GFID) string {
	if gfid == fop.RootGFID {
		return "/"
	}
	for i := range g.View().Up.Each {
		a, err := g.Children[i].Getxattr(ctx, &fop.GetxattrReq{Req: fop.Req{Caller: Internal}, GFID: gfid,
			Name: fop.PathsXattr, Internal: true})
		if err == nil && a.Text() != "" {
			path, _, _ := strings.Cut(a.Text(), ":")
			return path
		}
	}
	return "<gfid:" + gfid.String() + ">"
}

// splitBrainCommand is what an administrator gives to see all split-brains of the volume.
func (g *Group) splitBrainCommand() string {
	volume := g.Name
	if end := strings.LastIndex(volume, "-replicate-"); end > 0 {
		volume = volume[:end]
	}
	return "gofs volume heal " + volume + " info split-brain"
}
