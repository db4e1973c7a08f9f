package recovery

import (
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// Another client with a slow clock has written to a file. Our append is replayed, and the write behind it only by the
// next process. It still finds the conflict.
func TestReplayKeepsEvidenceOfConflict(t *testing.T) {
	s := newSite(t)
	f := s.file(s.a, "f")
	slow := fop.Req{Caller: &fop.Caller{Writer: fop.NewWriterStamp(2), Time: fop.Time{Sec: 1}}}
	s.ok(newReplay(s.c).writeFile(f.gfid, 0, &fop.WritevReq{Req: slow, Data: []byte("theirs")}))
	for _, kind := range []unsentKind{unsentAppend, unsentWrite} {
		s.leave(unsentChange{Kind: kind, Request: 1}, f.gfid, "x")
		s.c.sendUnsent()
	}
	if got, want := strings.Join(s.tree(s.a.gfid, ""), " "), "f!=x f=theirsx"; got != want {
		t.Errorf("the volume has %s, want %s", got, want)
	}
}
