package volume

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/graph"
)

// follow replaces the graph whenever the volfile changes, until ctx ends. text is what the present graph was made from.
// A new volfile ends the wait for the graph of the one before, which the bricks may refuse by now.
func (v *Volume) follow(ctx context.Context, s *graphSwitch, text string) {
	var addrs []string
	for _, host := range v.cfg.Servers {
		addrs = append(addrs, v.address(host))
	}
	inUse := make(chan string, 1) // has the present graph's volfile, except while somebody is replacing that
	inUse <- text
	giveUp, said := context.CancelFunc(func() {}), ""
	mgmt.Watch(ctx, v.dialServer, addrs, v.cfg.Volume, func(next string) {
		said = ""
		giveUp()
		text := <-inUse
		v.noteLevel(next)
		current, cancel := context.WithCancel(ctx)
		giveUp = cancel
		v.following.Go(func() { inUse <- v.switchTo(current, s, text, next) })
	}, func(err error) {
		if s := fmt.Sprint(err); s != said { // told once, not at each attempt
			said = s
			v.log.Info("cannot watch any daemon for volume changes", "volume", v.cfg.Volume, "reason", s)
		}
		select {
		case text := <-inUse:
			inUse <- v.followQuotas(ctx, s, text)
		default:
		}
	})
	giveUp()
}

// dialServer is the mgmt.Dialer for the addresses of Config.Servers.
func (v *Volume) dialServer(ctx context.Context, server, addr string) (*mgmt.Client, error) {
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		return nil, err
	}
	return v.dial(ctx, host, addr)
}

// switchTo replaces the graph of the volfile text by that of next, and tries until that answers or ctx ends. It returns
// the volfile that is then in use.
func (v *Volume) switchTo(ctx context.Context, s *graphSwitch, text, next string) string {
	failed := ""
	report := func(err error) {
		if err.Error() != failed && ctx.Err() == nil {
			failed = err.Error()
			v.log.Error("the volume has changed, but its new volfile cannot be used", "volume", v.cfg.Volume,
				"reason", err)
		}
	}
	next, err := v.amend(next)
	if err == nil {
		err = checkSameHistory(text, next)
	}
	if err != nil {
		report(err)
		return text
	}
	for backoff := sleep.Doubling(250*time.Millisecond, 5*time.Second); next != text; {
		if err := v.replace(ctx, s, next); err == nil {
			v.takeSettings(next)
			v.log.Info("the volume has changed, using its new volfile", "volume", v.cfg.Volume)
			return next
		} else if report(err); sleep.For(ctx, backoff.NextBackOff()) != nil {
			break
		}
	}
	return text
}

// replace builds a graph and, once it answers, puts it in the place of the present one.
func (v *Volume) replace(ctx context.Context, s *graphSwitch, text string) error {
	conns := newConnections()
	top, err := graph.Build(text, v.types(conns), v.log)
	if err != nil {
		return err
	}
	if _, err = v.reach(ctx, top, conns, text, time.Time{}); err == nil {
		conns.catchUp(ctx, v.conns)
		err = ctx.Err()
	}
	if err != nil {
		top.Close()
		return err
	}
	stranded := conns.stranded(v.conns)
	for _, brick := range stranded {
		v.crashes.Assume(brick)
	}
	s.cur.Load().leave = conns.leaveFunc(v.conns, stranded, &v.crashes)
	v.conns = conns
	s.install(top)
	return nil
}
