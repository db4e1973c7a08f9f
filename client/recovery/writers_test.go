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

// We have written a file and deleted it. Another client has moved it away and back meanwhile, so it stays.
func TestReplaySparesNameThatWasGivenBack(t *testing.T) {
	s := newSite(t)
	f, ours := s.file(s.a, "f"), s.c.Header(anyone().Caller, 0)
	s.ok(newReplay(s.c).writeFile(f.gfid, 0, &fop.WritevReq{Req: ours, Data: []byte("text")}))
	s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, f.gfid, "f")
	for _, names := range [][2]string{{"f", "g"}, {"g", "f"}} {
		_, err := s.top.Rename(background, &fop.RenameReq{Req: anyone(), OldParent: s.a.gfid, OldName: names[0],
			NewParent: s.a.gfid, NewName: names[1]})
		s.ok(err)
	}
	s.c.sendUnsent()
	if got, reported := s.contentOf(s.a, "f"), s.c.losses.isUntold(s.a.gfid); got != "text" || !reported {
		t.Errorf("f has %q; the conflict is reported: %v", got, reported)
	}
}
