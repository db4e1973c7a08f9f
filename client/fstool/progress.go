package fstool

import (
	"context"
	"io/fs"
	"sync"
	"time"
)

// An Amount is a number of files other than directories, and of the bytes in them.
type Amount struct{ Files, Bytes uint64 }

// Work is a measure of the time that copying takes, in which a file counts as much as 128 KiB.
func (a Amount) Work() uint64 { return a.Files<<17 + a.Bytes }

// Progress says how far a copy has come.
type Progress struct {
	Copied   Amount
	Skipped  Amount // files that were complete already, and the bytes of those, of holes and of further hard links
	Shared   uint64 // how many of the copied bytes take no space, since the copy shares their blocks
	Total    Amount // zero while the sources are being counted
	Took     time.Duration
	Finished bool
}

// A meter keeps the Progress of a copy. It is safe for concurrent use.
type meter struct {
	mu  sync.Mutex
	now Progress // guarded by mu
}

func (m *meter) update(change func(*Progress)) Progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.now)
	return m.now
}

// start counts the sources and calls show every second, until stop is called. It does nothing if show is nil.
func (m *meter) start(ctx context.Context, sources []node, without excludes,
	show func(Progress)) (stop func(finished bool)) {
	if show == nil {
		return func(bool) {}
	}
	began := time.Now()
	tell := func(finished bool) {
		show(m.update(func(p *Progress) { p.Took, p.Finished = time.Since(began), finished }))
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { m.count(ctx, sources, without) })
	running.Go(func() {
		for tick := time.Tick(time.Second); ; tell(false) {
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
		}
	})
	return func(finished bool) {
		cancel()
		if running.Wait(); finished {
			tell(true)
		}
	}
}

// count finds the total. It ignores errors, since the copy meets them too.
func (m *meter) count(ctx context.Context, sources []node, without excludes) {
	var total Amount
	for _, top := range sources {
		visit(ctx, top, func(n node) error {
			if without.cover(n.relativeTo(top), n.info) {
				return fs.SkipDir
			} else if !n.info.IsDir() {
				total = Amount{total.Files + 1, total.Bytes + uint64(n.info.Size())}
			}
			return nil
		}, func(node, error) {})
	}
	if ctx.Err() == nil {
		m.update(func(p *Progress) { p.Total = total })
	}
}

// A fileCount is one file's share of a meter.
type fileCount struct {
	m       *meter
	left    int64 // bytes
	skipped bool
}

func (m *meter) begin(info fs.FileInfo) *fileCount { return &fileCount{m: m, left: info.Size()} }

func (c *fileCount) copied(n int64) {
	c.left -= n
	c.m.update(func(p *Progress) { p.Copied.Bytes += uint64(n) })
}

func (c *fileCount) shared(n int64) { c.m.update(func(p *Progress) { p.Shared += uint64(n) }) }

func (c *fileCount) end() {
	c.m.update(func(p *Progress) {
		if p.Skipped.Bytes += uint64(max(c.left, 0)); c.skipped {
			p.Skipped.Files++
		} else {
			p.Copied.Files++
		}
	})
}
