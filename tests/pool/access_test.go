package pool

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// These tests hold what docs/manual/security.md says of ordinary mounts.

// withVolume makes a pool with the volume v, of two replica sets, and has root on a server run a script in it.
func withVolume(t *testing.T, script string) *pool {
	t.Helper()
	p := newPool(t, 3)
	os.Chmod(p.Dir, 0o755)
	p.probeAll()
	args := []string{"volume", "create", "v", "replica", "2", "arbiter", "1"}
	for _, dir := range []string{"bricks/v", "bricks/v2"} {
		for _, n := range p.nodes {
			args = append(args, n.Addr+":"+n.Path(dir))
		}
	}
	p.nodes[0].Must(append(args, "force")...)
	p.nodes[0].Must("volume", "start", "v")
	p.onServer(script)
	return p
}

// onServer runs a script as root in a mount of v on the first node.
func (p *pool) onServer(script string) {
	p.T.Helper()
	n := p.nodes[0]
	p.Sh("mkdir -p %[1]s && nsenter --net=/run/netns/%s %s mount -o acl,log-file=%[1]s.log %[4]s:/v %[1]s || exit; "+
		"(set -e; cd %[1]s; %[5]s; sync -f .); status=$?; umount %[1]s; exit $status", n.Path("mnt"), n.Namespace, gofs,
		n.Addr, script)
}

// says runs a script in the client's mount as a user, and returns what it prints.
func (p *pool) says(user, script string) string {
	cmd := exec.Command("setpriv", "--reuid", user, "--regid", user, "--groups", "50", "bash", "-ec", script)
	cmd.Dir, cmd.Env = p.mnt, append(os.Environ(), "LC_ALL=C")
	out, _ := cmd.CombinedOutput()
	return strings.TrimSpace(string(out))
}

// wantSays checks how what a script prints ends.
func (p *pool) wantSays(user, script, want string) {
	p.T.Helper()
	if got := p.says(user, script); !strings.HasSuffix(got, want) {
		p.T.Fatalf("user %s: %.60s: %q, want %q", user, script, got, want)
	}
}

func (p *pool) awaitSays(user, script, want string) {
	p.T.Helper()
	p.eventually(30*time.Second, func() string {
		if got := p.says(user, script); !strings.HasSuffix(got, want) {
			return script + ": " + got
		}
		return ""
	})
}

func (p *pool) wantRefused(source, options, why string) {
	p.T.Helper()
	if out, err := p.tryMount(source, options); err == nil || !strings.Contains(out, why) {
		p.T.Fatalf("mount %s -o %s: %v, %q, want %q", source, options, err, out, why)
	}
}

// everyday is work that needs most kinds of requests, with names that belong on either replica set.
const everyday = `mkdir -p w/a w/b; for i in 1 2 3 4 5 6; do echo $i >w/a/$i; mv w/a/$i w/b/n$i; ln w/b/n$i w/a/l$i
ln -s l$i w/a/s$i; chmod 600 w/a/l$i; setfattr -n user.x -v y w/a/l$i; echo $i >>w/a/s$i; done
mv w/a w/b/c; chmod 700 w/b; cp -a w w2; diff -r w w2; touch -d 2001-01-01 w/b/n1; mv w/b/n1 w/b/n2; flock w/b/n2 true
(umask 777; echo x >w/none); exec 3<>w/open; rm w/open; echo x >&3; sync w/b/n2; rm -rf w w2; echo done`

