package scale

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The operations whose requests are counted.
const (
	opMount     = "mount, and look up /home"
	opMakeHome  = "mkdir /home/NAME"
	opLookup    = "lookup of a free name"
	opCreate    = "create"
	opWrite     = "write"
	opRename    = "rename"
	opLink      = "link"
	opUnlink    = "unlink"
	opMkdir     = "mkdir"
	opList      = "open and list"
	opRmdir     = "rmdir"
	opTopLookup = "lookup of /home/NAME"
	opTopCreate = "create in /home/NAME"
	opTopList   = "open and list /home/NAME"
	opTopMkdir  = "mkdir in /home/NAME"
	opTopSole   = "... if that is still sole"
)

// In each round a client makes a directory with a few files. It pauses first, for longer than a directory counts as
// just made. Otherwise that alone would keep the new one on its parent's set.
const (
	rounds, filesPerRound = 4, 4
	leastPause            = 61 * time.Second
)

// A tally adds up the requests of one kind of operation.
type tally struct{ operations, requests int64 }

// A client is a mount with one program. It is for one goroutine at a time.
type client struct {
	name   string
	links  []*link
	volume xlator.Xlator
	rng    *rand.Rand

	homes, home, project fop.GFID // /home, /home/NAME and /home/NAME/project
	tallies              map[string]tally
	err                  error // the first; nothing is done after it
}

func newClient(t *testing.T, id int, sets []*set) *client {
	c := &client{name: fmt.Sprint("user", id), rng: rand.New(rand.NewPCG(uint64(id), 0)), tallies: map[string]tally{}}
	for _, s := range sets {
		c.links = append(c.links, newLink(t, uint64(id)+1, s))
	}
	return c
}

func req() fop.Req { return fop.Req{Caller: &fop.Caller{UID: 7, PID: 9, Time: fop.TimeOf(time.Now())}} }

// sent returns the client's requests so far.
func (c *client) sent() (n int64) {
	for _, l := range c.links {
		n += l.requests.Load()
	}
	return n
}

// do performs an operation, and charges it with its requests and those that follow in the background.
func (c *client) do(op string, f func(context.Context) error) {
	if c.err != nil {
		return
	}
	before := c.sent()
	if err := f(context.Background()); err != nil {
		c.err = fmt.Errorf("%s: %s: %w", c.name, op, err)
	}
	time.Sleep(50 * roundTrip)
	t := c.tallies[op]
	c.tallies[op] = tally{t.operations + 1, t.requests + c.sent() - before}
}

// idle waits for a random time up to d.
func (c *client) idle(d time.Duration) { time.Sleep(time.Duration(c.rng.Int64N(int64(d)))) }

// connect starts the translator, and looks at the root as a mount does.
func (c *client) connect(ctx context.Context, opts xlator.Options) (err error) {
	var subs []xlator.Xlator
	for _, l := range c.links {
		subs = append(subs, l)
	}
	if c.volume, err = dht.New(xlator.Env{Name: "v-dht"}, opts, subs); err == nil {
		_, err = c.volume.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID})
	}
	return err
}

// close ends the translator, and leaves it to the garbage collector.
func (c *client) close() {
	if c.volume != nil {
		c.volume.Close()
		c.volume = nil
	}
}

// start mounts the volume, and makes the client's tree.
func (c *client) start(opts xlator.Options) {
	c.idle(time.Minute)
	c.do(opMount, func(ctx context.Context) error {
		if err := c.connect(ctx, opts); err != nil {
			return err
		}
		r, err := c.volume.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "home"})
		if err == nil {
			c.homes = r.Iatt.GFID
		}
		return err
	})
	c.home = c.mkdir(opMakeHome, c.homes, c.name)
	c.project = c.mkdir(opMkdir, c.home, "project")
}

