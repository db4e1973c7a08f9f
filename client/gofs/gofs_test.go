package gofs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/iotest"
	"time"

	"go.uber.org/goleak"

	"github.com/gofs/gofs/tests/memvolume"
	"github.com/gofs/gofs/xlators/fop"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errOf(_ any, err error) error { return err }

// want fails the test unless each of errs matches target, which may be nil.
func want(t *testing.T, target error, errs ...error) {
	t.Helper()
	for i, err := range errs {
		if !errors.Is(err, target) {
			t.Fatalf("call %d: got %v, want %v", i+1, err, target)
		}
	}
}

func wantContent(t *testing.T, v *Volume, name, content string) {
	t.Helper()
	if got, err := v.ReadFile(name); string(got) != content || err != nil {
		t.Fatalf("%s has %.40q, %v; want %.40q", name, got, err, content)
	}
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func dial(t *testing.T, link *memvolume.Link, opts Options) *Volume {
	opts.Credential = t.TempDir() + "/key"
	v := must(Dial(t.Context(), link.URL, &opts))
	v.conn.umask = 0o022
	t.Cleanup(func() { v.WithContext(t.Context()).Close() })
	return v
}

func inBothModes(t *testing.T, test func(*testing.T, *Volume)) {
	for _, writeBack := range []bool{false, true} {
		t.Run(fmt.Sprint("WriteBack=", writeBack), func(t *testing.T) {
			v := dial(t, memvolume.New(t).NewLink(), Options{WriteBack: writeBack})
			test(t, v)
			want(t, nil, v.Close())
		})
	}
}

func TestFS(t *testing.T) {
	link := memvolume.New(t).NewLink()
	v := dial(t, link, Options{})
	want(t, nil, v.MkdirAll("a/b/empty", 0o777), v.WriteFile("a/b/f", []byte("text"), 0o666),
		v.WriteFile("g", nil, 0o600), v.Symlink("b/f", "a/link"), v.Close())
	want(t, nil, fstest.TestFS(dial(t, link, Options{}).FS(), "a/b/f", "a/b/empty", "a/link", "g"))
}

// Each call has the same result as on a local disk.
func TestLikeOS(t *testing.T) {
	inBothModes(t, func(t *testing.T, v *Volume) {
		t.Chdir(t.TempDir())
		for line := range strings.SplitSeq("mkdir d,mkdir d,mkdir x/y,mkdir d/e/,mkdir .,write f,write n/,"+
			"write d,write f/x,read d,read x,read d/../f,read f/.,read x/../f,mkdirall f/x,mkdirall d/p/q,mkdirall d,"+
			"symlink d ld,symlink ../f d/lf,symlink new dangling,symlink loop loop,read ld/lf,read loop,lstat ld/,"+
			"lstat d/lf/,read ld/e/../../f,mkdir dangling,write dangling,read new,readlink f,readlink ld,link f g,"+
			"link f g,link d h,rename f g,read f,rename d d/e/x,rename d f,rename f d,rename f n/,rename x y,"+
			"rename new f,read f,read g,rename d/p p,remove d,remove x,remove ld/,remove .,removeall ld,read d/lf,"+
			"removeall .,removeall d,removeall d,read f,lstat d,read "+strings.Repeat("n", 256), ",") {
			words := append(strings.Fields(line), "")
			a, b := words[1], words[2]
			var got, local error
			switch words[0] {
			case "mkdir":
				got, local = v.Mkdir(a, 0o777), os.Mkdir(a, 0o777)
			case "mkdirall":
				got, local = v.MkdirAll(a, 0o777), os.MkdirAll(a, 0o777)
			case "write":
				got, local = v.WriteFile(a, []byte(a), 0o666), os.WriteFile(a, []byte(a), 0o666)
			case "read":
				if got, local = errOf(v.ReadFile(a)), errOf(os.ReadFile(a)); local == nil {
					wantContent(t, v, a, string(must(os.ReadFile(a))))
				}
			case "lstat":
				got, local = errOf(v.Lstat(a)), errOf(os.Lstat(a))
			case "readlink":
				got, local = errOf(v.Readlink(a)), errOf(os.Readlink(a))
			case "symlink":
				got, local = v.Symlink(a, b), os.Symlink(a, b)
			case "link":
				got, local = v.Link(a, b), os.Link(a, b)
			case "rename":
				got, local = v.Rename(a, b), os.Rename(a, b)
			case "remove":
				got, local = v.Remove(a), os.Remove(a)
			case "removeall":
				got, local = v.RemoveAll(a), os.RemoveAll(a)
			}
			if fop.Errno(got) != fop.Errno(local) || os.IsNotExist(got) != os.IsNotExist(local) {
				t.Errorf("%s: %v, but locally %v", line, got, local)
			}
		}
		want(t, nil, v.Symlink("/f", "p/absolute"), v.Symlink("../f", "p/up"))
		sub := must(v.Sub("p"))
		want(t, syscall.EXDEV, errOf(v.Open("p/absolute")), errOf(sub.Open("up")), errOf(sub.Stat("..")))
	})
}

func TestFile(t *testing.T) {
	inBothModes(t, func(t *testing.T, v *Volume) {
		large := strings.Repeat("0123456", maxIO/6)
		want(t, nil, v.WriteFile("f", []byte(large), 0o666))
		wantContent(t, v, "f", large)
		f, log := must(v.Create("f")), must(v.OpenFile("f", os.O_WRONLY|os.O_APPEND, 0))
		when := time.Unix(1e9, 7)
		want(t, nil, errOf(f.WriteAt([]byte("bc"), 1)), errOf(log.WriteString("de")), f.Truncate(4),
			f.Chmod(0o750|fs.ModeSetuid), f.Chtimes(time.Time{}, when), v.SetXattr("f", "user.a", []byte("1")))
		if info := must(v.Stat("f")); info.Mode() != 0o750|fs.ModeSetuid || !info.ModTime().Equal(when) {
			t.Error(info)
		}
		if got := fmt.Sprintf("%s %s", must(f.ListXattr()), must(f.GetXattr("user.a"))); got != "[user.a] 1" {
			t.Error(got)
		}
		want(t, nil, f.RemoveXattr("user.a"))
		want(t, syscall.ENODATA, errOf(v.GetXattr("f", "user.a")))
		want(t, nil, v.Remove("f"), iotest.TestReader(f, []byte("\x00bcd")), errOf(f.Stat()), f.Sync())
		want(t, syscall.EBADF, errOf(log.Read(make([]byte, 1))), log.Lock(Lock{Shared: true}))
		want(t, fs.ErrInvalid, errOf(f.ReadAt(nil, -1)), errOf(log.WriteAt(nil, 0)), errOf(f.Seek(-9, io.SeekEnd)),
			f.Truncate(-1), f.Lock(Lock{Flock: true, Length: 1}), errOf(v.OpenFile("f", -1, 0)))
	})
}

func TestOneGoroutineCreates(t *testing.T) {
	inBothModes(t, func(t *testing.T, v *Volume) {
		const names = 30
		var created atomic.Int32
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for i := range names {
					if f, err := v.OpenFile(fmt.Sprint(i), os.O_CREATE|os.O_EXCL, 0o644); err == nil {
						created.Add(1)
						f.Close()
					}
				}
			})
		}
		if all.Wait(); created.Load() != names {
			t.Errorf("%d exclusive creates of %d names have succeeded", created.Load(), names)
		}
	})
}

