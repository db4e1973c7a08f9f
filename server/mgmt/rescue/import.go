package rescue

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// searchTime is how long a node may take for all its disks, whose journals may have to be replayed.
const searchTime = 30 * time.Minute

// mountTime is how long imported bricks may fail to start because their raw disks are still being mounted.
const mountTime = 5 * time.Second

// importDisks answers mgmt.PoolImport.
func (r *Rescue) importDisks(ctx context.Context, q *mgmt.ImportReq) (*mgmt.ImportPlan, error) {
	s, obstacles, err := r.survey(ctx, q)
	if err != nil {
		return nil, err
	}
	p := makePlan(s)
	if p.Obstacles = append(obstacles, p.Obstacles...); len(obstacles) > 0 {
		p.Obstacles, p.Volumes, p.Notes = obstacles, nil, nil // the rest follows from these
	}
	if running := r.stillRunning(ctx, p.lostNodes()); len(running) > 0 {
		p.Volumes, p.Notes = nil, nil
		p.Obstacles = []string{fmt.Sprintf("The pool of these disks is still running, on %s. To give it this server "+
			"with its disks, run 'gofs peer accept' here, and 'gofs pool import server %s' there.",
			strings.Join(running, ", "), s.hostOf(r.pool.Self(), ""))}
	}
	if err := p.seal(); err != nil || q.Accept == "" || p.Digest == "" {
		return &p.ImportPlan, err
	} else if q.Accept != p.Digest {
		return nil, mgmt.Errorf("the disks or the pool have changed since the plan was shown; nothing was imported, " +
			"so run the command again")
	}
	p.command.At = time.Now().UTC()
	e := store.Event{Time: p.command.At, Severity: string(mgmt.Notice), Kind: "pool-imported",
		Message: fmt.Sprintf("%d brick(s) and %d device(s) were imported.", len(p.command.Bricks),
			len(p.command.Devices))}
	if err := r.pool.Spread(ctx, &store.Command{Import: &p.command, Events: []store.Event{e}}); err != nil {
		return nil, err
	}
	p.Done = true
	r.awaitBricks(ctx, p.command.Bricks)
	return &p.ImportPlan, nil
}

// awaitBricks gives imported bricks the time to start, so that their volumes can be mounted next. It does not fail: one
// that is outdated has to be rebuilt first, and doctor knows of the others.
func (r *Rescue) awaitBricks(ctx context.Context, found []store.FoundBrick) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	mounted := time.Now().Add(mountTime)
	for _, v := range r.pool.State().Volumes {
		if v.Status != store.Started || !slices.ContainsFunc(found, func(b store.FoundBrick) bool {
			return b.Volume == v.ID
		}) {
			continue
		}
		for r.serving(ctx, v) != nil && time.Now().Before(mounted) {
			if sleep.For(ctx, mountTime/10) != nil {
				return
			}
		}
	}
}

// survey has all nodes that are online search their disks. The obstacles name those that have not.
func (r *Rescue) survey(ctx context.Context, q *mgmt.ImportReq) (s situation, obstacles []string, err error) {
	if err := r.pool.CatchUp(ctx); err != nil {
		return s, nil, err
	} else if err := r.pool.State().CheckImportLevel(); err != nil {
		return s, nil, mgmt.Errorf("%v", err)
	}
	search, err := r.searchFor(ctx, q)
	if err != nil {
		return s, nil, err
	}
	nodes := slices.DeleteFunc(r.pool.State().NodeIDs(), func(id string) bool { up, _ := r.pool.Alive(id); return !up })
	answers, errs := pool.Each(ctx, r.pool, nodes, searchTime, memberSearch, search)
	if search.Replay = chooseViews(answers, search.From); len(search.Replay) > 0 {
		answers, errs = pool.Each(ctx, r.pool, nodes, searchTime, memberSearch, search)
		if again := chooseViews(answers, search.From); !maps.EqualFunc(again, search.Replay, slices.Equal) {
			return s, nil, mgmt.Errorf("raw disks have come or gone during the search; run the command again")
		}
	}
	s = situation{ImportReq: q, configurations: map[string][]byte{}, hostOf: r.hostNames(ctx),
		offline: func(node string) bool { return answers[node] == nil }}
	for _, id := range nodes {
		host, f := s.hostOf(id, ""), answers[id]
		if errs.Reached()[id] != nil {
			obstacles = append(obstacles, fmt.Sprintf("%s could not search its disks: %v.", host, errs[id]))
		}
		if f == nil {
			continue
		} else if f.Unconfirmed {
			obstacles = append(obstacles, fmt.Sprintf("%s has data disks, but anybody could have probed it in its "+
				"first hour. Check 'gofs pool list' there, and run 'gofs peer confirm'.", host))
		}
		for _, d := range f.Disks {
			d = new(*d) // this node's own may be shared with another search
			d.node, d.name, d.Bricks = id, host+":"+d.Path, slices.Clone(d.Bricks)
			for i, b := range d.Bricks {
				d.Bricks[i] = new(*b)
			}
			s.disks = append(s.disks, d)
		}
		maps.Copy(s.configurations, f.Configurations)
	}
	err = r.pool.CatchUp(ctx) // a copy that was written meanwhile would seem to be from another history
	s.pool = r.pool.WholeState()
	return s, obstacles, err
}

