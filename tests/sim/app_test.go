package sim

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An app is a program above client/recovery. Unlike the other programs of the simulation it learns nothing but the
// results of its calls. It enters those into a ledger, which judges them by the promises (ledger_test.go).
type app struct {
	s       *sim
	c       *client
	ledger  *ledger
	nemesis *nemesis
	files   map[string]xlator.File // by path; the logs and images stay open
	parcels int                    // how often it has relocated its parcel
}

// The files that all apps use. Each also has a directory of its own, with an "image" and a "state".
const (
	distinctLog  = "/log"
	identicalLog = "/identical"
	sharedImage  = "/image"
	fcntlCounter = "/fcntl"
	flockCounter = "/flock"
)

func (a *app) own(name string) string { return fmt.Sprintf("/app%d/%s", a.c.id, name) }

// prepareApps is prepare for a scenario with apps.
func (s *sim) prepareApps(sc scenario.Scenario, n *nemesis) {
	l := &ledger{s: s}
	l.mayLose = s.errors || slices.ContainsFunc(sc.Steps, func(st scenario.Step) bool {
		st, _ = st.Fault()
		return st.Has("power-loss")
	})
	for id := range sc.Clients() {
		c, connections := s.connect(id), &recovery.Connections{}
		for _, l := range c.links {
			connections.Follow(l.name, l)
		}
		c.Xlator = recovery.NewTranslator(c.Xlator, recovery.Options{Connections: connections,
			OutageTimeout: recovery.DefaultOutageTimeout, Log: s.logger(fmt.Sprint("client ", id))})
		s.clients, s.apps = append(s.clients, c), append(s.apps, &app{s, c, l, n, map[string]xlator.File{}, 0})
		time.Sleep(time.Duration(s.randomFor("mount", id).Int64N(int64(time.Millisecond))))
	}
	paths := []string{distinctLog, identicalLog, sharedImage, fcntlCounter, flockCounter}
	for _, a := range s.apps {
		paths = append(paths, a.own("image"))
	}
	for i := range scenario.Boxes {
		paths = append(paths, fmt.Sprintf("/box%d/content%d", i, i))
	}
	for _, st := range sc.Steps {
		if st.Verb == "take" && !slices.Contains(paths, jobOf(st)) {
			paths = append(paths, jobOf(st))
		}
	}
	first := s.apps[0]
	for _, p := range paths {
		if err := first.put(p, ""); err != nil {
			s.t.Fatal(err)
		}
	}
	for _, a := range s.apps {
		if !slices.ContainsFunc(sc.Steps, func(st scenario.Step) bool { return st.Verb == "relocate" }) {
			break
		}
		if err := first.put(a.parcel(0), parcelText); err != nil {
			s.t.Fatal(err)
		}
		l.carriers = append(l.carriers, a)
	}
	if err := first.syncFS(); err != nil {
		s.t.Fatal(err)
	}
}

func (a *app) perform(st scenario.Step) {
	if a.c.isDead() {
		return
	}
	began := time.Now()
	err := a.do(st)
	a.s.logf("%s %v: %v", st.Actor, untimed(st), err)
	if a.s.minority && !a.c.isDead() && time.Since(began) > longest {
		a.s.fail("%s %v has waited for the dead brick", st.Actor, untimed(st))
	}
	if err != nil && !a.c.isDead() && !a.mayFail(st, fop.Errno(err)) {
		a.s.fail("%s %v: no fault explains %v", st.Actor, untimed(st), err)
	}
}

// mayFail reports whether a step may fail with errno. An outage alone is no reason: it only pauses programs.
func (a *app) mayFail(st scenario.Step, errno syscall.Errno) bool {
	races := st.Verb == "move" || st.Verb == "take" // another app may have been quicker
	lostRace := races && fop.IsGone(errno) || st.Verb == "move" && errno == syscall.EINVAL
	// Healing gives a brick of a pair the names, but not the outcome that a client has yet to ask for.
	unknown := a.s.pool != nil && a.s.pool.readmitted.Load()
	switch {
	case lostRace || a.s.minority:
		return lostRace
	case a.s.errors || a.s.powerLosses.Load() > 0:
		return true
	case races: // if the loser's change was buffered, that is a conflict
		return errno == syscall.EIO && (unknown || st.Verb == "take" && a.s.buffered && !a.s.calm)
	case st.Verb == "draw", st.Verb == "syncfs", st.Has("shared"): // a lost lock, or a conflict
		return !a.s.calm && (errno == syscall.EIO || errno == syscall.EBADFD)
	}
	return false
}

