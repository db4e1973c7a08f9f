package mgmt

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/metrics"
)

func TestMetricsShowPathsOnlyToNamedAddresses(t *testing.T) {
	v := mgmt.VolumeHealth{Name: "v", Status: "Started", Sets: []mgmt.SetHealth{{Bricks: []mgmt.BrickHealth{{}}}},
		Quotas: &mgmt.Quotas{Limits: []mgmt.Quota{{Path: "/home/ann/secret"}}}}
	handler := metricsHandler("192.0.2.9", func(context.Context) *metrics.Node {
		return &metrics.Node{Health: &mgmt.Health{Volumes: []mgmt.VolumeHealth{v}}}
	})
	for from, want := range map[string]bool{"127.0.0.1:5000": false, "192.0.2.9:5000": true} {
		q, r := httptest.NewRequest("GET", "/metrics", nil), httptest.NewRecorder()
		q.RemoteAddr = from
		handler.ServeHTTP(r, q)
		text := r.Body.String()
		if strings.Contains(text, "secret") != want || !strings.Contains(text, "volume_bytes") {
			t.Errorf("%s got:\n%s", from, text)
		}
	}
}
