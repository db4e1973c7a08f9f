package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/internal/resvport"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

// A client gets the same answer for a volume that refuses it as for one that does not exist, so that it cannot try out
// names. The log says which it was.

// handshake answers a call that is not a file operation.
func (c *conn) handshake(ctx context.Context, call *gluster.Call) error {
	is := func(p gluster.Program, procedure uint32) bool {
		return call.Program == p && call.Procedure == procedure
	}
	switch {
	case is(gluster.Dump, gluster.DumpPrograms):
		c.send(call.Programs())
	case is(gluster.Dump, gluster.DumpPing), is(gluster.Handshake, gluster.HandshakePing):
		c.send(call.Pong())
	case is(gluster.Handshake, gluster.GetSpec):
		return c.getSpec(ctx, call)
	case is(gluster.Handshake, gluster.GetVolume):
		return c.getVolume(ctx, call)
	case is(gluster.Handshake, gluster.SetVolume):
		return c.setVolume(ctx, call)
	default:
		c.send(call.Unavailable())
	}
	return nil
}

// welcome lets an admitted client stay connected.
func (c *conn) welcome() {
	c.visit.Proven()
	c.nc.SetReadDeadline(time.Time{})
}

func (c *conn) getSpec(ctx context.Context, call *gluster.Call) error {
	id, err := call.VolfileID()
	if err != nil {
		return err
	}
	name := volumeOf(id)
	if err := c.mayAsk(c.nc.RemoteAddr(), name); err != nil {
		c.visit.Log(c.log, slog.LevelWarn, "refused a client", "volume", fmt.Sprintf("%.64s", name), "reason", err)
		c.send(call.Volfile("", syscall.ENOENT))
		return nil
	}
	c.welcome()
	if c.sentTo.Load() == nil {
		c.byName = c.isKnownByName()
	}
	r, _ := c.route(id)
	if last := c.sentTo.Swap(&r.host); last != nil {
		r.planned = (*last == localHost) != (r.host == localHost)
		c.send(call.Volfile(r.volfile(), 0))
		return nil
	}
	c.send(call.Volfile(r.volfile(), 0, c.backups()...))
	c.tasks.Go(func() { c.steer(ctx, id) })
	c.tasks.Go(func() { c.endWhenRedirected(ctx) })
	return nil
}

func (c *conn) getVolume(ctx context.Context, call *gluster.Call) error {
	asked, err := call.Settings()
	if err != nil {
		return err
	}
	var graph Graph
	if err = c.mayAsk(c.nc.RemoteAddr(), asked["volname"]); err == nil {
		graph, err = c.connect(ctx, asked["volname"], mgmt.SessionID{}, recovery.Options{})
	}
	if err != nil {
		c.send(call.VolumeInfo("", syscall.ENOENT))
		return nil
	}
	defer graph.Close()
	c.send(call.VolumeInfo(graph.VolumeID(), 0))
	return nil
}

// A finalRefusal makes a client give up, and unmount if it has mounted. After any other refusal it tries again.
type finalRefusal struct{ error }

