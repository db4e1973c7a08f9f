package bricks

import (
	"context"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// s3Server runs on every node while the pool has a bucket.
var s3Server = brickproc.Spec{Role: child.S3, Path: child.S3Path}

// S3 describes this node's S3 server. status is nil if none answers.
func (b *Bricks) S3(ctx context.Context) (_ brickproc.State, status *mgmt.S3Status) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTime)
	defer cancel()
	status, _ = askProcess(ctx, b, s3Server.Path, mgmt.AskS3Status, &mgmt.None{})
	return b.procs.State(ctx, s3Server.Path), status
}

// RetryS3 is Drive, and cuts short the pause before an S3 server that has failed is started again.
func (b *Bricks) RetryS3() *store.State {
	s := b.Drive()
	b.procs.Retry(s3Server.Path)
	return s
}

// mayConfigureS3 refuses mgmt.S3ConfigID to all but root on this machine. Other servers of the pool, and bricks, get
// every other volfile, but this one has the keys' secrets and the node's private key.
func mayConfigureS3(ctx context.Context) error {
	if !pool.CallerOf(ctx).Root {
		return &mgmt.Error{Code: mgmt.CodeNotAllowed,
			Message: "only root on the daemon's own machine may read the S3 server's configuration"}
	}
	return nil
}
