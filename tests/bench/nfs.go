package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/tests/nfsclient"
)

// The NFS rows compare gofs's server with Ganesha on GlusterFS, both with version 3. The client is tests/nfsclient,
// since this machine's kernel may have none, and one under User Mode Linux would be the bottleneck.

const ganeshaMountPort = 20048

const ganeshaConfig = `NFS_CORE_PARAM { Protocols = 3; Enable_NLM = false; Enable_RQUOTA = false; MNT_Port = %d; }
NFSv4 { Graceless = true; RecoveryRoot = %s; }
EXPORT { Export_Id = 1; Path = /g; Access_Type = RW; Squash = None; SecType = sys; Protocols = 3;
	FSAL { Name = GLUSTER; Hostname = %s; Volume = g; } }`

// An nfsServer exports the volume g.
type nfsServer struct {
	mountPort int
	stop      func()
}

func exportWithNFS(s replicated) (*nfsServer, error) {
	if _, ok := s.(*gofsSystem); ok {
		return &nfsServer{2049, func() {}},
			sh("%s volume set g nfs.disable off nfs.ports-insecure on nfs.rpc-auth-allow '*'", s.cli())
	}
	stop := func() { sh("pkill -9 -x ganesha.nfsd; pkill -9 -x rpcbind") } // those of the run's own PID namespace
	err := os.WriteFile(work+"/ganesha.conf", fmt.Appendf(nil, ganeshaConfig, ganeshaMountPort, work, address), 0o644)
	return &nfsServer{ganeshaMountPort, stop}, cmp.Or(err, sh("mkdir -p /run/rpcbind && rpcbind && "+
		"ganesha.nfsd -f %s/ganesha.conf -L %[1]s/ganesha.log -p %[1]s/ganesha.pid", work))
}

// mount connects from 127.0.0.n.
func (s *nfsServer) mount(ctx context.Context, n byte) (*nfsclient.Client, error) {
	to := func(port int) func(context.Context) (net.Conn, error) {
		return func(ctx context.Context) (net.Conn, error) {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}
			return d.DialContext(ctx, "tcp", fmt.Sprint(address, ":", port))
		}
	}
	return nfsclient.Mount(ctx, nfsclient.Config{Export: "/g", Dial: to(2049), DialMount: to(s.mountPort)})
}

// withNFS calls use with a new volume that is exported.
func withNFS(s replicated, use func(context.Context, *nfsServer) error) error {
	g, err := newGrown(s, copies, 1)
	defer g.remove()
	if err != nil {
		return err
	}
	server, err := exportWithNFS(s)
	defer server.stop()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	return use(ctx, server)
}

// A transfer is some files of one size, in a directory of their own.
type transfer struct {
	dir         string
	files, size int
}

const nfsBlock = 1 << 20

// each calls do for each block of each file.
func (t transfer) each(c *nfsclient.Client, flags int, do func(*nfsclient.File, []byte, int64) (int, error)) error {
	block := make([]byte, min(t.size, nfsBlock))
	for i := range t.files {
		f, err := c.Open(fmt.Sprint(t.dir, "/", i), flags)
		if err != nil {
			return err
		}
		for off := 0; off < t.size && err == nil; off += len(block) {
			var n int
			if n, err = do(f, block, int64(off)); err == io.EOF && n == len(block) {
				err = nil
			}
		}
		if err = cmp.Or(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (t transfer) write(c *nfsclient.Client) error {
	if err := c.Mkdir(t.dir); err != nil {
		return err
	}
	return t.each(c, os.O_CREATE, (*nfsclient.File).WriteAt)
}

func (t transfer) read(c *nfsclient.Client) error { return t.each(c, 0, (*nfsclient.File).ReadAt) }

func (t transfer) remove(c *nfsclient.Client) (err error) {
	for i := 0; i < t.files && err == nil; i++ {
		err = c.Remove(fmt.Sprint(t.dir, "/", i))
	}
	return err
}

// nfsSpeed has four threads write, read and remove small files and then large ones. Closing a file syncs it.
func nfsSpeed(s replicated, row func(string, float64, string)) error {
	const threads = 4
	return withNFS(s, func(ctx context.Context, server *nfsServer) error {
		c, err := server.mount(ctx, 1)
		if err != nil {
			return err
		}
		defer c.Close()
		for _, w := range []struct {
			name string
			transfer
			do func(transfer, *nfsclient.Client) error
		}{
			{"small write", transfer{"s", 1000, 4096}, transfer.write},
			{"small read", transfer{"s", 1000, 4096}, transfer.read},
			{"small remove", transfer{"s", 1000, 4096}, transfer.remove},
			{"large write", transfer{"l", 2, 64 << 20}, transfer.write},
			{"large read", transfer{"l", 2, 64 << 20}, transfer.read},
		} {
			var all errgroup.Group
			began := time.Now()
			for i := range threads {
				all.Go(func() error { return w.do(transfer{fmt.Sprint(w.dir, i), w.files, w.size}, c) })
			}
			if err := all.Wait(); err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
			if rate := float64(threads*w.files) / time.Since(began).Seconds(); w.size < nfsBlock {
				row(w.name, rate, "files/s")
			} else {
				row(w.name, rate*float64(w.size>>20), "MiB/s")
			}
		}
		return nil
	})
}

// nfsMemory measures the most that gofs's server needs while 100 machines use large and small files.
func nfsMemory(s replicated, row func(string, float64, string)) error {
	if s.name() != "gofs" {
		return nil
	}
	return withNFS(s, func(ctx context.Context, server *nfsServer) error {
		var all errgroup.Group
		for i := range byte(100) {
			all.Go(func() error {
				c, err := server.mount(ctx, 1+i)
				if err != nil {
					return err
				}
				defer c.Close()
				large, small := transfer{fmt.Sprint("l", i), 1, 8 << 20}, transfer{fmt.Sprint("s", i), 200, 4096}
				return cmp.Or(large.write(c), small.write(c), large.read(c), small.read(c))
			})
		}
		err := all.Wait()
		row("", peakMemory(pidWith(s, []string{"nfs"})), "MiB")
		return err
	})
}
