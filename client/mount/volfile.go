package mount

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/graph"
)

// askAgain is how long a server may take to answer if its answer is probably known.
const askAgain = time.Second

// resolve asks the daemon beside a brick where the brick is. If that does not answer it
// may be the daemon that is down and not the brick, which is then still where it was.
func (o *Options) resolve(ctx context.Context, host, brick string) (client.Place, error) {
	limit := askTimeout
	if _, err := o.bricks.last(host+":"+brick, mgmt.ErrConnection); err == nil {
		limit = askAgain
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, err := o.dial(ctx, host, o.address(host))
	if err != nil {
		return o.bricks.last(host+":"+brick, err)
	}
	defer c.Close()
	found, err := mgmt.Portmap.Call(ctx, c, &mgmt.NameReq{Name: brick})
	o.bricks.setCode(host+":"+brick, mgmt.ErrorCode(err))
	switch {
	case mgmt.ErrorCode(err) == 0 && err != nil:
		return o.bricks.last(host+":"+brick, err)
	case err != nil:
		return client.Place{}, err
	}
	at := client.Place{Port: found.Port, Socket: found.Socket}
	o.bricks.setPlace(host+":"+brick, at)
	return at, nil
}

// brickReports is what daemons said of bricks, by host:path.
type brickReports struct {
	mu     sync.Mutex
	codes  map[string]int          // guarded by mu; of the errors told last, 0 for none
	places map[string]client.Place // guarded by mu; where they were last
}

func (n *brickReports) setPlace(brick string, at client.Place) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.places == nil {
		n.places = map[string]client.Place{}
	}
	n.places[brick] = at
}

// last returns where the brick was last, or err if no daemon has said so.
func (n *brickReports) last(brick string, err error) (client.Place, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if at, ok := n.places[brick]; ok {
		return at, nil
	}
	return client.Place{}, err
}

func (n *brickReports) setCode(brick string, code int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.codes == nil {
		n.codes = map[string]int{}
	}
	n.codes[brick] = code
}

// down reports whether at least count bricks were asked for, and the daemons said of each that it does not run. stopped
// reports whether that was so of each because its volume is not started.
func (n *brickReports) down(count int) (down, stopped bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	down = len(n.codes) >= count
	stopped = down
	for _, code := range n.codes {
		down = down && (code == mgmt.CodeOffline || code == mgmt.CodeStopped)
		stopped = stopped && code == mgmt.CodeStopped
	}
	return down, stopped
}

// amend applies the options volume-name and xlator-option to a volfile.
func (o *Options) amend(text string) (string, error) {
	if o.VolumeName == "" && len(o.XlatorOptions) == 0 {
		return text, nil
	}
	g, err := volfile.Parse(text)
	if err != nil {
		return "", err
	}
	if o.VolumeName != "" {
		found := false
		for i, n := range g.Nodes {
			if n.Name == o.VolumeName {
				g.Nodes, found = g.Nodes[:i+1], true
				break
			}
		}
		if !found {
			return "", fmt.Errorf("the volfile has no volume %s", o.VolumeName)
		}
	}
	for _, x := range o.XlatorOptions {
		for _, n := range g.Nodes {
			// A brick's path in a name is no path here: "*" matches slashes too.
			name := strings.ReplaceAll(n.Name, "/", "_")
			if ok, _ := path.Match(strings.ReplaceAll(x.Pattern, "/", "_"), name); ok {
				n.Set(x.Key, x.Value)
			}
		}
	}
	return g.String(), nil
}

// follow replaces the graph whenever the volfile changes, until ctx ends. text is what
// the present graph was made from. A volfile that cannot be used leaves things as they are, and so does one whose graph
// does not answer. That one is tried again.
func (o *Options) follow(ctx context.Context, s *graphSwitch, text string, log *slog.Logger) {
	var addrs []string
	for _, host := range o.Servers {
		addrs = append(addrs, o.address(host))
	}
	said, failed := "", ""
	dial := func(ctx context.Context, server, addr string) (*mgmt.Client, error) {
		host, _, err := net.SplitHostPort(server)
		if err != nil {
			return nil, err
		}
		return o.dial(ctx, host, addr)
	}
	mgmt.Watch(ctx, dial, addrs, o.Volume, func(next string) (again bool) {
		said = ""
		next, err := o.amend(next)
		if err == nil {
			err = checkSameHistory(text, next)
		}
		if err == nil && next != text {
			if err = o.replace(ctx, s, next, log); err == nil {
				text = next
				o.takeOptions(text, log)
				log.Info("the volume has changed, using its new volfile", "volume", o.Volume)
			}
			again = err != nil
		}
		if err != nil && err.Error() != failed && ctx.Err() == nil {
			log.Error("the volume has changed, but its new volfile cannot be used", "volume", o.Volume, "reason", err)
		}
		failed = fmt.Sprint(err)
		return again
	}, func(err error) {
		if s := fmt.Sprint(err); s != said { // told once, not at each attempt
			said = s
			log.Info("cannot watch any daemon for volume changes", "volume", o.Volume, "reason", s)
		}
	})
}

// replace builds a graph and, once it answers, puts it in the place of the present one.
func (o *Options) replace(ctx context.Context, s *graphSwitch, text string, log *slog.Logger) error {
	conns := newConnections()
	top, err := graph.Build(text, o.types(conns), log)
	if err != nil {
		return err
	}
	if _, err := o.reach(ctx, top, conns, text); err != nil {
		top.Close()
		return err
	}
	conns.catchUp(ctx, o.conns)
	o.conns = conns
	s.install(top)
	return nil
}
