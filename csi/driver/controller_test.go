package driver

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
)

// poolOf returns a client of a pool that answers as h does.
func poolOf(t *testing.T, h http.HandlerFunc) *rest.Client {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{rest.PoolName}, NotAfter: time.Now().Add(time.Hour)}
	der, _ := x509.CreateCertificate(rand.Reader, template, template, public, key)
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(h)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der, der}, PrivateKey: key}}}
	s.StartTLS()
	t.Cleanup(s.Close)
	c, err := rest.NewClient([]string{s.Listener.Addr().String()}, rest.Token{Pin: rest.Pin(cert), Secret: "s"}.Text())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The first request has made the clone, and was interrupted before the clone had grown.
func TestLargerCloneAskedAgain(t *testing.T) {
	const asked = 2 * usualSize
	c := &controller{Config: &Config{Name: "driver"}}
	c.Pool = poolOf(t, func(w http.ResponseWriter, r *http.Request) {
		v := mgmt.Volume{Name: "w", Source: "v", Size: usualSize, Options: []mgmt.Option{c.label(claimed)}}
		var q mgmt.CloneReq
		if r.URL.Path == "/v1/volumes/v/clone" && json.NewDecoder(r.Body).Decode(&q) == nil && q.Name == v.Name {
			v.Size = q.Size
		}
		json.NewEncoder(w).Encode(v)
	})
	v, err := c.createWhole(t.Context(), &csi.CreateVolumeRequest{Name: "w",
		CapacityRange: &csi.CapacityRange{RequiredBytes: asked},
		VolumeContentSource: &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{
			Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: "v"}}}}, &class{})
	if v.GetCapacityBytes() != asked {
		t.Errorf("%v, %v", v, err)
	}
}
