package web

import (
	"os/exec"
	"testing"

	"github.com/gofs/gofs/tests/demo"
)

func TestManageGeoReplication(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 61)
	host := p.Hosts[0]
	if out, err := exec.Command("sh", "-ec", `$0 volume create copy $1:$2/copy force; $0 volume start copy
		$0 volume geo-replication demo $1::copy create`, gofs+" --remote-host="+host, host,
		p.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	b.open("https://" + host + ":24010/#volumes/demo")
	b.logIn(p.Token)
	b.sees("to "+host+"::copy", "none yet", "is not running")
	b.click("[data-action=session][value$=start]")
	b.sees("::copy active", " ago")
	metricsShow(t, p, `gofs_geo_late{peer="`+host+`::copy",role="primary",volume="demo"} 0`)
	b.click("[data-action=session][value$=pause]")
	b.sees("::copy paused")
}
