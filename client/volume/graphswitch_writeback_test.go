package volume

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/client/mdcache"
	"github.com/gofs/gofs/xlators/client/writebehind"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/xlator"
)

// realVolume starts n bricks, replica 3, and returns what builds a mount's graph for them.
func realVolume(t *testing.T, n int) func() xlator.Xlator {
	tier.Root(t)
	v := volgen.Volume{Name: "v", Level: feature.Oldest, ID: fop.NewGFID().String(), Replica: 3,
		Options: map[string]string{}}
	root := t.TempDir()
	for i := range n {
		v.Bricks = append(v.Bricks, volgen.Brick{ID: fmt.Sprint("v-client-", i), Host: "127.0.0.1",
			Path: filepath.Join(root, fmt.Sprint("b", i))})
	}
	ports := map[string]int{}
	for i, b := range v.Bricks {
		must(t, os.MkdirAll(b.Path+"/.glusterfs", 0o755))
		id, _ := fop.ParseGFID(v.ID)
		must(t, unix.Setxattr(b.Path, "trusted.glusterfs.volume-id", id[:], 0))
		brick, err := stack.Open(volgen.BrickGraph(&v, i).String(), stack.Config{})
		must(t, err)
		top := brick.Finish(stack.Restart{})
		l := listen(t)
		s := server.New(top, server.Config{VolumeID: v.ID, Volume: v.Name, Brick: b.Path})
		go s.Serve(context.Background(), l)
		t.Cleanup(func() { s.Close(); top.Close() })
		ports[b.Path] = l.Addr().(*net.TCPAddr).Port
	}
	resolve := func(_ context.Context, _, brick string) (client.Place, error) {
		return client.Place{Port: ports[brick]}, nil
	}
	mount := newVolume(Config{})
	return func() xlator.Xlator {
		top, err := graph.Build(volgen.ClientGraph(&v).String(), map[string]xlator.New{
			"protocol/client": mount.named(client.New(resolve, nil)), "cluster/replicate": afr.New,
			"cluster/distribute": dht.New, "debug/io-stats": iostats.New, "performance/md-cache": mdcache.New,
			"performance/write-behind": writebehind.New}, quiet())
		must(t, err)
		time.Sleep(500 * time.Millisecond) // for the connections to all bricks
		_, err = top.Lookup(t.Context(), &fop.LookupReq{Req: asRoot, GFID: fop.RootGFID})
		must(t, err)
		return top
	}
}

// delegatedFile creates files in a new directory until one is answered before the bricks have it.
func delegatedFile(t *testing.T, s *graphSwitch) (f xlator.File, dir, g fop.GFID, name string) {
	dir = fop.NewGFID()
	_, err := s.Mkdir(t.Context(), &fop.MkdirReq{Req: asRoot, Parent: fop.RootGFID, Name: dir.String(), GFID: dir,
		Mode: 0o755})
	must(t, err)
	for i := range 300 {
		early := false
		req := fop.Req{Caller: &fop.Caller{PID: 5, Time: fop.TimeOf(time.Now())}, Later: func(fop.GFID) func(error) {
			early = true
			return func(err error) {
				if err != nil {
					t.Errorf("the change is lost: %v", err)
				}
			}
		}}
		g, name = fop.NewGFID(), fmt.Sprint("f", i)
		r, err := s.Create(t.Context(), &fop.CreateReq{Req: req, Parent: dir, Name: name, GFID: g, Mode: 0o644,
			Flags: syscall.O_RDWR, NameFree: true})
		must(t, err)
		if early {
			return r.File, dir, g, name
		}
		r.File.Close()
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("nothing was buffered")
	return
}

// TestSwitchAfterBufferedCreate: the graph is replaced just after a create was buffered. The program goes on with
// that file, and not with a copy of it.
func TestSwitchAfterBufferedCreate(t *testing.T) {
	for _, n := range []int{3, 6} {
		t.Run(fmt.Sprint(n, " bricks"), func(t *testing.T) {
			build := realVolume(t, n)
			s := newGraphSwitch(build(), slog.New(slog.NewTextHandler(t.Output(), nil)))
			defer s.Close()
			for range 3 {
				next := build()
				f, dir, g, name := delegatedFile(t, s)
				s.install(next)
				if _, err := s.Stat(t.Context(), &fop.StatReq{Req: asRoot, GFID: g}); err != nil {
					t.Errorf("fstat of the new file: %v", err)
				}
				s.moving.Wait()
				write(t, f, "content")
				_, err := f.Fsync(t.Context(), &fop.FsyncReq{Req: asRoot})
				must(t, err)
				f.Close()
				r, err := s.Lookup(t.Context(), &fop.LookupReq{Req: asRoot, Parent: dir, Name: name})
				if err != nil {
					t.Errorf("lookup: %v", err)
				} else if r.Iatt.Size != 7 {
					t.Errorf("after write, fsync and close the file has %d bytes", r.Iatt.Size)
				}
			}
		})
	}
}
