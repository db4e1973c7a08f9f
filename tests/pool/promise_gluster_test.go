package pool

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
)

// With the feature "gluster", client 4 of the promise test is GlusterFS's own mount. It runs on the machine of client
// 1, and so shares its faults. A new mount uses the gateway of server 0, and moves on when that server goes away.
const glusterClient, glusterHost = 4, 1

// glusterEpisodes are the episodes that can explain an error of the glusterClient, each with its repairs.
type glusterEpisodes struct {
	hits  []period // it has lost its machine, its gateway or its quorum
	moves []period // it may have been sent to another gateway in good order
}

// glusterMountPoint is empty unless the plan has the feature.
func (t *trial) glusterMountPoint() string {
	if !t.plan.has("gluster") {
		return ""
	}
	return t.clients[glusterHost].Path("gluster")
}

// mountGluster mounts without the caches that would hide the other machine's writes.
func (t *trial) mountGluster() {
	c := t.clients[glusterHost]
	t.Sh("mkdir -p %s", t.glusterMountPoint())
	t.eventually(patience, func() string {
		out, err := gofsd.In(t.T.Context(), c.Namespace, "mount", "-t", "glusterfs", "-o",
			"attribute-timeout=0,entry-timeout=0,direct-io-mode=enable,log-file="+c.Path("log/gluster.log"),
			t.nodes[0].Addr+":/vol", t.glusterMountPoint()).CombinedOutput()
		if err != nil {
			return fmt.Sprintf("mount -t glusterfs: %v\n%s%s", err, out, tail(c.Path("log/gluster.log")))
		}
		return ""
	})
}

// servesGluster reports whether the mount is connected to a server's gateway.
func (t *trial) servesGluster(n *node) (serves bool) {
	t.eventually(patience, func() string {
		r, err := mgmt.AskHandover.CallAt(t.T.Context(), n.Path("run/gofs.gateway.socket"), &mgmt.NameReq{})
		if err != nil {
			return fmt.Sprintf("the gateway of server %d does not answer: %v", n.number-1, err)
		}
		serves = len(r.Clients) > 0
		return ""
	})
	return serves
}

// exposeGluster is called before an episode's first fault. It reports whether the episode spares the glusterClient.
func (t *trial) exposeGluster(e episode, since time.Time) (spared bool) {
	if !t.plan.has("gluster") {
		return true
	}
	var used []int
	for i, n := range t.nodes {
		if t.servesGluster(n) {
			used = append(used, i)
		}
	}
	t.note("GlusterFS's mount uses the servers %v", used)
	spared = e.outages() <= 1 && !slices.ContainsFunc(e.faults, func(f fault) bool {
		switch f.name {
		case "power", "cut-server", "freeze-server", "kill-bricks": // the last kills the gateway too
			return slices.Contains(used, f.target)
		case "cut-client", "long-cut", "freeze-client", "crash-client":
			return f.target == glusterHost
		}
		return false
	})
	if !spared {
		t.gluster.hits = append(t.gluster.hits, period{began: time.Now()})
	}
	if e.causes("stop") || e.causes("upgrade") || t.plan.has("nfs") { // aimAtNFS uses maintenance
		t.gluster.moves = append(t.gluster.moves, period{began: since})
	}
	return spared
}

// freezesGluster reports whether the mount may keep its rival waiting until the episode ends. While its kernel answers,
// a gateway cannot tell a frozen mount from an idle one (docs/manual/gluster-clients.md).
func (e episode) freezesGluster() bool {
	return slices.ContainsFunc(e.faults, func(f fault) bool {
		return f.name == "freeze-client" && f.target == glusterHost
	})
}

// awaitGlusterMove waits until a mount whose server has lost power has one gateway again for its calls and its volfile.
// If the server is soon back, the calls return to it. The idle connection for the volfile is found dead only by a
// keepalive, 20 s after its last use. The mount then asks another server, and so moves. That fails its locked and
// unsynced files a second time, which is still a result of the power failure.
func (t *trial) awaitGlusterMove() {
	host := t.clients[glusterHost]
	if !t.plan.has("gluster") || !t.episode.causes("power") || host.programs == nil {
		return
	}
	hasBoth := func(n *node) bool {
		sockets, _ := gofsd.In(t.T.Context(), n.Namespace, "ss", "-Htp", "state", "established", "dst",
			host.Addr).Output()
		return slices.ContainsFunc(gofsd.Running(n.Path("run/vols/gofs.gateway/*.pid")), func(pid int) bool {
			return strings.Count(string(sockets), fmt.Sprintf("pid=%d,", pid)) >= 2
		})
	}
	t.eventually(patience, func() string {
		if !slices.ContainsFunc(t.nodes, hasBoth) {
			return "GlusterFS's mount has not fetched its volfile again"
		}
		return ""
	})
	t.note("GlusterFS's mount has its volfile from the gateway that it uses")
}

// end is called when an episode's repairs are complete.
func (g *glusterEpisodes) end() {
	for _, all := range [][]period{g.hits, g.moves} {
		if len(all) > 0 && all[len(all)-1].ended.IsZero() {
			all[len(all)-1].ended = time.Now()
		}
	}
}

// endsWait reports whether a move explains an error. The old gateway gives a wait for a lock three more seconds.
func (g *glusterEpisodes) endsWait(e event) bool {
	return strings.HasSuffix(e.Err, "lock=true: "+syscall.ENOLCK.Error()) && e.Ended.Sub(e.Began) >= 3*time.Second &&
		slices.ContainsFunc(g.moves, func(p period) bool { return e.Ended.After(p.began) && e.Began.Before(p.ended) })
}

// useGluster runs the programs for promises 1 to 3 as the glusterClient. Its mount has no syncfs.
func (p programs) useGluster() {
	p.Client, p.Mount, p.FullSync = glusterClient, p.Gluster, false
	var all sync.WaitGroup
	for _, program := range []func(){p.writeSynced, p.writeImage, p.writeUnsynced, p.appendToLog} {
		all.Go(program)
	}
	for _, c := range counters() {
		all.Go(func() { p.count(c) })
	}
	all.Wait()
}
