package glusterd

import (
	"cmp"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/gluster"
)

const uuid = "3bc3bed0-d02d-4ad2-a877-13068e2904ac"

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := cmp.Or(errs...); err != nil {
		t.Fatal(err)
	}
}

// sample returns a fenced directory with the volume "v".
func sample(t *testing.T) (Dir, *Volume) {
	d := Dir(t.TempDir())
	v := &Volume{Options: Fields{"user.note": "a=b"}, Bricks: []Brick{{uuid, "s1", "/a/b", "v-client-4", false}},
		Header: Fields{"volume-id": uuid, "type": "0", "count": "1", "status": "1", "replica_count": "1",
			"disperse_count": "0", "redundancy_count": "0"}}
	must(t, os.Mkdir(d.Path("vols"), 0o755), os.Mkdir(d.Path("peers"), 0o755),
		os.WriteFile(d.Path("options"), nil, 0o600),
		os.WriteFile(d.Path("glusterd.info"), []byte("UUID="+uuid+"\n"), 0o600), d.Fence(), d.Define("v", v))
	return d, v
}

func TestFence(t *testing.T) {
	d, v := sample(t)
	upgrade := func() error { return cmp.Or(os.Remove(d.Path("vols")), os.Mkdir(d.Path("vols"), 0o755)) }
	for i, step := range []struct {
		do     func() error
		fenced bool
	}{{d.Fence, true}, {d.Unfence, false}, {d.Unfence, false}, {d.Fence, true}, {upgrade, true}, {d.Unfence, false}} {
		must(t, step.do())
		s, err := d.Read()
		must(t, err)
		_, err = os.Stat(d.Path("vols/v/info"))
		if d.Fenced() != step.fenced || (err != nil) != step.fenced || !reflect.DeepEqual(s.Volumes["v"], v) {
			t.Fatalf("after step %d: fenced %v, %v, %+v", i, d.Fenced(), err, s.Volumes["v"])
		}
	}
}

// A full disk is the usual cause of damage, and can cut a file off anywhere.
func TestTruncatedFiles(t *testing.T) {
	d, _ := sample(t)
	for _, name := range []string{"glusterd.info", "vols.adopted/v/info", "vols.adopted/v/bricks/s1:-a-b"} {
		text, err := os.ReadFile(d.Path(name))
		for n := range slices.Backward(text) {
			must(t, os.Truncate(d.Path(name), int64(n)))
			if _, err := d.Read(); err == nil || !strings.Contains(err.Error(), name+" is damaged") {
				t.Fatalf("%s with %d bytes: %v", name, n, err)
			}
		}
		must(t, err, os.WriteFile(d.Path(name), text, 0o600))
	}
}

func TestRoles(t *testing.T) {
	for line, want := range map[string]Role{
		"/usr/sbin/glusterd -p pid":                                  Daemon,
		"glusterfsd --volfile-id v.s1.b --brick-name /b":             BrickServer,
		"glusterfs --volfile-id shd/v":                               Background,
		"glusterfs --volfile-id gluster/quotad":                      QuotaDaemon,
		"glusterfs --volfile-id v --process-name rebalance":          Rebalancer,
		"glusterfs --volfile-id gluster /mnt":                        0,
		"glusterfs --process-name fuse --volfile-id=/rebalance /mnt": 0,
	} {
		if got := roleOf(strings.Fields(line)); got != want {
			t.Errorf("%s has the role %d, want %d", line, got, want)
		}
	}
}

const dump = `callpool.cnt=2
server.total-bytes-read=70
conn.0.bound_xl./b.1.name=/b.1/inode
path=/file
inodelk-count=1
posixlk.posixlk[0](ACTIVE)=type=WRITE, pid = 4, connection-id=CTX_ID:a-b-GRAPH_ID:2-PID:9-HOST:c-1-PC_NAME:v, granted
conn.1.id=CTX_ID:a-b-GRAPH_ID:2-PID:9-HOST:c-1-PC_NAME:v-client-0-RECON_NO:-0
conn.1.bound_xl=/b.1
`

func TestStatedump(t *testing.T) {
	var got Activity
	must(t, got.parse(strings.NewReader(dump)))
	c := gluster.Client{Process: "a-b", Graph: 2, PID: 9, Host: "c-1"}
	want := Activity{Servers: []Server{{Clients: map[string][]gluster.Client{"/b.1": {c}}, FirstSlot: "/b.1"}},
		Locks: []Lock{{"/file", c}}, Transactions: 3, Received: 70}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got.parse(strings.NewReader("callpool.cnt=0\n")) == nil {
		t.Error("an incomplete dump passes for that of an idle brick")
	}
}

func FuzzParsers(f *testing.F) {
	f.Add(dump)
	f.Fuzz(func(t *testing.T, text string) {
		new(Activity).parse(strings.NewReader(text))
		if fields, err := parseFields(text); err == nil {
			if again, err := parseFields(fields.text()); !reflect.DeepEqual(fields, again) {
				t.Errorf("%q became %q: %v", fields, again, err)
			}
		}
	})
}
