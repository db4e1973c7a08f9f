package pool

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/s3client"
)

const s3Port = "24011"

// An s3Pool has three nodes, which serve the directory /photos of the volume vol as the bucket photos.
type s3Pool struct {
	*pool
	key     s3client.Key       // root's
	through []*s3client.Client // each node, with that key
}

// newS3Pool makes one whose volume has these options.
func newS3Pool(t *testing.T, options ...string) *s3Pool {
	return serveBucket(newPool(t, 3), options...)
}

// newS3PoolOnDisks is newS3Pool with a disk of that size for each brick.
func newS3PoolOnDisks(t *testing.T, size string) *s3Pool {
	p := newPool(t, 3)
	for _, n := range p.nodes {
		n.ownDisk(size)
	}
	return serveBucket(p)
}

func serveBucket(nodes *pool, options ...string) *s3Pool {
	p := &s3Pool{pool: nodes}
	p.probeAll()
	p.create("vol")
	for _, option := range options {
		p.nodes[0].Do("volume set vol %s", option)
	}
	p.nodes[0].Do("s3 bucket create photos vol:/photos")
	p.key = p.nodes[1].createKey("app photos")
	p.through = p.clientsWith(p.key)
	return p
}

// createKey runs "gofs s3 key create".
func (n *node) createKey(arguments string) s3client.Key {
	n.T.Helper()
	var reply struct{ Result s3client.Key }
	n.p.check(json.NewDecoder(strings.NewReader(n.Do("--json s3 key create %s", arguments))).Decode(&reply))
	return reply.Result
}

// s3Pid returns the process of the node's S3 server, or 0 if there is none.
func (n *node) s3Pid() int { return append(gofsd.Running(n.Path("run/vols/gofs.s3/*.pid")), 0)[0] }

// dialFrom returns a dialer for a namespace.
func dialFrom(namespace string) s3client.Dialer {
	return func(ctx context.Context, network, address string) (conn net.Conn, _ error) {
		err := inside(namespace, func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
}

// client returns a client of photos on the client's machine, which trusts only the pool's authority.
func (p *s3Pool) client(host string, key s3client.Key) *s3client.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(p.nodes[0].Do("s3 authority")))
	c := s3client.New(s3client.Config{Server: net.JoinHostPort(host, s3Port), Bucket: "photos", Key: key,
		TLS: &tls.Config{RootCAs: roots}, Dial: dialFrom(p.name + "-100"), Timeout: patience})
	p.T.Cleanup(c.Close)
	return c
}

// clientsWith returns a client for each node.
func (p *s3Pool) clientsWith(key s3client.Key) (clients []*s3client.Client) {
	for _, n := range p.nodes {
		clients = append(clients, p.client(n.Addr, key))
	}
	return clients
}

// file returns the path of an object on the mount.
func (p *s3Pool) file(key string) string { return p.mnt + "/photos/" + key }

// serves checks that every node has an object and lists it, all with one ETag, which it returns.
func (p *s3Pool) serves(key string, want []byte) (etag string) {
	p.T.Helper()
	for i, c := range p.through {
		got, err := c.Get(key)
		if p.check(err); !bytes.Equal(got.Data, want) {
			p.T.Fatalf("through node %d, %s has %s", i+1, key, wrong(got.Data, want))
		} else if i > 0 && got.ETag != etag {
			p.T.Fatalf("%s has the ETag %s through node 1, and %s through node %d", key, etag, got.ETag, i+1)
		}
		etag = got.ETag
		list, err := c.List(key)
		if p.check(err); !slices.Contains(list, s3client.Entry{Key: key, ETag: etag, Size: len(want)}) {
			p.T.Fatalf("node %d lists %v, not %s with %d bytes and the ETag %s", i+1, list, key, len(want), etag)
		}
	}
	return etag
}

// lists checks that every node lists these keys and no others.
func (p *s3Pool) lists(want ...string) {
	p.T.Helper()
	for i, c := range p.through {
		list, err := c.List("")
		p.check(err)
		if !slices.EqualFunc(list, want, func(e s3client.Entry, key string) bool { return e.Key == key }) {
			p.T.Fatalf("node %d lists %v, want %q", i+1, list, want)
		}
	}
}

// holds checks an object's file on the mount.
func (p *s3Pool) holds(key string, want []byte) {
	p.T.Helper()
	got, err := os.ReadFile(p.file(key))
	if p.check(err); !bytes.Equal(got, want) {
		p.T.Fatalf("on the mount, %s has %s", key, wrong(got, want))
	}
}

