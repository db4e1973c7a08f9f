package driver

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestFormerClass(t *testing.T) {
	c, err := parseClass(map[string]string{"resturl": "http://heketi:8080", "restuser": "admin", "secretName": "s",
		"secretNamespace": "n", "clusterid": "1", "gidMin": "40000", "gidMax": "50000", "volumetype": "replicate:3",
		"volumeoptions": "user.heketi.arbiter true, user.heketi.zone-checking strict", "volumenameprefix": "dev",
		"snapfactor": "10", "csi.storage.k8s.io/pvc/name": "data", "csi.storage.k8s.io/pvc/namespace": "shop"})
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(c.Placement, mgmt.Placement{Replica: 3, Arbiter: 1, StrictZones: true}) || c.gid != 40000 ||
		len(c.options) != 2 || c.name("pvc-12") != "dev_shop_data_12" {
		t.Errorf("%+v, called %s", c, c.name("pvc-12"))
	}
}

func TestBadClass(t *testing.T) {
	for _, parameters := range []map[string]string{{"volumetype": "disperse:2:2"}, {"replicas": "3"}, {"gidMin": "-1"},
		{"volumeoptions": "alone"}, {"volumeoptions": "user.csi.snapshot x"}, {"volume": "../v"},
		{"onDelete": "retain"}, {"volume": "v", "onDelete": "keep"}, {"volume": "v", "volumetype": "none"}} {

		if _, err := parseClass(parameters); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%v: %v", parameters, err)
		}
	}
}

// Whatever a class and a claim are called, the ID that they give is read back as it was meant.
func FuzzClass(f *testing.F) {
	f.Add("volumenameprefix", "-ü/", strings.Repeat("x", 128))
	f.Add("ondelete", "retain", "..")
	f.Fuzz(func(t *testing.T, key, value, name string) {
		c, err := parseClass(map[string]string{"volume": "v", key: value})
		if err != nil || name == "" {
			return
		}
		h := handle{c.parent, c.name(name), c.onDelete}
		if got, err := parseHandle(h.String()); got != h || len(h.directory) > longestName {
			t.Errorf("%#v is read as %#v: %v", h, got, err)
		}
	})
}

// No ID leaves its volume, or has the volume's root removed.
func FuzzHandle(f *testing.F) {
	for _, id := range []string{"v", "v/a/b", "v/d#archive", "v#delete", "v/#delete", "v/.#delete", "v/../w", "v?x"} {
		f.Add(id)
	}
	f.Fuzz(func(t *testing.T, id string) {
		h, err := parseHandle(id)
		below := filepath.IsLocal(h.directory) && filepath.Clean(h.directory) != "."
		if err == nil && (strings.ContainsAny(h.volume, "./?%") || h.directory+h.onDelete != "" && !below) {
			t.Errorf("%q is read as %#v", id, h)
		}
	})
}

func TestDispersedClass(t *testing.T) {
	c, err := parseClass(map[string]string{"volumetype": "disperse:4:2"})
	if err != nil || c.Replica != 6 || c.Redundancy != 2 {
		t.Errorf("%+v, %v; want sets of 6 bricks with redundancy 2", c, err)
	}
}
