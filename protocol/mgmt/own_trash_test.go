package mgmt

import "testing"

func FuzzOwnTrashQuery(f *testing.F) {
	f.Add("1a::a:b/\xff")
	f.Fuzz(func(t *testing.T, text string) {
		q, err := ParseOwnTrashQuery(text)
		if err != nil {
			return
		}
		again, err := ParseOwnTrashQuery(q.String())
		if err != nil || again.Path != q.Path || !again.Since.Equal(q.Since) || !again.Until.Equal(q.Until) {
			t.Errorf("%+v became %+v, %v", q, again, err)
		}
	})
}