func TestInvitedToAPart(t *testing.T) {
	t.Parallel()
	p := withVolume(t, "mkdir -p home/anna home/bert; echo b >home/bert/f")
	first, v := p.nodes[0], p.nodes[0].Addr+":/v"
	p.create("other")
	p.mountWith(v+"/home/anna", p.invite("v:/home/anna"))
	p.wantSays("0", everyday, "done")
	if health, _ := first.Try("doctor", "--json"); !strings.Contains(health, `"machine": "laptop"`) {
		t.Errorf("the mount lacks the name under which its machine was invited:\n%s", health)
	}
	p.Sh("umount %s", p.mnt)
	p.wantRefused(v, "", "may use only /home/anna")
	p.wantRefused(v+"/home/bert", "", "may use only /home/anna")
	p.wantRefused(first.Addr+":/other", "", "gofs client invite")

	// Snapshots show the past of the client's directory, but not that of an earlier one with the same path.
	first.Must("snapshot", "create", "s", "v", "no-timestamp")
	first.Must("snapshot", "activate", "s")
	past := first.Addr + ":/snaps/s/v/home/anna"
	p.mountWith(past, "")
	p.Sh("umount %s", p.mnt)
	p.onServer("rm -r home/anna; mkdir home/anna")
	p.wantRefused(past, "", "ermission denied")

	p.mountWith(first.Addr+":/other", p.invite("other"))
	p.Sh("umount %s", p.mnt)
	p.mountWith(v, p.invite("v", "ro"))
	p.wantSays("0", "ls -lR >/dev/null; cat home/bert/f", "b")
	p.wantSays("0", "touch new", "Read-only file system")
	if out := first.Must("client", "list"); !strings.HasSuffix(out, "v ro, other") {
		t.Errorf("client list: %q", out)
	}
	if out := first.Must("volume", "info", "v"); !strings.Contains(out, "\nInvited: laptop (ro)\n") {
		t.Errorf("volume info: %s", out)
	}
	p.Sh("umount %s", p.mnt)
	first.Must("volume", "set", "v", "auth.ssl-allow", "desk*")
	p.wantRefused(v, "", "gofs client invite")

	line := strings.Fields(first.Must("client", "invite", "desk"))
	p.wantRefused(v, ","+line[slices.Index(line, "-o")+1], "was invited as laptop")

	unused := p.invite()
	p.nodes[1].Must("client", "revoke", "laptop")
	p.wantRefused(v, unused, "the invitation is invalid or has expired")
}

// A client with limits can neither heal nor make the directories above its own. It works all the same while a server is
// offline, when that comes back, and after the volume has grown.
func TestLimitedClientAtWork(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	os.Chmod(p.Dir, 0o755)
	p.probeAll()
	p.create("v")
	first := p.nodes[0]
	p.mountWith(first.Addr+":/v", p.invite("v", "ro")) // the first mount: the root has no layout yet
	p.wantSays("0", "ls && echo listed", "listed")
	p.Sh("umount %s", p.mnt)
	p.onServer("mkdir home; install -d -o 7 -g 7 home/anna")
	first.Must("volume", "set", "v", "server.root-squash", "on")
	p.mountWith(first.Addr+":/v/home/anna", p.invite("v:/home/anna"))
	p.wantSays("7", "mkdir old; echo 1 >old/f; chmod 0 old/f; echo done", "done")
	p.nodes[1].End()
	p.wantSays("7", "chmod 600 old/f; mv old new; mkdir new/d; "+everyday, "done")
	p.nodes[1].Start()
	p.connected()
	p.wantSays("7", "echo 2 >>new/f; cd new/d; "+everyday, "done")
	args := []string{"volume", "add-brick", "v"}
	for _, n := range p.nodes {
		args = append(args, n.Addr+":"+n.Path("bricks/v2"))
	}
	first.Must(append(args, "force")...)
	p.wantSays("7", everyday, "done")
	first.Must("volume", "rebalance", "v", "start")
	p.eventually(time.Minute, func() string {
		p.wantSays("7", everyday, "done")
		if out := first.Must("volume", "rebalance", "v", "status"); strings.Contains(out, "in progress") {
			return out
		}
		return ""
	})
	p.wantSays("7", "xargs <new/f", "1 2")
}

func TestOpenByAddress(t *testing.T) {
	t.Parallel()
	p := withVolume(t, "mkdir pub")
	first, v := p.nodes[0], p.nodes[0].Addr+":/v"
	out := first.Must("volume", "set", "v", "auth.allow", "/pub(10.99.0.100|10.1.*),10.99.0.99")
	if !strings.Contains(out, "warning: ") {
		t.Errorf("volume set: %q", out)
	}
	p.wantRefused(v, "", "may use only /pub")
	p.mountWith(v+"/pub", "")
	p.wantSays("0", everyday, "done")
	first.Must("volume", "reset", "v") // GlusterFS's default would be *
	p.wantRefusedLater()
}

// wantRefusedLater waits until the client's mount does not work any more.
func (p *pool) wantRefusedLater() {
	p.T.Helper()
	p.eventually(30*time.Second, func() string {
		if os.Mkdir(p.mnt+"/still", 0o755) == nil && os.Remove(p.mnt+"/still") == nil {
			return "the mount goes on"
		}
		return ""
	})
}

