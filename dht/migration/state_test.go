package migration

import "testing"

func FuzzIntent(f *testing.F) {
	for _, b := range [][]byte{nil, {0}, {0, 0, 1, 0o244}, intent{id: 7}.bytes(), intent{7, 0o1644, true}.bytes()} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if in := parseIntent(b); parseIntent(in.bytes()) != in || in.mode > 07777 {
			t.Errorf("%x is read as %+v", b, in)
		}
	})
}
