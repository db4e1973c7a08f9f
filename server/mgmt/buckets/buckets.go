// Package buckets is the pool's side of S3: the commands about buckets and keys, and what a node tells its S3 server
// and learns from it. The server is a program of its own (docs/design/s3.md), which package bricks keeps running.
//
// The daemon never touches a bucket's directory. It commits a change, from which each node makes a new mgmt.S3Config
// for its server (config.go). The command then waits until the servers report that revision (await.go).
//
// A key's secret leaves the daemon in the reply that creates it, in a backup, and in the mgmt.S3Config. Events and
// errors name a key, but never quote its secret.
package buckets

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/server/mgmt/web"
	"github.com/gofs/gofs/volfile/volgen"
)

// Config names the other parts of the daemon.
type Config struct {
	Pool    *pool.Pool
	Bricks  *bricks.Bricks
	Routes  mgmt.Routes
	Program string     // where the S3 server is installed
	Address string     // on which the node listens; "" for all
	Files   *web.Files // the operator's certificate, or nil
}

// Service is a daemon's part in S3. Its methods may be called concurrently.
type Service struct {
	Config
	// interim stands in for store.Web.Key, which a pool lacks between an import and the restore of its backup.
	interim []byte
}

// New adds what the daemon answers about S3 to cfg.Routes.
func New(cfg Config) *Service {
	sv := &Service{Config: cfg, interim: web.NewKey()}
	mgmt.BucketCreate.Handle(cfg.Routes, sv.createBucket)
	mgmt.BucketList.Handle(cfg.Routes, sv.listBuckets)
	mgmt.BucketSet.Handle(cfg.Routes, sv.setBucket)
	mgmt.BucketDelete.Handle(cfg.Routes, sv.deleteBucket)
	mgmt.KeyCreate.Handle(cfg.Routes, sv.createKey)
	mgmt.KeyList.Handle(cfg.Routes, sv.listKeys)
	mgmt.KeySet.Handle(cfg.Routes, sv.setKey)
	mgmt.KeyRevoke.Handle(cfg.Routes, sv.revokeKey)
	mgmt.S3Overview.Handle(cfg.Routes, sv.overview)
	mgmt.MemberAwaitS3.Handle(cfg.Routes, sv.awaitServer)
	mgmt.MemberS3.Handle(cfg.Routes, func(ctx context.Context, _ *mgmt.None) (*mgmt.S3Server, error) {
		return sv.Server(ctx), nil
	})
	return sv
}

// createBucket answers mgmt.BucketCreate.
func (sv *Service) createBucket(ctx context.Context, q *mgmt.BucketReq) (*mgmt.NewBucket, error) {
	s, err := sv.current(ctx)
	if err != nil {
		return nil, err
	}
	b, err := BucketOf(s, q)
	if err != nil {
		return nil, err
	}
	b.Created = now()
	c := command(&store.ChangeS3{AddBucket: b}, bucketEvent(b, "has been created for "+b.Place()+publicly(b.Public)))
	if err := sv.Pool.Check(c); err != nil {
		return nil, err
	} else if !sv.isInstalled() {
		return nil, mgmt.Errorf("%s", notInstalled(sv.Program))
	}
	r, err := sv.grant(ctx, c)
	if err != nil {
		return nil, err
	}
	if s.Volumes[b.Volume].Status != store.Started {
		r.Warnings = append(r.Warnings, "Requests will fail until you run 'gofs volume start "+b.Volume+"'.")
	}
	return &mgmt.NewBucket{S3Bucket: describe(s, b), S3Reply: *r, Endpoint: sv.endpoint(s)}, nil
}

func publicly(public bool) string {
	if public {
		return ", and is public"
	}
	return ""
}

// listBuckets answers mgmt.BucketList.
func (sv *Service) listBuckets(context.Context, *mgmt.None) ([]mgmt.S3Bucket, error) {
	return Describe(sv.Pool.State()), nil
}

// Describe lists the buckets by name.
func Describe(s *store.State) []mgmt.S3Bucket {
	list := []mgmt.S3Bucket{}
	for _, b := range s.Buckets {
		list = append(list, describe(s, &b))
	}
	return list
}

func describe(s *store.State, b *store.Bucket) mgmt.S3Bucket {
	d := mgmt.S3Bucket{Name: b.Name, Volume: b.Volume, Path: b.Path, Created: b.Created, Public: b.Public}
	if v := s.Volumes[b.Volume]; v != nil {
		d.LockMode, d.Stopped = volgen.ObjectLockMode(volfiles.Definition(v)), v.Status != store.Started
	}
	return d
}

// setBucket answers mgmt.BucketSet.
func (sv *Service) setBucket(ctx context.Context, q *mgmt.BucketSetReq) (*mgmt.S3Reply, error) {
	if !slices.Contains([]string{mgmt.BucketPublic, mgmt.BucketPrivate}, q.What) {
		return nil, mgmt.BadRequest("a bucket can be public or private, not %.20q", q.What)
	}
	b, err := sv.bucket(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	set := &store.SetBucket{Name: q.Name, Public: q.What == mgmt.BucketPublic}
	c := command(&store.ChangeS3{SetBucket: set}, bucketEvent(b, "is now "+q.What))
	if set.Public {
		return sv.grant(ctx, c)
	}
	return sv.withdraw(ctx, c)
}

// deleteBucket answers mgmt.BucketDelete.
func (sv *Service) deleteBucket(ctx context.Context, q *mgmt.NameReq) (*mgmt.DeletedBucket, error) {
	b, err := sv.bucket(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	r, err := sv.withdraw(ctx, command(&store.ChangeS3{RemoveBucket: &q.Name},
		bucketEvent(b, "has been deleted. Its files stay in "+b.Place())))
	if err != nil {
		return nil, err
	}
	return &mgmt.DeletedBucket{S3Bucket: describe(sv.Pool.State(), b), S3Reply: *r}, nil
}

// current returns the state with all earlier changes, unless the pool's level is too low for S3.
func (sv *Service) current(ctx context.Context) (*store.State, error) {
	if err := sv.Pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	s := sv.Pool.State()
	if err := s.CheckS3Level(); err != nil {
		return nil, mgmt.Errorf("%v", err)
	}
	return s, nil
}

// bucket returns the bucket with this name, from the current state.
func (sv *Service) bucket(ctx context.Context, name string) (*store.Bucket, error) {
	s, err := sv.current(ctx)
	if err != nil {
		return nil, err
	} else if b := s.Bucket(name); b != nil {
		return b, nil
	}
	return nil, mgmt.Errorf("%v", store.NoBucket(name))
}

// command returns the log entry for a change.
func command(c *store.ChangeS3, e store.Event) *store.Command {
	c.Authority, e.Time, e.Severity = web.NewKey(), time.Now(), string(mgmt.Notice)
	return &store.Command{ChangeS3: c, Events: []store.Event{e}}
}

func bucketEvent(b *store.Bucket, what string) store.Event {
	return store.Event{Kind: "s3-bucket", Volume: b.Volume, Subject: b.Name,
		Message: "The S3 bucket " + b.Name + " " + what + "."}
}

func now() time.Time { return time.Now().UTC().Truncate(time.Second) }
