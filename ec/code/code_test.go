package code

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
)

func encoded(t testing.TB, bricks, redundancy int, content []byte) (*Code, []byte, *Fragments) {
	c, err := New(bricks, redundancy)
	if err != nil {
		t.Fatal(err)
	}
	data, f := make([]byte, c.Up(int64(len(content)))), &Fragments{}
	copy(data, content)
	for i := range bricks {
		f[i] = make([]byte, len(data)/c.Data)
	}
	c.Encode(f, quorum.All(bricks), data)
	return c, data, f
}

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// The checksums are those of fragments that GlusterFS has written.
func TestFragmentsAreThoseOfGlusterFS(t *testing.T) {
	var content []byte
	for i := range byte(100) {
		sum := sha256.Sum256([]byte{i, 0})
		content = append(content, sum[:]...)
	}
	for text, redundancy := range map[string]int{
		"13d07a0c302663dc e225e7c9ec1bcc0b e2f043d385f69c5d":                                                    1,
		"c56ff310b29becc4 2683289e2df36e28 1371b0cdade2bb23 2d20d8f8569fe7ed 1493d33ce300567b":                  2,
		"bd5a12ce97edcb21 d7e3f21496bef6d2 1a820e6ad2ec0b28 083a053e204072bd 50e7d26765349ddd e899661e739f394a": 2,
	} {
		sums := strings.Fields(text)
		_, _, f := encoded(t, len(sums), redundancy, content)
		for i, want := range sums {
			if got := fmt.Sprintf("%.8x", sha256.Sum256(f[i])); got != want {
				t.Errorf("fragment %d of %d has the checksum %s, want %s", i, len(sums), got, want)
			}
		}
	}
}

func TestEverySubsetDecodes(t *testing.T) {
	for bricks, redundancy := range map[int]int{3: 1, 5: 2, 6: 2, 12: 4, 16: 2} {
		c, data, f := encoded(t, bricks, redundancy, random(70000))
		got := make([]byte, len(data))
		for from := range quorum.All(bricks) {
			if from.Len() != c.Data {
				continue
			}
			clear(got)
			if c.Decode(got, f, from); !bytes.Equal(got, data) {
				t.Fatalf("bricks %v of %d decode to other data", from, bricks)
			}
			lost, rebuilt := (quorum.All(bricks) &^ from).Lowest(), &Fragments{}
			rebuilt[lost] = got[:len(f[lost])]
			if c.Recode(rebuilt, quorum.Of(lost), f, from); !bytes.Equal(rebuilt[lost], f[lost]) {
				t.Fatalf("bricks %v of %d rebuild another fragment %d", from, bricks, lost)
			}
		}
	}
}

func TestOutlier(t *testing.T) {
	c, _, f := encoded(t, 6, 2, random(5000))
	if f[3][700] ^= 1; c.Consistent(f, quorum.All(6)) || c.Outlier(f, quorum.All(6)) != 3 {
		t.Error("a flipped bit is not found")
	}
	if i := c.Outlier(f, quorum.All(5)); i >= 0 {
		t.Errorf("brick %d is accused although any four fragments agree", i)
	}
}

func TestImpossibleGeometries(t *testing.T) {
	for _, g := range [][2]int{{0, 0}, {2, 1}, {3, 0}, {4, 2}, {3, -1}, {3, 5}, {17, 1}} {
		if _, err := New(g[0], g[1]); err == nil {
			t.Errorf("%d bricks with redundancy %d are accepted", g[0], g[1])
		}
	}
}

func BenchmarkCode(b *testing.B) {
	c, data, f := encoded(b, 6, 2, random(1<<20))
	for name, run := range map[string]func(){
		"encode": func() { c.Encode(f, quorum.All(6), data) }, "decode": func() { c.Decode(data, f, 0b111100) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.SetBytes(1 << 20); b.Loop(); {
				run()
			}
		})
	}
}
