package wire

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// half is one Codec with its type forgotten.
type half struct {
	name      string
	zero      any // *T
	roundTrip func(v any) (any, error)
	read      func([]byte) (any, error)
	append    func(v any) []byte
}

func halfOf[T any](name string, c Codec[T]) half {
	return half{name, new(T), func(v any) (any, error) {
		b := c.Append(nil, v.(*T))
		out, err := c.Parse(b)
		clear(b) // the result must not refer to it
		return out, err
	}, func(b []byte) (any, error) { return c.Parse(b) }, func(v any) []byte { return c.Append(nil, v.(*T)) }}
}

func pair[Q, R any](name string, f Fop[Q, R]) []half {
	return []half{halfOf(name+"Req", f.Req), halfOf(name+"Reply", f.Reply)}
}

// halves are all conversions.
func halves() (out []half) {
	for _, p := range [][]half{
		pair("Lookup", Lookup), pair("Create", Create), pair("Mkdir", Mkdir), pair("Mknod", Mknod), pair("Symlink",
			Symlink),
		pair("Link", Link), pair("Unlink", Unlink), pair("Rmdir", Rmdir), pair("Rename", Rename), pair("Stat", Stat),
		pair("Setattr", Setattr), pair("Truncate", Truncate), pair("Readlink", Readlink), pair("Statfs", Statfs),
		pair("Getxattr", Getxattr), pair("Setxattr", Setxattr), pair("Removexattr", Removexattr), pair("Open", Open),
		pair("Opendir", Opendir), pair("Xattrop", Xattrop), pair("Inodelk", Inodelk), pair("Entrylk", Entrylk),
		pair("Release", Release), pair("Forget", Forget), pair("Find", Find), pair("Links", Links),
		pair("Quota", Quota),
		pair("Busy", Busy), pair("Grant", Grant), pair("InUse", InUse), pair("ProgramLocks", ProgramLocks),
		pair("TrackWrites", TrackWrites), pair("Pending", Pending), pair("Blamed", Blamed), pair("ProbeDisk",
			ProbeDisk), pair("Quarantine", Quarantine), pair("Ack", Ack), pair("Locked", Locked), pair("Regions",
			Regions), pair("Delegated", Delegated), pair("Journal", Journal), pair("Fragment", Fragment),
		pair("Rot", Rot), pair("Relayed", Relayed), pair("Fetch", Fetch), pair("Witness", Witness),
		pair("Batch", Batch), pair("Readv", Readv), pair("Writev", Writev), pair("Fsync", Fsync),
		pair("Flush", Flush), pair("Fallocate", Fallocate), pair("Seek", Seek), pair("Lk", Lk), pair("CopyFileRange",
			CopyFileRange),
		pair("Rchecksum", Rchecksum), pair("Readdirp", Readdirp), pair("Fsyncdir", Fsyncdir),
		{halfOf("Hello", Hellos), halfOf("HelloReply", HelloReplies), halfOf("Event", Events)},
		{halfOf("Status", Statuses), halfOf("MoveBatch", MoveBatches)},
	} {
		out = append(out, p...)
	}
	return out
}

