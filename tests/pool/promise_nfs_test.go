package pool

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"

	"github.com/gofs/gofs/protocol/portmap"
	"github.com/gofs/gofs/tests/nfsclient"
)

// With the feature "nfs", client 3 of the promise test uses a floating address. It runs on the machine of client 1, and
// so shares its faults.
const nfsClient, nfsHost = 3, 1

const floatingIP = "10.99.0.50"

func (t *trial) exportVolume() {
	t.nodes[0].Do("volume set vol nfs.disable off nfs.ports-insecure on nfs.rpc-auth-allow 10.99.0.%d", 101+nfsHost)
	t.nodes[0].Do("address add %s/24", floatingIP)
}

// aimAtNFS moves the floating address to the first server that an episode hits, by way of the others' maintenance.
func (t *trial) aimAtNFS(e episode) {
	if !t.plan.has("nfs") || len(e.servers()) == 0 {
		return
	}
	target := t.nodes[e.servers()[0]]
	others := slices.DeleteFunc(slices.Concat(t.nodes, t.spares), func(n *node) bool { return n == target })
	for _, n := range others {
		target.Do("peer maintenance %s on force", n.Addr)
	}
	target.prints("address list", "served +"+target.Addr)
	for _, n := range others {
		target.Do("peer maintenance %s off", n.Addr)
	}
}

// useNFS runs the programs for promises 1 to 3 as the nfsClient. NFS cannot append.
func (p programs) useNFS() {
	c, err := nfsclient.Mount(context.Background(), nfsclient.Config{Export: "/vol", Boot: p.Boot,
		Mapper: netip.AddrPortFrom(netip.IPv4Unspecified(), portmap.Port),
		Dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", floatingIP+":2049")
		}})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	p.Client, p.Mount, p.FullSync, p.files = nfsClient, "", false, nfsFiles{c}
	var all sync.WaitGroup
	all.Go(p.writeSynced)
	all.Go(p.writeUnsynced)
	for _, c := range counters() {
		all.Go(func() { p.count(c) })
	}
	all.Wait()
}

type nfsFiles struct{ *nfsclient.Client }

type nfsFile struct{ *nfsclient.File }

func (nfsFile) WriteString(string) (int, error)   { return 0, errors.ErrUnsupported }
func (nfsFiles) Stat(string) (fs.FileInfo, error) { return nil, errors.ErrUnsupported }
func (nfsFiles) syncFS(file) error                { return errors.ErrUnsupported }

func (c nfsFiles) open(path string, flags int) (file, error) {
	f, err := c.Open(path, flags)
	return nfsFile{f}, err
}

func (c nfsFiles) WriteFile(path string, data []byte, _ fs.FileMode) error {
	f, err := c.open(path, os.O_CREATE)
	if err != nil {
		return err
	}
	return errors.Join(writeAt(f, data, 0), f.Close())
}

func (nfsFiles) lock(_ counter, f file, take bool) error {
	if take {
		return f.(nfsFile).Lock(nfsclient.Lock{Wait: true})
	}
	return f.(nfsFile).Unlock()
}