// With client.ssl off the network hears the data, and the volume stays closed. Encryption can be turned on while
// a program works.
func TestTrustedNetwork(t *testing.T) {
	t.Parallel()
	p := withVolume(t, "true")
	p.nodes[0].Must("volume", "set", "v", "client.ssl", "off")
	p.wantRefused(p.nodes[0].Addr+":/v", "", "gofs client invite")
	w := p.listen()
	p.mount("v")
	p.wantSays("0", "echo overheard >f; sync f; cat f", "overheard")
	p.eventually(10*time.Second, func() string {
		if !bytes.Contains(bytes.Join(append(w.between(49152), w.between(49153)...), nil), []byte("overheard")) {
			return "the data is encrypted"
		}
		return ""
	})
	defer p.work()()
	p.nodes[0].Must("volume", "set", "v", "client.ssl", "on")
	p.eventually(30*time.Second, func() string {
		w := p.listen()
		p.wantSays("0", "echo overheard >f; sync f; cat f", "overheard")
		time.Sleep(300 * time.Millisecond) // for the tap
		if bytes.Contains(bytes.Join(append(w.between(49152), w.between(49153)...), nil), []byte("overheard")) {
			return "the data is not encrypted"
		}
		return ""
	})
}

// Squashing is switched on under a mount.
func TestSquash(t *testing.T) {
	t.Parallel()
	p := withVolume(t, "mkdir -m 1777 tmp; install -d -o 7 -g 7 -m 755 anna; install -d -g 50 -m 2770 staff; "+
		"echo s >secret; chmod 600 secret; echo r >tmp/roots; echo r >anna/roots")
	p.mount("v")
	p.wantSays("0", "cat secret", "s")
	p.wantSays("7", "umask 77; echo a >anna/own; cat anna/own", "a")
	p.nodes[0].Must("volume", "set", "v", "server.root-squash", "on")
	p.awaitSays("0", "cat anna/own", "Permission denied")
	p.awaitSays("0", "cat secret", "Permission denied")
	p.Sh("umount %s", p.mnt) // its notice ends at another moment on each brick; a new mount has none
	p.mount("v")
	p.wantSays("0", "touch new", "Permission denied")
	p.wantSays("0", "mkdir anna/new", "Permission denied")
	p.wantSays("0", "rm tmp/roots 2>/dev/null || cat tmp/roots", "r")
	p.wantSays("0", "cd tmp; touch mine; stat -c %u:%g mine", "65534:65534")
	p.wantSays("0", "chown 0 tmp/mine", "Operation not permitted")
	p.wantSays("0", "mknod tmp/disk b 8 0", "Operation not permitted")
	p.wantSays("7", "cd anna; "+everyday, "done")
	p.wantSays("7", "cd staff; "+everyday, "done")
	p.wantSays("7", "cd anna; mv roots 0; for i in 1 2 3 4 5 6; do mv $((i-1)) $i; done; cat 6; rm -f 6", "r")

	p.nodes[0].Must("volume", "set", "v", "server.all-squash", "on", "server.anonuid", "8", "server.anongid", "9")
	p.awaitSays("7", "cat anna/own", "Permission denied")
	p.awaitSays("7", "stat -c %u:%g $(mktemp -p tmp)", "8:9")
	p.wantSays("8", "cd tmp; "+everyday, "done")
}

// The pool gets a new authority while a program works. A machine that was switched off meanwhile mounts as before.
func TestRekey(t *testing.T) {
	t.Parallel()
	p := withVolume(t, "true")
	p.mount("v")
	file := p.Dir + "/credential"
	authority := func() []byte {
		var known struct{ Pools []mgmt.Trust }
		if text, err := os.ReadFile(file); err != nil || json.Unmarshal(text, &known) != nil || len(known.Pools) != 1 {
			t.Fatalf("%s does not have one pool: %v", file, err)
		}
		return known.Pools[0].Authority
	}
	before := authority()
	p.Sh("cp %s %[1]s.before", file)
	learned := func() string {
		if bytes.Equal(authority(), before) {
			return "the client believes the old authority"
		}
		return ""
	}
	end := p.work()
	p.nodes[1].Must("cluster", "rekey")
	p.eventually(30*time.Second, learned)
	end()
	p.Sh("umount %s", p.mnt)
	p.nodes[2].Must("cluster", "rekey")
	p.Sh("mv %s.before %[1]s", file)
	p.mount("v")
	p.wantSays("0", everyday, "done")
	p.eventually(0, learned)
	p.connected()
}