// refused checks that a request has failed with this code.
func (p *s3Pool) refused(code string, err error) {
	if p.T.Helper(); s3client.Code(err) != code {
		p.T.Errorf("got %v, want %s", err, code)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestS3ObjectsAreFiles(t *testing.T) {
	p := newS3Pool(t)
	p.mount("vol")
	p.lists()
	for i, c := range p.through {
		data := content(fmt.Sprint("version", i), 300_000-i)
		p.check(c.Put("2027/a.jpg", data))
		if etag := p.serves("2027/a.jpg", data); etag != s3client.ETag(data) {
			t.Errorf("the ETag is %s, not the MD5 sum", etag)
		}
		p.holds("2027/a.jpg", data)
	}

	film := content("film", 5<<20+1000)
	p.check(p.through[1].PutParts("film.mp4", film[:5<<20], film[5<<20:]))
	if etag := p.serves("film.mp4", film); !strings.HasSuffix(etag, `-2"`) {
		t.Errorf("the ETag of two parts is %s", etag)
	}
	p.holds("film.mp4", film)

	p.Sh("cd %s; echo hello >2027/note.txt; ln -s film.mp4 link; mv film.mp4 old.mp4", p.file(""))
	if etag := p.serves("2027/note.txt", []byte("hello\n")); !strings.HasSuffix(etag, `-1"`) {
		t.Errorf("the ETag of a file from the mount is %s, which clients would take for its MD5 sum", etag)
	}
	p.serves("old.mp4", film)
	p.lists("2027/a.jpg", "2027/note.txt", "old.mp4")

	p.check(errors.Join(p.through[2].Delete("2027/note.txt"), os.Remove(p.file("old.mp4"))))
	p.Sh("! cat %s", p.file("2027/note.txt"))
	for _, c := range p.through {
		p.refused("NoSuchKey", errorOf(c.Get("2027/note.txt")))
		p.refused("NoSuchKey", errorOf(c.Get("old.mp4")))
	}
	p.lists("2027/a.jpg")
	p.editsChangeETag()
}

// editsChangeETag overwrites a byte of an object and of a mount's file, which keeps their sizes.
func (p *s3Pool) editsChangeETag() {
	const edit = "printf X | dd of=$f conv=notrunc status=none"
	for i, script := range []string{edit, "touch -r $f $times; " + edit + "; touch -r $times $f"} {
		uploaded, written := fmt.Sprint("uploaded", i), fmt.Sprint("written", i)
		p.check(errors.Join(p.through[0].Put(uploaded, []byte("text")), os.WriteFile(p.file(written), []byte("text"),
			0o644)))
		for _, key := range []string{uploaded, written} {
			before := p.serves(key, []byte("text"))
			p.Sh("set -e; f=%s times=%s/times; %s", p.file(key), p.Dir, script)
			after := p.serves(key, []byte("Xext"))
			if after == before {
				p.T.Errorf("%s keeps the ETag %s after: %s", key, after, script)
			}
			p.refused("PreconditionFailed", p.through[1].PutIf(s3client.Condition{Match: before}, key, nil))
			p.check(p.through[2].PutIf(s3client.Condition{Match: after}, key, nil))
		}
	}
}

func TestS3Keys(t *testing.T) {
	p := newS3Pool(t)
	p.mount("vol")
	text := []byte("text")
	p.check(p.through[0].Put("open", text))

	for _, c := range p.clientsWith(p.nodes[2].createKey("viewer photos read-only")) {
		p.check(errors.Join(errorOf(c.Get("open")), errorOf(c.List(""))))
		p.refused("AccessDenied", c.Put("new", text))
		p.refused("AccessDenied", c.PutParts("new", text))
		p.refused("AccessDenied", c.Delete("open"))
	}
	p.lists("open")

	p.nodes[0].Do("s3 bucket create other vol:/other")
	p.refused("AccessDenied", errorOf(p.client(p.nodes[1].Addr, p.nodes[0].createKey("other other")).Get("open")))
	mistyped := s3client.Key{ID: p.key.ID, Secret: p.key.Secret + "x"}
	p.refused("SignatureDoesNotMatch", errorOf(p.client(p.nodes[1].Addr, mistyped).Get("open")))

	p.Sh("cd %s && chmod 755 . && echo text >closed && chmod 600 closed && install -d -o 1000 ann", p.file(""))
	ann := p.client(p.nodes[2].Addr, p.nodes[0].createKey("ann photos user 1000:2000"))
	p.check(errors.Join(ann.Put("ann/d/whole", text), ann.PutParts("ann/d/parts", text), errorOf(ann.Get("open"))))
	if got := p.Sh("cd %s && stat -c %%u:%%g d d/whole d/parts | uniq", p.file("ann")); got != "1000:2000\n" {
		t.Errorf("what the key has created belongs to %q", got)
	}
	p.refused("AccessDenied", errorOf(ann.Get("closed")))
	p.refused("AccessDenied", ann.Put("new", text))
	p.refused("AccessDenied", ann.Delete("open"))

	p.serves("open", text) // so that each client has a connection
	p.nodes[0].Do("s3 key revoke app")
	for _, c := range p.through {
		p.refused("InvalidAccessKeyId", errorOf(c.Get("open")))
		p.refused("InvalidAccessKeyId", c.Put("open", nil))
	}
	p.holds("open", text)
}

// An upload that does not fit leaves the old object, and nothing else.
func TestS3WithoutSpace(t *testing.T) {
	p := newS3PoolOnDisks(t, "320M")
	p.mount("vol")
	old, large := []byte("old"), content("large", 3<<20)
	p.check(p.through[0].Put("kept", old))
	refusesLarge := func(code string) {
		t.Helper()
		for _, err := range []error{p.through[0].Put("new", large), p.through[1].Put("kept", large),
			p.through[2].PutParts("kept", large)} {
			p.refused(code, err)
		}
		p.serves("kept", old)
		p.lists("kept")
		p.WaitFor(patience, func() error {
			return errorOf(gofsd.Shell(patience, `! ls -A %s | grep -vxE 'kept|\.gofs-s3'`, p.file("")))
		})
	}
	takesLarge := func() {
		t.Helper()
		p.WaitFor(patience, func() error { return p.through[1].Put("new", large) })
		p.serves("new", large)
		p.check(p.through[1].Delete("new"))
	}

	p.nodes[0].Do("volume quota vol enable")
	p.nodes[0].Do("volume quota vol limit-usage /photos 1MB")
	for _, c := range p.through { // a server learns of the limit with its next graph
		p.eventually(patience, func() string {
			if c.Put("probe", large) != nil {
				return ""
			}
			p.check(c.Delete("probe"))
			return "the quota does not apply"
		})
	}
	refusesLarge("QuotaExceeded")
	p.nodes[0].Do("volume quota vol remove /photos")
	takesLarge()

	for _, n := range p.nodes[:2] {
		n.fill()
	}
	large = content("larger", 12<<20) // than what the last deletion may still free
	refusesLarge("InsufficientStorage")
	p.Sh("rm %s %s", p.nodes[0].Path("bricks/filler"), p.nodes[1].Path("bricks/filler"))
	takesLarge()
}

func TestS3Trash(t *testing.T) {
	p := newS3Pool(t, "features.trash on")
	p.mount("vol")
	first, second := []byte("first"), []byte("second")
	p.check(errors.Join(p.through[0].Put("d/deleted", first), p.through[0].Put("d/replaced", first)))
	p.check(errors.Join(p.through[1].Delete("d/deleted"), p.through[2].Put("d/replaced", second)))
	p.refused("PreconditionFailed", p.through[0].PutIf(s3client.Condition{Absent: true}, "d/replaced", first))
	p.lists("d/replaced")
	if list := p.nodes[0].Do("volume trash vol list"); strings.Contains(list, "gofs-s3") {
		t.Errorf("the trash has the server's own files:\n%s", list)
	}

	p.nodes[0].Do("volume trash vol restore /photos/d/deleted")
	p.serves("d/deleted", first)
	p.Sh("mkdir %s", p.file("rescued"))
	p.nodes[0].Do("volume trash vol restore /photos/d/replaced to /photos/rescued")
	p.serves("rescued/replaced", first)
	p.serves("d/replaced", second)
}

func TestS3ServerIsRestarted(t *testing.T) {
	p := newS3Pool(t)
	n, c, text := p.nodes[0], p.through[0], []byte("text")
	p.check(c.Put("before", text))
	killed := n.s3Pid()
	if killed == 0 {
		t.Fatal("the node has no S3 server")
	}
	gofsd.Kill(killed)
	p.check(p.through[1].Put("meanwhile", text))
	p.WaitFor(patience, func() error { return c.Put("after", text) })
	p.serves("before", text)
	p.lists("after", "before", "meanwhile")

	// It outlives its daemon, and follows the next one.
	running := n.s3Pid()
	n.KillDaemon()
	p.check(c.Put("alone", text))
	n.Start()
	p.connected()
	p.nodes[1].Do("s3 key revoke app")
	if p.refused("InvalidAccessKeyId", errorOf(c.Get("alone"))); n.s3Pid() != running {
		t.Error("the daemon has not kept the running server")
	}
}

// The pool exports nothing over NFS. The holder of the address goes into maintenance, and the next one loses power.
func TestS3AtFloatingAddress(t *testing.T) {
	p := newS3Pool(t)
	address := &floatingPool{p.pool, floatingIP}
	p.nodes[0].Do("address add %s/24", floatingIP)
	c := p.client(floatingIP, p.key)
	var keys []string
	goesOn := func(key string) {
		t.Helper()
		c.Close() // as a client reconnects after an error
		p.check(c.Put(key, []byte(key)))
		keys = append(keys, key)
		for _, key := range keys {
			got, err := c.Get(key)
			if p.check(err); string(got.Data) != key {
				t.Errorf("%s has %q", key, got.Data)
			}
		}
	}
	n := address.holder()
	goesOn("first")

	n.Do("peer maintenance %s on force", n.Addr)
	next := address.holder(n)
	goesOn("maintenance")
	n.Do("peer maintenance %s off", n.Addr)

	next.holdsEqualCopies("vol")
	p.link(next, "down")
	next.End()
	address.holder(next)
	goesOn("power")
}