// travelsBeside are fields that the payload or the connection carries, or that are not sent.
var travelsBeside = map[reflect.Type][]string{
	reflect.TypeFor[fop.Answer]():     {"Outcome", "Sets"},
	reflect.TypeFor[fop.QuotaReq]():   {"Flush"},
	reflect.TypeFor[fop.QuotaReply](): {"Partial"},
	reflect.TypeFor[fop.Req](): {"Session", "Guards", "Trailing", "Delegate", "Later", "Victim", "IfLastWriter",
		"Breaker", "AllQuorums",
		"Acknowledged"},
	reflect.TypeFor[fop.Caller]():        {"Client", "Mount", "Machine", "Host", "Server", "GrantedOn"},
	reflect.TypeFor[fop.GrantReq]():      {"Set"},
	reflect.TypeFor[fop.CreateReq]():     {"NameFree", "Beside"},
	reflect.TypeFor[fop.FsyncReq]():      {"EverySet"},
	reflect.TypeFor[fop.FlushReq]():      {"NoLocks"},
	reflect.TypeFor[fop.LkReq]():         {"Check"},
	reflect.TypeFor[fop.MkdirReq]():      {"NameFree"},
	reflect.TypeFor[fop.UnlinkReq]():     {"Was", "IfUnchanged"},
	reflect.TypeFor[fop.LinkReq]():       {"Was", "From", "NameFree", "Alternative"},
	reflect.TypeFor[fop.RmdirReq]():      {"Was"},
	reflect.TypeFor[fop.RenameReq]():     {"Was", "Over", "NameFree", "NotDir", "IfUnchanged"},
	reflect.TypeFor[fop.EntryReply]():    {"Session"},
	reflect.TypeFor[fop.LockReply]():     {"Session", "Lost", "Guards", "Under"},
	reflect.TypeFor[fop.InodelkReq]():    {"Everywhere"},
	reflect.TypeFor[fop.OpenAnswer]():    {"Content"},
	reflect.TypeFor[fop.ReadvReply]():    {"N", "Past", "Local"},
	reflect.TypeFor[fop.ReaddirpReply](): {"Resumed"},
	reflect.TypeFor[fop.ReleaseReq]():    {"Delegations", "Buffered", "EveryBrick", "OnlyChanged"},
	reflect.TypeFor[fop.StatfsReply]():   {"Copies"},
	reflect.TypeFor[fop.SetxattrReq]():   {"Frozen"},
	reflect.TypeFor[xlator.Event](): {"Session", "Client", "Local", "Refused", "Before", "KeepNames", "Expired",
		"Sets", "Term"},
	reflect.TypeFor[fop.Iatt]():       {"Sets"},
	reflect.TypeFor[fop.WritevReq]():  {"Data", "Kept", "Relay"},
	reflect.TypeFor[fop.OpendirReq](): {"SyncOnly"},
}

// fill sets v to random values, by its type.
func fill(t *rapid.T, v reflect.Value) {
	switch v.Kind() {
	case reflect.Map:
		if n := rapid.IntRange(0, 3).Draw(t, "len"); n > 0 {
			m := map[string]uint32{}
			for range n {
				m[rapid.String().Draw(t, "key")] = rapid.Uint32().Draw(t, "count")
			}
			v.Set(reflect.ValueOf(m))
		}
	case reflect.Struct:
		if spans, ok := v.Addr().Interface().(*fop.Spans); ok {
			for range rapid.IntRange(0, 3).Draw(t, "len") {
				off := rapid.Int64Range(0, 1<<62).Draw(t, "off")
				spans.Add(fop.Span{Off: off, End: off + rapid.Int64Range(1, 1<<61).Draw(t, "length")})
			}
			return
		}
		if h, ok := v.Addr().Interface().(*fop.NameHash); ok {
			if h.Known = rapid.Bool().Draw(t, "known"); h.Known {
				h.Sum, h.Commit = rapid.Uint32().Draw(t, "hash"), rapid.Uint32().Draw(t, "commit")
				h.Versioned, h.Version = rapid.Bool().Draw(t, "versioned"), rapid.Uint64().Draw(t, "version")
				h.Sole = rapid.Bool().Draw(t, "sole")
			}
			return
		}
		for i := range v.NumField() {
			if !slices.Contains(travelsBeside[v.Type()], v.Type().Field(i).Name) {
				fill(t, v.Field(i))
			}
		}
	case reflect.Pointer:
		if v.Type() != reflect.TypeFor[*fop.Caller]() && rapid.Bool().Draw(t, "nil") {
			return
		}
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem())
	case reflect.Slice:
		n := rapid.IntRange(0, 3).Draw(t, "len")
		if n == 0 {
			return
		}
		if v.Type() == reflect.TypeFor[[]fop.Span]() {
			var p fop.Spans
			for range n {
				p.Add(fop.From(rapid.Int64Range(0, 1<<62).Draw(t, "off")))
				p.Add(fop.Span{Off: 0, End: rapid.Int64Range(1, 1<<62).Draw(t, "end")})
			}
			v.Set(reflect.ValueOf(p.All()))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fill(t, v.Index(i))
		}
	case reflect.Array:
		for i := range v.Len() {
			fill(t, v.Index(i))
		}
	case reflect.String:
		v.SetString(string(rapid.SliceOfN(rapid.Byte(), 0, 5).Draw(t, "string")))
	case reflect.Bool:
		v.SetBool(rapid.Bool().Draw(t, "bool"))
	case reflect.Int, reflect.Int32, reflect.Int64:
		v.SetInt(rapid.Int64().Draw(t, "int") >> (64 - v.Type().Bits()))
	default:
		n := rapid.Uint64().Draw(t, "uint") >> (64 - v.Type().Bits())
		if v.Type() == reflect.TypeFor[fop.FileType]() {
			n &= 15
		}
		v.SetUint(n)
	}
}

