package snap

import (
	"bytes"
	"testing"
)

func FuzzReadMessage(f *testing.F) {
	var seed bytes.Buffer
	WriteMessage(&seed, &Chunk{Batch: []byte("x"), Last: true})
	f.Add(seed.Bytes())
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) { ReadMessage[Chunk](bytes.NewReader(b)) })
}
