package bucket

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/gofs"
)

// Once a day one of the servers sweeps a bucket. Two at once would do no harm, so they agree by no more than a time in
// an xattr. That also shows when a clock has jumped, which must not make everything expire.

const (
	day = 24 * time.Hour
	// abandonedAfter is how long a multipart upload may get no part.
	abandonedAfter = 7 * day
	// sweptXattr, on the state's directory, says when the last sweep began.
	sweptXattr = "user.gofs.s3.swept"
)

// ErrClock says that a sweep has been left out, because the last one was long ago or lies ahead.
var ErrClock = errors.New("the time of the last sweep does not fit this server's clock, so nothing expires for a day")

// Swept counts what a sweep has removed.
type Swept struct{ Objects, Versions, Uploads, Drafts int }

// SweepIfDue applies the lifecycle rules, and removes abandoned uploads and what dead servers have left, if no server
// has begun to within a day of now. b has to be root's. It goes on after an error for one object, and returns the
// first.
func (b *Bucket) SweepIfDue(now time.Time) (Swept, error) {
	st, err := b.state()
	if err != nil {
		return Swept{}, unlessGone(err)
	}
	s, err := b.Settings()
	if err != nil {
		return Swept{}, err
	}
	text, err := st.root.GetXattr(".", sweptXattr)
	if err != nil && !errors.Is(err, syscall.ENODATA) {
		return Swept{}, err
	}
	last, unknown := time.Parse(time.RFC3339, string(text))
	if unknown == nil && now.Sub(last).Abs() < day {
		return Swept{}, nil
	} else if err := st.root.SetXattr(".", sweptXattr, now.UTC().AppendFormat(nil, time.RFC3339)); err != nil {
		return Swept{}, err
	} else if unknown != nil {
		return Swept{}, nil
	} else if last.After(now) || now.Sub(last) > 3*day {
		return Swept{}, ErrClock
	}
	w := &sweep{Bucket: b, now: now}
	if w.rules, err = parseLifecycle(s.Lifecycle); err != nil {
		return Swept{}, err
	}
	w.owner = b.as(s.LifecycleUser)
	w.note(w.expireAll())
	w.note(w.endUploads(st))
	w.note(w.tidy(""))
	return w.Swept, w.failure
}

type sweep struct {
	*Bucket
	now   time.Time
	rules []rule
	owner *Bucket // as whom the rules act

	Swept
	failure error // the first
}

// note reports whether err is nil, and otherwise keeps it.
func (w *sweep) note(err error) bool {
	w.failure = cmp.Or(w.failure, err)
	return err == nil
}

func (w *sweep) anyRule(does func(r *rule) bool) bool {
	return slices.ContainsFunc(w.rules, func(r rule) bool { return does(&r) })
}

// expireAll applies the rules to each key.
func (w *sweep) expireAll() error {
	if !w.anyRule(func(r *rule) bool { return r.Expiration != nil || r.NoncurrentVersionExpiration != nil }) {
		return nil
	}
	var versions []*Object // of one key
	for q := (Query{Limit: 1000, Versions: true, Listing: rand.Text()}); ; {
		page, err := w.owner.List(q)
		if err != nil {
			return err
		}
		for _, o := range page.Objects {
			if len(versions) > 0 && versions[0].Key != o.Key {
				w.expire(versions)
				versions = nil
			}
			versions = append(versions, o)
		}
		if q.After, q.AfterVersion = page.Last, page.LastVersion; !page.Truncated {
			break
		}
	}
	if len(versions) > 0 {
		w.expire(versions)
	}
	return nil
}

var errReplaced = errors.New("the object has been replaced")

// expire applies the rules to the versions of a key, the newest first.
func (w *sweep) expire(versions []*Object) {
	latest, left := versions[0], len(versions)
	// The oldest go first, and each only if it has not become current since it was listed.
	notCurrent := func(*Object) error { return errReplaced }
	for i := len(versions) - 1; i > 0; i-- {
		since := superseded(versions[i], versions[i-1])
		if w.anyRule(func(r *rule) bool { return r.drops(versions[i], since, i-1, w.now) }) &&
			w.remove(latest.Key, versions[i].Version, notCurrent) {
			w.Versions, left = w.Versions+1, left-1
		}
	}
	isDue := func(o *Object) bool { return w.anyRule(func(r *rule) bool { return r.expires(o, w.now) }) }
	stillDue := func(o *Object) error {
		if o == nil || !isDue(o) {
			return errReplaced
		}
		return nil
	}
	switch {
	case !latest.Marker && isDue(latest) && w.remove(latest.Key, "", stillDue):
		w.Objects++
	case latest.Marker && left == 1 && w.anyRule(func(r *rule) bool { return r.clears(latest, w.now) }) &&
		w.remove(latest.Key, latest.Version, notCurrent):
		w.Versions++
	}
}

// superseded returns when a version ceased to be the latest, or a later time.
func superseded(o, next *Object) time.Time {
	if !o.Marker && changed(o.info).After(next.arrived()) { // as by losing its name. A mount's file may be out of order
		return changed(o.info)
	}
	return next.arrived()
}

func (w *sweep) remove(key, version string, when Condition) bool {
	_, err := w.owner.Delete(key, version, when)
	return err != errReplaced && !errors.Is(err, errLocked()) && w.note(err)
}

// endUploads ends those that are abandoned or that a rule aborts, and removes the directories of ended ones.
func (w *sweep) endUploads(st *Bucket) error {
	entries, err := st.root.ReadDir(uploadsDir)
	for _, e := range entries {
		info, err := e.Info()
		if !w.note(unlessGone(err)) || info == nil {
			continue
		}
		idle := w.now.Sub(changed(info))
		switch u, err := w.readUpload(e.Name()); {
		case !w.note(err):
		case u == nil && idle > day:
			w.note(st.root.RemoveAll(uploadsDir + e.Name()))
		case u == nil:
		case idle > abandonedAfter, w.owner.mayUse(u) && w.anyRule(func(r *rule) bool { return r.aborts(u, w.now) }):
			if w.note(u.Abort()) {
				w.Swept.Uploads++
			}
		}
	}
	return unlessGone(err)
}

// tidy removes the drafts below a directory that nobody will finish, and the implied directories that are empty.
func (w *sweep) tidy(dir string) error {
	var drafts, below []string
	entries := 0
	if err := scan(w.root, dir, func(e fs.DirEntry) {
		if entries++; !e.IsDir() && isReserved(e.Name()) && strings.Contains(e.Name(), gofs.UploadMark) {
			drafts = append(drafts, e.Name())
		} else if e.IsDir() && !w.hides(dir, e.Name()) {
			below = append(below, dir+e.Name()+"/")
		}
	}); isNoObject(err) {
		return nil
	} else if err != nil {
		return err
	}
	for _, name := range drafts {
		if w.isLeftOver(dir, name) && w.note(unlessGone(w.root.Remove(dir+name))) {
			w.Drafts, entries = w.Drafts+1, entries-1
		}
	}
	for _, sub := range below {
		if err := w.tidy(sub); err != nil {
			return err
		}
	}
	if entries == 0 {
		w.prune(dir)
	}
	return nil
}

// isLeftOver reports whether a draft has not changed for a day, and belongs to no multipart upload.
func (w *sweep) isLeftOver(dir, name string) bool {
	info, err := w.root.Lstat(dir + name)
	if !w.note(unlessGone(err)) || info == nil || w.now.Sub(changed(info)) < day {
		return false
	}
	u, err := w.readUpload(name[strings.LastIndex(name, gofs.UploadMark)+len(gofs.UploadMark):])
	return w.note(err) && u == nil
}
