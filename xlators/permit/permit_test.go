package permit

import (
	"context"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/mem"
	"github.com/gofs/gofs/xlators/xlator"
	"github.com/gofs/gofs/xlators/xlatortest"
)

var env = xlator.Env{Name: "brick", Log: slog.New(slog.DiscardHandler)}

func memBrick(t *testing.T) xlator.Xlator {
	t.Helper()
	x, err := mem.New(env, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	return x
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator {
		x := memBrick(t)
		return Over(x, x, Rights{Server: true})
	}, xlatortest.ACL, xlatortest.HiddenNames, xlatortest.DirectIO)
}

// New rights hold for a file that is open, once the client has had the time to send what programs were told of.
func TestRightsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := memBrick(t)
		v, q := Over(x, x, Rights{}), fop.Req{Caller: &fop.Caller{PID: 1, Mount: 1}}
		r, err := v.Create(t.Context(), &fop.CreateReq{Req: q, Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
			Mode: 0o644, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		write := func(when string, want error) {
			if _, err := r.File.Writev(t.Context(), &fop.WritevReq{Req: q, Data: []byte("x")}); err != want {
				t.Errorf("%s: %v, want %v", when, err, want)
			}
		}
		v.Set(Rights{ReadOnly: true})
		write("at once", nil)
		time.Sleep(Notice)
		write("read-only", syscall.EROFS)
		v.Set(Rights{Squash: SquashRoot, AnonUID: 5})
		write("squashed", syscall.EACCES)
		v.Set(Rights{Dirs: []string{"/d"}})
		write("another directory", syscall.EACCES)
		v.Set(Rights{})
		write("without limits", nil)
	})
}

// answers is a brick that does no work.
type answers struct{ xlator.Pass }

func (*answers) Stat(context.Context, *fop.StatReq) (*fop.StatReply, error) { return nil, nil }

// BenchmarkUnlimited is what each request of an ordinary mount pays.
func BenchmarkUnlimited(b *testing.B) {
	v, q := Over(&answers{}, nil, Rights{}), &fop.StatReq{Req: fop.Req{Caller: &fop.Caller{UID: 5, PID: 1, Mount: 1}}}
	b.ReportAllocs()
	for b.Loop() {
		v.Stat(b.Context(), q)
	}
}
