package writebehind

import (
	"runtime"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// gatherTime is how long a batch of creations or unlinks in one directory waits for the next file. gatherLongest
	// bounds its total wait, and gatherMost its size.
	gatherTime    = 5 * time.Millisecond
	gatherLongest = 20 * gatherTime
	gatherMost    = 64
)

// pending is a creation or an unlink in a batch.
type pending struct {
	make   *fop.MknodReq
	remove *fop.UnlinkReq // nil for a creation

	// What follows is set when done is closed.

	done          chan struct{}
	iatt, postDir fop.Iatt
	err           error
}

func (p *pending) header() *fop.Req {
	if p.remove != nil {
		return &p.remove.Req
	}
	return &p.make.Req
}

// place returns the key of the batch that p belongs in.
func (p *pending) place() gatherPlace {
	if p.remove != nil {
		return gatherPlace{p.remove.Parent, true}
	}
	return gatherPlace{p.make.Parent, false}
}

type gatherPlace struct {
	dir     fop.GFID
	removes bool
}

// A gathering is a batch of creations, or of unlinks, in one directory.
type gathering struct {
	files []*pending    // guarded by writeBehind.mu
	bytes int           // of their content; guarded by writeBehind.mu
	start chan struct{} // signalled to send the batch without further delay
}

// together adds p to its directory's batch and waits for the result. The batch is sent after a short delay, or at once
// if somebody is waiting for it.
func (b *writeBehind) together(c *change, p *pending) (*fop.Iatt, error) {
	if err := p.header().Breaker.Err(); err != nil {
		return nil, err
	}
	p.done = make(chan struct{})
	b.gather(c, p)
	<-p.done
	c.in.gathered.Store(nil)
	if p.err != nil {
		return nil, p.err
	}
	return &p.iatt, nil
}

func (b *writeBehind) gather(c *change, p *pending) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, at := c.in, p.place()
	g := b.gatherings[at]
	if g == nil {
		g = &gathering{start: make(chan struct{}, 1)}
		b.gatherings[at] = g
		b.senders.Go(func() { b.doGathered(at, g) })
	}
	g.files = append(g.files, p)
	if p.make != nil {
		g.bytes += len(p.make.Copy.Content)
	}
	in.gathered.Store(g)
	if len(g.files) == gatherMost || g.bytes >= most {
		delete(b.gatherings, at)
		g.now()
	}
	if in.waiters.Load() > 0 {
		g.now()
	}
}

// gathered waits until the batch stops growing or has to be sent, and returns its files.
func (b *writeBehind) gathered(at gatherPlace, g *gathering) []*pending {
	next, all := time.NewTicker(gatherTime), time.NewTimer(gatherLongest)
	defer next.Stop()
	defer all.Stop()
	for before := 0; ; {
		over := false
		select {
		case <-next.C:
		case <-all.C:
			over = true
		case <-g.start:
			b.letJoin(at, g)
			over = true
		}
		b.mu.Lock()
		if n := len(g.files); !over && n > before {
			before = n
			b.mu.Unlock()
			continue
		}
		if b.gatherings[at] == g {
			delete(b.gatherings, at)
		}
		b.mu.Unlock()
		return g.files // complete, as the map does not have it any more
	}
}

// letJoin yields the processor while files that are ready keep joining an urgent batch. Each arrives on its own
// goroutine, and would otherwise be sent alone. For example, tar's files all become ready when their mkdir completes,
// and by then the directory's utimes is already waiting for them.
func (b *writeBehind) letJoin(at gatherPlace, g *gathering) {
	for before := 0; ; runtime.Gosched() {
		b.mu.Lock()
		n, d := len(g.files), b.dirs[at.dir]
		hasAll := d == nil || n >= len(d.unsent)
		b.mu.Unlock()
		if hasAll || n == before {
			return
		}
		before = n
	}
}

func (g *gathering) now() {
	select {
	case g.start <- struct{}{}:
	default:
	}
}

func (b *writeBehind) doGathered(at gatherPlace, g *gathering) {
	files := b.gathered(at, g)
	began := b.now()
	if at.removes {
		b.removeAll(files)
	} else {
		b.createAll(files)
	}
	for _, p := range files {
		if p.err == nil {
			b.learnNames(began, &p.postDir)
		}
		close(p.done)
	}
}

func (b *writeBehind) createAll(files []*pending) {
	qs := make([]*fop.MknodReq, len(files))
	for k, p := range files {
		qs[k] = p.make
	}
	for k, r := range b.volume.MakeFiles(xlator.Answered(), qs) {
		if files[k].err = r.Err; r.Err == nil {
			files[k].iatt, files[k].postDir = r.Reply.Iatt, r.Reply.PostDir
		}
	}
}

func (b *writeBehind) removeAll(files []*pending) {
	qs := make([]*fop.UnlinkReq, len(files))
	for k, p := range files {
		qs[k] = p.remove
	}
	for k, r := range b.volume.RemoveFiles(xlator.Answered(), qs) {
		if files[k].err = r.Err; r.Err == nil {
			files[k].iatt, files[k].postDir = r.Reply.Iatt, r.Reply.PostDir
		}
	}
}