func (a *app) do(st scenario.Step) error {
	if fault, is := st.Fault(); is {
		a.nemesis.start(fault)
		time.Sleep(time.Nanosecond)
		return nil
	}
	switch st.Verb {
	case "append":
		return a.write(either(st.Has("identical"), identicalLog, distinctLog), atEnd, st.Has("fsync"))
	case "write":
		return a.write(either(st.Has("shared"), sharedImage, a.own("image")), st.Args[0].Number(), st.Has("fsync"))
	case "save":
		c := a.ledger.begin(a, a.own("state"), wholeFile)
		return a.ledger.end(c, a.replace(c.path, c.text))
	case "remove":
		c := a.ledger.begin(a, a.own("state"), wholeFile)
		c.text = noFile
		return a.ledger.end(c, a.remove(c.path))
	case "archive":
		c := a.ledger.begin(a, fmt.Sprintf("/days/%s/in/%d", st.Args[0], st.At.Microseconds()), wholeFile)
		first := c.path + either(st.Has("link"), ".tmp", "")
		err := a.put(first, c.text)
		if fop.Errno(err) == syscall.ESTALE { // the kernel, too, walks the path once more
			err = a.put(first, c.text)
		}
		if err == nil && first != c.path {
			err = a.moveByLink(first, c.path)
		}
		return a.ledger.end(c, err)
	case "relocate":
		return a.relocate()
	case "pause":
		time.Sleep(st.Args[0].Duration())
		return nil
	case "draw":
		return a.draw(st)
	case "take":
		return a.ledger.tried(a, jobOf(st), a.take(jobOf(st), st.Has("unlink")))
	case "move":
		return a.move(string(st.Args[0]), string(st.Option("into")))
	}
	return a.syncFS()
}

func either[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

// exit syncs, so that the ledger learns of every loss, and closes the app's files.
func (a *app) exit() {
	a.perform(scenario.Step{Actor: scenario.Word(fmt.Sprint("app", a.c.id)), Verb: "syncfs"})
	for _, p := range []string{distinctLog, identicalLog, sharedImage, a.own("image")} {
		if f := a.files[p]; f != nil {
			f.Close()
		}
	}
}

// syncFS gives up on a client that has crashed, whose replay log would keep it waiting forever.
func (a *app) syncFS() error {
	_, err := a.c.Release(a.c.alive, &fop.ReleaseReq{Req: req(), Sync: true})
	return a.ledger.synced(a, "", err)
}

// resolve returns the inode at a path. With mkdir it creates what is missing, as "mkdir -p" does.
func (a *app) resolve(p string, mkdir bool) (fop.GFID, error) {
	if p == "/" {
		return fop.RootGFID, nil
	}
	dir, err := a.resolve(path.Dir(p), mkdir)
	if err != nil {
		return dir, err
	}
	r, err := a.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: path.Base(p)})
	if err == nil {
		return r.Iatt.GFID, nil
	} else if !mkdir || fop.Errno(err) != syscall.ENOENT {
		return dir, err
	}
	q := &fop.MkdirReq{Req: req(), Parent: dir, Name: path.Base(p), GFID: fop.NewGFID(), Mode: 0o755}
	if _, err := a.c.Mkdir(ctx, q); fop.Errno(err) != syscall.EEXIST {
		return q.GFID, err
	}
	return a.resolve(p, false)
}

func (a *app) open(p string, flags uint32) (xlator.File, error) {
	g, err := a.resolve(p, false)
	if err != nil {
		return nil, err
	}
	r, err := a.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR | flags})
	if err != nil {
		return nil, err
	}
	return r.File, nil
}

// write writes one block of an image, or appends one to a log.
func (a *app) write(p string, block int, fsync bool) (err error) {
	if a.files[p] == nil {
		if a.files[p], err = a.open(p, either[uint32](block == atEnd, syscall.O_APPEND, 0)); err != nil {
			return err
		}
	}
	c := a.ledger.begin(a, p, block)
	if p == identicalLog {
		c.text = blockOf(0)
	}
	_, err = a.files[p].Writev(ctx,
		&fop.WritevReq{Req: req(), Off: int64(max(block, 0) * blockSize), Data: []byte(c.text)})
	if a.ledger.end(c, err) == nil && !fsync {
		return nil
	} else if err == nil {
		_, err = a.files[p].Fsync(ctx, &fop.FsyncReq{Req: req()})
	}
	return a.ledger.synced(a, p, err) // a write can report a loss too
}

// put creates a file, and the directories above it.
func (a *app) put(p, text string) error {
	dir, err := a.resolve(path.Dir(p), true)
	if err != nil {
		return err
	}
	a.resolve(p, false) // as the kernel does; only a name that is known to be free is created with write-back
	r, err := a.c.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: path.Base(p), GFID: fop.NewGFID(),
		Mode: 0o644, Flags: syscall.O_RDWR | syscall.O_EXCL})
	if err != nil {
		return err
	}
	defer r.File.Close()
	if _, err = r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(text)}); err == nil {
		_, err = r.File.Flush(ctx, &fop.FlushReq{Req: req()})
	}
	return err
}

// replace saves a file as an editor does.
func (a *app) replace(p, text string) error {
	if err := a.put(p+text, text); err != nil {
		return err
	}
	return a.rename(p+text, p)
}

