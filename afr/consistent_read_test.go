package afr

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// TestAnswersOfDifferentMoments: a brick answers, then it is healed, then the others answer. They do not blame it any
// more. What it said is old.
func TestAnswersOfDifferentMoments(t *testing.T) {
	for name, ask := range map[string]func(t *testing.T, c *client, g fop.GFID) string{
		"Stat": func(t *testing.T, c *client, g fop.GFID) string {
			r, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
			if err != nil {
				return err.Error()
			}
			return map[uint32]string{0o600: "new", 0o644: "old"}[r.Iatt.Mode]
		},
		"Lookup": func(t *testing.T, c *client, g fop.GFID) string {
			r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f",
				Want: []string{"user.k"}})
			if err != nil {
				return err.Error()
			}
			v, _ := fop.XattrOf(r.Xattrs, "user.k")
			return string(v)
		},
		"Open": func(t *testing.T, c *client, g fop.GFID) string {
			r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Content: 100})
			if err != nil {
				return err.Error()
			}
			defer r.File.Close()
			if r.Content != nil {
				return string(r.Content)
			}
			return readText(t, r.File, 100)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				c := bs.client(t, 1, nil)
				f, g := create(t, c, "f")
				// At the same moment by the file's times: the old and the new differ in nothing else.
				set := func(x *client, content, key string, mode uint32) {
					write(t, f, 0, content)
					if _, err := x.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
						Xattrs: []fop.Xattr{{Name: "user.k", Value: []byte(key)}}}); err != nil {
						t.Fatal(err)
					}
					if _, err := x.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode,
						Mode: mode}); err != nil {
						t.Fatal(err)
					}
				}
				set(c, "old", "old", 0o644)
				for i := range bs { // who is read from is not known
					c.links[i].SetDown(true)
					set(c, "new", "new", 0o600)
					time.Sleep(3 * time.Second)
					c.links[i].SetDown(false)
					reader := bs.client(t, 2, nil)
					var healed, late chan struct{} = make(chan struct{}), make(chan struct{})
					for k, l := range reader.links {
						l.SetRule(func(op fop.Fop, q any) faults.Action {
							if op != fop.OpStat && op != fop.OpLookup && op != fop.OpOpen {
								return faults.Action{}
							}
							if k == i {
								return faults.Action{Late: late}
							}
							return faults.Action{Wait: healed}
						})
					}
					answer := make(chan string)
					go func() { answer <- ask(t, reader, g) }()
					time.Sleep(time.Second)
					healAll(t, bs, g)
					close(healed)
					time.Sleep(time.Second)
					close(late)
					if got := <-answer; got != "new" {
						t.Errorf("brick %d answered before it was healed: %q", i, got)
					}
					reader.Close()
					time.Sleep(3 * time.Second)
					set(c, "old", "old", 0o644)
				}
				f.Close()
				c.Close()
			})
		})
	}
}

// healAll heals one inode.
func healAll(t *testing.T, bs bricks, g fop.GFID) {
	t.Helper()
	names := []string{"v-client-0", "v-client-1", "v-client-2"}
	keys := []string{"trusted.afr.v-client-0", "trusted.afr.v-client-1", "trusted.afr.v-client-2"}
	h := heal.New(heal.Config{Name: "v-replicate-0", Names: names, Keys: keys, Arbiter: -1,
		Quorum: quorum.Rule{N: 3, Type: quorum.Auto}}, bs)
	if o, err := h.Inode(ctx, g); err != nil || o.Kind != healing.Healed {
		t.Fatalf("healing: %+v, %v", o, err)
	}
}
