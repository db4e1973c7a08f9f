package fuse_test

import (
	"context"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// elusive is a brick on which another client has always just replaced the file that a program opens, by the time of its
// open. Such an open asks for the content, which the bridge's own does not.
type elusive struct {
	xlator.Pass
	on atomic.Bool
}

func (b *elusive) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if b.on.Load() && q.Content > 0 {
		return nil, syscall.ESTALE
	}
	return b.Child.Open(ctx, q)
}

// A reader gets a version of a file that is replaced between the kernel's lookup and its open, in both passes.
func TestReadWhatKeepsBeingReplaced(t *testing.T) {
	brick := &elusive{}
	v := newVolumeOn(t, fuse.DefaultOptions(), func(t testing.TB, env xlator.Env) xlator.Xlator {
		brick.Child = memBrick(t, env)
		return brick
	})
	check(t, "write", os.WriteFile(v.dir+"/f", []byte("text"), 0o644))
	brick.on.Store(true)
	if got, err := os.ReadFile(v.dir + "/f"); string(got) != "text" {
		t.Errorf("read %q, %v", got, err)
	}
}
