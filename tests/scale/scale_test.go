package scale

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"text/tabwriter"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A site is a volume and the clients that mount it.
type site struct {
	sets, clients int
	wide          bool // every directory spans all sets, as under GlusterFS
}

func (s site) String() string {
	layout := "subtrees"
	if s.wide {
		layout = "wide"
	}
	return fmt.Sprintf("%s, %d sets, %d clients", layout, s.sets, s.clients)
}

// options are those that volfile/volgen gives the translator: by default, or with cluster.subvols-per-directory.
func (s site) options() xlator.Options {
	if s.wide {
		return xlator.Options{"directory-layout-spread": fmt.Sprint(s.sets), directory.SoleOption: "off"}
	}
	return xlator.Options{directory.SubtreesOption: "on", directory.SoleOption: "on"}
}

// The figures of a run other than the requests of an operation.
const (
	setsAtStart    = "sets that a client contacts while it starts"
	setsAtWork     = "sets that a client contacts while it works"
	mostSetsAtWork = "... at most"
	busiestAtStart = "busiest set's requests over the mean, at the start"
	busiestAtWork  = "busiest set's requests over the mean, at work"
	fullest        = "fullest set's files over the mean"
	distributed    = "directories that are distributed, %"
	heap           = "heap of a client, KiB"
)

// A limit bounds a figure on a volume with subtrees: by a constant, and so much more for each set.
type limit struct {
	figure        string
	fixed, perSet float64
}

// limits has a row for each figure. That of an operation is the mean number of its requests.
func limits() []limit {
	return []limit{
		{opLookup, 1.5, 0}, {opCreate, 1.5, 0}, {opWrite, 1.5, 0}, {opRename, 1.5, 0}, {opLink, 3, 0},
		{opUnlink, 3, 0}, {opMkdir, 2.5, 0}, {opList, 3, 0}, {opRmdir, 1.5, 0},
		{opMount, 10, 4}, {opMakeHome, 10, 3},
		{opTopLookup, 5, 1.5}, {opTopCreate, 3, 0}, {opTopList, 5, 3}, {opTopMkdir, 10, 3}, {opTopSole, 30, 20},
		{setsAtStart, 0, 1}, {setsAtWork, 1, 0}, {mostSetsAtWork, 1, 0},
		{busiestAtStart, 4, 0}, {busiestAtWork, 1.25, 0}, {fullest, 1.25, 0},
		{distributed, 20, 0}, {heap, 64, 1},
	}
}

// figures are the results of a run, by name.
type figures map[string]float64

// TestSmallSite keeps the simulation working, at a size that takes a second or two.
func TestSmallSite(t *testing.T) {
	compare(t, site{4, 40, false}, site{16, 64, false}, site{16, 16, true})
}

// TestLargeSite has 300 servers and 3,000 clients. Wide directories cost so much more that they get fewer clients.
func TestLargeSite(t *testing.T) {
	tier.All(t)
	compare(t, site{10, 300, false}, site{100, 3000, false}, site{100, 200, true})
}

// compare simulates three sites, logs their figures, and checks them.
func compare(t *testing.T, small, large, wide site) {
	sites, of := []site{small, large, wide}, map[site]figures{}
	for _, s := range sites {
		synctest.Test(t, func(t *testing.T) { of[s] = s.simulate(t) })
	}
	t.Log("\n" + table(sites, of))
	for _, l := range limits() {
		for _, s := range []site{small, large} {
			if got, most := of[s][l.figure], l.fixed+l.perSet*float64(s.sets); !(0 < got && got <= most) {
				t.Errorf("%v: %s: %.2f, want more than 0 and at most %.2f", s, l.figure, got, most)
			}
		}
	}
	for _, figure := range []string{opMkdir, opList, opRmdir, setsAtWork} {
		if got := of[wide][figure]; got < float64(wide.sets) {
			t.Errorf("%v: %s: %.2f, which is too little for directories that are on all sets", wide, figure, got)
		}
	}
	if got := of[wide][distributed]; got != 100 {
		t.Errorf("%v: %s: %.2f, want 100", wide, distributed, got)
	}
}

func table(sites []site, of map[site]figures) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "requests per operation, and other figures")
	for _, s := range sites {
		fmt.Fprint(w, "\t", s)
	}
	for _, l := range limits() {
		fmt.Fprint(w, "\n", l.figure)
		for _, s := range sites {
			if value, ok := of[s][l.figure]; ok {
				fmt.Fprintf(w, "\t%.2f", value)
			} else {
				fmt.Fprint(w, "\t-")
			}
		}
	}
	w.Flush()
	return text.String()
}