func (c *conn) setVolume(ctx context.Context, call *gluster.Call) error {
	asked, err := call.Settings()
	if err != nil {
		return err
	} else if c.attached != nil {
		return errors.New("the client has repeated its handshake")
	}
	name := asked["remote-subvolume"]
	if path.IsAbs(name) { // a graph from before the adoption, which goes on looking for its bricks
		c.send(call.Attached(gluster.Settings{"ERROR": "gofs has taken over this brick"}, syscall.ENOENT))
		return io.EOF
	}
	reply := gluster.Settings{"ERROR": "Success", "process-uuid": fop.NewGFID().String(), "child_up": "1"}
	if _, _, err = c.admitTo(asked); err == nil && c.gate.isCrowdedBy(c) {
		err = fmt.Errorf("its machine has %d clients at this gateway already", maxClients)
	}
	if err == nil {
		c.welcome()
		c.attached = make(chan struct{})
		c.tasks.Go(func() { c.showLife(ctx) })
		inHandover := c.gate.arrive(c, mgmt.GlusterClient{ID: asked["process-uuid"], Volume: name,
			Local:        addrOf(c.nc.RemoteAddr()).Addr().IsLoopback(),
			Unprivileged: !resvport.IsPrivileged(addrOf(c.nc.RemoteAddr()).Port())})
		attach := func() error { return c.attach(ctx, asked, inHandover) }
		if inHandover || gluster.ParseClient(asked["process-uuid"]).Graph > 0 {
			record := call.Attached(reply, 0)
			c.tasks.Go(func() { c.attachLater(ctx, name, record, attach) })
			return nil
		}
		err = attach()
	}
	if err != nil {
		text, errno := "the volume is not available; see the gateway's log", syscall.EAGAIN
		if errors.As(err, new(finalRefusal)) {
			text, errno = err.Error(), syscall.EACCES
		}
		c.noteRefusal(asked)
		c.send(call.Attached(gluster.Settings{"ERROR": text}, errno))
		return fmt.Errorf("volume %.64s: %w", name, err)
	}
	if c.session.graph != nil {
		reply["volume-id"] = contentsID(c.session.graph)
	}
	c.send(call.Attached(reply, 0))
	return nil
}

// isNewcomer reports whether a handshake is from a client that is known never to have used the volume. Its count of
// reconnects does not show that, since it includes refused handshakes.
func (g *Gateway) isNewcomer(asked gluster.Settings) bool {
	client := gluster.ParseClient(asked["process-uuid"])
	return client.Graph+client.Reconnects == 0 || g.newcomers.Contains(sessionID(asked["remote-subvolume"], client))
}

// noteRefusal keeps a newcomer one for its next handshake.
func (g *Gateway) noteRefusal(asked gluster.Settings) {
	if g.isNewcomer(asked) {
		next := sessionID(asked["remote-subvolume"], gluster.ParseClient(asked["process-uuid"]))
		next.Incarnation++
		g.newcomers.Add(next, struct{}{})
	}
}

// admitTo is admit for the volume and directory that a handshake asks for.
func (c *conn) admitTo(asked gluster.Settings) (permit.Rights, <-chan struct{}, error) {
	rights, changed, err := c.admit(c.nc.RemoteAddr(), asked["remote-subvolume"])
	if id := gluster.ParseClient(asked["process-uuid"]); isUnprivileged(err) && id.Graph+id.Reconnects == 0 {
		err = finalRefusal{err} // one that is running keeps trying, so that the option can still save it
	}
	if err == nil && !rights.Covers(path.Join("/", asked["subdir-mount"])) {
		err = finalRefusal{fmt.Errorf("auth.allow admits this client only to %s", strings.Join(rights.Dirs, ", "))}
	}
	return rights, changed, err
}

// attach begins the session that a handshake asks for, and keeps its rights up to date.
func (c *conn) attach(ctx context.Context, asked gluster.Settings, inHandover bool) error {
	name := asked["remote-subvolume"]
	rights, changed, err := c.admitTo(asked)
	if err != nil {
		return err
	}
	c.session = c.newSession(asked)
	if err := c.session.begin(ctx, c.connect, asked, rights, inHandover); err != nil {
		return err
	}
	close(c.attached)
	if c.session.graph == nil { // it is superseded
		return nil
	} else if !c.session.fuse {
		c.tasks.Go(func() { c.expireCaches(ctx) })
	}
	c.visit.Log(c.log, slog.LevelInfo, "a client has connected", "volume", name, "program", asked["process-name"])
	c.tasks.Go(func() { c.session.tidy(ctx) })
	c.tasks.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-changed:
			}
			if rights, changed, err = c.admit(c.nc.RemoteAddr(), name); err != nil {
				c.end(err)
				return
			}
			c.session.view.Set(rights)
		}
	})
	return nil
}
