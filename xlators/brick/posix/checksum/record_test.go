package checksum

import (
	"reflect"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func FuzzRecord(f *testing.F) {
	sample := record{size: 5000, hasTable: true, head: []uint32{7, 0}}
	sample.intent.Add(onward(1024))
	f.Add(sample.encode(9)[4:])
	f.Add((&damage{blocks: sample.intent}).encode()[4:])
	f.Fuzz(func(t *testing.T, body []byte) {
		b := putCRC(append(make([]byte, 4), body...), 0)
		if d, _ := decodeDamage(b); hull(&d.blocks, fop.From(0)).End > endless {
			t.Errorf("%v is out of bounds", d.blocks)
		}
		r, ok := decodeRecord(b, 0)
		if again, _ := decodeRecord(r.encode(9), 9); ok && !reflect.DeepEqual(again, r) {
			t.Errorf("%+v comes back as %+v", r, again)
		}
		if _, ok := decodeRecord(b, 1); ok {
			t.Error("a record of another era is accepted")
		}
	})
}
