package gofs

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/tests/memvolume"
	"github.com/gofs/gofs/volfile/volgen"
)

func withTrash(v *volgen.Volume) {
	v.Trashes, v.Options = true, map[string]string{"features.trash": "on"}
}

// increment adds one to the number in the file n, by compare and swap.
func increment(v *Volume, draft string) error {
	for {
		f, err := v.Open("n")
		if err != nil {
			return err
		}
		text := make([]byte, 9)
		length, _ := f.Read(text)
		old, errStat := f.Stat()
		n, errRead := strconv.Atoi(string(text[:length]))
		if err := errors.Join(errStat, errRead, f.Close(),
			v.WriteFile(draft, fmt.Append(nil, n+1), 0o644)); err != nil {
			return err
		} else if err := v.RenameOver(draft, "n", old); !errors.Is(err, ErrChanged) {
			return err
		}
	}
}

func TestCompareAndSwap(t *testing.T) {
	for name, amend := range map[string]func(*volgen.Volume){"plain": func(*volgen.Volume) {}, "trash": withTrash} {
		for _, writeBack := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " write-back=", writeBack), func(t *testing.T) {
				link := memvolume.New(t, amend).NewLink()
				a, b := dial(t, link, Options{WriteBack: writeBack}), dial(t, link, Options{WriteBack: writeBack})
				want(t, nil, a.WriteFile("zero", []byte("0"), 0o644), a.RenameOver("zero", "n", nil))
				first := must(a.Stat("n"))
				var wg sync.WaitGroup
				for i, v := range []*Volume{a, b, a, b} {
					wg.Go(func() {
						for range 10 {
							if err := increment(v, fmt.Sprint("draft", i)); err != nil {
								t.Error(err)
							}
						}
					})
				}
				wg.Wait()
				wantContent(t, a, "n", "40")
				want(t, nil, a.WriteFile("other", nil, 0o644))
				want(t, ErrChanged, a.RenameOver("other", "n", nil), a.RenameOver("other", "n", first),
					a.RenameOver("other", "none", first), a.RemoveSame("n", first), a.RemoveSame("none", first))
				last := must(b.Stat("n"))
				want(t, nil, a.Rename("n", "m"), b.LinkSame(last, "link"), b.RemoveSame("m", last))
				wantContent(t, a, "link", "40")
				want(t, fs.ErrInvalid, a.RemoveSame("link", must(a.Stat("."))), a.LinkSame(nil, "x"))
			})
		}
	}
}

// Bricks would ignore the condition.
func TestRenameOverNeedsItsLevel(t *testing.T) {
	old := memvolume.New(t, func(v *volgen.Volume) { v.Level = feature.RenameConditions - 1 })
	v := dial(t, old.NewLink(), Options{})
	want(t, nil, v.WriteFile("a", nil, 0o644), v.WriteFile("b", nil, 0o644))
	want(t, errors.ErrUnsupported, v.RenameOver("a", "b", must(v.Stat("b"))))
}

func TestActingForAnother(t *testing.T) {
	root := dial(t, memvolume.New(t).NewLink(), Options{}).As(0, 0)
	ann := root.As(1000, 1000, 7)
	want(t, nil, root.Mkdir("shared", 0o777), root.Chmod("shared", 0o775), root.Chown("shared", 0, 7),
		ann.WriteFile("shared/f", nil, 0o600), ann.SetXattr("shared/f", "user.a", []byte("1")),
		root.Symlink("shared", "link"), ann.Access("link", 3))
	bob := must(root.As(1001, 1001).Sub("shared"))
	want(t, fs.ErrPermission, errOf(bob.Open("f")), bob.Access(".", 2), must(bob.Open(".")).Chmod(0o777))
	for v, value := range map[*Volume]string{must(ann.Sub("shared")): "1", bob: ""} {
		info, got, err := v.LstatXattr("f", "user.a")
		if err != nil || string(got) != value || info.Sys().(*syscall.Stat_t).Uid != 1000 {
			t.Errorf("got %v, %q, %v; want %q", info, got, err, value)
		}
	}
	strict := ann.WithoutSymlinks()
	_, _, through := strict.LstatXattr("link/f", "user.a")
	want(t, syscall.ELOOP, through, errOf(strict.Open("link/f")), errOf(strict.Sub("link")))
	want(t, nil, errOf(strict.Lstat("link")), errOf(ann.Stat("link/f")))
}

func TestLastWriter(t *testing.T) {
	link := memvolume.New(t).NewLink()
	a, b := dial(t, link, Options{}), dial(t, link, Options{})
	want(t, nil, a.WriteFile("f", []byte("a"), 0o644), b.Rename("f", "g"), b.Link("g", "f"))
	renamed := must(b.Stat("f"))
	want(t, nil, b.WriteFile("f", []byte("b"), 0o644), b.Chtimes("f", time.Time{}, renamed.ModTime()))
	if now := must(a.Stat("g")); LastWriter(renamed) != a.Writer() || LastWriter(now) != b.Writer() ||
		!SameFile(renamed, now) {
		t.Errorf("the writers are %x and %x, want %x and %x", LastWriter(renamed), LastWriter(now), a.Writer(),
			b.Writer())
	}
}

func TestEveryOpenDirectoryTellsOfALoss(t *testing.T) {
	volume := memvolume.New(t)
	v := dial(t, volume.NewLink(), Options{})
	want(t, nil, v.Mkdir("d", 0o777), v.Sync())
	first, second := must(v.Open("d")), must(v.Open("d"))
	want(t, nil, v.Mkdir("d/a", 0o777), v.Mkdir("d/b", 0o777))
	volume.LosePower()
	want(t, syscall.EIO, first.Sync(), second.Sync())
	want(t, nil, first.Sync(), must(v.Open("d")).Sync())
}
