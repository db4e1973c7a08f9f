package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

// dialTime bounds the connecting to a volume.
const dialTime = 30 * time.Second

// volumes has one connection to each volume that has been needed.
type volumes struct {
	dial    func(context.Context, string) (*gofs.Volume, error)
	log     *slog.Logger
	dialing singleflight.Group
	open    sync.Map // name → *gofs.Volume
}

// get returns a connection whose calls end with ctx.
func (vs *volumes) get(ctx context.Context, name string) (*gofs.Volume, error) {
	if v, ok := vs.open.Load(name); ok {
		return v.(*gofs.Volume), nil
	}
	v, err, _ := vs.dialing.Do(name, func() (any, error) {
		if v, ok := vs.open.Load(name); ok {
			return v, nil
		}
		dialing, cancel := context.WithTimeout(ctx, dialTime)
		defer cancel()
		v, err := vs.dial(dialing, name)
		if err != nil {
			return nil, err
		}
		v = v.WithContext(ctx)
		if vs.open.Store(name, v); ctx.Err() != nil {
			vs.drop(name, v)
		}
		return v, nil
	})
	if err != nil { // not wrapped, since a volume that is missing says nothing about an object
		return nil, fmt.Errorf("%w: %v", gofs.ErrUnreachable, err)
	}
	return v.(*gofs.Volume), nil
}

// drop closes a connection, unless that has been done. All that has been confirmed through it has been synced.
func (vs *volumes) drop(name string, v *gofs.Volume) {
	if vs.open.CompareAndDelete(name, v) {
		vs.log.Info("closed the connection to a volume", "vol", name, "result", v.Close())
	}
}

// keepOnly closes the connections to other volumes. That may wait for their bricks, so it is left to closing.
func (vs *volumes) keepOnly(wanted func(name string) bool, closing *sync.WaitGroup) {
	for name, v := range vs.open.Range {
		if !wanted(name.(string)) {
			closing.Go(func() { vs.drop(name.(string), v.(*gofs.Volume)) })
		}
	}
}

var errStopped = errors.New("its volume is stopped")

// reach opens a bucket for a user, and notes for the daemon whether it could. If its directory does not exist, it is
// made for the user that owner returns. Without one, the error matches fs.ErrNotExist.
func (s *Server) reach(def *mgmt.S3Bucket, user bucket.User, owner func() *bucket.User) (
	b *bucket.Bucket, err error) {
	defer func() { s.counters.note(s.counters.unreachable, def.Name, err) }()
	if def.Stopped {
		return nil, errStopped
	}
	for again := true; ; again = false {
		v, err := s.volumes.get(s.life, def.Volume)
		if err != nil {
			return nil, err
		}
		b, err = bucket.Open(v, def.Path, user, s.memory)
		switch {
		case again && (errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrClosed)):
			s.volumes.drop(def.Volume, v) // the bricks refuse one from before a snapshot was restored
		case again && errors.Is(err, fs.ErrNotExist) && owner != nil && owner() != nil:
			if err := bucket.Create(v, def.Path, *owner(), s.memory); err != nil {
				return nil, err
			}
		case errors.Is(err, syscall.ELOOP), errors.Is(err, syscall.ENOTDIR):
			return nil, fmt.Errorf("%w: its path leads through a symbolic link or a file", bucket.ErrDamaged)
		case err != nil:
			return nil, err
		default:
			b.Locks = def.LockMode != ""
			return b, nil
		}
	}
}

// checkBuckets keeps the connections ready, and the daemon's knowledge of them fresh.
func (s *Server) checkBuckets() {
	s.memory.Trim()
	var checks sync.WaitGroup
	for _, def := range s.pool.Load().buckets {
		checks.Go(func() {
			var fault error
			if b, err := s.reach(def, bucket.User{}, nil); err == nil {
				var settings *bucket.Settings
				if settings, fault = b.Settings(); fault == nil {
					fault = b.CheckLock(settings)
				}
			}
			s.counters.note(s.counters.unfit, def.Name, fault)
		})
	}
	checks.Wait()
}

func (s *Server) sweepBuckets() {
	for _, def := range s.pool.Load().buckets {
		b, err := s.reach(def, bucket.User{}, nil)
		if err != nil {
			continue
		}
		swept, err := b.SweepIfDue(time.Now())
		if swept != (bucket.Swept{}) {
			s.log.Info("swept a bucket", "bucket", def.Name, "objects", swept.Objects, "versions", swept.Versions,
				"uploads", swept.Uploads, "drafts", swept.Drafts)
		}
		if err != nil && s.life.Err() == nil && !errors.Is(err, syscall.EROFS) {
			s.log.Warn("cannot sweep all of a bucket", "bucket", def.Name, "error", err)
		}
	}
}
