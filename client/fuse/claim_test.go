package fuse

import (
	"context"
	"testing"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// halfRenamed shows both names of another client's rename, until somebody waits for that.
type halfRenamed struct {
	xlator.Xlator
	finish func()
}

func (x halfRenamed) Decide(context.Context, *fop.DecideReq) (*fop.Answer, error) {
	x.finish()
	return &fop.Answer{Yes: true}, nil
}

// The kernel takes a rename between two names of one file for done. So it has to be sent back if another client is
// making that very rename, and only then.
func TestClaimOfFileWithSeveralLinks(t *testing.T) {
	for _, renames := range []bool{false, true} {
		s := newSite(t)
		s.b.opts.EntryTimeout = 10 * time.Millisecond
		job := s.file(s.a, "job")
		for _, name := range []string{"copy", "claimed"} {
			_, err := s.top.Link(background, &fop.LinkReq{Req: anyone(), GFID: job.gfid, Parent: s.a.gfid, Name: name})
			s.ok(status(err))
		}
		s.b.graph().Child = halfRenamed{s.top, func() {
			if renames {
				s.top.Unlink(background, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "job"})
			}
		}}
		if st := s.b.Lookup(nil, new(header(s.a)), "claimed", &gofuse.EntryOut{}); (st == estale) != renames {
			t.Errorf("another client renames: %v; the lookup returns %v", renames, st)
		}
	}
}
