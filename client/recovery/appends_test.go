package recovery

import (
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/internal/rules/receipt"
	"github.com/gofs/gofs/xlators/fop"
)

// appended has the brick carry out an append, of which only the given data gets into the file.
func (s *site) appended(n *Inode, id *fop.AppendID, data string) {
	q := &fop.WritevReq{Req: anyone(), Data: []byte(data)}
	q.Append = id
	s.ok(newReplay(s.c).writeFile(n.gfid, syscall.O_APPEND, q))
}

// Three appends of "ab;" are retained. Write-behind had sent the first two as one.
func TestReplayOfAppends(t *testing.T) {
	const unsent = "unsent"
	for name, c := range map[string]struct {
		arrived string
		others  int // how many other clients append after that
		theirs  string
		want    string
	}{
		"request lost":             {unsent, 1, "ab;", "f=ab;ab;ab;ab;"},
		"reply lost":               {"ab;ab;", 1, "ab;", "f=ab;ab;ab;ab;"},
		"killed before the data":   {"", 2, "ab;", "f=ab;ab;ab;ab;ab;"},
		"killed between records":   {"ab;", 1, "x;", "f=ab;x;ab;ab;"},
		"torn":                     {"ab;a", 0, "", "f=ab;ab;ab;"},
		"torn, and then followed":  {"ab;a", 1, "x;", "f!=ab;ab;ab; f=ab;ax;"},
		"as many clients as fit":   {"ab;ab;", receipt.MaxClients - 1, "", "f=ab;ab;ab;"},
		"its receipt is displaced": {"ab;ab;", receipt.MaxClients, "", "f!=ab;ab;ab; f=ab;ab;"},
	} {
		s := newSite(t)
		f := s.file(s.a, "f")
		for i := range 3 {
			s.leave(unsentChange{Kind: unsentAppend, Request: uint64(1 + i), Off: int64(3 * i)}, f.gfid, "ab;")
		}
		if c.arrived != unsent {
			s.appended(f, s.c.appendID(2, 6), c.arrived)
		}
		for range c.others {
			s.appended(f, &fop.AppendID{Client: fop.NewGFID(), Number: 2, Length: int64(len(c.theirs))}, c.theirs)
		}
		s.c.sendUnsent()
		got, reported := strings.Join(s.tree(s.a.gfid, ""), " "), s.c.losses.isUntold(f.gfid)
		if got != c.want || reported != strings.Contains(got, "!") {
			t.Errorf("%s: %s, want %s; an error is reported: %v", name, got, c.want, reported)
		}
	}
}

// Whatever changes a file's size after an append does not change its outcome.
func TestOutcomeOutlastsResizing(t *testing.T) {
	for _, arrived := range []string{"", "ab;"} {
		for name, resize := range map[string]func(*site, *Inode){
			"write": func(s *site, f *Inode) { s.another(f, "longer") },
			"truncate": func(s *site, f *Inode) {
				s.top.Truncate(background,
					&fop.TruncateReq{Req: anyone(), GFID: f.gfid, Size: uint64(3 - len(arrived))})
			},
		} {
			s := newSite(t)
			f := s.file(s.a, "f")
			s.appended(f, s.c.appendID(1, 3), arrived)
			resize(s, f)
			o, err := s.c.askOutcome(background, f.gfid, fop.Time{})
			if err != nil || int(o.Missing) != 3-len(arrived) {
				t.Errorf("%q, then %s: %+v, %v", arrived, name, o, err)
			}
		}
	}
}
