package volume

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
)

// How long a daemon may take to say where a brick is: the first time, and when its answer is probably known. The
// question is repeated until the brick is connected.
const askFirst, askAgain = 3 * time.Second, time.Second

// resolve asks the daemon beside a brick where the brick is. If that does not answer it
// may be the daemon that is down and not the brick, which is then still where it was.
func (v *Volume) resolve(ctx context.Context, host, brick string) (client.Place, error) {
	limit := askFirst
	if _, err := v.bricks.last(host+":"+brick, mgmt.ErrConnection); err == nil {
		limit = askAgain
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, err := v.dial(ctx, host, v.address(host))
	if err != nil {
		return v.bricks.last(host+":"+brick, err)
	}
	defer c.Close()
	found, err := mgmt.Portmap.Call(ctx, c, &mgmt.NameReq{Name: brick})
	v.bricks.setCode(host+":"+brick, mgmt.ErrorCode(err))
	switch {
	case mgmt.ErrorCode(err) == 0 && err != nil:
		return v.bricks.last(host+":"+brick, err)
	case mgmt.ErrorCode(err) == mgmt.CodeNotAdmitted: // or the daemon does not know the brick, so let the brick decide
		return v.bricks.last(host+":"+brick, err)
	case err != nil:
		return client.Place{}, err
	}
	at := client.Place{Port: found.Port, Socket: found.Socket}
	v.bricks.setPlace(host+":"+brick, at)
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

// amend applies Config.Top and Config.XlatorOptions to a volfile.
func (v *Volume) amend(text string) (string, error) {
	if v.cfg.Top == "" && len(v.cfg.XlatorOptions) == 0 {
		return text, nil
	}
	g, err := volfile.Parse(text)
	if err != nil {
		return "", err
	}
	if v.cfg.Top != "" {
		found := false
		for i, n := range g.Nodes {
			if n.Name == v.cfg.Top {
				g.Nodes, found = g.Nodes[:i+1], true
				break
			}
		}
		if !found {
			return "", fmt.Errorf("the volfile has no volume %s", v.cfg.Top)
		}
	}
	safe := slices.DeleteFunc(slices.Clone(v.cfg.XlatorOptions), func(x XlatorOption) bool {
		option := x.outlastsBricks(g)
		if option != "" {
			v.log.Warn(fmt.Sprintf("ignoring xlator-option %s.%s=%s, because the bricks would not wait that long; "+
				"raise it with 'gofs volume set %s %s %[3]s'", x.Pattern, x.Key, x.Value, v.cfg.Volume, option))
		}
		return option != ""
	})
	for _, x := range safe {
		for _, n := range g.Nodes {
			if x.matches(n) {
				n.Set(x.Key, x.Value)
			}
		}
	}
	return g.String(), nil
}

// matches reports whether x is meant for n. A brick's path in a name is no path here: "*" matches slashes too.
func (x XlatorOption) matches(n *volfile.Node) bool {
	ok, _ := path.Match(strings.ReplaceAll(x.Pattern, "/", "_"), strings.ReplaceAll(n.Name, "/", "_"))
	return ok
}

// outlastsBricks returns the name of a volume option if x would give a translator a longer time than that option and
// its default do, and otherwise "". Bricks derive their own timeouts from those (package timeouts), so they would give
// away this client's rights while it still uses them.
func (x XlatorOption) outlastsBricks(g *volfile.Graph) (option string) {
	var typ string
	var standard time.Duration
	switch x.Key {
	case "ping-timeout":
		option, typ, standard = "network.ping-timeout", "protocol/client", timeouts.Ping
	case "post-op-delay-secs":
		option, typ, standard = "cluster.post-op-delay-secs", "cluster/replicate", timeouts.LeaseIdle
	default:
		return ""
	}
	wanted, _ := parse.Period(x.Value) // the translator refuses a malformed value
	for _, n := range g.Nodes {
		value, _ := n.Get(x.Key)
		if has, _ := parse.Period(value); n.Type == typ && x.matches(n) && wanted > max(has, standard) {
			return option
		}
	}
	return ""
}