// work is everyday work in the client's project. Each round leaves a directory with filesPerRound-1 files.
func (c *client) work() {
	for round := range rounds {
		time.Sleep(leastPause)
		c.idle(30 * time.Second)
		dir := c.mkdir(opMkdir, c.project, fmt.Sprint("part", round))
		var files []fop.GFID
		for k := range filesPerRound {
			temporary := fmt.Sprint("tmp", c.rng.Uint32())
			files = append(files, c.create(opCreate, dir, temporary))
			c.rename(dir, temporary, fmt.Sprint("file", k))
		}
		scratch := c.mkdir(opMkdir, dir, "scratch")
		c.link(files[0], scratch, "backup")
		c.list(opList, dir, filesPerRound+1)
		c.unlink(scratch, "backup")
		c.unlink(dir, "file0")
		c.do(opRmdir, func(ctx context.Context) error {
			_, err := c.volume.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: "scratch"})
			c.volume.Forget(ctx, &fop.ForgetReq{Req: req(), GFIDs: []fop.GFID{files[0], scratch}})
			return err
		})
	}
}

// workAtTop uses /home/NAME itself, which is near enough to the root for a new directory in it to begin a tree. It is
// sole if its turn has given it the set of /home, and that new directory then distributes it.
func (c *client) workAtTop(sole bool) {
	if c.idle(time.Minute); sole {
		c.mkdir(opTopSole, c.home, "second project")
		return
	}
	c.do(opTopLookup, func(ctx context.Context) error {
		_, err := c.volume.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: c.homes, Name: c.name})
		return err
	})
	c.create(opTopCreate, c.home, "notes")
	c.list(opTopList, c.home, 2)
	c.mkdir(opTopMkdir, c.home, "second project")
}

// lookFor looks up a free name, as the kernel does before it makes one.
func (c *client) lookFor(dir fop.GFID, name string) {
	c.do(opLookup, func(ctx context.Context) error {
		_, err := c.volume.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		if fop.Errno(err) != syscall.ENOENT {
			return fmt.Errorf("%s should not exist, but the error is %v", name, err)
		}
		return nil
	})
}

func (c *client) mkdir(op string, dir fop.GFID, name string) fop.GFID {
	g := fop.NewGFID()
	c.lookFor(dir, name)
	c.do(op, func(ctx context.Context) error {
		_, err := c.volume.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o755})
		return err
	})
	return g
}

// create makes a file with a line of text.
func (c *client) create(op string, dir fop.GFID, name string) fop.GFID {
	g := fop.NewGFID()
	var r *xlator.CreateReply
	c.lookFor(dir, name)
	c.do(op, func(ctx context.Context) (err error) {
		r, err = c.volume.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o644,
			Flags: syscall.O_WRONLY | syscall.O_EXCL})
		return err
	})
	c.do(opWrite, func(ctx context.Context) error {
		defer r.File.Close()
		_, err := r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(name)})
		return err
	})
	return g
}

func (c *client) rename(dir fop.GFID, from, to string) {
	c.lookFor(dir, to)
	c.do(opRename, func(ctx context.Context) error {
		_, err := c.volume.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: from, NewParent: dir,
			NewName: to})
		return err
	})
}

func (c *client) link(g, dir fop.GFID, name string) {
	c.lookFor(dir, name)
	c.do(opLink, func(ctx context.Context) error {
		_, err := c.volume.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: name})
		return err
	})
}

func (c *client) unlink(dir fop.GFID, name string) {
	c.do(opUnlink, func(ctx context.Context) error {
		_, err := c.volume.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
		return err
	})
}

// list checks that a directory has so many names.
func (c *client) list(op string, dir fop.GFID, want int) {
	c.do(op, func(context.Context) error {
		entries, err := list(c.volume, dir)
		if err == nil && len(entries) != want {
			err = fmt.Errorf("%d names are listed, want %d", len(entries), want)
		}
		return err
	})
}

// list returns the entries of a directory, with their attributes and the xattrs that are wanted.
func list(x xlator.Xlator, dir fop.GFID, want ...string) (all []fop.Dirent, err error) {
	ctx := context.Background()
	o, err := x.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	if err != nil {
		return nil, err
	}
	defer o.Dir.Close()
	q := fop.ReaddirpReq{Req: req(), Size: 128 << 10, Plus: true, Want: want}
	err = xlator.ListAll(ctx, o.Dir, q, func(entries []fop.Dirent) error {
		for _, e := range entries {
			if e.Name != "." && e.Name != ".." {
				all = append(all, e)
			}
		}
		return nil
	})
	return all, err
}