// Two clients race for each job, by renaming it to the same name, and then for removing the queue.
func TestOneClientClaims(t *testing.T) {
	vol := memvolume.New(t)
	clients := []*Volume{dial(t, vol.NewLink(), Options{}), dial(t, vol.NewLink(), Options{})}
	race := func(do func(*Volume) error) (errs [2]error) {
		var both sync.WaitGroup
		for i, v := range clients {
			both.Go(func() { errs[i] = do(v) })
		}
		both.Wait()
		return errs
	}
	for i := range 60 {
		want(t, nil, clients[0].MkdirAll("q/d", 0o755), clients[0].WriteFile("q/job", nil, 0o644))
		errs := race(func(v *Volume) error { return v.Rename("q/job", "q/d/taken") })
		if (errs[0] == nil) == (errs[1] == nil) {
			t.Fatalf("round %d: the renames have returned %v", i, errs)
		}
		errs = race(func(v *Volume) error { return v.RemoveAll("q") })
		want(t, nil, errs[:]...)
	}
}

func TestPermissions(t *testing.T) {
	v := dial(t, memvolume.New(t).NewLink(), Options{})
	v.user = fop.Caller{PID: 1}
	want(t, nil, v.Mkdir("private", 0o700), v.WriteFile("private/f", nil, 0o644), v.WriteFile("program", nil, 0o711),
		v.Mkdir("team", 0), v.Chown("team", -1, 9), v.Chmod("team", 0o770))
	v.user = fop.Caller{UID: 54321, GID: 8, Groups: []uint32{9}, PID: 1}
	want(t, fs.ErrPermission, errOf(v.Stat("private/f")), errOf(v.ReadDir("private")), errOf(v.Open("program")),
		errOf(v.Create("f")), v.Remove("program"), v.Chmod("program", 0o777))
	f := must(v.OpenFile("team/f", os.O_CREATE|os.O_WRONLY, 0o466))
	want(t, nil, errOf(f.WriteString("x")), f.Truncate(5))
	if st := must(f.Stat()).Sys().(*syscall.Stat_t); st.Uid != 54321 || st.Gid != 8 || st.Mode&0o777 != 0o444 {
		t.Errorf("%+v", st)
	}
}

