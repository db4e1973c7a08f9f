package shard

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestInOrder(t *testing.T) {
	file := record{size: 250, blockSize: 100}
	for name, c := range map[string]struct {
		offsets []int64 // of pieces of 20 bytes
		want    int
	}{
		"overwrites of one shard":          {[]int64{100, 160, 120}, 3},
		"data, and then a header":          {[]int64{100, 120, 0}, 2},
		"extensions of several shards":     {[]int64{250, 290, 400, 260}, 4},
		"overwrites, and then extensions":  {[]int64{200, 240, 300}, 3},
		"an extension, and then an index":  {[]int64{250, 200}, 1},
		"a partial one, and then an index": {[]int64{240, 200}, 1},
		"one across shards comes first":    {[]int64{90, 0}, 1},
		"one across shards comes later":    {[]int64{0, 90}, 1},
	} {
		var pieces []fop.Piece
		for _, off := range c.offsets {
			pieces = append(pieces, fop.Piece{Off: off, Data: make([]byte, 20)})
		}
		if got := len(file.inOrder(pieces)); got != c.want {
			t.Errorf("%s: %d pieces go together, want %d", name, got, c.want)
		}
	}
}
