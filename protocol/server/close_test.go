package server_test

import (
	"context"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// slowClose is a brick whose files take until goOn to close.
type slowClose struct {
	*stub
	goOn chan struct{}
}

func (s *slowClose) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	return &xlator.OpenReply{File: &slowCloseFile{stubFile{s: s.stub}, s.goOn}}, nil
}

type slowCloseFile struct {
	stubFile
	goOn chan struct{}
}

func (f *slowCloseFile) Close() error {
	f.s.entered <- "close"
	<-f.goOn
	return nil
}

// TestSlowCloseOfLockedFile: a huge removed file was locked once, and freeing its blocks takes long. The client is
// served meanwhile, and is not taken for silent.
func TestSlowCloseOfLockedFile(t *testing.T) {
	top := &slowClose{stub: newStub(), goOn: make(chan struct{})}
	defer close(top.goOn)
	p := connect(t, serve(t, top, server.Config{IdleTimeout: 3 * time.Second}), nil)
	p.wait(t, xlator.ChildUp)
	f := openFile(t, p)
	_, err := f.Lk(t.Context(), &fop.LkReq{Req: root, Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 1, End: 10})
	wantErrno(t, "lock", err, 0)
	f.Close()
	<-top.entered
	_, err = p.Lookup(t.Context(), lookup("file"))
	wantErrno(t, "a call while the file is being closed", err, 0)
}