// callAll calls each method that can fail, and returns the errors. Other arguments than names are zero.
func callAll(object any, name string) (errs []error) {
	for m, method := range reflect.ValueOf(object).Methods() {
		var args []reflect.Value
		for typ := range method.Type().Ins() {
			arg := reflect.New(typ).Elem()
			if args = append(args, arg); typ.Kind() == reflect.String {
				arg.SetString(name)
			} else if typ == reflect.TypeFor[fs.FileMode]() {
				arg.SetUint(uint64(fs.ModeNamedPipe))
			}
		}
		if m.Name == "Close" || m.Name == "Unlock" {
			continue
		} else if method.Type().IsVariadic() {
			args = args[:len(args)-1]
		}
		if out := method.Call(args); out[len(out)-1].Type() == reflect.TypeFor[error]() {
			err, _ := out[len(out)-1].Interface().(error)
			errs = append(errs, err)
		}
	}
	return errs
}

func TestBadInput(t *testing.T) {
	link := memvolume.New(t).NewLink()
	before := goleak.IgnoreCurrent()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	opts := &Options{Credential: t.TempDir() + "/key"}
	want(t, fs.ErrInvalid, errOf(Dial(t.Context(), "s1:/v", nil)))
	want(t, fs.ErrNotExist, errOf(Dial(t.Context(), link.URL+"x", opts)), errOf(Dial(t.Context(), link.URL+"/d", opts)))
	want(t, ErrUnreachable, errOf(Dial(t.Context(), "gofs://127.0.0.1:1/v", opts)))
	want(t, context.Canceled, errOf(Dial(cancelled, link.URL, opts)))
	for _, object := range []io.Closer{(*Volume)(nil), &Volume{}, (*File)(nil), &File{}} {
		want(t, fs.ErrInvalid, append(callAll(object, "f"), object.Close())...)
	}

	v := dial(t, link, Options{})
	want(t, nil, v.Mkdir("d", 0o777))
	f, closed := must(v.Create("f")), must(v.Open("f"))
	callAll(v, "")
	callAll(v, "a\x00b")
	callAll(must(v.Open("d")), "")
	want(t, context.Canceled, callAll(v.WithContext(cancelled), "f")...)
	want(t, context.Canceled, callAll(f.WithContext(cancelled), "user.a")...)
	want(t, nil, closed.WithContext(cancelled).Close())
	want(t, fs.ErrClosed, append(callAll(closed, "user.a"), closed.Close())...)

	want(t, nil, f.Lock(Lock{}), errOf(f.WriteString("never closed")))
	waiter, waited := must(v.Open("f")), make(chan error)
	go func() { waited <- waiter.Lock(Lock{Shared: true}) }()
	want(t, nil, f.Sync(), v.Close())
	want(t, fs.ErrClosed, append(callAll(v, "f"), <-waited, f.Sync(), f.Close(), v.Close())...)
	eventually(t, func() error { return goleak.Find(before) }) // the servers' goroutines count too
	wantContent(t, dial(t, link, Options{}), "f", "never closed")
}

