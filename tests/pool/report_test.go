package pool

import (
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	p := newPool(t, 3)
	first := p.nodes[0]
	p.probeAll()
	p.create("vol")
	first.Do("volume set vol user.database hunter2")
	first.Do("webhook add chat http://%s/hooks/keyword token sesame", p.nodes[1].Addr)
	first.Do("email add ops admin@example.com server %s user me password swordfish", p.nodes[1].Addr)
	first.Refuses("cannot send mail through smtp://"+p.nodes[1].Addr, "email test ops")
	invitation := strings.TrimPrefix(p.invite(), ",invite=")
	p.nodes[2].End()

	file := p.Dir + "/report.tar.gz"
	if out := first.Do("report %s", file); !strings.Contains(out, "Missing from the report: servers/"+p.nodes[2].Addr) {
		t.Errorf("it does not say that a server is missing:\n%s", out)
	}
	first.Refuses("file exists", "report "+file)
	p.Sh("cd %s && tar -xzf report.tar.gz && cd gofs-report && grep -q node-away doctor.json && "+
		"grep -q user.database volumes.json && grep -q 'started the brick' servers/%s/log/gofsd.log", p.Dir,
		p.nodes[1].Addr)
	p.Sh("! grep -rF -e hunter2 -e keyword -e sesame -e swordfish -e 'PRIVATE KEY' -e %s %s/gofs-report", invitation,
		p.Dir)
}