func (a *app) rename(from, to string) error {
	a.resolve(to, false) // see put
	fromDir, fromErr := a.resolve(path.Dir(from), false)
	toDir, err := a.resolve(path.Dir(to), false)
	if err = cmp.Or(fromErr, err); err == nil {
		_, err = a.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fromDir, OldName: path.Base(from),
			NewParent: toDir, NewName: path.Base(to)})
	}
	return err
}

// moveByLink renames a file in the way of git and of mail servers.
func (a *app) moveByLink(from, to string) error {
	g, fromErr := a.resolve(from, false)
	a.resolve(to, false) // see put
	dir, err := a.resolve(path.Dir(to), false)
	if err = cmp.Or(fromErr, err); err == nil {
		_, err = a.c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: path.Base(to)})
	}
	if err != nil {
		return err
	}
	return a.unlink(from)
}

const parcelText = "parcel"

// parcel returns the path of the app's parcel after n moves, each of which changes its directory.
func (a *app) parcel(n int) string { return a.own(fmt.Sprint("shelf", n%2, "/parcel", n)) }

// relocate moves the app's parcel with "cp && rm".
func (a *app) relocate() error {
	if err := a.put(a.parcel(a.parcels+1), parcelText); err != nil {
		return err
	}
	a.parcels++
	return a.unlink(a.parcel(a.parcels - 1))
}

// remove is "rm -f".
func (a *app) remove(p string) error {
	err := a.unlink(p)
	return either(fop.Errno(err) == syscall.ENOENT, nil, err)
}

func (a *app) unlink(p string) error {
	dir, err := a.resolve(path.Dir(p), false)
	if err == nil {
		_, err = a.c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: path.Base(p)})
	}
	return err
}

func jobOf(st scenario.Step) string { return "/queue/" + string(st.Args[0]) }

// take competes for a file, in the way that docs/reference/durability.md recommends.
func (a *app) take(p string, unlink bool) (err error) {
	if unlink {
		err = a.unlink(p)
	} else {
		err = a.rename(p, p+".taken")
	}
	if err != nil {
		return err
	}
	return a.syncDir(path.Dir(p))
}

func (a *app) syncDir(p string) error {
	g, err := a.resolve(p, false)
	if err != nil {
		return err
	}
	r, err := a.c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: g})
	if err != nil {
		return err
	}
	defer r.Dir.Close()
	_, err = r.Dir.Fsync(ctx, &fop.FsyncReq{Req: req()})
	return err
}

// draw takes the next number from a counter, under a lock that it holds for a while.
func (a *app) draw(st scenario.Step) error {
	p := either(st.Has("flock"), flockCounter, fcntlCounter)
	f, err := a.open(p, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	lock := fop.LkReq{Req: req(), Cmd: fop.LkWait, Type: fop.LkWrite, Owner: 1, End: math.MaxInt64,
		Flock: st.Has("flock")}
	if _, err := f.Lk(ctx, &lock); err != nil {
		return err
	}
	d := draw{claim: a.ledger.begin(a, p, counter), before: a.s.powerLosses.Load()}
	d.number, err = increment(f, st.Args[0].Duration(), st.Has("fsync"))
	lock.Req, lock.Cmd, lock.Type = req(), fop.LkSet, fop.LkUnlock
	_, unlockErr := f.Lk(ctx, &lock)
	if err = cmp.Or(err, unlockErr); err == nil {
		a.ledger.drew(d)
	}
	if err != nil || st.Has("fsync") {
		a.ledger.synced(a, p, err)
	}
	return err
}

// increment reads a counter, waits, and writes the next number, which it returns. It writes twice, since the first
// write after another client's is never buffered.
func increment(f xlator.File, wait time.Duration, fsync bool) (int, error) {
	data, err := readOpen(f)
	n, _ := strconv.Atoi(string(data)) // 0 at first
	for i := 0; i < 2 && err == nil; i++ {
		_, err = f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(blockOf(n + i))})
		time.Sleep(wait / 2)
	}
	if err == nil && fsync {
		_, err = f.Fsync(ctx, &fop.FsyncReq{Req: req()})
	}
	return n + 1, err
}

// move moves a box from wherever it is into another one, or to the top if into is empty.
func (a *app) move(box, into string) error {
	where := map[string]string{"": "/"}
	if err := a.findBoxes("/", where); err != nil {
		return err
	}
	if where[box] == "" || where[into] == "" {
		return syscall.ENOENT
	}
	return a.rename(where[box], path.Join(where[into], box))
}

// findBoxes adds the paths of the boxes below dir to where.
func (a *app) findBoxes(dir string, where map[string]string) error {
	for i := range scenario.Boxes {
		box := fmt.Sprint("box", i)
		if where[box] != "" {
			continue
		}
		_, err := a.resolve(path.Join(dir, box), false)
		if err == nil {
			where[box] = path.Join(dir, box)
			err = a.findBoxes(where[box], where)
		}
		if err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}
