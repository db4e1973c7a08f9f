package snap

import (
	"bytes"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func FuzzReadMessage(f *testing.F) {
	var seed bytes.Buffer
	WriteMessage(&seed, &Parcel{Batch: fop.Batch{Updates: []fop.Update{{Extents: []fop.Extent{{Data: []byte("x")}}}}},
		Farewell: &Farewell{}})
	f.Add(seed.Bytes())
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) { ReadMessage[Parcel](bytes.NewReader(b)) })
}

// gob leaves out what is zero, but these two mean something even when they are empty.
func TestEmptyEndsArrive(t *testing.T) {
	var stream bytes.Buffer
	if err := WriteMessage(&stream, &Parcel{Batch: fop.Batch{Final: &fop.Final{}}, Farewell: &Farewell{}}); err != nil {
		t.Fatal(err)
	}
	if p, err := ReadMessage[Parcel](&stream); err != nil || p.Final == nil || p.Farewell == nil {
		t.Errorf("%+v, %v", p, err)
	}
}
