package snapshot

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func openWithChecksums(t *testing.T, dir string) *Store {
	s := open(t, dir)
	check(posix.SetChecksums(s.disk, true))
	return s
}

// rottenBlocks returns the blocks of a file that cannot be read.
func rottenBlocks(t *testing.T, x xlator.Xlator, g fop.GFID) (bad []int64) {
	o := must(x.Open(t.Context(), &fop.OpenReq{Req: user(), GFID: g}))
	defer o.File.Close()
	for block := range blocksum.Count(int64(o.Iatt.Size)) {
		_, err := o.File.Readv(t.Context(), &fop.ReadvReq{Req: user(), Off: block*blockSize + 1, Buf: make([]byte, 9)})
		if err == fop.ErrRotten {
			bad = append(bad, block)
		} else {
			check(err)
		}
	}
	return bad
}

// A block that has rotted unnoticed is refused, and no other, wherever a snapshot takes it.
func TestRotFollowsTheData(t *testing.T) {
	test := func(t *testing.T, dir string, size, at int64, change string) {
		s := openWithChecksums(t, dir)
		g, f := newFile(s, "f", int(size))
		check(cmp.Or(s.Take(1), write(f, size, "the last block differs"), s.Take(3), write(f, size+30, "and again")))
		raw := must(os.OpenFile(dir+"/f", os.O_WRONLY, 0))
		must(raw.WriteAt([]byte("X"), at))
		if raw.Close(); change == "overwritten" {
			check(write(f, 0, string(make([]byte, size+100))))
		}
		if f.Close(); change == "deleted" {
			unlink(s, "f")
		}
		expect := func(what string, x xlator.Xlator) {
			if got := rottenBlocks(t, x, g); !slices.Equal(got, []int64{at / blockSize}) {
				t.Errorf("%s: the corrupt blocks of the %s are %v", dir, what, got)
			}
		}
		m := Importer{s, 2, 3}
		check(cmp.Or(m.Begin(t.Context()), m.Add(t.Context(), []fop.Import{{State: *must(s.Inode(t.Context(), 1, g)),
			First: true, Last: true, Rewritten: true, Pieces: []fop.Piece{{Data: []byte("imported")}}}})))
		check(cmp.Or(s.Delete(3), s.Sweep(t.Context())))
		expect("snapshot", NewView(s, 1, nil))
		expect("rebuilt snapshot", NewView(s, 2, nil))
		if got := s.Rotten(t.Context()); !slices.Equal(got, []string{"/f"}) {
			t.Errorf("%s: reported as corrupt: %q", dir, got)
		}
		clone := openWithChecksums(t, dir+"-clone")
		check((&Builder{Source: s, ID: 1, Target: clone, Top: clone}).Clone(t.Context()))
		expect("clone", clone)
		check((&Builder{Source: s, ID: 1, Target: s, Top: s}).Restore(t.Context()))
		expect("restored file", s)
	}
	onEachFilesystem(t, func(t *testing.T, mnt string) {
		for _, size := range []int64{20000, 700000} {
			for _, at := range []int64{5000, size - 1} {
				for _, change := range []string{"unchanged", "overwritten", "deleted"} {
					test(t, fmt.Sprintf("%s/%d-%d-%s", mnt, size, at, change), size, at, change)
				}
			}
		}
	})
}

// A stale copy's block that is lost in the present is still right for the snapshots that the brick took part in.
func TestCondemnedBlockStaysInSnapshot(t *testing.T) {
	s := openWithChecksums(t, mkfs(t, "xfs")+"/b")
	g, f := newFile(s, "f", 20000)
	check(cmp.Or(f.Close(), s.Take(1)))
	must(s.Brick().Rot(t.Context(), &fop.RotReq{Req: own(), GFID: g, Step: fop.RotCondemn,
		Span: fop.Span{Off: blockSize, End: 2 * blockSize}}))
	live, old := rottenBlocks(t, s, g), rottenBlocks(t, NewView(s, 1, nil), g)
	if !slices.Equal(live, []int64{1}) || old != nil {
		t.Errorf("the corrupt blocks are %v now and %v in the snapshot", live, old)
	}
}

func FuzzSavedChecksums(f *testing.F) {
	file := must(os.Open("checksums.go"))
	defer file.Close()
	f.Add([]byte{7: 100, 19: 1})
	f.Add([]byte{6: 20, 15: 1})
	f.Fuzz(func(_ *testing.T, b []byte) {
		if v := decodeSums(file, binary.BigEndian.AppendUint32(slices.Clip(b), blocksum.CRC(0, b))); v != nil {
			v.read(make([]byte, 50), 10)
			v.truncatedTo(5000, fop.Span{End: 2})
		}
	})
}
