package recovery

import "github.com/gofs/gofs/xlators/fop"

// A program that needs no kernel can create files much faster than bricks can. Write-behind would reach its limits, and
// then send each further file by itself, in several requests. Waiting is quicker, and takes less memory.

// weight returns about how many bytes of memory a buffered change takes.
func (p *pending) weight() int {
	if p.Kind == unsentCreate { // it has a goroutine
		return 8 << 10
	}
	return int(p.Length) + 256
}

// throttle delays the request q while more than Options.BufferBytes are buffered. Creates stop at half of that, so that
// the files that have been begun can be finished, and be sent in one piece. An outage ends the wait.
func (t *translator) throttle(q any) {
	limit, l := 0, &t.c.replayLog
	switch q.(type) {
	case *fop.CreateReq:
		limit = t.c.opts.BufferBytes / 2
	case *fop.WritevReq:
		limit = t.c.opts.BufferBytes
	}
	if limit == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.bytes > limit && l.retained == 0 {
		l.settled.Wait()
	}
}
