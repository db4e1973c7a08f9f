package xlator

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// scriptedFile records the steps of a Reopen, and fails one of them.
type scriptedFile struct {
	File
	t       *testing.T
	steps   []string
	failing string
	err     error
}

func (f *scriptedFile) step(name string) error {
	if f.steps = append(f.steps, name); name == f.failing {
		return f.err
	}
	return nil
}

func (f *scriptedFile) open(_ context.Context, q *fop.OpenReq) (*OpenReply, error) {
	if q.Flags != syscall.O_RDWR|syscall.O_APPEND || q.ByProgram() {
		f.t.Errorf("the open has effects, or needs permission: %+v", q)
	}
	return &OpenReply{File: f}, f.step("open")
}

func (f *scriptedFile) held() []fop.LkReq {
	f.steps = append(f.steps, "held")
	return []fop.LkReq{{Owner: 1, Cmd: fop.LkWait}, {Owner: 2, Cmd: fop.LkSet}, {Owner: 3, Flock: true}}
}

func (f *scriptedFile) Lk(_ context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if !q.Reclaim || q.Cmd != fop.LkSet || q.ByProgram() {
		f.t.Errorf("not a reclaim: %+v", q)
	}
	return &fop.LkReply{}, f.step(fmt.Sprint("lock", uint64(q.Owner)))
}

func (f *scriptedFile) Close() error { return f.step("close") }

func TestReopen(t *testing.T) {
	const flags = syscall.O_RDWR | syscall.O_APPEND | syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC
	for _, c := range []struct {
		failing   string
		err, want error
		steps     string
	}{
		{"nothing", nil, nil, "open held lock1 lock2 lock3"},
		{"open", syscall.ESTALE, syscall.ESTALE, "open"},
		{"lock2", syscall.ENOLCK, syscall.EBADFD, "open held lock1 lock2 close"},
		{"lock2", syscall.ENOTCONN, syscall.ENOTCONN, "open held lock1 lock2 close"},
	} {
		f := &scriptedFile{t: t, failing: c.failing, err: c.err}
		got, err := Reopen(t.Context(), f.open, fop.NewGFID(), flags, f.held)
		if steps := strings.Join(f.steps, " "); err != c.want || (got == nil) != (err != nil) || steps != c.steps {
			t.Errorf("%s fails with %v: %v after %q, want %v after %q", c.failing, c.err, err, steps, c.want, c.steps)
		}
	}
}
