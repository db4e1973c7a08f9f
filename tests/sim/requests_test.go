package sim

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// A sent is a request to a brick, as a report shows it: "RENAME OldParent:712c01 OldName:a NewParent:712c01 NewName:b".
// What has no value is left out, and so is what all requests have.
type sent struct {
	link string // "link c0-b1"
	op   fop.Fop
	q    any
}

func (s sent) String() string { return s.link + ": " + s.text() }

func (s sent) text() string {
	var b strings.Builder
	fmt.Fprint(&b, s.op)
	describeFields(&b, reflect.ValueOf(s.q).Elem())
	return b.String()
}

// withOwnData returns a request that can still be shown when the run is over. The data of a write or a new file is in
// a buffer of write-back, which is used again, and unmapped in the end.
func withOwnData(q any) any {
	if v := reflect.ValueOf(q); v.Kind() == reflect.Pointer {
		return deepCopy(v).Interface()
	}
	return q
}

// deepCopy copies the slices in a request, and its other parts as far as they lead to those.
func deepCopy(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	switch c.Set(v); {
	case v.IsZero(), v.Type() == reflect.TypeFor[fop.Req]():
	case v.Type() == reflect.TypeFor[[]byte]():
		c.SetBytes(bytes.Clone(v.Bytes()))
	case v.Kind() == reflect.Pointer:
		c.Set(deepCopy(v.Elem()).Addr())
	case v.Kind() == reflect.Slice:
		c.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			c.Index(i).Set(deepCopy(v.Index(i)))
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if c.Field(i).CanSet() {
				c.Field(i).Set(deepCopy(v.Field(i)))
			}
		}
	}
	return c
}

// client and brick are the two ends of the link.
func (s sent) client() string { c, _, _ := strings.Cut(s.link, "-b"); return c }
func (s sent) brick() string  { _, b, _ := strings.Cut(s.link, "-b"); return b }

func describeFields(b *strings.Builder, v reflect.Value) {
	for i := range v.NumField() {
		f := v.Field(i)
		if q, is := f.Interface().(fop.Req); is {
			if q.Hash.Known {
				fmt.Fprintf(b, " #%d", q.Hash.Sum%1000)
			}
			continue
		}
		if name := v.Type().Field(i).Name; !f.IsZero() && name != "Want" {
			fmt.Fprintf(b, " %s:", name)
			describe(b, f)
		}
	}
}

func describe(b *strings.Builder, v reflect.Value) {
	switch x := v.Interface().(type) {
	case fop.GFID:
		fmt.Fprint(b, short(x))
	case fop.Xattr:
		fmt.Fprint(b, strings.TrimPrefix(x.Name, "trusted."))
	case fop.Time:
		fmt.Fprintf(b, "%d.%09d", x.Sec, x.Nsec)
	case []byte:
		fmt.Fprintf(b, "%.40q", strings.TrimRight(string(x), "\x00"))
	default:
		switch v.Kind() {
		case reflect.Pointer:
			describe(b, v.Elem())
		case reflect.Struct:
			b.WriteByte('{')
			describeFields(b, v)
			b.WriteString(" }")
		case reflect.Slice:
			b.WriteByte('[')
			for i := range v.Len() {
				if i > 0 {
					b.WriteByte(' ')
				}
				describe(b, v.Index(i))
			}
			b.WriteByte(']')
		default:
			fmt.Fprint(b, x)
		}
	}
}

func logTrace(t testing.TB, trace []event) { t.Log("\n" + strings.Join(formatTrace(trace), "\n")) }

// formatTrace returns a line for each event. A request that a client sends to several bricks at once is one line, too.
func formatTrace(trace []event) (lines []string) {
	for len(trace) > 0 {
		e := trace[0]
		trace = trace[1:]
		s, is := e.request()
		if !is {
			lines = append(lines, e.String())
			continue
		}
		bricks, text := []string{s.brick()}, s.text()
		for len(trace) > 0 {
			next, is := trace[0].request()
			if !is || next.client() != s.client() || trace[0].at-e.at > simultaneous || next.text() != text {
				break
			}
			bricks, trace = append(bricks, next.brick()), trace[1:]
		}
		slices.Sort(bricks)
		e.say = says("%s-b%s: %s", s.client(), strings.Join(bricks, ","), text)
		lines = append(lines, e.String())
	}
	return lines
}

func TestRequestsInReports(t *testing.T) {
	g := fop.GFID{15: 0xab}
	for want, q := range map[string]any{
		"UNLINK #7 Parent:0000000000ab Name:a OnlyLinkto:true": &fop.UnlinkReq{
			Req: fop.Req{Hash: fop.NameHash{Known: true, Sum: 5007}}, Parent: g, Name: "a", OnlyLinkto: true},
		`WRITE Off:4 Data:"xy"`: &fop.WritevReq{Off: 4, Data: []byte("xy\x00")},
		"SETXATTR GFID:0000000000ab Xattrs:[user.a afr.dirty]": &fop.SetxattrReq{GFID: g,
			Xattrs: []fop.Xattr{{Name: "user.a"}, {Name: "trusted.afr.dirty"}}},
	} {
		op := map[string]fop.Fop{"UNL": fop.OpUnlink, "WRI": fop.OpWritev, "SET": fop.OpSetxattr}[want[:3]]
		kept := withOwnData(q)
		if w, is := q.(*fop.WritevReq); is {
			clear(w.Data)
		}
		if got := (sent{"link c0-b1", op, kept}).text(); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