func TestLocks(t *testing.T) {
	v := dial(t, memvolume.New(t).NewLink(), Options{})
	a, b := must(v.Create("f")), must(v.Create("f"))
	want(t, nil, a.Lock(Lock{Length: 10}), a.Lock(Lock{Flock: true}), b.TryLock(Lock{Offset: 10}))
	want(t, ErrLocked, b.TryLock(Lock{Offset: 9, Shared: true}), b.TryLock(Lock{Flock: true}))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	want(t, context.DeadlineExceeded, b.WithContext(ctx).Lock(Lock{Length: 1}))
	want(t, nil, a.Close(), b.Lock(Lock{}), b.TryLock(Lock{Flock: true}))
}

func TestOutage(t *testing.T) {
	link := memvolume.New(t).NewLink()
	v, impatient := dial(t, link, Options{OutageTimeout: -1}), dial(t, link, Options{OutageTimeout: time.Millisecond})
	f := must(v.Create("f"))
	want(t, nil, errOf(f.WriteString("a")), impatient.Mkdir("unsynced", 0o777))
	restore, done := link.Cut(), make(chan error)
	go func() { done <- errors.Join(errOf(f.WriteString("b")), f.Sync(), v.Mkdir("d", 0o777)) }()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	want(t, context.DeadlineExceeded, v.WithContext(ctx).Mkdir("e", 0o777))
	want(t, ErrUnreachable, impatient.Mkdir("e", 0o777), impatient.Close())
	restore()
	want(t, nil, <-done, v.Close())
	wantContent(t, dial(t, link, Options{}), "f", "ab")
}

func TestLostLock(t *testing.T) {
	t.Parallel()
	for _, l := range []Lock{{}, {Flock: true}} {
		vol := memvolume.New(t)
		link := vol.NewLink()
		v, other := dial(t, link, Options{}), dial(t, vol.NewLink(), Options{})
		f, rival := must(v.Create("f")), must(other.Create("f"))
		want(t, nil, f.Lock(l))
		restore := link.Cut()
		want(t, nil, rival.Lock(l), errOf(rival.WriteString("theirs")), rival.Close())
		restore()
		want(t, ErrLockLost, f.Sync(), errOf(f.WriteString("ours")), f.Truncate(0), f.Lock(l), f.Close())
		wantContent(t, other, "f", "theirs")
		want(t, nil, must(v.Create("f")).Lock(l))
	}
}

func TestPowerLossIsReported(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	vol := memvolume.New(t)
	link := vol.NewLink()
	v := dial(t, link, Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
	want(t, nil, v.Mkdir("d", 0o777), v.WriteFile("d/old", []byte("x"), 0o666), v.Rename("d/old", "d/closed"))
	f := must(v.Create("open"))
	want(t, nil, errOf(f.WriteString("x")))
	restore := link.Cut()
	vol.LosePower()
	restore()
	want(t, syscall.EIO, f.Sync(), v.Close())
	if !strings.Contains(log.String(), "path=/d/closed ") {
		t.Errorf("the log does not name the file:\n%s", &log)
	}
}

func TestParseURL(t *testing.T) {
	u := must(ParseURL("gofs://a,[::1]:7/v/x y%?/"))
	if !reflect.DeepEqual(u, URL{[]string{"a", "::1"}, 7, "v", "/x y%?/"}) {
		t.Errorf("%#v", u)
	}
	for _, rest := range []string{"", "s", "s/", "/v", "a,/v", "s:/v", "s:70000/v", "::1/v", "a:1,b/v", "me@s/v"} {
		want(t, fs.ErrInvalid, errOf(ParseURL("gofs://"+rest)))
	}
}

func FuzzParseURL(f *testing.F) {
	f.Add("gofs://a,[::1]:7/v/p")
	f.Fuzz(func(t *testing.T, text string) {
		if u, err := ParseURL(text); err == nil && !reflect.DeepEqual(u, must(ParseURL(u.String()))) {
			t.Errorf("%q has become %q", text, u)
		}
	})
}