// canonical makes nil of empty slices: the wire does not tell them apart.
func canonical(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[fop.Spans]() {
			return
		}
		for _, field := range v.Fields() {
			canonical(field)
		}
	case reflect.Pointer:
		if !v.IsNil() {
			canonical(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			canonical(v.Index(i))
		}
		if v.Len() == 0 && !v.IsNil() {
			v.SetZero()
		}
	}
}

func TestRoundTrip(t *testing.T) {
	for _, h := range halves() {
		t.Run(h.name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				in := reflect.New(reflect.TypeOf(h.zero).Elem())
				fill(t, in.Elem())
				out, err := h.roundTrip(in.Interface())
				if err != nil {
					t.Fatal(err)
				}
				canonical(reflect.ValueOf(out))
				if !reflect.DeepEqual(in.Interface(), out) {
					t.Fatalf("%+v became %+v", in.Elem(), reflect.ValueOf(out).Elem())
				}
			})
		})
	}
}

// Peers of different versions must be able to exchange their version numbers and the reason for a refusal.
func TestHandshakeIsStable(t *testing.T) {
	b := make([]byte, HeaderSize)
	(&Header{Kind: KindHelloReply}).put(b)
	b = Hellos.Append(b[:4], &Hello{Version: 7})
	b = HelloReplies.Append(b, &HelloReply{Version: 7, Reason: "no"})
	if want := "oF\x01\x02" + "\x08\x07" + "\x08\x07\x1a\x02no"; string(b) != want {
		t.Errorf("got %q, want %q", b, want)
	}
}

func FuzzParse(f *testing.F) {
	all := append(halves(), halfOf("Offer", Offers))
	for i := range all {
		f.Add(uint8(i), []byte{0x0a, 2, 8, 1})
	}
	f.Fuzz(func(t *testing.T, i uint8, b []byte) {
		if _, err := all[int(i)%len(all)].read(bytes.Clone(b)); err != nil && !errors.Is(err, ErrMalformed) {
			t.Fatal(err)
		}
	})
}

// BenchmarkMessages writes and reads what programs wait for most.
func BenchmarkMessages(b *testing.B) {
	a := fop.Iatt{GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644, Nlink: 1, Size: 4096, Blksize: 4096, Blocks: 8,
		Atime: fop.Time{Sec: 1 << 31, Nsec: 1}, Mtime: fop.Time{Sec: 1 << 31, Nsec: 1},
		Ctime: fop.Time{Sec: 1 << 31, Nsec: 1}}
	buf := make([]byte, 0, 1024)
	b.Run("create", func(b *testing.B) {
		b.ReportAllocs()
		q := &fop.CreateReq{Req: fop.Req{Caller: &fop.Caller{PID: 7, Time: a.Atime}}, Parent: a.GFID, GFID: a.GFID,
			Name: "name", Mode: 0o644, Lock: &fop.Lock{Domain: "vol-replicate-0", Owner: 7}}
		for b.Loop() {
			buf = Create.Req.Append(buf[:0], q)
			if _, err := Create.Req.Parse(buf); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("reply", func(b *testing.B) {
		b.ReportAllocs()
		r := &fop.EntryReply{Iatt: a, PreDir: a, PostDir: a}
		for b.Loop() {
			buf = Create.Reply.Append(buf[:0], r)
			if _, err := Create.Reply.Parse(buf); err != nil {
				b.Fatal(err)
			}
		}
	})
}
