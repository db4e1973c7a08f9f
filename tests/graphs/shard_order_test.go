package graphs

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// failing puts a translator with that rule above each connection.
func failing(rule faults.Rule) func(xlator.New) xlator.New {
	return func(connect xlator.New) xlator.New {
		return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			x, err := connect(env, opts, subvols)
			if err == nil {
				x, err = faults.New(env, nil, []xlator.Xlator{x})
			}
			if err == nil {
				x.(*faults.Faults).SetRule(rule)
			}
			return x, err
		}
	}
}

// Write-behind has merged two overwrites that meet at a shard's border. If the first is lost, so must the second be.
func TestOverwriteAcrossShardsKeepsOrder(t *testing.T) {
	const size = 64 << 10
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	v := volgen.Volume{Sharded: true, Options: map[string]string{"features.shard": "on",
		"features.shard-block-size": "64KB"}}
	x := openWith(t, newDisk(t), 1, v, failing(func(_ fop.Fop, q any) faults.Action {
		if w, ok := q.(*fop.WritevReq); ok && string(w.Data) == "1" {
			return faults.Action{Err: syscall.EIO}
		}
		return faults.Action{}
	}))
	ctx, q := t.Context(), fop.Req{Caller: &fop.Caller{}}
	c, err := x.Create(ctx, &fop.CreateReq{Req: q, Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(), Mode: 0o644,
		Flags: syscall.O_RDWR})
	check(c, err)
	defer c.File.Close()
	check(c.File.Writev(ctx, &fop.WritevReq{Req: q, Data: make([]byte, 3*size)}))
	if _, err := c.File.Writev(ctx, &fop.WritevReq{Req: q, Off: 2*size - 1, Data: []byte("12")}); err == nil {
		t.Fatal("the write has succeeded")
	}
	got := make([]byte, 2)
	if check(c.File.Readv(ctx, &fop.ReadvReq{Req: q, Off: 2*size - 1, Buf: got})); string(got) != "\x00\x00" {
		t.Errorf("the file has %q at the border", got)
	}
}