// chooseViews returns the unmounted disks that only one node sees, by node. On a SAN several do, and would corrupt it
// by mounting it together. The user then names one view in from, and the others are dropped from the findings.
func chooseViews(answers map[string]*findings, from map[string][]string) map[string][]string {
	named, views, chosen := map[string]bool{}, map[string]int{}, map[string][]string{}
	for node, f := range answers {
		for _, d := range f.Disks {
			named[d.Device] = named[d.Device] || d.Unmounted && slices.Contains(from[node], d.Path)
		}
	}
	for node, f := range answers {
		f.Disks = slices.DeleteFunc(f.Disks, func(d *disk) bool {
			return d.Unmounted && named[d.Device] && !slices.Contains(from[node], d.Path)
		})
		for _, d := range f.Disks {
			views[d.Device]++
		}
	}
	for node, f := range answers {
		for _, d := range f.Disks {
			if d.Unmounted && views[d.Device] == 1 {
				chosen[node] = append(chosen[node], d.Path)
			}
		}
	}
	return chosen
}

func (r *Rescue) searchFor(ctx context.Context, asked *mgmt.ImportReq) (*searchReq, error) {
	q := &searchReq{From: map[string][]string{}, Force: asked.Force}
	for _, name := range asked.From {
		host, dir, ok := strings.Cut(name, ":/")
		if !ok {
			return nil, mgmt.BadRequest("%q is not a directory of a server; use HOST:/PATH", name)
		}
		node, err := r.pool.Member(ctx, strings.Trim(host, "[]"))
		if err != nil {
			return nil, err
		}
		q.From[node] = append(q.From[node], path.Clean("/"+dir))
	}
	return q, nil
}

// hostNames returns a situation.hostOf, which keeps a name if that leads to the node.
func (r *Rescue) hostNames(ctx context.Context) func(node, was string) string {
	leadsTo := map[string]string{}
	isNameOf := func(node, host string) bool {
		if _, known := leadsTo[host]; !known && host != "" && !strings.HasSuffix(host, ".invalid") {
			leadsTo[host], _ = r.pool.HostOfBrick(ctx, host)
		}
		return leadsTo[host] == node
	}
	return func(node, was string) string {
		if hosts := r.pool.State().Nodes[node].Hosts; isNameOf(node, was) {
			return was
		} else if len(hosts) > 0 {
			return hosts[0]
		} else if name, _ := os.Hostname(); isNameOf(node, name) { // a server that is alone has no name in the pool
			return name
		}
		return ownAddress()
	}
}

// ownAddress returns an address under which other machines may reach this one.
func ownAddress() string {
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return "127.0.0.1"
}

// stillRunning returns the names of those nodes of another pool that answer.
func (r *Rescue) stillRunning(ctx context.Context, nodes []store.Node) []string {
	names := make([]string, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if r.pool.Answers(ctx, n) {
				names[i] = n.Name()
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(slices.Sorted(slices.Values(names)), func(name string) bool { return name == "" })
}
