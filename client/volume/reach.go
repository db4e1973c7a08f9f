package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// bricksTimeout is how long a mount waits for its bricks at the beginning.
	bricksTimeout = 10 * time.Second
	// stoppedTimeout is how long it waits if all daemons say that their bricks do not run.
	stoppedTimeout = time.Second
)

// reach waits until the volume of the volfile text answers through top, whose connections are conns. It returns the
// GFID of the directory to mount. It waits for bricksTimeout, or until deadline if that is later.
func (v *Volume) reach(ctx context.Context, top xlator.Xlator, conns *connections, text string,
	deadline time.Time) (fop.GFID, error) {
	clients := strings.Count(text, "type protocol/client\n")
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, max(bricksTimeout, time.Until(deadline)))
	defer cancel()
	up := make(chan struct{}, 1)
	top.Watch(func(e xlator.Event) {
		if e.Kind == xlator.ChildUp {
			select {
			case up <- struct{}{}:
			default:
			}
		}
	})
	last := error(syscall.ENOTCONN)
	for {
		select {
		case <-ctx.Done():
			if _, stopped := v.bricks.down(clients); stopped {
				return fop.GFID{}, fmt.Errorf("volume %s is not started", v.cfg.Volume)
			}
			if fop.IsDown(last) && snapshotIn(text) != "" {
				return fop.GFID{}, errors.New("too few bricks with the snapshot are online; see gofs snapshot status")
			} else if fop.IsDown(last) {
				return fop.GFID{}, errors.New("the volume is not started, or too few of its bricks can be reached")
			}
			return fop.GFID{}, last
		case <-up:
		case <-time.After(200 * time.Millisecond): // not every state that matters is an event
		}
		gfid, err := v.walk(ctx, top)
		if err == nil {
			return gfid, nil
		}
		if ctx.Err() == nil { // otherwise the deadline has cut this attempt short, and an earlier one has the reason
			last = err
		}
		if why := conns.refusal(); why != "" && time.Since(begin) > stoppedTimeout {
			return fop.GFID{}, &mgmt.Error{Code: mgmt.CodeNotAdmitted, Message: why}
		}
		if down, stopped := v.bricks.down(clients); down && time.Since(begin) > stoppedTimeout && (stopped ||
			time.Now().After(deadline)) {
			cancel()
		}
		if fop.IsGone(err) && v.cfg.Subdir != "" {
			return fop.GFID{}, &mgmt.Error{Code: mgmt.CodeNoFile,
				Message: fmt.Sprintf("directory %s does not exist in volume %s", v.cfg.Subdir, v.cfg.Volume)}
		}
	}
}

// refetchPause is how often a client that is waiting for its first graph asks whether the volfile has changed.
const refetchPause = 2 * time.Second

// resumePatience is how long FrontEnd.Resumes holds on to a graph that does not answer. By then other clients may have
// been given its locks anyway.
const resumePatience = 2 * time.Minute

// awaitChange returns the volfile once it differs from text, or "" when ctx ends.
func (v *Volume) awaitChange(ctx context.Context, text string) string {
	for began := time.Now(); sleep.For(ctx, refetchPause) == nil; {
		if v.cfg.Volfile != "" || v.cfg.FrontEnd.Resumes && time.Since(began) < resumePatience {
			continue
		}
		next, err := v.askEach(ctx, strings.TrimPrefix(v.cfg.Volume, "/"))
		if err == nil {
			next, err = v.amend(next)
		}
		if err == nil && next != text && checkSameHistory(text, next) == nil {
			return next
		}
	}
	return ""
}

// walk looks the directory to mount up, from the root.
func (v *Volume) walk(ctx context.Context, top xlator.Xlator) (fop.GFID, error) {
	q := fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}}
	if _, err := top.Lookup(ctx, &fop.LookupReq{Req: q, GFID: fop.RootGFID}); err != nil {
		return fop.GFID{}, err
	}
	a, err := xlator.Resolve(ctx, top, q, v.cfg.Subdir)
	if err == syscall.ENOTDIR || err == nil && !a.IsDir() {
		err = syscall.ENOENT
	}
	return a.GFID, err
}