// certify writes GlusterFS's three files for a machine. The certificate is signed by its own key, as in GlusterFS's
// guide. All machines share one glusterfs.ca.
func (p *pool) certify(name string, until time.Time) (dir string) {
	p.T.Helper()
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: until}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, err2 := x509.MarshalPKCS8PrivateKey(key)
	dir = p.Dir + "/" + name
	write := func(file, kind string, der []byte) error {
		return os.WriteFile(dir+file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	}
	if err := errors.Join(err, err2, os.Mkdir(dir, 0o700), write("/glusterfs.pem", "CERTIFICATE", certificate),
		write("/glusterfs.key", "PRIVATE KEY", private), os.Symlink("../ca", dir+"/glusterfs.ca")); err != nil {
		p.T.Fatal(err)
	}
	return dir
}

func TestOwnAuthority(t *testing.T) {
	t.Parallel()
	p := withVolume(t, "true")
	first, v, later := p.nodes[0], p.nodes[0].Addr+":/v", time.Now().Add(time.Hour)
	first.Flags = []string{"--ssl-dir", p.certify("server", later)}
	good, other := ",ssl-dir="+p.certify("web1", later), ",ssl-dir="+p.certify("db", later)
	expired := ",ssl-dir=" + p.certify("web2", time.Now().Add(-time.Hour))
	p.Sh("cd %s; cat */glusterfs.pem >ca", p.Dir)
	first.KillDaemon()
	first.Start()
	p.connected()
	first.Must("volume", "set", "v", "server.ssl", "on", "auth.ssl-allow", "web*")
	p.create("other")
	p.wantRefused(v, expired, "was not accepted")
	p.wantRefused(v, ",ssl-dir="+p.certify("web3", later), "was not accepted")
	p.wantRefused(v, other, "does not admit")
	p.wantRefused(first.Addr+":/other", good, "does not admit")
	p.mountWith(v, good)
	p.wantSays("0", "echo x >f; cat f", "x")
	out, err := first.Try("client", "revoke", strings.Fields(first.Must("client", "list"))[0])
	if err == nil || !strings.Contains(out, "auth.ssl-allow") {
		t.Errorf("revoking a certificate: %v, %q", err, out)
	}
	first.Must("volume", "set", "v", "auth.ssl-allow", "web9")
	p.wantRefusedLater()
}

// Accepting a second pool's invitation leaves the machine's access to the first one alone.
func TestInvitedByTwoPools(t *testing.T) {
	t.Parallel()
	p := newPool(t, 2)
	for _, n := range p.nodes {
		n.Must("volume", "create", "v", n.Addr+":"+n.Path("bricks/v"), "force")
		n.Must("volume", "start", "v")
		line := strings.Fields(n.Must("client", "invite", "laptop"))
		p.mountWith(n.Addr+":/v", ","+line[slices.Index(line, "-o")+1])
		p.Sh("echo %s >%s/f && umount %[2]s", n.Addr, p.mnt)
	}
	for _, n := range p.nodes {
		p.mountWith(n.Addr+":/v", ",retry=0")
		p.Sh("grep -x %s %s/f && umount %[2]s", n.Addr, p.mnt)
	}
}

func TestInvitedOnly(t *testing.T) {
	t.Parallel()
	p := newPool(t, 2)
	a, b := p.nodes[0], p.nodes[1]
	b.Must("login", "create", "admin")
	if out, err := a.Try("peer", "probe", b.Addr); err == nil || !strings.Contains(out, "logins") {
		t.Fatalf("a probe of a server that is in use: %v, %q", err, out)
	}
	b.Must("login", "revoke", "admin")
	b.KillDaemon()
	b.Flags = []string{"--invited-only"}
	b.Start()
	if out, err := a.Try("peer", "probe", b.Addr); err == nil || !strings.Contains(out, "gofs peer invite") {
		t.Errorf("a probe: %v, %q", err, out)
	}
	var invitation struct{ Result struct{ Token string } }
	json.Unmarshal([]byte(a.Must("--json", "peer", "invite")), &invitation)
	b.Must("peer", "join", a.Addr, invitation.Result.Token)
	p.connected()
}
