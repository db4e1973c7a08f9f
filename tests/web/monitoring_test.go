package web

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/metrics"
	"github.com/gofs/gofs/tests/tier"
)

const monitoring = "../../dist/monitoring/"

func promtool(t *testing.T, input string, args ...string) {
	t.Helper()
	tier.All(t)
	tier.Needs(t, "promtool")
	cmd := exec.Command("promtool", args...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %v: %v\n%s", args, err, out)
	}
}

func read(t *testing.T, name string) string {
	text, err := os.ReadFile(monitoring + name)
	must(t, err)
	return string(text)
}

func TestAlerts(t *testing.T) {
	promtool(t, "", "check", "config", monitoring+"prometheus.yml")
	promtool(t, "", "test", "rules", monitoring+"alerts_test.yml")
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(read(t, "alerts.yml"), -1) {
		if !strings.Contains(read(t, "alerts_test.yml"), `"`+alert[1]+`"`) {
			t.Errorf("no test makes %s fire", alert[1])
		}
	}
}

// The dashboard's queries are given to promtool as rules.
func TestDashboard(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	must(t, json.Unmarshal([]byte(read(t, "dashboard.json")), &dashboard))
	var rules []object
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			rules = append(rules, object{"record": "query" + strings.Repeat("_", len(rules)),
				"expr": strings.ReplaceAll(target.Expr, "$__rate_interval", "1m")})
		}
	}
	if len(rules) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	text, err := json.Marshal(object{"groups": []object{{"name": "dashboard", "rules": rules}}})
	must(t, err)
	file := filepath.Join(t.TempDir(), "rules.yml")
	must(t, os.WriteFile(file, text, 0o644))
	promtool(t, "", "check", "rules", file)
}

// An alert on a metric that does not exist would be silent for ever.
func TestMetricsExist(t *testing.T) {
	brick := metrics.Brick{Disk: &mgmt.Disk{}, Process: &mgmt.ProcessMetrics{Fops: []mgmt.FopMetric{{Name: "READ"}},
		ByClient: []mgmt.ClientCounts{{}}}}
	s := httptest.NewServer(metrics.Handler(func(context.Context) *metrics.Node {
		return &metrics.Node{UUID: "store-1", Health: largePool(), Peers: []mgmt.Peer{{}},
			Volumes: []metrics.Volume{{Bricks: []metrics.Brick{brick}}}}
	}))
	defer s.Close()
	shown := get(t, s.Client(), s.URL+"/metrics")
	promtool(t, shown, "check", "metrics")
	for _, name := range regexp.MustCompile(`gofs_\w+`).FindAllString(read(t, "alerts.yml")+
		read(t, "dashboard.json"), -1) {

		if !strings.Contains(shown, "\n"+name+"{") && !strings.Contains(shown, "\n"+name+" ") {
			t.Errorf("there is no metric %s", name)
		}
	}
}