// sampleAtTop is how many clients go on to work in a distributed /home/NAME. It is expensive, and the same for all.
const sampleAtTop = 100

// simulate must be called in a synctest bubble.
func (s site) simulate(t *testing.T) figures {
	var sets []*set
	for range s.sets {
		sets = append(sets, newSet(t))
	}
	s.makeHomes(t, sets)
	var clients []*client
	for id := range s.clients {
		clients = append(clients, newClient(t, id, sets))
	}
	closeAll := func() {
		for _, c := range clients {
			c.close()
		}
	}
	defer closeAll()

	f := figures{}
	start := together(t, clients, func(c *client) { c.start(s.options()) })
	f[setsAtStart], f[busiestAtStart] = mean(start.contacted), overMean(start.requests)
	work := together(t, clients, (*client).work)
	f[setsAtWork], f[busiestAtWork] = mean(work.contacted), overMean(work.requests)
	f[mostSetsAtWork] = float64(slices.Max(work.contacted))
	content := takeCensus(t, sets)
	s.checkContent(t, content, f)
	together(t, clients, func(c *client) {
		if sole := content.copies[c.home] == 1; sole || slices.Index(clients, c) < sampleAtTop {
			c.workAtTop(sole)
		}
	})

	maps.Copy(f, requestsPerOperation(clients))
	with := liveHeap()
	closeAll()
	f[heap] = float64(with-liveHeap()) / 1024 / float64(s.clients)
	runtime.KeepAlive(sets)
	return f
}

// makeHomes makes /home, as an administrator does before the others mount.
func (s site) makeHomes(t *testing.T, sets []*set) {
	c := newClient(t, s.clients, sets)
	defer c.close()
	c.do(opMount, func(ctx context.Context) error { return c.connect(ctx, s.options()) })
	if c.mkdir(opMkdir, fop.RootGFID, "home"); c.err != nil {
		t.Fatal(c.err)
	}
}

// checkContent checks that the sets hold what the clients' work has left, and adds the figures about that to f.
func (s site) checkContent(t *testing.T, c census, f figures) {
	files, dirs := s.clients*rounds*(filesPerRound-1), 1+s.clients*(2+rounds)
	if sum(c.files) != files || len(c.copies) != dirs {
		t.Errorf("%v: the sets hold %d files and %d directories, want %d and %d", s, sum(c.files), len(c.copies),
			files, dirs)
	}
	everywhere := 0
	for g, copies := range c.copies {
		if copies == s.sets {
			everywhere++
		} else if copies != 1 {
			t.Errorf("%v: directory %v has %d copies", s, g, copies)
		}
	}
	f[fullest], f[distributed] = overMean(c.files), 100*float64(everywhere)/float64(dirs)
}

// traffic is what clients have sent during a phase.
type traffic struct {
	requests  []int // by set
	contacted []int // by client: the sets that got any
}

// together has all clients go through a phase at the same time.
func together(t *testing.T, clients []*client, phase func(*client)) traffic {
	var running sync.WaitGroup
	for _, c := range clients {
		for _, l := range c.links {
			l.requests.Store(0)
		}
		running.Go(func() { phase(c) })
	}
	running.Wait()
	sent := traffic{make([]int, len(clients[0].links)), make([]int, len(clients))}
	for k, c := range clients {
		if c.err != nil {
			t.Fatal(c.err)
		}
		for i, l := range c.links {
			n := int(l.requests.Load())
			sent.requests[i] += n
			sent.contacted[k] += min(n, 1)
		}
	}
	return sent
}

func requestsPerOperation(clients []*client) figures {
	all := map[string]tally{}
	for _, c := range clients {
		for op, t := range c.tallies {
			all[op] = tally{all[op].operations + t.operations, all[op].requests + t.requests}
		}
	}
	f := figures{}
	for op, t := range all {
		f[op] = float64(t.requests) / float64(t.operations)
	}
	return f
}

func sum(counts []int) (n int) {
	for _, count := range counts {
		n += count
	}
	return n
}

func mean(counts []int) float64 { return float64(sum(counts)) / float64(len(counts)) }

// overMean returns the ratio of the largest count to the mean.
func overMean(counts []int) float64 { return float64(slices.Max(counts)) / mean(counts) }
