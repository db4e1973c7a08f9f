package pool

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// asNFSClient runs a script on the client's machine until it gives the wanted result and output, since a change of the
// configuration takes a moment to arrive.
func (p *pool) asNFSClient(succeeds bool, says, format string, a ...any) {
	p.T.Helper()
	script := fmt.Sprintf(format, a...)
	p.eventually(patience, func() string {
		ctx, cancel := context.WithTimeout(p.T.Context(), patience)
		defer cancel()
		out, err := gofsd.In(ctx, p.name+"-100", "bash", "-ec", script).CombinedOutput()
		if (err == nil) != succeeds || !strings.Contains(string(out), says) {
			return fmt.Sprintf("%s: %v, want %q:\n%s\n%s", script, err, says, out,
				tail(p.nodes[0].Path("log/gofs.nfs.log")))
		}
		return ""
	})
}

// TestNFS follows docs/manual/nfs.md with the tools of libnfs, beside a mount.
func TestNFS(t *testing.T) {
	tier.Needs(t, "nfs-cat")
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	s1, s2 := p.nodes[0], p.nodes[1]
	p.Sh("mkdir %s/dir && head -c 5000000 /dev/urandom >%s/payload && date >%[1]s/dir/old", p.mnt, p.Dir)

	s1.Do("volume set vol nfs.disable off")
	p.asNFSClient(false, "MNT3ERR_ACCES", "nfs-ls nfs://%s/vol", s1.Addr)
	s1.Do("volume set vol auth.allow 10.99.0.100")
	p.asNFSClient(true, "/vol", "nfs-ls -D nfs://%s", s1.Addr)
	p.Sh("chmod 1733 %s/dir", p.mnt) // a drop box, which a squashed client may not read
	s1.Do("volume set vol server.root-squash on")
	p.asNFSClient(true, "", "n=$RANDOM; nfs-cp %s/payload nfs://%s/vol/dir/$n; test ! -O %s/dir/$n",
		p.Dir, s1.Addr, s2.Path("bricks/vol"))
	s1.Do("volume set vol server.root-squash off")
	p.asNFSClient(true, "old", "nfs-ls nfs://%s/vol/dir", s2.Addr)
	s1.Do("snapshot create before vol no-timestamp")
	p.Sh("nsenter --net=/run/netns/%s-100 nfs-cp %s/payload nfs://%s/vol/dir/new && cmp %[2]s/payload %[4]s/dir/new",
		p.name, p.Dir, s2.Addr, p.mnt)
	p.asNFSClient(true, "", "nfs-cat nfs://%s/vol/dir/new | cmp - %s/payload", s1.Addr, p.Dir)

	s1.Do("snapshot activate before")
	p.asNFSClient(true, "", "nfs-cat nfs://%s/snaps/before/vol/dir/old | cmp - %s/dir/old", s1.Addr, p.mnt)
	p.asNFSClient(false, "NFS3ERR_ROFS", "nfs-cp %s/payload nfs://%s/snaps/before/vol/new", p.Dir, s1.Addr)

	s1.Do("snapshot delete before")
	s1.Do("snapshot create before vol no-timestamp")
	s1.Do("snapshot activate before")
	p.asNFSClient(true, "new", "nfs-ls nfs://%s/snaps/before/vol/dir", s1.Addr)

	// The daemon replaces a server that has died, and the other servers do without a node.
	p.Sh("kill -9 $(cat %s)", s1.Path("run/vols/gofs.nfs/gofs.nfs.pid"))
	s2.End()
	p.asNFSClient(true, "", "nfs-cat nfs://%s/vol/dir/new | cmp - %s/payload", s1.Addr, p.Dir)
	s1.Do("volume set vol nfs.disable on")
	p.asNFSClient(false, "", "exec 3<>/dev/tcp/%s/2049", s1.Addr)
}

func TestNFSPortInUse(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	var l net.Listener
	if err := inside(n.Namespace, func() (err error) { l, err = net.Listen("tcp", ":2049"); return err }); err != nil {
		t.Fatal(err)
	}
	n.Do("volume create vol %s:%s force", n.Addr, n.Path("bricks/vol"))
	n.Do("volume set vol nfs.disable off")
	n.prints("doctor", "The NFS server on .* does not answer")
	p.logSays(n.Path("log/gofs.nfs.log"), "stop the other NFS server")
	l.Close()
	p.asNFSClient(true, "", "exec 3<>/dev/tcp/%s/111", n.Addr)
}
