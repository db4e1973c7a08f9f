package pool

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// keepWritingShard writes to the second shard of a file, slowly, until the test ends or the function is called.
func (p *pool) keepWritingShard(name string) (stop func()) {
	f, err := os.OpenFile(p.mnt+"/"+name, os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o644)
	if err != nil {
		p.T.Fatal(err)
	}
	ctx, cancel := context.WithCancel(p.T.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer f.Close()
		for sleep.For(ctx, 100*time.Millisecond) == nil {
			if _, err := f.WriteAt(make([]byte, 4096), 100<<20); err != nil {
				p.T.Error(err)
				return
			}
		}
	})
	stop = func() { cancel(); wg.Wait() }
	p.T.Cleanup(stop)
	return stop
}

// gofs top, the metrics and the history tell who loads a volume, also while a server is dead.
func TestWhoLoadsTheVolume(t *testing.T) {
	p := newPool(t, 3)
	first, dead := p.nodes[0], p.nodes[2]
	p.probeAll()
	p.create("vol")
	p.create("idle")
	first.Do("volume set vol features.shard on")
	p.mount("vol")
	stop := p.keepWritingShard("disk\033[2J.img")

	first.prints("top interval 0.5", `KiB .*ms  vol\n`, `KiB .*ms  laptop `+p.mnt+` \(vol, from 10\.99\.0\.100\)\n`,
		`KiB .*ms  `+first.Addr+":"+first.Path("bricks/vol"), `KiB .*ms  `+regexp.QuoteMeta(`vol:/disk\x1b[2J.img`))
	out := first.Do("top volume idle interval 4")
	if strings.Contains(out, "laptop") || strings.Contains(out, "idle:") {
		t.Errorf("a volume that nobody uses has busy mounts or files:\n%s", out)
	}
	first.Refuses("Volume nosuch does not exist", "top volume nosuch")

	written := func(volume string) (missing []string, sum float64) {
		h, err := call(first, mgmt.PoolHistory, &mgmt.HistoryReq{Volume: volume, Span: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		for _, rates := range h.Samples {
			if rates != nil {
				sum += rates.Written
			}
		}
		return h.Missing, sum
	}
	p.eventually(patience+time.Minute, func() string {
		if _, sum := written("vol"); sum == 0 {
			time.Sleep(time.Second)
			return "the history has no writes"
		}
		return ""
	})

	first.KillDaemon()
	first.Flags = []string{"--metrics-allow", "10.99.0.0/24"}
	first.Start()
	p.connected()
	want := fmt.Sprintf(`client_io_bytes_total{address="10.99.0.100",.*client="laptop",mount=%q,op="write",.*} [1-9]`,
		p.mnt)
	p.eventually(patience, func() string { // the new daemon has to find its bricks first
		said := p.exchange(24009, nil, func(nc net.Conn) { io.WriteString(nc, "GET /metrics HTTP/1.0\r\n\r\n") })
		if regexp.MustCompile(want).MatchString(said) {
			return ""
		}
		time.Sleep(time.Second)
		return fmt.Sprintf("the metrics lack %s: %q", want, regexp.MustCompile(`gofs_client.*`).FindAllString(said, -1))
	})

	dead.End()
	first.prints("top by client interval 0.5", "No answer from "+dead.Addr, "laptop")
	stop()
	for volume, busy := range map[string]bool{"": true, "vol": true, "idle": false} {
		p.eventually(patience, func() string { // a living node that answers late is missing too
			if missing, sum := written(volume); sum > 0 != busy || !slices.Equal(missing, []string{dead.Addr}) {
				return fmt.Sprintf("the history of %q has %v bytes per second, and lacks %v", volume, sum, missing)
			}
			return ""
		})
	}
}
