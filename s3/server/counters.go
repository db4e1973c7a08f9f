package server

import (
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"strings"
	"sync"

	"github.com/gofiber/fiber/v3"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/protocol/mgmt"
)

// counters has what the Server reports of its buckets, by their names in the configuration.
type counters struct {
	mu  sync.Mutex // guards the rest
	use map[string]*mgmt.S3Counters
	// unreachable is from the last attempt to open a bucket, and unfit from the last check of its settings.
	unreachable, unfit map[string]string
}

func newCounters() *counters {
	return &counters{use: map[string]*mgmt.S3Counters{}, unreachable: map[string]string{},
		unfit: map[string]string{}}
}

func (c *counters) add(bucket string, count func(*mgmt.S3Counters)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.use[bucket] == nil {
		c.use[bucket] = &mgmt.S3Counters{Requests: map[string]uint64{}}
	}
	count(c.use[bucket])
}

// note puts a result into one of the maps of problems. A directory that has yet to be made is none.
func (c *counters) note(problems map[string]string, bucket string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		delete(problems, bucket)
	} else {
		problems[bucket] = err.Error()
	}
}

// read returns copies, and forgets the buckets that p does not have.
func (c *counters) read(p *pool) (use map[string]mgmt.S3Counters, unreachable map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.use, func(name string, _ *mgmt.S3Counters) bool { return p.buckets[name] == nil })
	unreachable = map[string]string{}
	for _, problems := range []map[string]string{c.unfit, c.unreachable} {
		maps.DeleteFunc(problems, func(name, _ string) bool { return p.buckets[name] == nil })
		maps.Copy(unreachable, problems)
	}
	use = map[string]mgmt.S3Counters{}
	for name, u := range c.use {
		snapshot := *u
		snapshot.Requests = maps.Clone(u.Requests)
		use[name] = snapshot
	}
	return use, unreachable
}

// tally is the metrics.Manager to which s3api reports each request.
type tally struct{ s *Server }

func (t tally) Send(ctx fiber.Ctx, err error, action string, count int64, status int) {
	bucket, _ := target(ctx)
	t.SendWithBucket(ctx, err, action, count, status, bucket)
}

func (t tally) SendWithBucket(_ fiber.Ctx, err error, action string, _ int64, status int, bucket string) {
	def := t.s.pool.Load().buckets[bucket]
	if def == nil {
		return
	}
	if refused, ok := err.(s3err.S3Error); ok {
		status = refused.StatusCode()
	} else if err != nil {
		status = http.StatusInternalServerError
	}
	t.s.counters.add(def.Name, func(c *mgmt.S3Counters) {
		if c.Requests[strings.TrimPrefix(action, "s3_")]++; status >= 500 && status != http.StatusNotImplemented {
			c.ServerErrors++
		} else if status >= 400 {
			c.ClientErrors++
		}
	})
}

func (tally) Close() {}
