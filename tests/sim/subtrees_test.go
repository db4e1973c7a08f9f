package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// makeTree makes a directory with a few files, each renamed into place, and with subdirectories down to a depth.
func (p *writeBackProgram) makeTree(parent fop.GFID, name string, depth int) {
	dir := fop.NewGFID()
	p.mkdir(parent, name, dir)
	for k := range 4 {
		temporary, name := fmt.Sprint("tmp", k), fmt.Sprint("f", k)
		f := p.create(dir, temporary, fop.NewGFID())
		p.append(f)
		f.Close()
		p.look(dir, name)
		p.check(p.c.Rename(ctx, &fop.RenameReq{Req: p.req(), OldParent: dir, OldName: temporary, NewParent: dir,
			NewName: name}))
	}
	for k := 0; depth > 0 && k < 3; k++ {
		p.makeTree(dir, fmt.Sprint("d", k), depth-1)
	}
}

// Making, reading and removing a tree takes a client with caches about as long on eight sets as on one, and as many
// messages, although the tree's top is distributed.
func TestTreeCostsTheSameOnManySets(t *testing.T) {
	steps := []string{"making", "reading", "removing"}
	measure := func(sets int) (all []bill) {
		script(t, config{name: fmt.Sprint(sets, " sets"), bricks: 3 * sets, sets: sets}, func(s *sim) {
			s.buffered, s.keeps, s.subtrees, s.latency = true, true, true, 2*time.Millisecond
			writer, reader := &writeBackProgram{t: t, c: s.connect(0)}, &writeBackProgram{t: t, c: s.connect(1)}
			defer writer.c.Close()
			defer reader.c.Close()
			time.Sleep(15 * time.Second)
			all = append(all, writer.bill(func() { writer.makeTree(fop.RootGFID, "tree", 4) }))
			time.Sleep(15 * time.Second)
			all = append(all, reader.bill(func() { reader.walk(fop.RootGFID, "tree", false) }))
			all = append(all, reader.bill(func() { reader.walk(fop.RootGFID, "tree", true) }))
		})
		return all
	}
	one, eight := measure(1), measure(8)
	for k, step := range steps {
		t.Logf("%s: %v on one set, %v on eight", step, one[k], eight[k])
		if eight[k].took > one[k].took*10/9+50*time.Millisecond || eight[k].messages > one[k].messages*10/9+200 {
			t.Errorf("%s costs %v on eight sets, and %v on one", step, eight[k], one[k])
		}
	}
}

// A link count of 1 means "unknown", so buffered mkdirs and rmdirs must not count from there.
func TestUnknownLinkCountUnderWriteBack(t *testing.T) {
	script(t, config{name: "two sets", bricks: 6, sets: 2}, func(s *sim) {
		s.buffered, s.keeps, s.subtrees, s.latency = true, true, true, time.Millisecond
		p, root := &writeBackProgram{t: t, c: s.connect(0)}, fop.RootGFID
		defer p.c.Close()
		time.Sleep(15 * time.Second)
		buffered := 0
		for k := range uint32(30) {
			if isBuffered(func() { p.mkdir(root, fmt.Sprint("d", k), fop.NewGFID()) }) {
				buffered++
			}
			r, err := p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: root})
			if p.check(r, err); r.Iatt.Nlink != 1 && r.Iatt.Nlink != 3+k {
				t.Fatalf("with %d subdirectories the link count is %d", k+1, r.Iatt.Nlink)
			}
			time.Sleep(20 * time.Millisecond)
		}
		if buffered == 0 {
			t.Error("no mkdir was buffered")
		}
	})
}
