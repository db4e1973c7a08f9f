package index

import (
	"context"
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// TestUnlinkedBlamesNoBrick: an inode that blames a brick is removed. It is pending until a healer looks at it, but
// blames no brick any more.
func TestUnlinkedBlamesNoBrick(t *testing.T) {
	ctx := context.Background()
	for name, remove := range map[string]func(x *Index) error{
		"unlink": func(x *Index) error {
			_, err := x.Unlink(ctx, &fop.UnlinkReq{Parent: fop.RootGFID, Name: "f"})
			return err
		},
		"rename over it": func(x *Index) error {
			mknod(t, x, "other")
			_, err := x.Rename(ctx, &fop.RenameReq{OldParent: fop.RootGFID, OldName: "other", NewParent: fop.RootGFID,
				NewName: "f"})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := over(t, t.TempDir())
			blamed := func() *fop.BlamedReply {
				r, err := x.Brick().Blamed(t.Context(), &fop.Req{})
				if err != nil {
					t.Fatal(err)
				}
				return r
			}
			mknod(t, x, "f", fop.Xattr{Name: "trusted.afr.v-client-1",
				Value: []byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0}})
			if got := blamed().Blamed; !slices.Equal(got, []string{"trusted.afr.v-client-1"}) {
				t.Errorf("blamed: %q", got)
			}
			if err := remove(x); err != nil {
				t.Fatal(err)
			}
			if got := blamed().Blamed; len(got) > 0 {
				t.Errorf("blamed by what is gone: %q", got)
			}
			if got, err := x.Brick().Pending(t.Context(), &fop.PendingReq{}); err != nil || got.Count != 1 {
				t.Errorf("pending: %v, %v", got, err)
			}
		})
	}
}

// TestLinkedAgainBlames: an open file that blames a brick loses its name and gets another. That brick needs it again.
func TestLinkedAgainBlames(t *testing.T) {
	const key = "trusted.afr.v-client-1"
	ctx, x, g := t.Context(), over(t, t.TempDir()), fop.NewGFID()
	c, err := x.Create(ctx, &fop.CreateReq{Parent: fop.RootGFID, Name: "f", GFID: g,
		Mark: []fop.Xattr{{Name: key, Value: []byte{3: 1, 11: 0}}}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.File.Close()
	if _, err := x.Unlink(ctx, &fop.UnlinkReq{Parent: fop.RootGFID, Name: "f"}); err != nil {
		t.Fatal(err)
	}
	if _, err := x.Link(ctx, &fop.LinkReq{GFID: g, Parent: fop.RootGFID, Name: "again"}); err != nil {
		t.Fatal(err)
	}
	if got := x.sets[Pending].blamed(); !slices.Equal(got, []string{key}) {
		t.Errorf("blamed: %q", got)
	}
}
