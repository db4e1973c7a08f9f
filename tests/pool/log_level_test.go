package pool

import "testing"

// A running heal daemon follows cluster.daemon-log-level. It logs each state dump at level INFO.
func TestLogLevelReachesChildren(t *testing.T) {
	t.Parallel()
	p := newPool(t, 1)
	n := p.nodes[0]
	n.Do("volume create vol replica 2 %s:%s %[1]s:%[3]s force", n.Addr, n.Path("bricks/a"), n.Path("bricks/b"))
	n.Do("volume start vol")
	p.logSays(n.Path("log/heald.log"), "has started")
	const dump = `cd %s; for i in $(seq 100); do
		: >log/heald.log; rm -f run/heald.*.dump.*; kill -USR1 $(cat run/vols/heald/heald.pid)
		until grep -qs DUMP-END-TIME run/heald.*.dump.*; do sleep 0.1; done; sleep 0.3
		%s grep 'state dump' log/heald.log && exit
	done; false`
	n.Do("volume set all cluster.daemon-log-level ERROR")
	p.Sh(dump, n.Path(""), "!")
	n.Do("volume reset all cluster.daemon-log-level")
	p.Sh(dump, n.Path(""), "")
}
