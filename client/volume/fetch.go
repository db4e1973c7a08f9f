package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// askTimeout is how long one server may take to answer. The others are asked meanwhile, so it can be long enough
	// for a TLS handshake between machines that are busy booting.
	askTimeout = 10 * time.Second
	// askNext is how long one server may be silent before the next is asked too.
	askNext = 500 * time.Millisecond
	// askPause is between two rounds through the servers.
	askPause = time.Second
)

// fetch gets the volfile from the first server that has it. If none answers, all are asked
// again, as often as FetchAttempts says and until the deadline.
func (v *Volume) fetch(ctx context.Context) (string, error) {
	if v.cfg.Volfile != "" {
		return v.cfg.Volfile, nil
	}
	for round := 1; ; round++ {
		text, err := v.askEach(ctx, strings.TrimPrefix(v.cfg.Volume, "/"))
		var answer *mgmt.Error
		if err == nil || errors.As(err, &answer) { // one that answers knows as much as the others
			return text, err
		}
		if round >= v.cfg.FetchAttempts && !time.Now().Before(v.deadline) {
			return "", cmp.Or(ctx.Err(), err)
		}
		if round == 1 {
			v.log.Info("no server is responding yet, retrying", "volume", v.cfg.Volume, "until", v.deadline,
				"reason", err)
		}
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(askPause):
		}
	}
}

// askEach asks the servers in their order for a volfile, and returns the first answer, or the last error
// if there is none.
func (v *Volume) askEach(ctx context.Context, id string) (string, error) {
	return staggered(ctx, v.cfg.Servers, func(ctx context.Context, server string) (string, error) {
		text, err := v.ask(ctx, server, id)
		if mgmt.ErrorCode(err) == mgmt.CodeNotAdmitted {
			shown, why := v.showCertificate(ctx, server)
			if err = cmp.Or(why, err); shown {
				text, err = v.ask(ctx, server, id)
			}
		}
		var said *mgmt.Error
		if err != nil && !errors.As(err, &said) {
			err = fmt.Errorf("%s is not responding: %w", server, err)
		}
		return text, err
	})
}

// staggered asks servers in their order, each a little later than the one before or as soon as
// that has failed. It returns the first answer, or the last error if there is none. An
// Error of a daemon is an answer. ask must return promptly when its context ends.
func staggered(ctx context.Context, servers []string, ask func(context.Context, string) (string, error)) (string,
	error) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		text string
		err  error
	}
	answers := make(chan answer, len(servers))
	var last error
	asked, missing := 0, len(servers)
	later := time.After(0)
	for missing > 0 {
		select {
		case <-later:
			server := servers[asked]
			asking.Go(func() {
				text, err := ask(ctx, server)
				answers <- answer{text, err}
			})
			if asked++; asked < len(servers) {
				later = time.After(askNext)
			} else {
				later = nil
			}
		case a := <-answers:
			var said *mgmt.Error
			if a.err == nil || errors.As(a.err, &said) {
				return a.text, a.err
			}
			last = a.err
			if missing--; later != nil {
				later = time.After(0)
			}
		}
	}
	return "", last
}

func (v *Volume) address(host string) string {
	return net.JoinHostPort(host, strconv.Itoa(cmp.Or(v.cfg.ServerPort, DefaultPort)))
}

// ask asks one server, at each of its addresses.
func (v *Volume) ask(ctx context.Context, server, id string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return staggered(ctx, mgmt.Endpoints(ctx, v.address(server)),
		func(ctx context.Context, addr string) (string, error) {
			c, err := v.dial(ctx, server, addr)
			if err != nil {
				return "", err
			}
			defer c.Close()
			q := &mgmt.VolfileReq{Name: id, Dir: path.Join("/", v.cfg.Subdir)}
			r, err := mgmt.Volfile.Call(ctx, c, q)
			if err != nil {
				return "", err
			}
			return r.Text, nil
		})
}
