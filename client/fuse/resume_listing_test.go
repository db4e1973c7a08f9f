package fuse

import (
	"context"
	"slices"
	"strings"
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// shifting lists the same names from another start each time that a directory is opened, as another brick may.
type shifting struct {
	xlator.Xlator
	names []string
}

type shiftedDir struct {
	xlator.Dir
	names []string
}

func (x *shifting) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := x.Xlator.Opendir(ctx, q)
	if err == nil {
		x.names = slices.Concat(x.names[3:], x.names[:3])
		r.Dir = shiftedDir{r.Dir, x.names}
	}
	return r, err
}

func (d shiftedDir) Readdirp(_ context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r := &fop.ReaddirpReply{EOF: true}
	for i := q.Off; i < uint64(len(d.names)); i++ {
		r.Entries = append(r.Entries, fop.Dirent{Name: d.names[i], Off: i + 1})
	}
	return r, nil
}

// A listing has each name once, however often the mount's process restarts. The program takes only some of each reply.
func TestListingOutlastsProcess(t *testing.T) {
	want := strings.Fields(". .. a b c d e f g h i j k")
	for variant := range 2 * 5 * 2 {
		narrow, takes, every := variant%2 == 0, 1+variant/2%5, 1+variant/10
		s := newSurvivor(t)
		s.top.Child = &shifting{s.top.Child, want[2:]}
		var open gofuse.OpenOut
		s.ok("opendir", s.OpenDir(nil, &gofuse.OpenIn{InHeader: s.ask(1)}, &open))
		var got []string
		for call, off := 1, uint64(0); len(got) < 2*len(want); call++ {
			var reply []fop.Dirent
			s.opts.Ino32 = narrow
			s.ok("readdir", s.list(&gofuse.ReadIn{InHeader: s.ask(1), Fh: open.Fh, Offset: off}, false,
				func(e *fop.Dirent) bool { reply = append(reply, *e); return len(reply) <= takes+1 }))
			if len(reply) == 0 {
				break
			}
			for _, e := range reply[:min(takes, len(reply))] {
				got, off = append(got, e.Name), e.Off
			}
			if call%every == 0 {
				s.next()
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("32 bits: %v, %d names a call, %d calls a process: %v", narrow, takes, every, got)
		}
	}
}

// A listing that did not fit into the Memory fails in the next process.
func TestLongListingFailsAfterRestart(t *testing.T) {
	s := newSurvivor(t)
	var open gofuse.OpenOut
	s.ok("opendir", s.OpenDir(nil, &gofuse.OpenIn{InHeader: s.ask(1)}, &open))
	s.memory.AddListed(open.Fh, make([]recovery.Listed, 1<<20))
	s.next()
	from := func(off uint64) gofuse.Status {
		return s.list(&gofuse.ReadIn{InHeader: s.ask(1), Fh: open.Fh, Offset: off}, false,
			func(*fop.Dirent) bool { return true })
	}
	if st := from(1); st != gofuse.EIO {
		t.Errorf("it goes on: %v", st)
	}
	s.ok("after a rewind", from(0))
}
