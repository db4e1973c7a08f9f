package members

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// EIO alone does not say what is wrong, so the client logs the file, the bricks' answers and what to do. Since
// applications retry, ioErrors rate-limits these messages by file and reason.
type ioErrors struct {
	mu     sync.Mutex
	logged map[ioError]time.Time // guarded by mu
}

type ioError struct {
	gfid   fop.GFID
	name   string // an entry in gfid, or empty for gfid itself
	reason string
}

const (
	// logAgainAfter is how long the log does not repeat a reason.
	logAgainAfter = 10 * time.Minute
	// mostIOErrors bounds how many are logged, and remembered, in that time.
	mostIOErrors = 1000
	// lookFor is the timeout for collecting a message's details.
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

// Explained returns err, the verdict on a request about gfid or a name in it. If that is EIO, it logs each child's
// error from errs.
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
	g.LogIOError(gfid, name, said, "the operation succeeded on too few bricks", func(context.Context) []any {
		return []any{"bricks", said, "see", "the kernel logs of their servers"}
	})
	return err
}

// LogIOError logs why applications get EIO for an inode, or for a name in that directory, unless it has recently done
// so with the same reason. details is called in the background, and returns further attributes for the message.
func (g *Group) LogIOError(gfid fop.GFID, name, reason, why string, details func(ctx context.Context) []any) {
	e := ioError{gfid, name, reason}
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
